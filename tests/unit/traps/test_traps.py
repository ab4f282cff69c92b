"""Traps: real defects of other tools, each with a numbered test that this tool does not have it.

"Not a pass" is asserted in every report and in the exit code. Traps that need real processes, disks or huge files are in the
other files of this directory.
"""

import json
import os
import shutil
import signal
from pathlib import Path
from xml.etree import ElementTree as ET

import httpx2
import pytest

from meshkit_chaos.faults import Kill, LeverName, Start
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.not_a_pass_checks import check_not_a_pass
from tests.support.run.virtual_runs import (
    ENVIRONMENT,
    INDICATORS,
    FinishedInvocation,
    Staged,
    finish_invocation,
    invoke,
    on_nth_event,
    run_virtual,
    scenario_file_text,
    scenario_text,
)
from tests.support.traps.rewritten_metrics import METRICS, _first_verdict, page, record_of, with_metric

FAULT_EVENTS = (ev.FaultIntended, ev.FaultInjected, ev.RevertIntended, ev.RollbackStarted)
WITH_WRITES = (
    INDICATORS
    + """
  writes:
    probe:
      http: {method: POST, url: "http://${member.host}:${member.port.client}/v3/kv/put", body: "{}"}
      every: 100ms
      timeout: 500ms
      need: any
"""
)


def all_findings_text(invoked: FinishedInvocation) -> str:
    """Return the sentences and hints of all findings in the combined verdict, as one text."""
    runs = json.loads((invoked.out / "verdict.json").read_bytes())["runs"]
    return "\n".join(f"{finding['sentence']} {finding['hint']}" for run in runs for finding in run["findings"])


def test_trap_01_prerequisite_false(tmp_path: Path, golden) -> None:
    """A false prerequisite gives ``not-run`` and exit code 2, and nothing is injected or rolled back."""
    text = scenario_file_text(scenario_text(more='prerequisites: [{role: leader, members: ">= 2"}]'))
    invoked = invoke(tmp_path / "out", text)
    check_not_a_pass(invoked, code=2, verdict="not-run")
    record = record_of(invoked)
    assert not [entry for kind in FAULT_EVENTS for entry in record.of(kind)]
    assert all_findings_text(invoked) == golden


def test_trap_01_steady_state_false(tmp_path: Path) -> None:
    """A steady state that does not hold gives ``invalid`` and exit code 2, and nothing is injected or rolled back."""
    invoked = invoke(tmp_path / "out", scenario_file_text(indicators=INDICATORS.replace("== 1", "== 2")))
    check_not_a_pass(invoked, code=2, verdict="invalid")
    assert not [entry for kind in FAULT_EVENTS for entry in record_of(invoked).of(kind)]


def test_trap_02_injector_raises(tmp_path: Path, golden) -> None:
    """If the injection raises an error, the fault is rolled back, and the run is invalid with exit code 2."""
    invoked = invoke(tmp_path / "out", staged=Staged(misbehaviour={"kill": "raises"}))
    check_not_a_pass(invoked, code=2, verdict="invalid")
    record = record_of(invoked)
    failed = record.first(ev.FaultFailed)
    assert failed is not None
    assert failed[1].reason == golden
    assert record.first(ev.RevertDone) is not None
    assert record.last(ev.RunFinished) == (record.entries[-1], ev.RunFinished(outcome="aborted"))


@pytest.mark.parametrize("how", ["raises", "lies", "hangs"])
def test_trap_03_undo_fails(tmp_path: Path, how: str) -> None:
    """An undo that raises, hangs or falsely reports success leaves the environment dirty, with exit code 3."""
    invoked = invoke(tmp_path / "out", staged=Staged(misbehaviour={"start": how}))  # type: ignore[dict-item]  # as listed
    document_ = check_not_a_pass(invoked, code=3, verdict=_worst(invoked))
    assert document_["environment"] == "dirty"
    assert "node-1 is down" in all_findings_text(invoked)


