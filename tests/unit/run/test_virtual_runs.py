"""Tests full runs in virtual time."""

import asyncio
import os
import signal
import threading
from pathlib import Path

import httpx2
import pytest
from msgspec import structs

from meshkit_chaos.base.errors import JournalUnwritable
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.faults import MemberState
from meshkit_chaos.run.engine.event_loop import Engine
from meshkit_chaos.run.targets.per_run import build_sampler
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import Journal, read_journal
from tests.support.run.virtual_runs import (
    ENVIRONMENT,
    RUN,
    FinishedRun,
    Staged,
    parse_test_environment,
    plan_of,
    run_virtual,
    scenario_file_text,
    scenario_text,
)


def test_a_killed_leader_is_replaced(tmp_path: Path) -> None:
    """A run on a well-behaved system passes."""
    ran = run_virtual(tmp_path / "run")
    assert ran.verdict.verdict == "pass", [finding for finding in ran.verdict.findings if finding.verdict != "pass"]


PARALLEL = "[{parallel: [{fault: kill, target: {count: 1}, hold: 1s}, {fault: pause, target: {count: 1}, hold: 1s}]}]"


@pytest.mark.parametrize("seed", range(6))
def test_faults_that_begin_at_once_hit_different_members(tmp_path: Path, seed: int) -> None:
    """Parallel branches never choose the same member and never exceed the blast radius."""
    text = scenario_file_text(scenario_text(steps=PARALLEL, more="blast_radius: {members: 2}"))
    ran = run_virtual(tmp_path / "run", text, seed=seed, environment=ENVIRONMENT.replace("count: 3", "count: 5"))
    hit = [member for _, intent in ran.record.of(ev.FaultIntended) for member in intent.members]
    assert len(hit) == len(set(hit)) == 2
    assert ran.verdict.outcome == "completed"


def test_a_role_that_exceeds_the_blast_radius_is_named(tmp_path: Path) -> None:
    """Two holders of a role may be the real finding, such as two leaders."""
    environment = ENVIRONMENT.replace("equals_path: header.member_id", "equals_path: leader")  # every member claims it
    ran = run_virtual(tmp_path / "run", environment=environment)
    assert "3 members have the role leader" in ran.record.first(ev.FaultFailed)[1].reason


def test_a_fault_that_would_exceed_the_blast_radius_is_not_injected(tmp_path: Path) -> None:
    """With two parallel faults and a blast radius of one, the second is never injected and the run is invalid."""
    ran = run_virtual(tmp_path / "run", scenario_file_text(scenario_text(steps=PARALLEL)))
    assert len(list(ran.record.of(ev.FaultIntended))) == 1
    assert ran.verdict.verdict == "invalid"
    failed = ran.record.first(ev.FaultFailed)
    assert failed is not None
    assert "blast radius" in failed[1].reason


def test_equal_seeds_give_equal_runs(tmp_path: Path) -> None:
    """Two runs of one plan record the same events at the same times."""
    first, second = (run_virtual(tmp_path / name, seed=5) for name in ("first", "second"))
    events = [[(entry.t, entry.event) for entry in ran.record.entries[1:]] for ran in (first, second)]
    assert events[0] == events[1]
    assert first.verdict.findings == second.verdict.findings


def test_intents_are_recorded_before_their_actions(tmp_path: Path) -> None:
    """Deployment, injection, revert and teardown each record an intent first."""
    kinds = run_virtual(tmp_path / "run").kinds
    for intent, act in (
        ("deploy.intended", "deploy.done"),
        ("fault.intended", "fault.injected"),
        ("revert.intended", "revert.done"),
        ("teardown.intended", "teardown.done"),
    ):
        assert kinds.index(intent) < kinds.index(act)


def test_a_guard_rail_ends_the_run(tmp_path: Path) -> None:
    """An indicator that is bad for too long aborts the run, and the active fault is reverted."""
    text = scenario_file_text(scenario_text(more="guard_rails: [{indicator: one-leader, bad_for: 600ms}]"))
    ran = run_virtual(tmp_path / "run", text)
    assert ran.record.first(ev.GuardTripped) is not None
    assert ran.verdict.outcome == "aborted"
    assert ran.verdict.verdict != "pass"
    assert ran.verdict.environment == "clean"
    assert ran.record.first(ev.RevertDone) is not None


