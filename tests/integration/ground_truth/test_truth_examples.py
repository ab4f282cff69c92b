"""Selected ground-truth cases with the verdict that a user expects. Each kind of source samples every 200 ms."""

import math
from dataclasses import replace
from typing import Any

import pytest

from tests.support.ground_truth.truth_cases import MEMBERS, Case, Trouble
from tests.support.ground_truth.truth_examples_setup import STAY, case, fault, outage, within
from tests.support.ground_truth.truth_virtual import plan_of, run_case


def stall(delay: float, length: float) -> tuple[Trouble]:
    return (Trouble(kind="stall", delay=delay, length=length, members=MEMBERS, size=0),)


TWO = [fault("kill", hold=2), {"wait": 1}, fault("kill", "b", "node-2", hold=2)]
THRICE = [{"repeat": 3, "steps": [fault("kill", hold=0.5), {"wait": 0.8}]}]
THRICE_HELD = [{"repeat": 3, "steps": [fault("kill", hold=1.8), {"wait": 0.8}]}]
ROLLING = [{"fault": "rolling-restart", "id": "a", "target": {"share": "100%"}, "with": {"pause": 0.6}}]
HELD = [fault("kill", hold=25)]
FLAPS = {"flaps": "allowed"}
EXAMPLES = {
    "two kills": (case(TWO, within("converge", 4), outage(0, 0, 1), outage(1, 0, 1)), "pass"),
    "two kills, the second slow": (case(TWO, within("converge", 4), outage(0, 0, 1), outage(1, 0, 5)), "fail"),
    "still down at the second kill": (case(TWO, within("converge", 4), outage(0, 0, 5), outage(1, 0, 1)), "fail"),
    "repeated kills": (case(THRICE_HELD, within("converge", 2), *(outage(number, 0, 1) for number in range(3))), "pass"),
    "outages until the revert": (
        case(THRICE, within("converge", 2), *(outage(number, 0, 1) for number in range(3))),
        "inconclusive",
    ),
    "recovery from the first of two": (case(TWO, within("recover", 2, after="a"), outage(0, 0, 1), outage(1, 0, 3)), "pass"),
    "broken for good by the second": (
        case(TWO, within("recover", 2, after="a"), outage(0, 0, 1), outage(1, 0, math.inf)),
        "fail",
    ),
    "rolling restart": (case(ROLLING, within("converge", 2), need="all"), "pass"),
    "rolling restart, one slow member": (case(ROLLING, within("recover", 0.4), outage(0, 0, 1.1, "undo")), "fail"),
    "a restart that outlasts the pause": (case(ROLLING, within("recover", 2), outage(0, 0, 3.4, "undo")), "inconclusive"),
    "a flapping fault": (case(THRICE, within("recover", 2), outage(0, 0, 5.5)), "pass"),
    "a late onset after the next fault": (
        case(TWO, within("converge", 4, onset_within=6, disturbance="optional"), outage(0, 4.5, 2)),
        "inconclusive",
    ),
    "a slow start": (case([fault("restart")], within("recover", 5), need="all", boot_time=12), "fail"),
    "bad once a slow start is over": (
        case([fault("restart")], within("recover", 1.5, disturbance="optional"), outage(0, 3.7, 2, "undo"), boot_time=3.5),
        "fail",
    ),
    "bad once a slow start is over, for converge": (
        case([fault("restart")], within("converge", 1.5, disturbance="optional"), outage(0, 3.7, 1, "undo"), boot_time=3.5),
        "fail",
    ),
    "a slow stop": (case(ROLLING, within("recover", 2), need="all", stop_time=9), "pass"),
    "errors while a member starts": (
        case([fault("restart")], within("recover", 2), outage(0, 0, 1), counter="errors", boot_time=6),
        "inconclusive",
    ),
    "a long outage with flaps allowed": (case(HELD, within("converge", 4, settle=0.2, **FLAPS), outage(0, 0, 20)), "fail"),
    "an allowed flap": (case(HELD, within("converge", 2, **FLAPS), outage(0, 0, 1), outage(0, 6, 1)), "pass"),
    "only the flap": (case(HELD, within("converge", 2, disturbance="optional", **FLAPS), outage(0, 6, 1)), "pass"),
    "only the flap, but required": (case(HELD, within("converge", 2, **FLAPS), outage(0, 6, 1)), "inconclusive"),
    "a late onset": (case(HELD, within("converge", 4, onset_within=3, **FLAPS), outage(0, 2, 20)), "fail"),
    "down from the undo on": (case(TWO[:1], within("recover", 2, **FLAPS), outage(0, 0, 0.6), outage(0, 0, 9, "undo")), "fail"),
    "a tolerated outage": (case([fault("kill", hold=1)], STAY, outage(0, 0.3, 2.2), boot_time=0.1), "pass"),
    "an outage that outlasts the run": (case([fault("kill", hold=1)], STAY, outage(0, 0.3, math.inf), boot_time=0.1), "fail"),
    "an undo that the runner delays": (
        case([fault("kill", hold=1)], within("converge", 4), need="all", troubles=stall(0.5, 5)),
        "inconclusive",
    ),
}


