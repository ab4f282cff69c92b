"""Tests actions that fail, act late or falsely report success: members are restored, or the verdict explains why not."""

from pathlib import Path

import pytest

from meshkit_chaos.faults import Kill, LeverName, Start
from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.unreliable_actions_mesh import (
    FAILS,
    LIES,
    REFUSED,
    WORKS,
    ActionBehaviour,
    Deploy,
    run_on_unreliable_mesh,
)
from tests.support.run.virtual_runs import scenario_file_text, scenario_text

PAUSE = "[{fault: pause, id: hit, target: {names: [node-2]}, hold: 5s}]"
KILL = PAUSE.replace("pause", "kill")
LATE_STOP = ActionBehaviour(says="failed", acts=12.0)
LATE_AND_SILENT = ActionBehaviour(says="nothing", acts=25.0)
LATE_AFTER_OK = ActionBehaviour(acts=12.0)
UP = {"node-1": "up", "node-2": "up", "node-3": "up"}


def scenario(steps: str, *, more: str = "") -> str:
    return scenario_file_text(scenario_text(steps=steps, more=more))


@pytest.mark.parametrize(("fault", "undo"), [(PAUSE, "resume"), (KILL, "start")], ids=["resume", "start"])
@pytest.mark.parametrize("mood", [FAILS, LIES], ids=["fails once", "lies once"])
def test_ineffective_undo_is_retried(tmp_path: Path, fault: str, undo: LeverName, mood: ActionBehaviour) -> None:
    """The member's real state counts, not the action's result, and the environment is clean only once the
    member is restored.
    """
    ran, mesh = run_on_unreliable_mesh(tmp_path / "run", scenario(fault), {undo: (mood, WORKS)})
    assert mesh.pulled.count(f"{undo} node-2") == 2
    assert mesh.states == UP
    assert ran.verdict.environment == "clean"


@pytest.mark.parametrize("mood", [LATE_STOP, LATE_AND_SILENT, LATE_AFTER_OK], ids=["failed", "silent", "said well"])
def test_a_kill_that_comes_late_is_undone(tmp_path: Path, mood: ActionBehaviour) -> None:
    """If the member dies only after the kill action was abandoned, the run notices and starts it again."""
    ran, mesh = run_on_unreliable_mesh(tmp_path / "run", scenario(KILL), {"kill": (mood,)})
    assert mesh.states == UP
    assert mesh.pulled.count("start node-2") >= 2
    assert (ran.verdict.verdict, ran.verdict.environment) == ("invalid", "clean")


def test_output_of_a_failing_undo_reaches_the_verdict(tmp_path: Path) -> None:
    """The environment is dirty, and the finding names the member that is down and the action's last output."""
    ran, mesh = run_on_unreliable_mesh(tmp_path / "run", scenario(KILL), {"start": (FAILS,)})
    assert mesh.states["node-2"] == "down"
    assert ran.verdict.environment == "dirty"
    assert "node-2 is down" in ran.said("environment")
    assert REFUSED in ran.said("environment")


def test_fault_ended_externally_makes_the_run_invalid(tmp_path: Path) -> None:
    """If a process manager restarts the member during the hold, the run aborts as invalid, with a hint on how
    to prevent that.
    """
    ran, mesh = run_on_unreliable_mesh(tmp_path / "run", scenario(KILL), {}, meddle={4.0: Start("node-2")})
    assert mesh.states == UP
    assert ran.verdict.verdict == "invalid"
    finding = next(finding for finding in ran.verdict.findings if finding.id.startswith("fault-bit"))
    assert "ended early" in finding.sentence
    assert "manager" in finding.hint
    aborted = ran.record.first(ev.AbortDecided)
    assert aborted is not None
    assert "ended early" in aborted[1].reason


def test_members_that_are_down_count_into_the_blast_radius(tmp_path: Path, golden) -> None:
    """If one of three members is already down, no second one is killed, and the first is not restarted."""
    serves = "{probe: {http: {url: 'http://${member.host}:${member.port.client}/health'}, need: majority}}"
    text = scenario(KILL).replace('{promql: sum(etcd_server_is_leader), good: "== 1"}', serves)
    ran, mesh = run_on_unreliable_mesh(tmp_path / "run", text, {}, before=(Kill("node-3"),))
    assert mesh.pulled == []
    assert mesh.states == {**UP, "node-3": "down"}
    assert ran.verdict.verdict == "invalid"
    failed = ran.record.first(ev.FaultFailed)
    assert failed is not None
    assert failed[1].reason == golden


def test_external_change_reverts_the_fault_immediately(tmp_path: Path) -> None:
    """If another member dies during the hold, the fault is reverted without waiting for the hold to end."""
    steps = KILL.replace("5s", "40s")
    ran, mesh = run_on_unreliable_mesh(tmp_path / "run", scenario(steps), {}, meddle={6.0: Kill("node-3")})
    injected, reverted = ran.record.first(ev.FaultInjected), ran.record.first(ev.RevertDone)
    assert injected is not None
    assert reverted is not None
    assert reverted[0].t - injected[0].t < 10 * 10**9
    assert mesh.states["node-2"] == "up"
    assert "node-3" in ran.said("completed")


@pytest.mark.parametrize("members", [("node-3",), ("node-1", "node-2", "node-3")], ids=["another one", "the whole mesh"])
def test_deployment_during_a_run_is_reported_as_such(tmp_path: Path, members: tuple[str, ...], golden) -> None:
    """The fault is reverted immediately, and the environment is not marked dirty for running a build that someone else
    deployed.
    """
    steps = KILL.replace("5s", "40s")
    ran, mesh = run_on_unreliable_mesh(tmp_path / "run", scenario(steps), {}, meddle={6.0: Deploy(members=members)})
    injected, reverted = ran.record.first(ev.FaultInjected), ran.record.first(ev.RevertDone)
    assert injected is not None
    assert reverted is not None
    assert reverted[0].t - injected[0].t < 10 * 10**9
    died = next(finding for finding in ran.verdict.findings if finding.id == "member-died-node-3")
    assert died.sentence == golden
    assert "require a lease" in died.hint
    assert (mesh.states, ran.verdict.environment) == (UP, "clean")
    assert ran.verdict.verdict != "pass"


def test_undo_that_starts_another_build_leaves_it_dirty(tmp_path: Path, golden) -> None:
    """If only the killed member runs another build, the action may have caused that, so the environment is dirty."""
    ran, _ = run_on_unreliable_mesh(tmp_path / "run", scenario(KILL), {}, meddle={6.0: Deploy(members=("node-2",))})
    assert ran.verdict.environment == "dirty"
    assert ran.said("environment") == golden
