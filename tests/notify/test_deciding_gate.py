"""Tests of notifications about the gate, overrides and missing nightly runs."""

from __future__ import annotations

import pytest
from gate_worlds import HOUR, NOW, decided, history, overrides, result
from msgspec import structs
from notify_worlds import DAY, World, occasions, routes

from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.gate.policy import Nightly
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.notify.delivery_types import NotifyAction, Receipt
from meshkit_chaos.notify.gate_decisions import decide_gate, decide_overrides
from meshkit_chaos.notify.missing_nightly_decisions import decide_nightly, describe_nightly_status
from meshkit_chaos.notify.outbox import DROPPED
from meshkit_chaos.slo import Duration

OVERRIDE = """version: 1
overrides:
  - {id: slow-leader, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader,
     accept: {within: 9s}, reason: fixed in 1.4.3, ticket: MESH-1, author: ann, approver: bo,
     created: "2026-11-20", expires: "2026-11-27"}
"""
BLOCKED = decided(history(result("fail"), result("pass", hours=30)))
UNPROVEN = decided(history())
OPEN = decided(history(result("pass")))


def told_of(world: World, decision: Decision, *, days: float = 0) -> tuple[NotifyAction, ...]:
    """Decide on the notifications for a gate decision, deliver them and return them."""
    now = NOW + int(days * DAY)
    known = history(result("fail"))
    actions = decide_gate(decision, history=known, deliveries=world.told, routing=world.routing, now=now)
    world.take(actions)
    world.deliver(now)
    return actions


def test_a_closed_gate_is_told_once_with_what_opens_it() -> None:
    """A closed gate sends one loud chat message with the dates and the remedy.

    The same decision causes only a weekly reminder.
    """
    world = World()
    actions = told_of(world, BLOCKED)
    assert [(one.channel, one.occasion, one.loud, one.message.tone) for one in actions] == [
        ("chat", "gate-blocked", True, "bad")
    ]
    facts = {fact.label for fact in actions[0].message.facts}
    assert {"commit", "first bad", "last good", "to open"} <= facts
    assert told_of(world, BLOCKED, days=1) == ()
    assert occasions(told_of(world, BLOCKED, days=7)) == ["gate-blocked"]


@pytest.mark.parametrize(
    ("renames", "reported"),
    [
        ({"crash": "leader-killed"}, []),
        ({"lost": "leader-killed", "crash": "lost"}, []),
        ({"crash": ""}, ["gate-blocked"]),
        ({"crash": "follower-killed"}, ["gate-blocked"]),
    ],
    ids=["renamed", "renamed twice", "a new scenario", "another scenario renamed"],
)
def test_a_renamed_scenario_is_not_a_new_reason(renames, reported) -> None:
    """A closed gate is not reported again when the blocking scenario is only renamed.

    ``renames`` maps each id to its ``was``.
    """
    world = World()
    told_of(world, BLOCKED)
    known = history(*(result("fail", scenario=name, was=was, invocation=name) for name, was in renames.items()))
    renamed = structs.replace(BLOCKED, items=tuple(structs.replace(one, scenario="crash") for one in BLOCKED.items))
    actions = decide_gate(renamed, history=known, deliveries=world.told, routing=world.routing, now=NOW + DAY)
    assert occasions(actions) == reported


def test_other_reasons_are_news(golden) -> None:
    """A gate that stays closed for a different reason is reported again, and missing evidence is unsure rather than bad."""
    world = World()
    told_of(world, BLOCKED)
    actions = told_of(world, UNPROVEN)
    assert [(one.occasion, one.message.tone) for one in actions] == [("gate-blocked", "unsure")]
    assert actions[0].reason == golden


def test_an_open_gate_is_told_only_after_a_closed_one() -> None:
    """An open gate sends a message only if it was last reported as closed."""
    world = World()
    assert told_of(world, OPEN) == ()
    told_of(world, BLOCKED)
    actions = told_of(world, OPEN)
    assert [(one.occasion, one.message.tone) for one in actions] == [("gate-opened", "good")]
    assert told_of(world, OPEN) == ()


def test_a_closed_gate_that_nobody_heard_of_is_told_again() -> None:
    """The same decision is reported again if the channel rejected the message, but not if a person dropped it."""
    world = World()
    told_of(world, BLOCKED)
    (told,) = world.told
    world.told = [structs.replace(told, state="dead", receipt=None)]
    assert occasions(told_of(world, BLOCKED)) == ["gate-blocked"]
    world.told = [structs.replace(told, state="dead", receipt=Receipt(did=DROPPED))]
    assert told_of(world, BLOCKED) == ()