def test_a_signal_in_the_instant_of_an_injection_leaves_no_fault(tmp_path: Path) -> None:
    """An intent that is recorded while the abort is pending is reverted before verification."""

    def interrupt(run: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.TargetResolved):
            os.kill(os.getpid(), signal.SIGTERM)

    ran = run_virtual(tmp_path / "run", staged=Staged(interfere=interrupt, deployed=False))
    intents = {event.node for _, event in ran.record.of(ev.FaultIntended)}
    assert intents == {event.node for _, event in ran.record.of(ev.RevertDone)}
    assert ran.verdict.environment in {"clean", "untouched"}
    assert all(member.up for member in ran.staged.mesh.mesh.members.values())


def test_intent_after_the_run_finished_is_rejected(tmp_path: Path) -> None:
    """An operation that outlives the run cannot record its intent, and therefore does nothing."""
    loop = VirtualTimeLoop()
    clock, plan = VirtualClock(loop), plan_of()
    mesh = SimulatedEnvironment(plan.environment, clock, marker=RUN)
    journal = Journal.create(tmp_path / "run", clock)
    engine = Engine(
        plan,
        mesh,
        journal,
        clock,
        deploys=True,
        make_sampler=lambda: build_sampler(plan, mesh, clock),
    )
    assert run_in_virtual_time(loop, engine.run()) == "completed"
    late = ev.FaultIntended(node="late", fault="kill", members=(), calls=(), undo=(), deadline=0)
    with pytest.raises(JournalUnwritable):
        engine.emit(late, sync=True)
    journal.close()
    assert isinstance(read_journal(tmp_path / "run")[0][-1].event, ev.RunFinished)


def test_persistent_environment_is_not_deployed_or_torn_down(tmp_path: Path) -> None:
    """A run on a persistent environment reverts its fault, verifies, and leaves every member running."""
    ran = run_virtual(tmp_path / "run", staged=Staged(deployed=False))
    assert ran.verdict.verdict == "pass", ran.verdict.findings
    assert ran.verdict.environment == "clean"
    assert not {"deploy.intended", "teardown.intended"} & set(ran.kinds)
    assert all(member.up for member in ran.staged.mesh.mesh.members.values())


@pytest.mark.parametrize(("away_until", "environment"), [(4, "clean"), (9, "dirty")])
def test_verification_waits_for_a_member_up_to_the_rollback_limit(tmp_path: Path, away_until: float, environment: str) -> None:
    """A resumed leader may serve, step down and restart.

    Verification waits for it as long as a rollback may take, and no longer.
    """
    verifying: list[float] = []

    def remember(run: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.PhaseEntered) and entry.event.phase == "verify":
            verifying.append(run.seconds)

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        since = seconds - verifying[0] if verifying else -1
        if path == "/health":
            return httpx2.Response(503 if 1 < since < away_until else 200)
        lost = path == "/metrics" and 0 < since < 2
        text = answer.text.replace("etcd_server_is_leader 1", "etcd_server_is_leader 0") if lost else answer.text
        return httpx2.Response(answer.status_code, headers=answer.headers, text=text)

    ready = 'ready: {http: {url: "http://${member.host}:${member.port.client}/health"}}'
    steps = "[{fault: pause, id: it, target: {role: leader}, hold: 3s}]"
    staged = Staged(deployed=False, interfere=remember, pages=pages)
    ran = run_virtual(
        tmp_path / "run", scenario_file_text(scenario_text(steps=steps)), environment=f"{ENVIRONMENT}{ready}\n", staged=staged
    )
    assert ran.verdict.environment == environment


def test_hanging_action_times_out(tmp_path: Path, golden) -> None:
    """An action that never returns fails the injection after its timeout, and the fault is reverted."""
    ran = run_virtual(tmp_path / "run", staged=Staged(misbehaviour={"kill": "hangs"}))
    failed = ran.record.first(ev.FaultFailed)
    assert failed is not None
    assert failed[1].reason == golden
    assert ran.record.first(ev.RevertDone) is not None
    assert ran.verdict.verdict == "invalid"


