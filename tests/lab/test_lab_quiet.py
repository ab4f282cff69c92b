"""Real etcd that is only watched: as a scenario, and as the control of a run with a fault."""

from __future__ import annotations

import pytest
from lab_runs import Corner, assert_passed

from meshkit_chaos.campaign.result_loader import read_results
from meshkit_chaos.journal import events as ev

pytestmark = pytest.mark.slow
_QUIET = """  - id: by-itself
    title: The mesh keeps its leader when nobody touches it
    steps: [{wait: WAIT}]
    objectives: [{stay: one-leader, during: hold}]
"""


def add_quiet(corner: Corner, wait: str) -> None:
    """One more scenario for the corner's document."""
    file = corner.folder / "chaos-scenarios.yaml"
    file.write_text(file.read_text(encoding="utf-8") + _QUIET.replace("WAIT", wait), encoding="utf-8")


def test_real_members_are_watched_and_left_alone(corner: Corner) -> None:
    """No lever is pulled, the pass says for how long nothing was done, and everything is gone afterwards."""
    add_quiet(corner, "3s")
    run = corner.run("by-itself")
    assert_passed(run)
    assert not run.events(ev.FaultIntended)
    assert "the system was observed without faults for" in run.printed()
    assert not corner.left()


def test_the_control_of_a_real_run_kills_nobody(corner: Corner) -> None:
    """Beside the run with its fault lies one without: as many members to the end, and no say in the verdict."""
    run = corner.run("leader-killed", "--control")
    assert_passed(run)
    verdict = read_results(corner.folder / "out").verdict
    (control,) = verdict.controls
    assert control.control
    assert control.outcome == "completed"
    assert not [one for one in control.findings if one.id.startswith("member-died")]
    assert len(verdict.runs) == 1
    assert not corner.left()


def test_a_runner_that_dies_while_it_only_watches_leaves_nothing(corner: Corner) -> None:
    """The watchdog takes the members away that were deployed for it."""
    add_quiet(corner, "30s")
    run = corner.run("by-itself")
    run.in_phase("hold")
    run.strike()
    run.ended()
    corner.gone(what="runner killed while it watched")
    assert run.verdict().verdict == "inconclusive"