@pytest.mark.sample(23)
@pytest.mark.parametrize("source", ["probe", "scrape", "prometheus"])
@pytest.mark.parametrize(("example", "verdict"), EXAMPLES.values(), ids=EXAMPLES)
def test_each_time_belongs_to_one_injection(example: Case, verdict: str, source: Any) -> None:
    """The verdict is the same whichever source the samples come from."""
    example = replace(example, source="scrape" if example.counter and source == "probe" else source)
    result = run_case(example, plan_of(example))
    assert result.verdict["verdict"] == verdict, result.finding(example.objectives[0]["id"])


SHORT = [fault("kill", hold=6)]
PAUSED = [fault("pause", hold=4)]
NEVER = {"stay": "ok", "id": "stay", "during": "hold"}
COUNTER_EXAMPLES = {
    "errors within tolerate": ("errors", case(SHORT, STAY, outage(0, 1, 2)), "pass"),
    "errors just within tolerate": ("errors", case(SHORT, STAY, outage(0, 1.03, 2.98)), "inconclusive"),
    "errors over tolerate": ("errors", case(SHORT, STAY, outage(0, 1, 4)), "fail"),
    "brief errors in a long stall": ("errors", case(HELD, STAY, outage(0, 4, 1), troubles=stall(2, 8)), "inconclusive"),
    "forbidden errors in a long stall": ("errors", case(HELD, NEVER, outage(0, 4, 1), troubles=stall(2, 8)), "inconclusive"),
    "forbidden errors long after a stall": ("errors", case(HELD, NEVER, outage(0, 15, 1), troubles=stall(2, 8)), "fail"),
    "errors just within allowed": ("errors", case(SHORT, NEVER | {"allowed": 0.3}, outage(0, 1.03, 1.79)), "inconclusive"),
    "a break between two outages in a stall": (
        "errors",
        case(SHORT, within("converge", 3, **FLAPS), outage(0, 0, 1.5), outage(0, 3.5, 1.5), troubles=stall(1.2, 2.6)),
        "inconclusive",
    ),
    "a whole outage and a break in a stall": (
        "errors",
        case(SHORT, within("converge", 3, **FLAPS), outage(0, 0.5, 1), outage(0, 3.5, 1.5), troubles=stall(0.3, 3.5)),
        "inconclusive",
    ),
    "one error": ("errors", case(SHORT, NEVER, outage(0, 3, 0.001)), "fail"),
    "errors well after a member resumes": ("errors", case(PAUSED, NEVER, outage(0, 1, 1, "undo")), "pass"),
    "the usual few errors": ("noise", case(HELD, NEVER), "pass"),
    "the usual few errors in a long stall": ("noise", case(HELD, NEVER, troubles=stall(2, 8)), "inconclusive"),
    "many errors": ("noise", case(SHORT, NEVER, outage(0, 1, 2)), "fail"),
    "steady progress": ("progress", case(HELD, NEVER), "pass"),
    "no progress": ("progress", case(SHORT, NEVER, outage(0, 1, 2)), "fail"),
    "no progress in a long stall": ("progress", case(HELD, NEVER, outage(0, 3, 5), troubles=stall(2, 8)), "inconclusive"),
    "progress resumes just too late": ("progress", case(SHORT, within("converge", 2), outage(0, 0, 2.01)), "inconclusive"),
}


@pytest.mark.parametrize(("counter", "example", "verdict"), COUNTER_EXAMPLES.values(), ids=COUNTER_EXAMPLES)
def test_a_counter_shows_only_between_which_scrapes_it_rose(counter: Any, example: Case, verdict: str) -> None:
    """The time between two scrapes does not count as bad in full, and an increase during a stall is not treated as one
    interval's.
    """
    example = replace(example, source="scrape", counter=counter)
    result = run_case(example, plan_of(example))
    assert result.verdict["verdict"] == verdict, result.finding(example.objectives[0]["id"])


