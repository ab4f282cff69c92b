"""Tests sequences of faults in full virtual runs: overlapping, repeated, ramped, conditional and rolling."""

from itertools import pairwise
from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.environments.fingerprints import diff_fingerprints
from meshkit_chaos.faults import LinkPolicy, MemberState, Shape
from meshkit_chaos.report.events import describe_targets
from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import (
    ENVIRONMENT,
    INDICATORS,
    SECOND,
    FinishedRun,
    Staged,
    run_virtual,
    scenario_file_text,
    scenario_text,
)

OPTIONAL = "[{converge: one-leader, within: 5s, disturbance: optional}]"
FIVE = ENVIRONMENT.replace("count: 3", "count: 5")

PUT = "http://${member.host}:${member.port.client}/v3/kv/put"
WRITES = f"""{INDICATORS.rstrip()}
  writes: {{probe: {{http: {{method: POST, url: "{PUT}", body: "{{}}"}}, every: 250ms, timeout: 500ms, need: any}}}}
"""


def run(folder: Path, steps: str, *, objectives: str = OPTIONAL, members: int = 1, **named: object) -> FinishedRun:
    text = scenario_file_text(scenario_text(steps=steps, objectives=objectives, more=f"blast_radius: {{members: {members}}}"))
    return run_virtual(folder / "run", text, **named)  # type: ignore[arg-type]  # passed through


def policies(ran: FinishedRun) -> list[LinkPolicy]:
    """Return the link policies that the run requested, in order."""
    return [
        call.policy
        for entry in ran.record.entries
        if isinstance(entry.event, ev.FaultIntended | ev.AdjustIntended)
        for call in entry.event.calls
        if isinstance(call, Shape)
    ]


NETWORK = {
    "partition": "{}",
    "latency": "{delay: 100ms, jitter: 10ms}",
    "packet-loss": "{loss: 10%, burst: 3}",
    "corruption": "{share: 10%}",
    "duplication": "{share: 10%}",
    "reordering": "{share: 25%}",
    "udp-blocked": "{}",
    "port-blocked": "{port: client}",
}


@pytest.mark.parametrize("kind", NETWORK)
def test_network_fault_takes_effect_and_is_removed(tmp_path: Path, kind: str) -> None:
    """Each network fault is counted on the links of its target, and leaves no layer behind."""
    steps = f"[{{fault: {kind}, id: it, target: {{names: [node-3]}}, with: {NETWORK[kind]}, hold: 2s}}]"
    ran = run(tmp_path, steps)
    assert ran.verdict.verdict == "pass", [found.sentence for found in ran.verdict.findings if found.verdict != "pass"]
    assert ran.verdict.environment == "clean"
    ended = ran.record.last(ev.FingerprintTaken)
    assert ended is not None
    assert all(state.layers == () for state in ended[1].members.values())


def test_an_isolated_leader_is_replaced(tmp_path: Path) -> None:
    """Partitioning the leader causes an election. Writes wait for it, and the time is measured from the fault's intent."""
    steps = "[{fault: partition, id: it, target: {role: leader}, hold: 4s}]"
    text = scenario_file_text(scenario_text(steps=steps, objectives="[{converge: writes, within: 5s}]"), indicators=WRITES)
    ran = run_virtual(tmp_path / "run", text)
    found = next(finding for finding in ran.verdict.findings if finding.id == "converge-writes")
    assert found.verdict == "pass", found.sentence
    assert found.measured is not None
    assert found.measured.hi is not None
    assert found.measured.hi >= SECOND


@pytest.mark.parametrize("same", [True, False])
def test_same_keeps_the_target_across_repeats(tmp_path: Path, *, same: bool) -> None:
    """Each repeat may choose a different member, unless ``same`` keeps the first one."""
    target = f"{{not_role: leader, count: 1, same: {str(same).lower()}}}"
    steps = f"[{{repeat: 6, every: 1s, steps: [{{fault: partition, id: flap, target: {target}, hold: 400ms}}]}}]"
    ran = run(tmp_path, steps, environment=FIVE)
    hit = [event.members for _, event in ran.record.of(ev.TargetResolved)]
    assert len(hit) == 6
    assert (len(set(hit)) == 1) is same


