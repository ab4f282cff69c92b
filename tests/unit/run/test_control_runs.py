"""Tests control runs in full virtual invocations: runs without their faults, which show whether a fault caused a failure."""

import json
from pathlib import Path
from typing import Any

import httpx2
import pytest
from msgspec import structs

from meshkit_chaos.cli.app import run
from meshkit_chaos.history.files.bundles import collect_evidence
from meshkit_chaos.plan import InjectNode, without_faults
from meshkit_chaos.verdict.model import exit_code
from meshkit_chaos.verdict.repeats.invocation import build_invocation_verdict
from meshkit_chaos.verdict.results import read_results
from tests.support.run.virtual_runs import Staged, invoke, plan_of, scenario_file_text, scenario_text

REPEATS = "repeats: {up_to: 5, fail_at: 3}"
STRICT = "[{converge: one-leader, within: 1s}]"


def flapping(_: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
    """Hide the leader for three of every six seconds, starting at second four, regardless of any fault."""
    if path != "/metrics" or seconds < 4 or seconds % 6 < 3:
        return answer
    return httpx2.Response(200, text=answer.text.replace("etcd_server_is_leader 1", "etcd_server_is_leader 0"))


def read_scenario_verdict(out: Path) -> dict[str, Any]:
    (scenario,) = json.loads((out / "verdict.json").read_bytes())["scenarios"]
    assert isinstance(scenario, dict)
    return scenario


def test_failure_only_with_the_fault_is_blamed_on_the_fault(tmp_path: Path) -> None:
    """Three failures with the fault and none without it are significant, and every report states that."""
    ran = invoke(tmp_path / "out", scenario_file_text(scenario_text(objectives=STRICT, more=REPEATS)), control=True)
    assert ran.code == 1
    (blame,) = read_scenario_verdict(ran.out)["blame"]
    assert (blame["doing"], blame["failures"], blame["control_failures"], blame["control_runs"]) == ("fault", 3, 0, 3)
    expected = "the fault causes this failure: 3 of 3 runs with the fault failed, 0 of 3 without it"
    assert blame["sentence"] == expected
    for name in ("verdict.json", "junit.xml", "summary.md", "report.html"):
        assert expected in (ran.out / name).read_text(encoding="utf-8"), name


def test_failure_without_the_fault_is_blamed_on_the_system(tmp_path: Path, golden) -> None:
    """A system that flaps by itself fails with and without the fault.

    The verdict is still a failure, but the fault is not blamed.
    """
    text = scenario_file_text(
        scenario_text(
            steps="[{fault: latency, id: slow, target: {names: [node-2]}, with: {delay: 1ms}, hold: 7s}]",
            objectives="[{stay: one-leader, during: hold}]",
            more=REPEATS,
        )
    )
    ran = invoke(tmp_path / "out", text, control=True, staged=Staged(pages=flapping))
    assert ran.code == 1
    scenario = read_scenario_verdict(ran.out)
    assert scenario["verdict"] == "fail"
    assert scenario["blame"][0]["doing"] == "mesh"
    assert scenario["sentence"] == golden


def test_single_failure_leaves_blame_open_and_suggests_repeats(tmp_path: Path) -> None:
    """One run with the fault and one without are too few to attribute the failure."""
    ran = invoke(tmp_path / "out", scenario_file_text(scenario_text(objectives=STRICT)), control=True)
    (blame,) = read_scenario_verdict(ran.out)["blame"]
    assert blame["doing"] == "open"
    assert "repeats: {up_to: 5, fail_at: 3}" in blame["sentence"]


def test_control_plan_keeps_the_timing_and_drops_the_faults() -> None:
    """A control plan has no injections, but keeps every wait and every point from which an objective is measured."""
    plan = plan_of()
    control = without_faults(plan)
    assert control.control
    assert not plan.control
    assert not any(isinstance(node, InjectNode) for node in control.nodes)
    assert [node.id for node in control.nodes] == [node.id for node in plan.nodes]
    assert (control.moment, control.scenario, control.seed) == (plan.moment, plan.scenario, plan.seed)


def test_control_runs_are_included_in_the_evidence(tmp_path: Path) -> None:
    """Evidence that is stored in the history and read back gives the same blame."""
    ran = invoke(tmp_path / "out", scenario_file_text(scenario_text(objectives=STRICT, more=REPEATS)), control=True)
    for name, data in collect_evidence(ran.out).items():
        (tmp_path / "again" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "again" / name).write_bytes(data)
    assert read_results(tmp_path / "again").verdict == read_results(ran.out).verdict


def test_mutate_skips_control_runs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A run without faults has no disturbance that an objective could fail to detect."""
    ran = invoke(tmp_path / "out", control=True)
    run(["mutate", str(ran.out), "--format", "json"])
    tried = {Path(one["run"]).name for one in json.loads(capsys.readouterr().out)["mutants"]}
    assert tried == {"001"}


def test_dirty_control_run_gives_exit_code_3(tmp_path: Path) -> None:
    """A control run does not affect the verdict, but the next user of the environment must know that it is dirty."""
    results = read_results(invoke(tmp_path / "out", control=True).out)
    dirty = [structs.replace(one, environment="dirty") for one in results.verdict.controls]
    joined = build_invocation_verdict("i", results.started.scenarios, results.verdict.runs, subject={}, controls=dirty)
    assert (joined.verdict, exit_code(joined)) == ("pass", 3)
