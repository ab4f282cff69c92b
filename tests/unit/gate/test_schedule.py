"""Tests of when a nightly run is due, and that a missing nightly run or an unexercised module closes the gate."""

import sys
import zoneinfo
from collections.abc import Iterator

import pytest
from msgspec import structs

from meshkit_chaos.gate.policy.loader import load_policy
from meshkit_chaos.gate.policy.model import Nightly
from meshkit_chaos.gate.policy.nightly import last_due_time
from meshkit_chaos.gate.policy.schema import parse_instant_ns
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario
from meshkit_chaos.slo import Duration
from tests.support.gate.gate_builders import make_decision, make_history, make_policy, make_result, make_run

NIGHTLY = Nightly(cron="0 2 * * *", timezone="Europe/Berlin", grace=Duration.parse("6h"), subject={})


@pytest.mark.parametrize(
    ("now", "last"),
    [
        ("2026-11-25T07:00:00Z", "2026-11-25T01:00:00Z"),
        ("2026-11-25T06:59:58Z", "2026-11-24T01:00:00Z"),
        ("2026-07-01T12:00:00Z", "2026-07-01T00:00:00Z"),
        ("2026-03-29T12:00:00Z", "2026-03-29T01:00:00Z"),
    ],
    ids=["its grace just ended", "still in its grace", "in summer time", "in a night without two o'clock"],
)
def test_last_run_whose_grace_period_ended_is_due(now: str, last: str) -> None:
    """The schedule is evaluated in its own time zone, and a run is not due while it is within its grace period."""
    assert last_due_time(NIGHTLY, now=parse_instant_ns(now)) == parse_instant_ns(last)


@pytest.fixture
def without_zones(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Simulate a machine without time zone data, from either the system or the tzdata package."""
    # zoneinfo imports a subpackage of tzdata for each region, and an earlier test may have imported it already
    for name in {"tzdata", *(name for name in sys.modules if name.startswith("tzdata."))}:
        monkeypatch.setitem(sys.modules, name, None)
    zoneinfo.reset_tzpath(to=())
    zoneinfo.ZoneInfo.clear_cache()
    yield
    zoneinfo.reset_tzpath()


@pytest.mark.usefixtures("without_zones")
def test_an_image_without_time_zones(golden) -> None:
    """Missing time zone data is reported with the package to install, and UTC still works."""
    text = 'version: 1\nrequirements: [{id: a, scenarios: [x]}]\nnightly: {cron: "0 2 * * *", timezone: %s}\n'
    (told,) = load_policy((text % "Europe/Berlin").encode(), path="chaos-gate.yaml").problems
    assert told.message == golden
    assert "tzdata" in told.hint
    assert load_policy((text % "Etc/UTC").encode(), path="chaos-gate.yaml").problems == ()


NIGHTLY_POLICY = """version: 1
match: commit
requirements:
  - {id: a, scenarios: [leader-killed]}
nightly: {cron: "0 2 * * *", grace: 4h, subject: {trigger: nightly}}
"""


@pytest.mark.parametrize(
    ("hours", "trigger", "code"),
    [
        (6.0, "nightly", 0),
        (5.0, "nightly", 0),
        (2.5, "nightly", 0),
        (1.5, "nightly", 0),
        (30.0, "nightly", 2),
        (6.0, "hand", 2),
    ],
    ids=["on time", "an hour late", "at the end of its grace", "by hand, after its grace", "the night before", "not a nightly"],
)
def test_missing_nightly_run_closes_the_gate(hours: float, trigger: str, code: int) -> None:
    """At 08:00, only an invocation since 02:00 with the schedule's subject counts as the nightly run."""
    night = make_result("pass", hours=hours, commit="main", scenario="other")
    night = structs.replace(night, subject={"commit": "main", "trigger": trigger})
    decision = make_decision(make_history(make_result("pass", hours=1), night), make_policy(NIGHTLY_POLICY))
    assert decision.exit_code == code
    missing = [item for item in decision.items if item.code == "nightly-missing"]
    assert bool(missing) == (code == 2)
    assert all("due at 2026-11-25 02:00Z" in item.sentence for item in missing)
    assert all("start the nightly pipeline" in item.remedy for item in missing)


@pytest.mark.parametrize("before", [(), (78,)], ids=["the first night ever", "after a missing night"])
def test_new_nightly_run_counts_within_its_grace_period(before: tuple[int, ...]) -> None:
    """A passing nightly run counts before its own grace period ends, and makes up for a missing earlier one."""
    rules = make_policy(NIGHTLY_POLICY.replace("0 2 * * *", "0 6 * * *"))
    night = {"commit": "c0ffee", "trigger": "nightly"}
    held = [make_result("pass", hours=hours, subject=night) for hours in (1.9, *before)]
    assert make_decision(make_history(*held), rules).open


def test_a_module_that_was_not_exercised_closes_the_gate(golden) -> None:
    """A module without a recent pass or failure closes the gate. An inconclusive run does not count as exercising it."""
    text = NIGHTLY_POLICY.partition("nightly:")[0] + "exercised_within: {leadership: 3d}\n"
    of_module = {"scenario": "other", "commit": "x", "modules": ("leadership",)}
    for hours, verdict, code in ((50, "fail", 0), (80, "pass", 2), (50, "inconclusive", 2)):
        decision = make_decision(
            make_history(make_result("pass"), make_result(verdict, hours=hours, **of_module)), make_policy(text)
        )  # type: ignore[arg-type]  # the strings are valid verdicts
        assert decision.exit_code == code, decision
    assert make_decision(make_history(make_result("pass")), make_policy(text)).sentence == golden


def test_run_without_a_fault_does_not_exercise_a_module() -> None:
    """A pass without faults does not satisfy ``exercised_within``, but a recent enough earlier run with a fault does."""
    text = NIGHTLY_POLICY.partition("nightly:")[0] + "exercised_within: {leadership: 3d}\n"

    def other(hours: float, *runs: PastRun) -> PastScenario:
        return make_result("pass", hours=hours, scenario="other", commit="x", modules=("leadership",), runs=runs)

    stays = PastObjective(name="stay-one-leader", verdict="pass", sentence="it stayed good")
    watched = other(5, structs.replace(make_run("pass"), faults=(), objectives=(stays,)))
    assert "not-exercised" in {
        item.code for item in make_decision(make_history(make_result("pass"), watched), make_policy(text)).items
    }
    assert make_decision(make_history(make_result("pass"), watched, other(50, make_run("pass"))), make_policy(text)).open


@pytest.mark.parametrize(("seen", "code"), [("lab-a", 0), ("lab-b", 0), ("laptop", 2), ("", 2)])
def test_module_is_exercised_only_in_the_required_class(seen: str, code: int) -> None:
    """A fault on a laptop or in an unknown environment class does not count for the classes that the policy names."""
    text = NIGHTLY_POLICY.partition("nightly:")[0] + "environment_class: lab-*\nexercised_within: {leadership: 3d}\n"
    own = make_result("pass", environment_class="lab-a", runs=(make_run("pass", environment_class="lab-a"),))
    of_module = make_result(
        "pass",
        scenario="other",
        commit="x",
        hours=50,
        modules=("leadership",),
        environment_class=seen,
        runs=(make_run("pass", environment_class=seen),),
    )
    decision = make_decision(make_history(own, of_module), make_policy(text))
    assert decision.exit_code == code, decision
    assert ("not-exercised" in {item.code for item in decision.items}) == (code == 2)