def test_unmatched_role_is_reported_with_the_members_responses(tmp_path: Path, golden) -> None:
    """Without the responses, a role check that expects the wrong value would look like a system without a leader."""
    wrong = ENVIRONMENT.replace("equals_path: header.member_id", "equals: nonsense")
    assert wrong != ENVIRONMENT
    ran = run(tmp_path, "[{fault: kill, id: it, target: {role: leader}, hold: 1s}]", environment=wrong)
    (failed,) = (event.reason for _, event in ran.record.of(ev.FaultFailed))
    assert failed == golden


def test_one_link_of_a_member_to_the_leader_is_cut(tmp_path: Path, golden) -> None:
    """A role in the parameters resolves to its current holder, and the leader is never cut off from itself."""
    steps = "[{fault: partition, id: it, target: {count: 1}, with: {peers: leader}, hold: 1s}]"
    ran = run(tmp_path, steps, environment=FIVE)
    assert ran.verdict.verdict == "pass", ran.verdict
    (hit,) = (event for _, event in ran.record.of(ev.TargetResolved))
    assert len(hit.candidates) == 4
    assert hit.reason == golden
    (intent,) = (event for _, event in ran.record.of(ev.FaultIntended))
    (leader,) = {f"node-{number}" for number in range(1, 6)} - set(hit.candidates)
    assert {(call.member, call.towards) for call in intent.calls if isinstance(call, Shape)} == {
        (hit.members[0], (leader,)),
        (leader, hit.members),
    }


@pytest.mark.parametrize(
    ("fault", "given", "place", "verdict"),
    [
        ("partition", "{links: clients}", "", "pass"),
        ("partition", "{links: clients}", ", from: load", "fail"),
        ("port-blocked", "{port: client}", ", from: load", "fail"),
        ("port-blocked", "{port: peer}", ", from: load", "pass"),
    ],
)
def test_probe_from_a_client_sees_that_clients_are_cut_off(
    tmp_path: Path, fault: str, given: str, place: str, verdict: str
) -> None:
    """The members look healthy, but a client's probe turns bad when its links or the port that it uses are blocked."""
    lab = ENVIRONMENT.replace("[client]", "[client, peer]") + "clients: [{name: load, command: [load]}]\n"
    lab += "accept_risks: [unseen-outage]\n"
    probes = WRITES.replace("need: any", f"need: all{place}")
    steps = f"[{{fault: {fault}, id: it, target: {{not_role: leader, count: 1}}, with: {given}, hold: 3s}}]"
    text = scenario_file_text(
        scenario_text(steps=steps, objectives="[{stay: writes, during: hold, tolerate: 1s}]"), indicators=probes
    )
    ran = run_virtual(tmp_path / "run", text, environment=lab)
    assert ran.verdict.verdict == verdict, [found.sentence for found in ran.verdict.findings]
    assert ran.verdict.environment == "clean"


def test_the_leader_may_be_the_bridge(tmp_path: Path) -> None:
    """A system that is split in two keeps its leader if both sides can reach it."""
    steps = "[{fault: partition, id: it, target: {not_role: leader, count: 2}, with: {bridge: leader}, hold: 3s}]"
    ran = run(tmp_path, steps, environment=FIVE, members=2, objectives="[{stay: one-leader, during: hold}]")
    assert ran.verdict.verdict == "pass", ran.verdict


def test_target_description_lists_partition_options(tmp_path: Path) -> None:
    """Non-default options, such as a one-way cut or a bridge, appear next to the target."""
    steps = "[{fault: partition, id: it, target: {role: leader}, with: {way: in, bridges: 1, sides: together}, hold: 2s}]"
    ran = run(tmp_path, steps, environment=FIVE)
    started = ran.record.started
    assert started is not None
    assert describe_targets(started.plan) == {"it": "leader, way in, bridges 1"}


def test_network_fault_that_touched_no_packet_is_invalid(tmp_path: Path, golden) -> None:
    """The packet counters reveal an action that reports success without an effect, and the run is invalid."""
    ran = run(
        tmp_path,
        "[{fault: latency, id: it, target: {names: [node-2]}, with: {delay: 1s}, hold: 2s}]",
        staged=Staged(misbehaviour={"shape": "lies"}),
    )
    assert ran.verdict.verdict == "invalid"
    assert ran.said("fault-bit-it") == golden


