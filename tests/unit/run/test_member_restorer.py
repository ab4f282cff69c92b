"""Tests how the watchdog and ``recover`` restore the members of a dead run, in virtual time and with unreliable actions."""

from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.faults import Kill, LeverCall, LeverName, Pause
from meshkit_chaos.run.rollback.members import MemberRestorer
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
from tests.support.run.unreliable_actions_mesh import (
    FAILS,
    LIES,
    REFUSED,
    WORKS,
    ActionBehaviour,
    UnreliableMesh,
    as_attached_plan,
    run_on_unreliable_mesh,
)
from tests.support.run.virtual_runs import plan_of, scenario_file_text, scenario_text

KILL = scenario_file_text(scenario_text(steps="[{fault: kill, id: hit, target: {names: [node-2]}, hold: 3s}]"))
PAUSE = KILL.replace("kill, id", "pause, id")
UP = {"node-1": "up", "node-2": "up", "node-3": "up"}


def truncated_record(folder: Path, text: str, last: type) -> Record:
    """Return the record of a run that died right after the first event of type ``last``."""
    record = run_on_unreliable_mesh(folder, text, {})[0].record
    end = next(place for place, entry in enumerate(record.entries) if isinstance(entry.event, last))
    return Record(entries=record.entries[: end + 1])


def restore_once(
    record: Record,
    broken: tuple[LeverCall, ...],
    moods: dict[LeverName, tuple[ActionBehaviour, ...]],
    *,
    later: LeverCall | None = None,
) -> tuple[tuple[str, ...], UnreliableMesh, list[ev.AnyEvent]]:
    """Try once to restore a system to which the ``broken`` calls were applied. ``later`` takes effect 12 s into the attempt."""
    plan = as_attached_plan(plan_of(KILL))
    loop = VirtualTimeLoop()
    clock = VirtualClock(loop)
    mesh = UnreliableMesh(plan, clock, moods)
    noted: list[ev.AnyEvent] = []

    async def work() -> tuple[str, ...]:
        await mesh.deploy()
        for call in broken:
            mesh.mesh.change(call, clock.monotonic_ns())
        if later is not None:
            loop.call_later(12, lambda: mesh.mesh.change(later, clock.monotonic_ns()))
        left = await MemberRestorer(mesh, plan.environment, record, record_event=noted.append, clock=clock).restore()
        await mesh.close()
        return left

    return run_in_virtual_time(loop, work()), mesh, noted


@pytest.mark.parametrize(("text", "broken"), [(KILL, Kill("node-2")), (PAUSE, Pause("node-2"))], ids=["down", "frozen"])
@pytest.mark.parametrize("last", [ev.EffectObserved, ev.RevertDone], ids=["in force", "said to be undone"])
def test_changed_member_is_restored_whatever_the_record_says(tmp_path: Path, text: str, broken: LeverCall, last: type) -> None:
    """The restorer checks the member's real state instead of trusting a recorded revert."""
    left, mesh, _ = restore_once(truncated_record(tmp_path / "run", text, last), (broken,), {})
    assert (left, mesh.states) == ((), UP)


def test_failed_undo_is_reported_with_its_last_output(tmp_path: Path) -> None:
    """The result names the member that is down and why it could not be started, and the environment is not marked clean."""
    left, _, noted = restore_once(
        truncated_record(tmp_path / "run", KILL, ev.EffectObserved), (Kill("node-2"),), {"start": (FAILS,)}
    )
    assert left[0] == "node-2 is down"
    assert REFUSED in left[1]
    assert [event.clean for event in noted if isinstance(event, ev.EnvironmentVerified)] == [False]


def test_undo_that_falsely_reports_success_is_detected(tmp_path: Path) -> None:
    """If the action succeeds without an effect, the member is reported as down and the next attempt runs the action again."""
    record = truncated_record(tmp_path / "run", KILL, ev.EffectObserved)
    left, _, noted = restore_once(record, (Kill("node-2"),), {"start": (LIES,)})
    assert left == ("node-2 is down",)
    again = Record(entries=(*record.entries, *(ev.Entry(seq=900 + n, t=0, event=event) for n, event in enumerate(noted))))
    assert restore_once(again, (Kill("node-2"),), {"start": (WORKS,)})[0] == ()


def test_untargeted_member_that_died_is_started_too(tmp_path: Path) -> None:
    """A member that was up before the run and is down now is started, although no fault targeted it."""
    left, mesh, noted = restore_once(
        truncated_record(tmp_path / "run", KILL, ev.EffectObserved), (Kill("node-2"), Kill("node-3")), {}
    )
    assert (left, mesh.states) == ((), UP)
    assert any("no active fault" in event.node for event in noted if isinstance(event, ev.RevertIntended))


def test_pending_kill_of_a_dead_runner_is_undone(tmp_path: Path) -> None:
    """If the runner died during a kill, the undo runs although the member is up, and the member is then observed for a late
    effect.
    """
    record = truncated_record(tmp_path / "run", KILL, ev.FaultIntended)
    left, mesh, _ = restore_once(record, (), {}, later=Kill("node-2"))
    assert (left, mesh.states) == ((), UP)
    assert mesh.doubted == {"node-2"}
    assert mesh.pulled == ["start node-2", "start node-2"]