def _worst(invoked: FinishedInvocation) -> str:
    (run,) = json.loads((invoked.out / "verdict.json").read_bytes())["runs"]
    assert run["verdict"] != "pass"
    return str(run["verdict"])


def test_trap_04_probe_raises_after_the_injection(tmp_path: Path) -> None:
    """If a probe raises an error after the injection, the fault is reverted and the run is inconclusive."""

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        if path.endswith("put") and seconds > 4:
            raise ValueError("the probe's own defect")
        return answer

    text = scenario_file_text(scenario_text(objectives="[{converge: writes, within: 5s}]"), indicators=WITH_WRITES)
    invoked = invoke(tmp_path / "out", text, staged=Staged(pages=pages))
    check_not_a_pass(invoked, code=2, verdict="inconclusive")
    assert record_of(invoked).first(ev.RevertDone) is not None
    assert "the probe's own defect" in all_findings_text(invoked)


def test_trap_05_record_cut_anywhere(tmp_path: Path) -> None:
    """A journal that is cut anywhere, even within a line, can be read and never gives a pass."""
    ran = run_virtual(tmp_path / "run")
    assert ran.verdict.verdict == "pass"
    whole = (ran.folder / "journal.jsonl").read_bytes()
    lines = whole.splitlines(keepends=True)
    starts = [sum(map(len, lines[:number])) for number in range(len(lines))]
    for cut in (*starts[1:], *(start + 7 for start in starts), len(whole) - 1):
        (ran.folder / "journal.jsonl").write_bytes(whole[:cut])
        verdict = judge(read_record(ran.folder))
        assert verdict.verdict != "pass", cut
        assert verdict.outcome == "crashed"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGHUP])
def test_trap_06_sigint_and_sighup_abort_the_run(tmp_path: Path, number: signal.Signals) -> None:
    """Ctrl-C and a lost terminal end a run as SIGTERM does."""
    staged = Staged(interfere=on_nth_event(ev.FaultInjected, lambda run: os.kill(os.getpid(), number)))
    invoked = invoke(tmp_path / "out", staged=staged)
    check_not_a_pass(invoked, code=2, verdict="inconclusive")
    assert f"{number.name} received" in all_findings_text(invoked)


def test_trap_08_query_returns_nothing(tmp_path: Path) -> None:
    """A query without any result is inconclusive, and the finding names the query and the closest metric."""
    indicators = INDICATORS + '  typo: {promql: sum(etcd_server_is_leadr), good: "== 1"}\n'
    invoked = invoke(
        tmp_path / "out", scenario_file_text(scenario_text(objectives="[{converge: typo, within: 5s}]"), indicators=indicators)
    )
    check_not_a_pass(invoked, code=2, verdict="inconclusive")
    assert "etcd_server_is_leadr" in all_findings_text(invoked)
    assert "etcd_server_is_leader" in all_findings_text(invoked).replace("etcd_server_is_leadr)", "")


def test_trap_09_series_ends(tmp_path: Path) -> None:
    """A series that ends while its members respond is stale immediately, so its last value is not reused."""
    invoked = invoke(tmp_path / "out", staged=with_metric("another_metric 1", since=6.0))
    check_not_a_pass(invoked, code=2, verdict="inconclusive")


def test_trap_09_counter_reset(tmp_path: Path) -> None:
    """A decreasing counter is a reset, which counts neither as a negative increase nor as good."""
    indicators = INDICATORS + ("  changes: {promql: 'etcd_server_leader_changes_seen_total{member=\"node-3\"}', kind: event}\n")

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        value = 1000 - int(seconds * 5)
        return (
            page(answer, answer.text + "")
            if path != METRICS
            else page(
                answer,
                answer.text.rpartition("etcd_server_leader_changes_seen_total")[0]
                + f"etcd_server_leader_changes_seen_total {value}\n",
            )
        )

    text = scenario_file_text(scenario_text(objectives="[{stay: changes, during: settle}]"), indicators=indicators)
    invoked = invoke(tmp_path / "out", text, staged=Staged(pages=lambda m, p, a, s: pages(m, p, a, s) if p == METRICS else a))
    check_not_a_pass(invoked, code=_code(invoked), verdict=_first_verdict(invoked))