def test_packet_loss_that_dropped_nothing_is_invalid(tmp_path: Path, golden) -> None:
    """The effect of a rare loss is checked again at the end of the hold. If no packet was lost, the run proves nothing."""
    steps = "[{fault: packet-loss, id: it, target: {names: [node-2]}, with: {loss: 0.01%}, hold: 2s}]"
    ran = run(tmp_path, steps)
    assert ran.verdict.verdict == "invalid"
    assert ran.said("fault-bit-it") == golden
    seen = [event.bit for _, event in ran.record.of(ev.EffectObserved)]
    assert seen == [True, False]


def test_network_faults_stack_with_other_faults(tmp_path: Path) -> None:
    """A slow member can also be killed and counts once towards the blast radius. The newest fault is reverted first."""
    steps = """[{fault: latency, id: slow, target: {names: [node-1]}, with: {delay: 50ms}},
                {fault: packet-loss, id: lossy, target: {names: [node-1]}, with: {loss: 50%}},
                {fault: kill, id: dead, target: {names: [node-1]}}, {wait: 1s}]"""
    ran = run(tmp_path, steps)
    assert ran.verdict.outcome == "completed", ran.kinds
    assert [event.node for _, event in ran.record.of(ev.FaultIntended)] == ["slow", "lossy", "dead"]
    assert [event.node for _, event in ran.record.of(ev.RevertDone)] == ["dead", "lossy", "slow"]
    assert ran.verdict.environment == "clean"


def test_a_member_that_dies_under_a_network_fault_died_by_itself(tmp_path: Path) -> None:
    """A network fault kills no process, so a member that dies during one is reported and the run does not pass."""

    def die(run_: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.EffectObserved):
            run_.mesh.mesh.members["node-2"].up = False

    steps = "[{fault: latency, id: slow, target: {names: [node-2]}, with: {delay: 50ms}, hold: 3s}]"
    ran = run(tmp_path, steps, staged=Staged(interfere=die))
    assert [event.member for _, event in ran.record.of(ev.MemberDied)] == ["node-2"]
    assert ran.verdict.verdict != "pass"


@pytest.mark.parametrize("moment", [ev.FaultInjected, ev.RevertDone])
@pytest.mark.parametrize(
    ("may_exit", "dies", "allowed"), [("target", "node-2", True), ("node-3", "node-3", True), ("target", "node-3", False)]
)
def test_a_member_may_exit_if_the_step_allows_it(tmp_path: Path, moment: type, may_exit: str, dies: str, allowed: bool) -> None:
    """An allowed exit, during the fault or after it, is noted and undone. Any other exit is a crash."""

    def die(run_: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, moment):
            run_.mesh.mesh.members[dies].up = False

    steps = f"[{{fault: latency, target: {{names: [node-2]}}, with: {{delay: 50ms}}, hold: 3s, may_exit: [{may_exit}]}}]"
    ran = run(tmp_path, steps, staged=Staged(interfere=die))
    assert [event.where for _, event in ran.record.of(ev.ProblemNoted)] == [dies] * allowed
    assert (ran.verdict.verdict, ran.verdict.environment) == ("pass" if allowed else "fail", "clean")


def test_repeat_starts_at_fixed_intervals(tmp_path: Path) -> None:
    """Each repetition starts ``every`` after the previous one, and the link is cut as often as configured."""
    steps = "[{repeat: 4, every: 2s, id: flap, steps: [{fault: partition, id: cut, target: {names: [node-3]}, hold: 500ms}]}]"
    ran = run(tmp_path, steps)
    assert ran.verdict.verdict == "pass", ran.kinds
    begun = [(event.node, entry.t) for entry, event in ran.record.of(ev.FaultIntended)]
    assert [node for node, _ in begun] == ["cut.1", "cut.2", "cut.3", "cut.4"]
    assert [round((later - earlier) / SECOND, 1) for (_, earlier), (_, later) in pairwise(begun)] == [2.0, 2.0, 2.0]


def test_objectives_judge_each_repetition_of_their_step(tmp_path: Path) -> None:
    """``after`` names a step: ``converge`` counts from each of its injections, and ``recover`` from each of its reverts."""
    objectives = "[{converge: one-leader, within: 9s, after: dies}, {recover: one-leader, within: 5s, after: dies}]"
    steps = "[{repeat: 2, every: 4s, steps: [{fault: kill, id: dies, target: {role: leader}, hold: 2s}]}]"
    ran = run(tmp_path, steps, objectives=objectives)
    intents = [entry.t for entry, _ in ran.record.of(ev.FaultIntended)]
    assert len(intents) == 2
    converge, recover = (
        next(found for found in ran.verdict.findings if found.id == f"{form}-one-leader") for form in ("converge", "recover")
    )
    assert converge.measured is not None, converge.sentence
    assert converge.measured.hi is not None
    assert converge.measured.hi < 2 * SECOND, "each outage belongs to its own injection"
    assert recover.verdict == "pass", recover.sentence