def test_an_old_decision_that_comes_late_says_nothing() -> None:
    """A rerun job may resubmit an old decision, which must not be reported after a newer one."""
    world = World()
    told_of(world, structs.replace(BLOCKED, at=NOW + HOUR))
    assert told_of(world, structs.replace(OPEN, at=NOW)) == ()
    assert told_of(world, structs.replace(UNPROVEN, at=NOW)) == ()
    assert occasions(told_of(world, structs.replace(OPEN, at=NOW + 2 * HOUR))) == ["gate-opened"]
    assert told_of(world, structs.replace(BLOCKED, at=NOW + HOUR)) == ()


def test_an_override_that_opens_the_gate_is_told_once_and_is_not_good() -> None:
    """The use of an override is reported once, however often the gate is checked, and neither message has a good tone."""
    world = World()
    told_of(world, BLOCKED)
    waived = decided(history(result("fail")), file=overrides(OVERRIDE))
    assert waived.open
    actions = told_of(world, waived)
    assert [(one.occasion, one.message.tone) for one in actions] == [("gate-opened", "unsure"), ("override-used", "unsure")]
    assert told_of(world, waived) == ()


@pytest.mark.parametrize("verdict", ["fail", "inconclusive", "invalid", "not-run"])
def test_an_override_is_not_reported_as_used_while_the_gate_is_closed(verdict) -> None:
    """An override is reported as used only when the build passes the gate."""
    world = World()
    waived = decided(history(result("fail")), file=overrides(OVERRIDE))
    other = decided(history(result(verdict)))
    closed = structs.replace(waived, open=False, exit_code=other.exit_code, items=(*waived.items, *other.items))
    assert occasions(told_of(world, closed)) == ["gate-blocked"]
    assert "override-used" in occasions(told_of(world, structs.replace(waived, at=NOW + HOUR)))


@pytest.mark.parametrize(("hours", "occasion"), [(-72, []), (-20, ["override-expiring"]), (48, [])])
def test_an_override_is_told_before_it_ends(hours: int, occasion: list[str]) -> None:
    """An override is reported once within its last three days, and neither earlier nor after it has expired."""
    world = World()
    now = NOW + hours * HOUR
    for expected in (occasion, []):
        actions = decide_overrides(
            overrides(OVERRIDE), history=history(), deliveries=world.told, routing=world.routing, now=now
        )
        world.take(actions)
        assert occasions(actions) == expected
    assert all("ends in 2 days" in one.message.title for one in world.sent())


@pytest.mark.parametrize(
    ("change", "expected"),
    [({}, []), ({"subject": {"commit": "other"}}, ["override-expiring"]), ({"objective": "other"}, ["override-expiring"])],
)
def test_an_override_that_was_renewed_gets_no_reminder(change, expected):
    """A renewed override gets no expiry reminder, but a later override for another build or objective is not a renewal."""
    world, file = World(), overrides(OVERRIDE)
    later = structs.replace(file.entries[0], id="later", expires=file.entries[0].expires + 30 * DAY, **change)
    file = structs.replace(file, entries=(*file.entries, later))
    actions = decide_overrides(file, history=history(), deliveries=(), routing=world.routing, now=NOW - 20 * HOUR)
    assert occasions(actions) == expected


NIGHTLY = Nightly(cron="0 2 * * *", timezone="UTC", grace=Duration.parse("4h"), subject={"branch": "main"})


def watched(world: World, reader: MemoryHistory, *, now: int) -> tuple[NotifyAction, ...]:
    """Check for a missing nightly run, deliver the notifications and return them."""
    actions = decide_nightly(NIGHTLY, history=reader, deliveries=world.told, routing=world.routing, now=now)
    world.take(actions)
    world.deliver(now)
    return actions