def _code(invoked: FinishedInvocation) -> int:
    assert invoked.code in {1, 2}
    return invoked.code


def test_trap_10_filter_that_cannot_fail(tmp_path: Path) -> None:
    """A comparison that filters out every bad value cannot fail, so it is a lint error."""
    text = scenario_file_text(indicators=INDICATORS.replace("sum(etcd_server_is_leader)", "etcd_server_is_leader == 1"))
    ended = command("lint", write_scenario_files(tmp_path, text))
    assert ended.code == 4
    assert "MC105" in ended.out


def test_trap_11_many_series(tmp_path: Path) -> None:
    """Several series instead of one number make the run invalid, and the finding shows their labels and suggests an
    aggregation.
    """
    text = scenario_file_text(indicators=INDICATORS.replace("sum(etcd_server_is_leader)", "etcd_server_is_leader"))
    invoked = invoke(tmp_path / "out", text)
    check_not_a_pass(invoked, code=2, verdict="invalid")
    assert 'instance="node-1"' in all_findings_text(invoked)
    assert "sum(" in all_findings_text(invoked)


def test_trap_12_gap_across_the_recovery(tmp_path: Path) -> None:
    """A scrape gap around the recovery widens the measured interval and cannot narrow it."""
    clear = run_virtual(tmp_path / "clear")

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        return httpx2.Response(500) if path == METRICS and 3.6 < seconds < 5.5 else answer

    blind = run_virtual(tmp_path / "blind", staged=Staged(pages=pages))
    (seen,) = [finding.measured for finding in clear.verdict.findings if finding.about == "objective"]
    (gap,) = [finding.measured for finding in blind.verdict.findings if finding.about == "objective"]
    assert seen is not None
    assert gap is not None
    assert seen.hi is not None
    assert gap.hi is None or gap.hi - gap.lo >= seen.hi - seen.lo + 10**9
    assert gap.lo <= seen.hi


INEFFECTIVE_FAULTS: dict[str, tuple[str, LeverName]] = {"kill": ("kill", "kill"), "pause": ("pause", "pause")}


@pytest.mark.parametrize("fault", INEFFECTIVE_FAULTS)
def test_trap_13_fault_does_nothing(tmp_path: Path, fault: str) -> None:
    """A fault that reports success without an effect makes the run invalid."""
    text = scenario_file_text(scenario_text(steps=f"[{{fault: {fault}, id: it, target: {{role: leader}}, hold: 3s}}]"))
    invoked = invoke(tmp_path / "out", text, staged=Staged(misbehaviour={INEFFECTIVE_FAULTS[fault][1]: "lies"}))
    check_not_a_pass(invoked, code=2, verdict="invalid")
    assert "did not take effect" in all_findings_text(invoked)


def test_trap_14_target_disappears(tmp_path: Path) -> None:
    """If the target dies during its fault, verification reports that it is down, and the run does not pass."""
    text = scenario_file_text(scenario_text(steps="[{fault: pause, id: it, target: {role: leader}, hold: 3s}]"))
    vanish = on_nth_event(ev.EffectObserved, lambda run: run.mesh.mesh.change(Kill("node-1"), round(run.mesh_time * 1e9)))
    invoked = invoke(tmp_path / "out", text, staged=Staged(interfere=vanish))
    check_not_a_pass(invoked, code=3, verdict=_first_verdict(invoked))
    assert "node-1 is down" in all_findings_text(invoked)