def test_jitter_is_determined_by_the_seed(tmp_path: Path) -> None:
    """The same seed gives the same waits, another seed gives different ones, and no wait exceeds the limit."""

    def waits(seed: int) -> list[int]:
        steps = "[{repeat: 3, every: 2s, jitter: 900ms, steps: [{fault: pause, id: p, target: {count: 1}, hold: 300ms}]}]"
        ran = run(tmp_path / str(len(list(tmp_path.iterdir()))), steps, seed=seed)
        first = next(entry.t for entry, event in ran.record.of(ev.PhaseEntered) if event.phase in {"inject", "hold"})
        return [entry.t - first for entry, _ in ran.record.of(ev.FaultIntended)]

    assert waits(1) == waits(1) != waits(2)
    for number, waited in enumerate(waits(1)):
        assert 0 <= waited - number * 2 * SECOND <= 1.1 * SECOND


def test_ramp_adjusts_the_active_fault_in_equal_steps(tmp_path: Path) -> None:
    """The parameter changes in equal, recorded steps on the same member, and one revert removes the fault."""
    steps = """[{fault: latency, id: slow, target: {role: leader}, with: {delay: 10ms}, hold: 5s,
                 ramp: {parameter: delay, to: 50ms, over: 4s, steps: 4}}]"""
    ran = run(tmp_path, steps)
    assert ran.verdict.verdict == "pass", [found.sentence for found in ran.verdict.findings if found.verdict != "pass"]
    assert [str(policy.delay) for policy in policies(ran)] == ["10ms", "20ms", "30ms", "40ms", "50ms"]
    assert len({event.members for _, event in ran.record.of(ev.FaultIntended)}) == 1
    assert len(list(ran.record.of(ev.RevertDone))) == 1
    begun = [entry.t for entry, _ in ran.record.of(ev.AdjustIntended)]
    assert [round((later - earlier) / SECOND, 1) for earlier, later in pairwise(begun)] == [1.0, 1.0, 1.0]


def test_failed_ramp_step_aborts_the_run(tmp_path: Path) -> None:
    """If an adjustment fails, the run does not pass and the injected fault is reverted."""
    steps = """[{fault: latency, id: slow, target: {names: [node-1]}, with: {delay: 10ms}, hold: 5s,
                 ramp: {parameter: delay, to: 50ms, over: 4s, steps: 4}}]"""

    def breaks(run_: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.AdjustDone):
            run_.mesh._misbehaviour = {"shape": "raises"}

    ran = run(tmp_path, steps, staged=Staged(interfere=breaks))
    assert ran.verdict.outcome == "aborted"
    assert ran.verdict.verdict != "pass"
    assert [event.node for _, event in ran.record.of(ev.RevertDone)] == ["slow"]


def test_a_fault_waits_for_a_bad_indicator(tmp_path: Path) -> None:
    """``when`` delays the second injection until an election is in progress."""
    steps = """[{parallel: [[{fault: kill, id: first, target: {role: leader}, hold: 6s}],
      [{fault: pause, id: second, target: {not_role: leader, count: 1}, hold: 1s,
        when: {until: one-leader, is: bad, timeout: 5s}}]]}]"""
    ran = run(tmp_path, steps.replace("not_role: leader, count: 1", "count: 1"), members=2, environment=FIVE)
    order = [(event.node, entry.t) for entry, event in ran.record.of(ev.FaultIntended)]
    assert [node for node, _ in order] == ["first", "second"], ran.kinds
    met = ran.record.first(ev.ConditionDone)
    assert met is not None
    assert met[1].node == "second.when"
    assert met[1].met
    assert ran.verdict.outcome == "completed"


def test_a_condition_that_never_comes_is_no_pass(tmp_path: Path) -> None:
    """A fault whose ``when`` is not met in time is not injected: the run is aborted."""
    steps = "[{fault: kill, id: it, target: {role: leader}, hold: 1s, when: {until: one-leader, is: bad, timeout: 2s}}]"
    ran = run(tmp_path, steps)
    assert ran.record.first(ev.FaultIntended) is None
    assert ran.verdict.verdict != "pass"