def test_a_nightly_that_did_not_come_is_told_once(golden) -> None:
    """The first missing run is reported loudly and later ones become a reminder.

    Extra checks add nothing, and a run resolves it.
    """
    world, reader = World(), history(result("pass", hours=30))
    for _ in range(3):
        actions = watched(world, reader, now=NOW)
        assert all(one.loud and one.message.tone == "unsure" for one in actions)
    assert [one.occasion for one in world.sent()] == ["nightly-missing", "nightly-missing"]
    assert world.sent()[0].message.lead == golden
    assert watched(world, reader, now=NOW + DAY) == ()
    again = result("fail", hours=-43)
    reader.add(history(again).invocations()[0], [again])
    actions = watched(world, reader, now=NOW + 2 * DAY)
    assert [(one.occasion, one.message.tone) for one in actions if one.channel == "chat"] == [("recovered", "neutral")]
    assert not any(one.state == "pending" for one in world.told)
    assert watched(world, reader, now=NOW + 2 * DAY) == ()


def test_a_missing_nightly_run_gets_a_reminder_only_when_one_is_due():
    """Nothing waits in the outbox, so no reminder can go out after the runs have resumed."""
    world, reader = World(), history(result("pass", hours=30))
    days = [occasions(watched(world, reader, now=NOW + day * DAY)) for day in range(9)]
    assert days == [["nightly-missing"], *[[]] * 6, ["still-failing"], []]


@pytest.mark.parametrize(("branch", "expected"), [("main", ["nightly-missing"]), ("feature", [])])
def test_a_second_outage_is_reported_although_no_watch_saw_the_recovery(branch, expected):
    """A nightly run between two missing ones makes the second one news."""
    world, reader = World(), history(result("pass", hours=30))
    watched(world, reader, now=NOW)
    between = result("pass", hours=-19, invocation="between", subject={"branch": branch})
    reader.add(history(between).invocations()[0], [between])
    assert occasions(watched(world, reader, now=NOW + 2 * DAY)) == expected


def test_a_nightly_that_is_still_missing_says_so(golden) -> None:
    """After the notification, the status still shows the run as missing, and since when that has been reported."""
    world, reader = World(), history(result("pass", hours=30))

    def standing(now: int) -> str:
        return describe_nightly_status(NIGHTLY, history=reader, deliveries=world.told, now=now)

    assert standing(NOW - DAY) == golden
    assert standing(NOW) == golden
    watched(world, reader, now=NOW)
    assert standing(NOW + 1) == golden
    assert standing(NOW + DAY) == golden


def test_a_nightly_that_came_is_not_missed() -> None:
    """A nightly run that arrived is not missing, whatever its verdict."""
    assert watched(World(), history(result("fail", hours=6)), now=NOW) == ()


def test_a_nightly_of_another_branch_is_none() -> None:
    """Only an invocation whose subject has the schedule's key-value pairs counts as the nightly run."""
    other = result("pass", hours=6, subject={"branch": "feature"})
    assert occasions(watched(World(), history(other), now=NOW)) == ["nightly-missing"]


def test_who_is_told_of_a_closed_gate_follows_from_what_blocks(golden) -> None:
    """A route for an owner matches a closed gate if one of that owner's scenarios blocks it."""
    world = World(routes(routes="[{id: ours, to: [chat], owners: [mesh-team]}, {id: theirs, to: [issues], owners: [x]}]"))
    mine = history(result("fail", owner="mesh-team"))
    actions = decide_gate(BLOCKED, history=mine, deliveries=(), routing=world.routing, now=NOW)
    assert [one.channel for one in actions] == ["chat"]
    assert [one.reason for one in actions] == golden


def test_a_silent_cluster_is_told_beside_the_whole_nightly(golden) -> None:
    """When all clusters stop reporting, that is reported at once, even if one cluster was already known to be missing."""
    world, reader, nightly = World(), history(), structs.replace(NIGHTLY, clusters=("eu", "us"))
    told = []
    for day, clusters in enumerate((["us"], [], ["eu", "us"])):
        for name in clusters:
            hours = 5 - 24 * day - (name == "eu")
            one = result("pass", hours=hours, invocation=f"{name}{day}", subject={"branch": "main", "cluster": name})
            reader.add(history(one).invocations()[0], [one])
        actions = decide_nightly(nightly, history=reader, deliveries=world.told, routing=world.routing, now=NOW + day * DAY)
        world.take(actions)
        world.deliver(NOW + day * DAY)
        told.append([one.occasion for one in actions if one.channel == "chat"])
    assert told == [["nightly-missing"], ["nightly-missing"], ["recovered", "recovered"]]
    assert world.sent()[0].message.title == golden
    assert world.sent()[-1].message.lead.startswith("eu2 started"), "the run that arrived last"
    assert describe_nightly_status(nightly, history=reader, deliveries=(), now=NOW) == golden
