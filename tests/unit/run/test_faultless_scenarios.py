"""Tests scenarios without faults in full virtual runs, which observe what a system does by itself."""

import re
import textwrap
from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.report.console import format_verdict_table
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.results import read_results
from tests.support.run.virtual_runs import Staged, invoke, run_virtual, scenario_file_text, scenario_text

STAYS = "[{stay: one-leader, during: hold}]"
QUIET = "[{wait: 20s}]"
HEAD = """
id: by-itself
title: The mesh keeps its leader by itself
steady_state: {for: 1s, indicators: [one-leader]}
timeout: 5m
"""


def faultless_yaml(*, steps: str = QUIET, objectives: str = STAYS, more: str = "") -> str:
    return scenario_file_text(scenario_text(steps=steps, objectives=objectives, head=HEAD, more=more))


def make_flapping_setup(*, first: float, lasting: float, every: float = 10.0) -> Staged:
    """Return a run setup in which the system periodically has no leader."""

    def pages(_: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        leaderless = path == "/metrics" and seconds >= first and (seconds - first) % every < lasting
        if not leaderless:
            return answer
        return httpx2.Response(200, text=answer.text.replace("etcd_server_is_leader 1", "etcd_server_is_leader 0"))

    return Staged(pages=pages)


def test_stable_system_passes_without_faults(tmp_path: Path, golden) -> None:
    """The pass states how long the system was observed, and claims no fault."""
    ran = run_virtual(tmp_path / "run", faultless_yaml())
    assert ran.verdict.verdict == "pass", ran.verdict.findings
    assert ran.said("left-alone") == golden
    assert ran.said("stay-one-leader") == golden
    assert not {"fault-bit", "steady-state-held-one-leader"} & {finding.id for finding in ran.verdict.findings}
    assert ran.phases == ["deploy", "prerequisites", "baseline", "hold", "settle", "verify", "teardown"]
    assert not any(kind.startswith(("fault.", "rollback.", "env")) for kind in ran.kinds)


def test_a_mesh_that_flaps_by_itself_fails_and_is_never_invalid(tmp_path: Path, golden) -> None:
    """An unsteady system is what a scenario without faults tests for, so the run completes and reports the
    share of bad time.
    """
    ran = run_virtual(tmp_path / "run", faultless_yaml(), staged=make_flapping_setup(first=0.5, lasting=4.0))
    assert ran.verdict.verdict == "fail"
    assert ran.verdict.outcome == "completed"
    assert ran.said("stay-one-leader") == golden


def test_guard_rail_does_not_abort_a_run_without_faults(tmp_path: Path) -> None:
    """A guard rail exists to revert faults, so a run without any is observed to its end."""
    rail = "guard_rails: [{indicator: one-leader, bad_for: 2s}]"
    ran = run_virtual(tmp_path / "run", faultless_yaml(more=rail), staged=make_flapping_setup(first=20, lasting=5.0))
    assert (ran.verdict.outcome, ran.verdict.verdict) == ("completed", "fail")


@pytest.mark.parametrize("deployed", [True, False])
def test_member_that_dies_by_itself_is_no_pass_but_clean(tmp_path: Path, deployed: bool, golden) -> None:
    """No fault was injected, so the environment is clean. A member was lost, so the run does not pass."""

    def die(run: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.PhaseEntered) and entry.event.phase == "hold":
            run.mesh.mesh.members["node-2"].up = False

    ran = run_virtual(tmp_path / "run", faultless_yaml(), staged=Staged(interfere=die, deployed=deployed))
    assert ran.verdict.environment == "clean"
    assert ran.said("member-died-node-2") == golden
    assert ran.verdict.verdict == ("fail" if deployed else "inconclusive")


def test_faultless_runs_are_repeated_and_combined(tmp_path: Path) -> None:
    """Repeated failing runs without faults make one failed scenario, with exit code 1."""
    invoked = invoke(
        tmp_path / "out",
        faultless_yaml(more="repeats: {up_to: 3, fail_at: 2}"),
        staged=make_flapping_setup(first=5, lasting=4.0),
    )
    assert invoked.code == 1
    assert invoked.told.count("judged by-itself fail") == 2


def test_unsteady_baseline_suggests_a_faultless_scenario(tmp_path: Path) -> None:
    """The invalid run reports the share of bad time, and the suggested scenario passes lint when pasted into the file."""
    text = scenario_file_text()
    invoked = invoke(tmp_path / "out", text, staged=make_flapping_setup(first=2.0, lasting=0.5, every=1.0))
    results = read_results(invoked.out)
    (steady,) = (one for one in results.verdict.runs[0].findings if one.id == "steady-state-held-one-leader")
    assert steady.verdict == "invalid"
    assert re.search(r"bad in \d of \d samples of the baseline, \d+(\.\d)? % of the time", steady.sentence)
    for width in (60, 300):
        shown = format_verdict_table(results.verdict, colour=False, width=width)
        pasted = shown[shown.index("    - {id: one-leader-by-itself") :].rstrip()
        loaded = load_scenarios(f"{text.rstrip()}\n{textwrap.indent(textwrap.dedent(pasted), '  ')}\n".encode(), path="x.yaml")
        assert [problem for problem in loaded.problems if problem.line > len(text.splitlines())] == []
        assert loaded.value is not None
        assert loaded.value.scenarios[-1].quiet


def test_every_report_states_that_no_fault_was_injected(tmp_path: Path) -> None:
    """The console, Markdown and HTML reports state how long the system was observed, and mention no rollback."""
    invoked = invoke(tmp_path / "out", faultless_yaml())
    assert invoked.code == 0
    shown = format_verdict_table(read_results(invoked.out).verdict, colour=False, width=200)
    for text in (shown, *((invoked.out / name).read_text(encoding="utf-8") for name in ("summary.md", "report.html"))):
        assert "the system was observed without faults for 20 s" in text
        assert "clean: no fault was injected" in text
        assert "rolled back" not in text