def test_a_rolling_restart_has_one_member_down_at_a_time(tmp_path: Path) -> None:
    """All members are replaced, one after another with its pause between, under a blast radius of one."""
    steps = "[{fault: rolling-restart, id: roll, target: {share: 100%}, with: {pause: 2s}}]"
    ran = run(tmp_path, steps)
    assert ran.verdict.verdict == "pass", [found.sentence for found in ran.verdict.findings if found.verdict != "pass"]
    hit = [event.members for _, event in ran.record.of(ev.FaultIntended)]
    assert sorted(hit) == [("node-1",), ("node-2",), ("node-3",)]
    begun = [entry.t for entry, _ in ran.record.of(ev.FaultIntended)]
    assert all(later - earlier >= 2 * SECOND for earlier, later in pairwise(begun))


GUARDED_RESTART = """[{fault: rolling-restart, id: roll, target: {share: 100%%}, with: {pause: 0s},
  between: {until: one-leader, timeout: 6s%s}}]"""


def make_leaderless_setup(*, lasting: float) -> Staged:
    """Return a run setup that shows no leader for ``lasting`` seconds after each restart."""
    injected_at: list[float] = []

    def remember(run_: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.FaultInjected):
            injected_at.append(run_.seconds)

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        lost = path == "/metrics" and any(seconds - at < lasting for at in injected_at)
        text = answer.text.replace("etcd_server_is_leader 1", "etcd_server_is_leader 0") if lost else answer.text
        return httpx2.Response(answer.status_code, headers=answer.headers, text=text)

    return Staged(interfere=remember, pages=pages)


def test_rolling_restart_waits_for_the_between_condition(tmp_path: Path) -> None:
    """With ``between``, the next member is restarted only after the system has a leader again."""
    patient = OPTIONAL.replace("5s", "20s")
    ran = run(tmp_path, GUARDED_RESTART % "", objectives=patient, staged=make_leaderless_setup(lasting=2))
    assert ran.verdict.verdict == "pass", [found.sentence for found in ran.verdict.findings if found.verdict != "pass"]
    order = [entry.event for entry in ran.record.entries if isinstance(entry.event, ev.FaultIntended | ev.ConditionDone)]
    assert [event.node for event in order] == ["roll.1", "roll.2.between", "roll.2", "roll.3.between", "roll.3"]
    begun = [entry.t for entry, _ in ran.record.of(ev.FaultIntended)]
    assert all(later - earlier >= 2 * SECOND for earlier, later in pairwise(begun))


@pytest.mark.parametrize(("more", "hit"), [("", 1), (", or_go_on: true", 3)])
def test_rolling_restart_stops_if_the_between_condition_fails(tmp_path: Path, more: str, hit: int) -> None:
    """If the indicator stays bad, no further member is restarted unless ``or_go_on`` is set. Neither case passes."""
    ran = run(tmp_path, GUARDED_RESTART % more, staged=make_leaderless_setup(lasting=1000))
    assert len([event for _, event in ran.record.of(ev.FaultIntended)]) == hit
    assert ran.verdict.verdict != "pass"
    assert ran.verdict.outcome == ("aborted" if hit == 1 else "completed")


def test_stay_during_a_rolling_restart_covers_its_pauses(tmp_path: Path, golden) -> None:
    """The inject phase lasts until the last restart, so a second without a leader between two restarts fails."""

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        lost = path == "/metrics" and 5 < seconds < 6
        text = answer.text.replace("etcd_server_is_leader 1", "etcd_server_is_leader 0") if lost else answer.text
        return httpx2.Response(answer.status_code, headers=answer.headers, text=text)

    steps = "[{fault: rolling-restart, id: roll, target: {share: 100%}, with: {pause: 5s}}]"
    quick = ENVIRONMENT.replace("1500ms", "50ms")
    stay = "[{stay: one-leader, during: inject}]"
    assert run(tmp_path / "well", steps, objectives=stay, environment=quick).verdict.verdict == "pass"
    lost = run(tmp_path / "lost", steps, objectives=stay, environment=quick, staged=Staged(pages=pages))
    assert lost.verdict.verdict == "fail"
    assert lost.said("stay-one-leader") == golden


