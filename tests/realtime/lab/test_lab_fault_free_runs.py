"""Tests for runs that only observe real processes: scenarios without faults, and control runs."""

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.results import read_results
from tests.support.lab.lab_runs import Sandbox, assert_passed

_FAULT_FREE_SCENARIO = """  - id: by-itself
    title: The mesh keeps its leader when nobody touches it
    steps: [{wait: WAIT}]
    objectives: [{stay: one-leader, during: hold}]
"""


def add_fault_free_scenario(lab: Sandbox, wait: str) -> None:
    """Add a scenario that only waits to the sandbox's scenario file."""
    file = lab.folder / "chaos-scenarios.yaml"
    file.write_text(file.read_text(encoding="utf-8") + _FAULT_FREE_SCENARIO.replace("WAIT", wait), encoding="utf-8")


def test_fault_free_scenario_only_observes(lab: Sandbox) -> None:
    """No action runs, the pass reports how long the mesh was observed, and nothing is left afterwards."""
    add_fault_free_scenario(lab, "3s")
    run = lab.run("by-itself")
    assert_passed(run)
    assert not run.events(ev.FaultIntended)
    assert "the system was observed without faults for" in run.printed()
    assert not lab.left()


def test_control_run_kills_no_member(lab: Sandbox) -> None:
    """A control run without the fault accompanies the real run. It keeps all members and does not affect the verdict."""
    run = lab.run("leader-killed", "--control")
    assert_passed(run)
    verdict = read_results(lab.folder / "out").verdict
    (control,) = verdict.controls
    assert control.control
    assert control.outcome == "completed"
    assert not [one for one in control.findings if one.id.startswith("member-died")]
    assert len(verdict.runs) == 1
    assert not lab.left()


def test_runner_killed_in_a_fault_free_run_leaves_nothing(lab: Sandbox) -> None:
    """The watchdog removes the members that were deployed for the run."""
    add_fault_free_scenario(lab, "30s")
    run = lab.run("by-itself")
    run.in_phase("hold")
    run.strike()
    run.ended()
    lab.gone(what="runner killed while it watched")
    assert run.verdict().verdict == "inconclusive"