@pytest.mark.parametrize("source", ["scrape", "prometheus"])
@pytest.mark.parametrize("hold", [2.01, 2.05, 2.1, 2.2])
def test_an_error_next_to_a_phase_border_is_not_charged_to_the_other_phase(hold: float, source: Any) -> None:
    """Members take 80 ms to respond, so a response can show an error that occurred after the scrape was due."""
    for delay, anchor, wrong in ((hold - 0.01, "injection", "pass"), (0.005, "undo", "fail")):
        example = case([fault("kill", hold=hold)], NEVER, outage(0, delay, 0.001, anchor), counter="errors", latency=0.08)
        example = replace(example, source=source)
        assert run_case(example, plan_of(example)).verdict["verdict"] != wrong


@pytest.mark.parametrize("source", ["probe", "scrape", "prometheus"])
@pytest.mark.parametrize(
    ("kind", "during", "anchor", "stalled_at"),
    [("kill", "hold", "injection", 0.0015), ("pause", "hold", "injection", 0.0015), ("pause", "settle", "undo", 4.0035)],
)
def test_a_stall_does_not_move_an_outage_out_of_its_phase(
    kind: str, during: str, anchor: str, stalled_at: float, source: Any
) -> None:
    """The runner stalls when the action has taken effect and is not yet acknowledged. The whole outage falls into the stall."""
    objective = NEVER | {"during": during, "allowed": 0.2}
    example = case([fault(kind, hold=4)], objective, outage(0, 0, 1.5, anchor), troubles=stall(stalled_at, 2), source=source)
    example = replace(example, objectives=(objective, within("recover", 3, disturbance="optional")))
    assert run_case(example, plan_of(example)).finding("stay")["verdict"] in {"inconclusive", "fail"}


@pytest.mark.parametrize("stalled_for", [0.15, 0.2, 0.27])
def test_a_stall_that_is_too_short_to_be_recorded_gives_no_wrong_pass(stalled_for: float) -> None:
    """The outage is 36 % of the hold, and would be less than 34 % of a hold that began late."""
    example = case([fault("kill", hold=4)], NEVER | {"allowed": 0.34}, outage(0, 0, 1.5), troubles=stall(0.0015, stalled_for))
    example = replace(example, interval=0.05, timeout=0.05)
    assert run_case(example, plan_of(example)).verdict["verdict"] != "pass"


@pytest.mark.parametrize("source", ["probe", "scrape", "prometheus"])
@pytest.mark.parametrize("boot_time", [1.3, 1.55, 1.8, 2.05])
def test_an_outage_that_begins_just_before_a_rolling_restart_ends_is_not_passed(boot_time: float, source: Any) -> None:
    """The outage may start after the last sample of the phase, and no action of the tool explains it."""
    objective = STAY | {"during": "inject", "tolerate": 1}
    example = case(ROLLING, objective, outage(2, boot_time - 0.2, 5, "undo"), boot_time=boot_time, source=source)
    example = replace(example, interval=1, timeout=1)
    assert run_case(example, plan_of(example)).verdict["verdict"] != "pass"


@pytest.mark.parametrize(("stop_time", "verdict"), [(0, "fail"), (1, "fail"), (2.5, "inconclusive"), (3.5, "inconclusive")])
def test_slow_stop_does_not_turn_a_late_recovery_into_a_pass(stop_time: float, verdict: str) -> None:
    """The plan leaves 4 s between the undo and the next injection, and the first recovery takes 3 s."""
    steps = [{"repeat": 2, "every": 7, "steps": [fault("stop", hold=3)]}]
    example = case(steps, within("recover", 2), outage(0, 0, 3, "undo"), outage(1, 0, 0.7, "undo"), stop_time=stop_time)
    assert run_case(replace(example, boot_time=0.1), plan_of(example)).verdict["verdict"] == verdict


ON_A_CLOCK = {
    "every": [{"repeat": 2, "every": 8, "steps": [fault("kill", hold=3)]}],
    "parallel": [{"parallel": [[fault("kill", hold=3)], [{"wait": 8}, fault("kill", "b", "node-2", hold=3)]]}],
}