def test_run_in_another_thread_leaves_signal_handlers_alone(tmp_path: Path) -> None:
    """A run outside the main thread works, and leaves signal handling to its caller."""
    before = signal.getsignal(signal.SIGTERM)
    ran: list[FinishedRun] = []
    thread = threading.Thread(target=lambda: ran.append(run_virtual(tmp_path / "run")))
    thread.start()
    thread.join()
    assert ran[0].verdict.verdict == "pass"
    assert signal.getsignal(signal.SIGTERM) is before


def test_a_guard_rail_does_not_watch_a_mesh_that_is_coming_up(tmp_path: Path) -> None:
    """Guard rails start with the baseline, so the system's first election does not trip one."""
    slow = ENVIRONMENT.replace("election: 1500ms", "election: 4s")
    text = scenario_file_text(
        scenario_text(
            steps="[{fault: pause, id: it, target: {not_role: leader, count: 1}, hold: 1s}]",
            objectives="[{stay: one-leader, during: hold}]",
            more="guard_rails: [{indicator: one-leader, bad_for: 2s}]",
        )
    )
    ran = run_virtual(tmp_path / "run", text, environment=slow)
    assert ran.record.first(ev.GuardTripped) is None
    assert ran.verdict.verdict == "pass", ran.verdict.findings


def test_members_count_as_faulted_from_the_intent_on(tmp_path: Path) -> None:
    """A check between the intent and its delivery to the state machine must not mistake a killed member for one that died."""
    loop = VirtualTimeLoop()
    clock, plan = VirtualClock(loop), plan_of()
    mesh = SimulatedEnvironment(plan.environment, clock, marker=RUN)
    held: list[frozenset[str]] = []

    def look(entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.FaultIntended):
            asyncio.get_running_loop().call_soon(lambda: held.append(engine._expected_to_end()))
            loop._ready.rotate(1)  # type: ignore[attr-defined]  # run it first, like a check that was already scheduled

    with Journal.create(tmp_path / "run", clock) as journal:
        journal.follow(look)
        engine = Engine(plan, mesh, journal, clock, deploys=True, make_sampler=lambda: build_sampler(plan, mesh, clock))
        assert run_in_virtual_time(loop, engine.run()) == "completed"
    assert [len(members) for members in held] == [1]


@pytest.mark.parametrize(("fault", "lag"), [("kill", 0.5), ("packet-loss, with: {loss: 50%}", 0)])
def test_a_machine_that_is_slow_to_observe_still_proves_its_faults(tmp_path: Path, fault: str, lag: float) -> None:
    """An observation takes 4 s. The first one misses the kill, and only the one before the revert counts lost packets."""

    def slow_down(run: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.FaultInjected):
            observe, visible_at = run.mesh.observe, run.mesh_time + lag

            async def observe_slowly() -> dict[str, MemberState]:
                states = await observe()
                if run.mesh_time < visible_at:
                    states = {name: structs.replace(state, up=True) for name, state in states.items()}
                await asyncio.sleep(4)
                return states

            run.mesh.observe = observe_slowly

    steps = f"[{{fault: {fault}, target: {{role: leader}}, hold: 100ms}}]"
    ran = run_virtual(tmp_path / "run", scenario_file_text(scenario_text(steps=steps)), staged=Staged(interfere=slow_down))
    assert {effect.bit for _, effect in ran.record.of(ev.EffectObserved)} == {True}
    assert ran.verdict.outcome == "completed"


@pytest.mark.parametrize(("baseline", "held"), [("2s", False), ("3s", True)])
def test_baseline_that_lint_accepts_is_long_enough(tmp_path: Path, baseline: str, held: bool) -> None:
    """A baseline needs two full rounds and starts in the middle of one, so lint requires three sampling intervals."""
    lab = ENVIRONMENT.replace("every: 200ms", "every: 1s")
    text = scenario_file_text().replace("for: 1s", f"for: {baseline}").replace("hold: 3s", "hold: 5s")
    problems = load_scenarios(text.encode(), path="x.yaml", environment=parse_test_environment(lab)).problems
    assert [problem.hint for problem in problems] == ([] if held else ["write at least 3s"])
    checked = run_virtual(tmp_path / "run", text, environment=lab).record.first(ev.SteadyStateChecked)
    assert checked is not None
    assert checked[1].held == held, checked