def test_trap_14_untargeted_member_dies(tmp_path: Path) -> None:
    """An untargeted member that dies fails the run, even if it comes back."""

    def die(run: Staged) -> None:
        run.mesh.mesh.change(Kill("node-3"), round(run.mesh_time * 1e9))
        assert run.loop is not None
        run.loop.call_later(1.0, lambda: run.mesh.mesh.change(Start("node-3"), round(run.mesh_time * 1e9)))

    invoked = invoke(tmp_path / "out", staged=Staged(interfere=on_nth_event(ev.EffectObserved, die)))
    check_not_a_pass(invoked, code=1, verdict="fail")
    assert "node-3 crashed" in all_findings_text(invoked)


def test_trap_15_failure_then_success(tmp_path: Path) -> None:
    """After a failure and then successes, all runs are kept, the repeat plan decides, and the pass is marked flaky."""
    runs: list[int] = []

    def slow_once(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        if len(runs) == 1 and path == METRICS and seconds > 3.5:
            return page(answer, answer.text.replace("is_leader 1", "is_leader 0"))
        return answer

    staged = Staged(interfere=record_every_event(ev.RunStarted, runs), pages=slow_once)
    text = scenario_file_text(scenario_text(more="repeats: {up_to: 3, fail_at: 2}"))
    invoked = invoke(tmp_path / "out", text, staged=staged)
    document_ = json.loads((invoked.out / "verdict.json").read_bytes())
    assert [run["verdict"] for run in document_["runs"]] == ["fail", "pass", "pass"]
    (scenario,) = document_["scenarios"]
    assert (scenario["verdict"], scenario["flaky"]) == ("pass", True)
    assert "flaky" in (invoked.out / "summary.md").read_text()
    root = ET.parse(invoked.out / "junit.xml").getroot()
    assert "flaky" in ET.tostring(root, encoding="unicode")


def record_every_event(kind: type, seen: list[int]) -> object:
    def interfere(run: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, kind):
            seen.append(entry.seq)

    return interfere


def test_trap_15_failure_and_success_in_one_run(tmp_path: Path) -> None:
    """Within one run, a met objective never makes up for a missed one. The worst result counts, and both are kept."""
    text = scenario_file_text(
        scenario_text(objectives="[{converge: one-leader, within: 5s}, {converge: one-leader, id: fast, within: 500ms}]")
    )
    invoked = invoke(tmp_path / "out", text)
    document_ = check_not_a_pass(invoked, code=1, verdict="fail")
    (scenario,) = document_["scenarios"]  # type: ignore[misc]  # a list of one
    assert sorted(scenario["objectives"].values()) == ["fail", "pass"]


def test_trap_16_names_that_contain_each_other(tmp_path: Path) -> None:
    """``node-1`` never matches ``node-10`` in the target, the fault or the undo."""
    ran = run_virtual(
        tmp_path / "run",
        scenario_file_text(scenario_text(steps="[{fault: pause, id: it, target: {names: [node-1]}, hold: 3s}]")),
        environment=ENVIRONMENT.replace("count: 3", "count: 10"),
    )
    intent = ran.record.first(ev.FaultIntended)
    assert intent is not None
    assert intent[1].members == ("node-1",)
    assert {call.member for call in (*intent[1].calls, *intent[1].undo)} == {"node-1"}
    assert ran.staged.mesh.mesh.members["node-10"].starts == 1


@pytest.mark.parametrize("how", ["missing", "empty", "cut", "garbage", "samples missing", "samples altered"])
def test_trap_21_results_damaged(tmp_path: Path, how: str) -> None:
    """A missing, empty, truncated or altered record never gives a pass in any report."""
    good = invoke(tmp_path / "out")
    assert good.code == 0
    run = good.out / "runs" / "leader-killed" / "001"
    journal = run / "journal.jsonl"
    data = journal.read_bytes()
    match how:
        case "missing":
            shutil.rmtree(run)
        case "empty":
            journal.write_bytes(b"")
        case "cut":
            journal.write_bytes(data[: len(data) // 2])
        case "garbage":
            journal.write_bytes(data.replace(b'"fault.injected"', b'"fault.injecte'))
        case "samples missing":
            shutil.rmtree(run / "samples")
        case _:
            for block in (run / "samples").iterdir():
                block.write_bytes(block.read_bytes()[:-3] + b"abc")
    if run.exists():
        (run / "verdict.json").unlink()
    check_not_a_pass(finish_invocation(good.out), code=_not_zero(good.out), verdict=_first_verdict(good))


def _not_zero(out: Path) -> int:
    code = finish_invocation(out).code
    assert code in {2, 3}
    return code


def test_trap_22_nothing_that_counts(tmp_path: Path, golden) -> None:
    """A scenario with only informational objectives is rejected, because it could never fail."""
    text = scenario_file_text(scenario_text(objectives="[{converge: one-leader, within: 5s, informational: true}]"))
    ended = command("run", "--file", write_scenario_files(tmp_path, text), "--out", tmp_path / "out")
    assert ended.code == 4
    assert ended.err == golden


@pytest.mark.parametrize("text", ["scenarios: []", "scenarios:"])
def test_trap_22_no_scenario_at_all(tmp_path: Path, text: str) -> None:
    """A scenario file without scenarios is an error, not a pass."""
    file = write_scenario_files(tmp_path, f"version: 1\nenvironment: lab.yaml\n{text}\n")
    assert command("run", "--file", file, "--out", tmp_path / "out").code == 4


def test_trap_23_window_hides_the_recovery(tmp_path: Path) -> None:
    """A range window that is too long to show the recovery in time is a lint error that names the window."""
    indicators = INDICATORS + '  errors: {promql: "sum(rate(etcd_server_proposals_failed_total[5m]))", good: "<= 0"}\n'
    text = scenario_file_text(scenario_text(objectives="[{recover: errors, within: 30s}]"), indicators=indicators)
    ended = command("lint", write_scenario_files(tmp_path, text))
    assert ended.code == 4
    assert "MC106" in ended.out
    assert "5m" in ended.out


@pytest.mark.parametrize("how", ["cut", "html", "status"])
def test_trap_25_partial_response(tmp_path: Path, how: str) -> None:
    """A truncated page, an HTML page or an error status makes the member unknown, so the run is inconclusive and names it."""

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        if path != METRICS or seconds < 4.5:
            return answer
        match how:
            case "cut":
                return page(answer, answer.text[: answer.text.rindex("leader_changes") + 3])
            case "html":
                return httpx2.Response(200, headers={"content-type": "text/html"}, content=b"<html>log in</html>")
            case _:
                return httpx2.Response(503)

    invoked = invoke(tmp_path / "out", staged=Staged(pages=pages))
    check_not_a_pass(invoked, code=2, verdict="inconclusive")
    assert "node-2" in all_findings_text(invoked)


HOSTILE = "<script>alert(1)</script> | [x](javascript:1) ]]> `rm` ${HOME} =cmd() @everyone &amp;"


def test_trap_29_injection_from_a_title(tmp_path: Path) -> None:
    """Markup in a scenario title appears as plain text in every report format."""
    hostile = json.dumps(HOSTILE, ensure_ascii=False)
    head = scenario_text().replace("title: A killed leader is replaced", f"title: {hostile}")
    invoked = invoke(tmp_path / "out", scenario_file_text(head))
    assert invoked.code == 0
    html = (invoked.out / "report.html").read_text(encoding="utf-8")
    assert "<script>alert(1)" not in html
    assert 'href="javascript:' not in html
    summary = (invoked.out / "summary.md").read_text(encoding="utf-8")
    assert "<script>" not in summary
    assert "](javascript" not in summary
    root = ET.parse(invoked.out / "junit.xml").getroot()
    assert not [one for one in root.iter() if one.tag == "script"]
    assert json.loads((invoked.out / "verdict.json").read_bytes())["runs"][0]["title"] == HOSTILE