@pytest.mark.parametrize("steps", ON_A_CLOCK.values(), ids=ON_A_CLOCK)
@pytest.mark.parametrize(
    ("objective", "planned"),
    [(within("recover", 2, after="a"), "fail"), (within("converge", 1.2, disturbance="optional", **FLAPS), "pass")],
)
def test_a_stall_that_shortens_the_time_between_faults_decides_nothing(steps: Any, objective: Any, planned: str) -> None:
    """The system is bad for 3 s after the first undo. The stall delays that undo, but not the next injection."""
    example = case(steps, objective, outage(0, 0, 3, "undo"), outage(1, 0, 0.7, "undo"))
    stalled = replace(example, troubles=stall(2.5, 4))
    assert [run_case(one, plan_of(one)).verdict["verdict"] for one in (example, stalled)] == [planned, "inconclusive"]


def test_a_stalled_runner_is_named_in_the_verdict() -> None:
    """The report does not claim that the machine had enough CPU."""
    example = case(HELD, STAY, troubles=stall(2, 8))
    result = run_case(example, plan_of(example))
    assert (result.verdict["verdict"], result.verdict["busy"]) == ("inconclusive", True)
    assert "the runner was stalled" in result.finding("machine-had-enough")["sentence"]


@pytest.mark.parametrize(("after", "verdict"), [({}, "fail"), ({"after": "b"}, "pass")])
def test_a_fault_that_converge_leaves_to_another_objective_is_named(after: Any, verdict: str) -> None:
    """The second outage is too long for ``converge``. If another objective covers that fault, the verdict says so."""
    steps = [fault("kill", hold=4), {"wait": 2}, fault("kill", "b", "node-2", hold=8)]
    objectives = [{"converge": "ok", "within": 2}, {"recover": "ok", "within": 3, **after}]
    example = replace(case(steps, NEVER, outage(0, 0, 1), outage(1, 0, 5)), objectives=tuple(objectives))
    found = run_case(example, plan_of(example)).verdict
    assert (found["verdict"], "b is not evaluated here" in str(found)) == (verdict, bool(after))


@pytest.mark.sample(5)
@pytest.mark.parametrize("source", ["probe", "scrape", "prometheus"])
@pytest.mark.parametrize("kind", ["pause", "kill"])
@pytest.mark.parametrize(("length", "verdict"), [(1, "pass"), (10, "pass"), (math.inf, "fail")])
def test_an_outage_after_the_last_undo_is_watched_to_its_end(length: float, verdict: str, kind: str, source: Any) -> None:
    """The fault was held for longer than ``converge`` needs, so nothing else keeps the run going."""
    example = case([fault(kind, hold=14)], within("converge", 3), outage(0, 0, 1), outage(0, 0, length, "undo"), source=source)
    assert run_case(example, plan_of(example)).verdict["verdict"] == verdict


@pytest.mark.parametrize("source", ["probe", "scrape", "prometheus"])
@pytest.mark.parametrize(("kind", "anchor"), [("restart", "injection"), ("rolling-restart", "injection"), ("kill", "undo")])
def test_a_hold_goes_on_while_another_fault_is_injected_or_undone(kind: str, anchor: str, source: Any) -> None:
    """The outage lasts only as long as the second member boots."""
    second = fault(kind, "b", "node-2", **({"hold": 1} if kind == "kill" else {}))
    steps = [fault("kill"), {"wait": 2}, second, {"wait": 3}, {"revert": "a"}]
    stays = {"stay": "ok", "id": "stay", "during": "hold", "tolerate": 1.5, "allowed": 0}
    example = case(steps, stays, outage(1, 0, 3, anchor), boot_time=3, source=source)
    assert run_case(example, plan_of(example)).verdict["verdict"] == "fail"


@pytest.mark.parametrize("source", ["probe", "scrape", "prometheus"])
@pytest.mark.parametrize("steps", [[fault("kill", hold=3)], [fault("restart")]], ids=["kill", "restart"])
@pytest.mark.parametrize(("bad_once_ready", "verdict"), [(2, "inconclusive"), (0, "pass")])
def test_a_good_stretch_during_a_slow_start_is_no_recovery(bad_once_ready: int, verdict: str, steps: Any, source: Any) -> None:
    """A good stretch while the member boots for 3 s does not meet a 2 s limit if the system is bad again once it is ready."""
    outages = [outage(0, 0, 0.8), outage(0, 3, bad_once_ready, "injection" if steps[0]["fault"] == "restart" else "undo")]
    example = case(steps, within("recover", 2, settle=0.6, **FLAPS), *outages, boot_time=3, source=source)
    found = run_case(example, plan_of(example)).verdict
    assert (found["verdict"], "was ready only after" in str(found)) == (verdict, verdict == "pass")