def test_a_recovery_counts_from_when_the_member_runs(tmp_path: Path) -> None:
    """A member that needs four seconds to become ready fails a limit of two seconds and meets one of five."""
    started: dict[str, float] = {}

    def remember(run: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.RevertIntended):
            started.update(dict.fromkeys(entry.event.members, run.seconds))

    def pages(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        return httpx2.Response(503) if path == "/metrics" and seconds < started.get(member, -9) + 4 else answer

    indicators = f"{INDICATORS.rstrip()}\n  all-up: {{promql: count(etcd_server_has_leader), good: '== 3'}}\n"
    steps = "[{fault: kill, id: it, target: {count: 1}, hold: 2s}]"
    slow = ENVIRONMENT.replace("rejoin: 200ms", "rejoin: 4s")
    for within, verdict in (("2s", "fail"), ("5s", "pass")):
        started.clear()
        scenario = scenario_text(steps=steps, objectives=f"[{{recover: all-up, within: {within}}}]")
        staged = Staged(pages=pages, interfere=remember)
        ran = run_virtual(
            tmp_path / within, scenario_file_text(scenario, indicators=indicators), environment=slow, staged=staged
        )
        assert ran.verdict.verdict == verdict, ran.said("recover-all-up")


def test_a_stop_is_graceful_and_undone(tmp_path: Path) -> None:
    """A run that stops the leader passes, and the member is started again."""
    ran = run(tmp_path, "[{fault: stop, id: it, target: {role: leader}, hold: 3s}]")
    assert ran.verdict.verdict == "pass"
    assert ran.verdict.environment == "clean"


def test_one_revert_undoes_all_that_a_step_injected(tmp_path: Path) -> None:
    """Reverting a repeated step by name reverts all its active injections, newest first."""
    steps = """[{repeat: 2, every: 1s, steps: [{fault: pause, id: p, target: {count: 1}}]}, {wait: 1s}, {revert: p, id: undo},
                {wait: 500ms}]"""
    ran = run(tmp_path, steps, members=2, environment=FIVE)
    assert ran.verdict.outcome == "completed", ran.kinds
    assert [event.node for _, event in ran.record.of(ev.RevertDone)] == ["p.2", "p.1"]


def test_members_leave_and_join_one_after_another(tmp_path: Path) -> None:
    """Each member leaves and rejoins before the next one leaves. At the end, all are members again and the run passes."""
    ran = run(tmp_path, "[{fault: membership-surge, id: surge, target: {share: 100%}, hold: 2s}]")
    assert ran.verdict.verdict == "pass", [found.sentence for found in ran.verdict.findings if found.verdict != "pass"]
    assert ran.verdict.environment == "clean"
    moves = [event for entry in ran.record.entries if isinstance(event := entry.event, ev.FaultIntended | ev.RevertDone)]
    assert [type(event) for event in moves] == [ev.FaultIntended, ev.RevertDone] * 3
    ended = ran.record.last(ev.FingerprintTaken)
    assert ended is not None
    assert {state.membership for state in ended[1].members.values()} == {"in"}


def test_leave_without_effect_makes_the_run_invalid(tmp_path: Path) -> None:
    """The effect is verified against the system's own member list, not against the action's result."""
    steps = "[{fault: membership-surge, id: it, target: {names: [node-2]}, hold: 2s}]"
    ran = run(tmp_path, steps, staged=Staged(misbehaviour={"leave": "lies"}))
    assert ran.verdict.verdict == "invalid"
    assert "the member" in ran.said("fault-bit-it.1")


def test_join_without_effect_leaves_the_environment_dirty(tmp_path: Path, golden) -> None:
    """A member that has not returned to the member list is reported by name."""
    steps = "[{fault: membership-surge, id: it, target: {names: [node-2]}, hold: 2s}]"
    ran = run(tmp_path, steps, staged=Staged(misbehaviour={"join": "lies"}))
    assert ran.verdict.environment == "dirty"
    verified = ran.record.last(ev.EnvironmentVerified)
    assert verified is not None
    assert verified[1].differences == golden


def test_unknown_membership_always_counts_as_a_difference(golden) -> None:
    """An unknown membership is a difference even if it was also unknown before the run."""
    unknown = {"node-1": MemberState(up=True, paused=False, membership="unknown")}
    assert diff_fingerprints(unknown, unknown) == golden