@pytest.mark.parametrize("source", ["probe", "scrape", "prometheus"])
@pytest.mark.parametrize(("tolerate", "verdict"), [(10, "pass"), (3, "fail")])
def test_an_outage_that_covers_the_whole_phase_is_judged_by_its_length(tolerate: int, verdict: str, source: Any) -> None:
    """A 5 s outage is compared with the tolerance in full, although the hold lasts only 2 s."""
    example = case([fault("stop", hold=2)], {**STAY, "tolerate": tolerate}, outage(0, 0, 5), stop_time=1, source=source)
    found = run_case(example, plan_of(example)).verdict
    assert (found["verdict"], "extended beyond hold" in str(found)) == (verdict, verdict == "fail")


OVERLAP = [fault("kill"), {"wait": 2}, fault("kill", "b", "node-2", hold=8)]
DELAYED = {
    "a longer hold dilutes a share": ([fault("kill", hold=6)], {**STAY, "tolerate": 0, "allowed": 0.45}, 4.5, 5.2, "fail"),
    "a longer hold prolongs an outage": ([fault("kill", hold=3)], {**STAY, "tolerate": 6.5}, 0, 2, "pass"),
    "faults no longer overlap": (OVERLAP, within("converge", 5.7), 4.5, 1, "fail"),
}


@pytest.mark.parametrize("source", ["probe", "scrape", "prometheus"])
@pytest.mark.parametrize("name", DELAYED)
def test_a_stall_that_delays_a_step_decides_nothing(name: str, source: Any) -> None:
    """If a stall delays a step, the measurements are correct but belong to a different experiment."""
    steps, objective, length, stalled_at, planned = DELAYED[name]
    outages = [outage(0, 0, length), outage(1, 0, length)] if length else []
    example = case(steps, objective, *outages, source=source, need="majority" if length else "all")
    stalled = replace(example, troubles=stall(stalled_at, 7))
    assert [run_case(one, plan_of(one)).verdict["verdict"] for one in (example, stalled)] == [planned, "inconclusive"]


@pytest.mark.parametrize("source", ["probe", "scrape", "prometheus"])
def test_a_failure_from_before_a_delayed_undo_stands(source: Any) -> None:
    """A failure stands if the limit had already passed when the stall began."""
    example = case([fault("kill", hold=6)], within("converge", 2), outage(0, 0, 4), source=source, troubles=stall(5, 4))
    assert run_case(example, plan_of(example)).verdict["verdict"] == "fail"


IDLE = {
    "after an undo": ([fault("kill", hold=2), {"wait": 7}], "hold", "undo"),
    "before the settle phase": ([fault("kill", hold=2), {"wait": 7}], "settle", "undo"),
    "after a restart": ([fault("restart"), {"wait": 7}, fault("kill", "b", hold=2)], "hold", "injection"),
}


@pytest.mark.parametrize("name", IDLE)
@pytest.mark.parametrize(("length", "recover", "hinted"), [(4, False, True), (1, False, False), (4, True, False)])
def test_an_outage_in_a_wait_without_a_fault_gets_a_hint(name, length, recover, hinted):
    """An outage during a wait without a fault gets a hint, unless it is tolerated or another objective limits it."""
    steps, during, anchor = IDLE[name]
    example = case(steps, {**STAY, "during": during, "tolerate": 2}, outage(0, 1.5, length, anchor))
    example = replace(example, objectives=(*example.objectives, *[within("recover", 9, after="a")] * recover))
    found = run_case(example, plan_of(example)).finding("stay")
    assert (found["verdict"], "a wait without a fault" in found["hint"]) == ("pass", hinted)


@pytest.mark.parametrize(
    ("alert", "tolerate", "longest", "verdict"),
    [
        ("member_ok == 0", 6, 5, "fail"),
        ("max_over_time(member_ok[6s]) == 0", 0, 5, "pass"),
        ("max_over_time(member_ok[6s]) == 0", 0, 8, "fail"),
    ],
)
def test_the_for_of_an_alert_is_timed_for_each_member_with_a_range(monkeypatch, alert, tolerate, longest, verdict):
    """Two members are bad one after the other. The manual shows both forms."""
    monkeypatch.setattr(Case, "_indicator", lambda _: {"alert": alert})
    outages = [replace(outage(0, 1, 4), members=("node-2",)), replace(outage(0, 4.5, longest), members=("node-3",))]
    example = case([fault("kill", hold=16)], {**STAY, "tolerate": tolerate}, *outages, source="scrape")
    found = run_case(example, plan_of(example)).finding("stay")
    assert (found["verdict"], "unlike `for`" in found["hint"]) == (verdict, alert == "member_ok == 0")
