"""Tests of notifications about the gate, overrides and missing nightly runs."""

import pytest
from msgspec import structs

from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.policy.model import Nightly
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.notify.channels.protocol import RateLimit
from meshkit_chaos.notify.decisions.gate import decide_gate, decide_overrides
from meshkit_chaos.notify.decisions.missing_nightly import decide_nightly, describe_nightly_status
from meshkit_chaos.notify.decisions.results import decide_notifications
from meshkit_chaos.notify.messages.gate import build_gate_blocked_message
from meshkit_chaos.notify.model import NotifyAction, Receipt
from meshkit_chaos.notify.outbox.rate_limits import Slot, admit
from meshkit_chaos.notify.outbox.table import DROPPED
from meshkit_chaos.slo import Duration
from tests.support.gate.gate_builders import HOUR, NOW, make_decision, make_history, make_overrides, make_result
from tests.support.notify.notification_simulator import DAY, NotifySimulator, ScenarioSpec, make_routing, occasions

OVERRIDE = """version: 1
overrides:
  - {id: slow-leader, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader,
     accept: {within: 9s}, reason: fixed in 1.4.3, ticket: MESH-1, author: ann, approver: bo,
     created: "2026-11-20", expires: "2026-11-27"}
"""
BLOCKED = make_decision(make_history(make_result("fail"), make_result("pass", hours=30, commit="900d")))
UNPROVEN = make_decision(make_history())
OPEN = make_decision(make_history(make_result("pass")))


def notify_gate(world: NotifySimulator, decision: Decision, *, days: float = 0) -> tuple[NotifyAction, ...]:
    """Decide on the notifications for a gate decision, deliver them and return them."""
    now = NOW + int(days * DAY)
    known = make_history(make_result("fail"))
    actions = decide_gate(decision, history=known, deliveries=world.told, routing=world.routing, now=now)
    world.take(actions)
    world.deliver(now)
    return actions


def test_sending_a_night_again_without_the_decision_keeps_its_summary() -> None:
    """The summary with the gate's state is not replaced by one without it."""
    world = NotifySimulator()
    night = world.came(0, ScenarioSpec("leader-killed"), commit="c0ffee")
    known = {"history": world.history, "routing": world.routing, "now": NOW}
    (summary,) = decide_notifications(*night, deliveries=(), decisions=[BLOCKED], **known)
    assert summary.message.tone == "bad"
    world.take([summary])
    assert decide_notifications(*night, deliveries=world.told, **known) == ()


def test_closed_gate_is_reported_once_with_its_remedy() -> None:
    """A closed gate sends one loud chat message with the dates and the remedy.

    The same decision causes only a weekly reminder.
    """
    world = NotifySimulator()
    actions = notify_gate(world, BLOCKED)
    assert [(one.channel, one.occasion, one.loud, one.message.tone) for one in actions] == [
        ("chat", "gate-blocked", True, "bad")
    ]
    facts = {fact.label for fact in actions[0].message.facts}
    assert {"commit", "first bad", "last good", "to open"} <= facts
    assert notify_gate(world, BLOCKED, days=1) == ()
    assert occasions(notify_gate(world, BLOCKED, days=7)) == ["gate-blocked"]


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
    world = NotifySimulator()
    notify_gate(world, BLOCKED)
    known = make_history(*(make_result("fail", scenario=name, was=was, invocation=name) for name, was in renames.items()))
    renamed = structs.replace(BLOCKED, items=tuple(structs.replace(one, scenario="crash") for one in BLOCKED.items))
    actions = decide_gate(renamed, history=known, deliveries=world.told, routing=world.routing, now=NOW + DAY)
    assert occasions(actions) == reported


def test_gate_closed_for_a_new_reason_is_reported_again(golden) -> None:
    """A gate that stays closed for a different reason is reported again, and missing evidence is unsure rather than bad."""
    world = NotifySimulator()
    notify_gate(world, BLOCKED)
    actions = notify_gate(world, UNPROVEN)
    assert [(one.occasion, one.message.tone) for one in actions] == [("gate-blocked", "unsure")]
    assert actions[0].reason == golden


def test_a_command_for_one_of_several_reasons_does_not_promise_to_open_the_gate() -> None:
    """The message has room for the command of its first reason only."""
    items = (*BLOCKED.items, structs.replace(BLOCKED.items[0], scenario="other"))
    (one,), (two,) = (
        notify_gate(NotifySimulator(), BLOCKED),
        notify_gate(NotifySimulator(), structs.replace(BLOCKED, items=items)),
    )
    assert (one.message.command_label, two.message.command_label) == ("To open the gate", "To clear the first of 2 reasons")


def test_open_gate_is_reported_only_after_a_closed_one() -> None:
    """An open gate sends a message only if it was last reported as closed."""
    world = NotifySimulator()
    assert notify_gate(world, OPEN) == ()
    notify_gate(world, BLOCKED)
    actions = notify_gate(world, OPEN)
    assert [(one.occasion, one.message.tone) for one in actions] == [("gate-opened", "good")]
    assert notify_gate(world, OPEN) == ()


@pytest.mark.parametrize(
    ("blocked_on", "opened_on", "committed", "ends"),
    [
        ({"default_branch": "main"}, {"default_branch": "main"}, 3, True),
        ({"branch": "release/1"}, {"branch": "release/1"}, 3, True),
        ({"branch": "release/1"}, {"default_branch": "main"}, 3, False),
        ({"default_branch": "main"}, {"default_branch": "main"}, 1, False),
        ({"default_branch": ""}, {"default_branch": ""}, 3, False),
    ],
)
def test_a_newer_version_of_a_branch_ends_its_blocked_threads(blocked_on, opened_on, committed, ends) -> None:
    """A fix often has a new version label. An older build, or one of another or an unknown branch, is no fix."""
    world = NotifySimulator()
    (blocked,) = notify_gate(world, structs.replace(BLOCKED, subject={"version": "1.0-rc1"}, committed=2, **blocked_on))
    actions = notify_gate(world, structs.replace(OPEN, subject={"version": "1.0-rc2"}, committed=committed, **opened_on))
    assert [(one.occasion, one.thread) for one in actions] == [("gate-opened", blocked.thread)] * ends


def test_undelivered_closed_gate_message_is_sent_again() -> None:
    """The same decision is reported again if the channel rejected the message, but not if a person dropped it."""
    world = NotifySimulator()
    notify_gate(world, BLOCKED)
    (delivery,) = world.told
    world.told = [structs.replace(delivery, state="dead", receipt=None)]
    assert occasions(notify_gate(world, BLOCKED)) == ["gate-blocked"]
    world.told = [structs.replace(delivery, state="dead", receipt=Receipt(did=DROPPED))]
    assert notify_gate(world, BLOCKED) == ()


def test_late_old_gate_decision_sends_nothing() -> None:
    """A rerun job may resubmit an old decision, which must not be reported after a newer one."""
    world = NotifySimulator()
    notify_gate(world, structs.replace(BLOCKED, at=NOW + HOUR))
    assert notify_gate(world, structs.replace(OPEN, at=NOW)) == ()
    assert notify_gate(world, structs.replace(UNPROVEN, at=NOW)) == ()
    assert occasions(notify_gate(world, structs.replace(OPEN, at=NOW + 2 * HOUR))) == ["gate-opened"]
    assert notify_gate(world, structs.replace(BLOCKED, at=NOW + HOUR)) == ()


def test_override_that_opens_the_gate_is_reported_once_as_unsure() -> None:
    """The use of an override is reported once, however often the gate is checked, and neither message has a good tone."""
    world = NotifySimulator()
    notify_gate(world, BLOCKED)
    waived = make_decision(make_history(make_result("fail")), file=make_overrides(OVERRIDE))
    assert waived.open
    actions = notify_gate(world, waived)
    assert [(one.occasion, one.message.tone) for one in actions] == [("gate-opened", "unsure"), ("override-used", "unsure")]
    assert notify_gate(world, waived) == ()


@pytest.mark.parametrize("verdict", ["fail", "inconclusive", "invalid", "not-run"])
def test_override_is_not_reported_while_the_gate_is_closed(verdict) -> None:
    """An override is reported as used only when the build passes the gate."""
    world = NotifySimulator()
    waived = make_decision(make_history(make_result("fail")), file=make_overrides(OVERRIDE))
    other = make_decision(make_history(make_result(verdict)))
    closed = structs.replace(waived, open=False, exit_code=other.exit_code, items=(*waived.items, *other.items))
    assert occasions(notify_gate(world, closed)) == ["gate-blocked"]
    assert "override-used" in occasions(notify_gate(world, structs.replace(waived, at=NOW + HOUR)))


@pytest.mark.parametrize(("hours", "occasion"), [(-72, []), (-20, ["override-expiring"]), (48, [])])
def test_expiring_override_is_reported_once(hours: int, occasion: list[str]) -> None:
    """An override is reported once within its last three days, and neither earlier nor after it has expired."""
    world = NotifySimulator()
    now = NOW + hours * HOUR
    for expected in (occasion, []):
        actions = decide_overrides(
            make_overrides(OVERRIDE), history=make_history(), deliveries=world.told, routing=world.routing, now=now
        )
        world.take(actions)
        assert occasions(actions) == expected


@pytest.mark.parametrize(
    ("change", "expected"),
    [({}, []), ({"subject": {"commit": "other"}}, ["override-expiring"]), ({"objective": "other"}, ["override-expiring"])],
)
def test_an_override_that_was_renewed_gets_no_reminder(change, expected):
    """A renewed override gets no expiry reminder, but a later override for another build or objective is not a renewal."""
    world, file = NotifySimulator(), make_overrides(OVERRIDE)
    later = structs.replace(file.entries[0], id="later", expires=file.entries[0].expires + 30 * DAY, **change)
    file = structs.replace(file, entries=(*file.entries, later))
    actions = decide_overrides(file, history=make_history(), deliveries=(), routing=world.routing, now=NOW - 20 * HOUR)
    assert occasions(actions) == expected


NIGHTLY = Nightly(cron="0 2 * * *", timezone="UTC", grace=Duration.parse("4h"), subject={"branch": "main"})


def check_nightly(world: NotifySimulator, reader: MemoryHistory, *, now: int) -> tuple[NotifyAction, ...]:
    """Check for a missing nightly run, deliver the notifications and return them."""
    actions = decide_nightly(NIGHTLY, history=reader, deliveries=world.told, routing=world.routing, now=now)
    world.take(actions)
    world.deliver(now)
    return actions


def test_missing_nightly_run_is_reported_once(golden) -> None:
    """The first missing run is reported loudly and later ones become a reminder.

    Extra checks add nothing, and a run resolves it.
    """
    world, reader = NotifySimulator(), make_history(make_result("pass", hours=30))
    for _ in range(3):
        actions = check_nightly(world, reader, now=NOW)
        assert all(one.loud and one.message.tone == "unsure" for one in actions)
    assert [one.occasion for one in world.sent()] == ["nightly-missing", "nightly-missing"]
    assert world.sent()[0].message.lead == golden
    assert check_nightly(world, reader, now=NOW + DAY) == ()
    again = make_result("fail", hours=-43)
    reader.add(make_history(again).invocations()[0], [again])
    actions = check_nightly(world, reader, now=NOW + 2 * DAY)
    assert [(one.occasion, one.message.tone) for one in actions if one.channel == "chat"] == [("recovered", "neutral")]
    assert not any(one.state == "pending" for one in world.told)
    assert check_nightly(world, reader, now=NOW + 2 * DAY) == ()


def test_a_missing_nightly_run_gets_a_reminder_only_when_one_is_due():
    """Nothing waits in the outbox, so no reminder can go out after the runs have resumed."""
    world, reader = NotifySimulator(), make_history(make_result("pass", hours=30))
    days = [occasions(check_nightly(world, reader, now=NOW + day * DAY)) for day in range(9)]
    assert days == [["nightly-missing"], *[[]] * 6, ["still-failing"], []]


@pytest.mark.parametrize(("branch", "expected"), [("main", ["nightly-missing"]), ("feature", [])])
def test_a_second_outage_is_reported_although_no_watch_saw_the_recovery(branch, expected):
    """A nightly run between two missing ones makes the second one news."""
    world, reader = NotifySimulator(), make_history(make_result("pass", hours=30))
    check_nightly(world, reader, now=NOW)
    between = make_result("pass", hours=-19, invocation="between", subject={"branch": branch})
    reader.add(make_history(between).invocations()[0], [between])
    assert occasions(check_nightly(world, reader, now=NOW + 2 * DAY)) == expected


def test_status_shows_that_a_nightly_run_is_still_missing(golden) -> None:
    """After the notification, the status still shows the run as missing, and since when that has been reported."""
    world, reader = NotifySimulator(), make_history(make_result("pass", hours=30))

    def status_at(now: int) -> str:
        return describe_nightly_status(NIGHTLY, history=reader, deliveries=world.told, now=now)

    assert status_at(NOW - DAY) == golden
    assert status_at(NOW) == golden
    check_nightly(world, reader, now=NOW)
    assert status_at(NOW + 1) == golden
    assert status_at(NOW + DAY) == golden


def test_failed_nightly_run_is_not_reported_as_missing() -> None:
    """A nightly run that arrived is not missing, whatever its verdict."""
    assert check_nightly(NotifySimulator(), make_history(make_result("fail", hours=6)), now=NOW) == ()


def test_run_on_another_branch_does_not_count_as_the_nightly() -> None:
    """Only an invocation whose subject has the schedule's key-value pairs counts as the nightly run."""
    other = make_result("pass", hours=6, subject={"branch": "feature"})
    assert occasions(check_nightly(NotifySimulator(), make_history(other), now=NOW)) == ["nightly-missing"]


def test_closed_gate_is_routed_by_the_blocking_scenarios(golden) -> None:
    """A route for an owner matches a closed gate if one of that owner's scenarios blocks it."""
    world = NotifySimulator(
        make_routing(routes="[{id: ours, to: [chat], owners: [mesh-team]}, {id: theirs, to: [issues], owners: [x]}]")
    )
    mine = make_history(make_result("fail", owner="mesh-team"))
    actions = decide_gate(BLOCKED, history=mine, deliveries=(), routing=world.routing, now=NOW)
    assert [one.channel for one in actions] == ["chat"]
    assert [one.reason for one in actions] == golden


def test_missing_cluster_and_missing_nightly_are_both_reported(golden) -> None:
    """When all clusters stop reporting, that is reported at once, even if one cluster was already known to be missing."""
    world, reader, nightly = NotifySimulator(), make_history(), structs.replace(NIGHTLY, clusters=("eu", "us"))
    sent = []
    for day, clusters in enumerate((["us"], [], ["eu", "us"])):
        for name in clusters:
            hours = 5 - 24 * day - (name == "eu")
            one = make_result("pass", hours=hours, invocation=f"{name}{day}", subject={"branch": "main", "cluster": name})
            reader.add(make_history(one).invocations()[0], [one])
        actions = decide_nightly(nightly, history=reader, deliveries=world.told, routing=world.routing, now=NOW + day * DAY)
        world.take(actions)
        world.deliver(NOW + day * DAY)
        sent.append([one.occasion for one in actions if one.channel == "chat"])
    assert sent == [["nightly-missing"], ["nightly-missing"], ["recovered", "recovered"]]
    assert world.sent()[0].message.title == golden
    assert world.sent()[-1].message.lead.startswith("eu2 started"), "the run that arrived last"
    assert describe_nightly_status(nightly, history=reader, deliveries=(), now=NOW) == golden


def test_an_open_gate_is_reported_to_the_scenarios_former_owner() -> None:
    """The channel that heard of the blocked gate hears that it opened, although its route no longer matches."""
    failed = structs.replace(make_result("fail"), owner="ann")
    world, found = NotifySimulator(make_routing(routes="[{id: ann, to: [chat], owners: [ann]}]")), []
    for decision, result in ((BLOCKED, failed), (OPEN, structs.replace(failed, owner="bo"))):
        actions = decide_gate(decision, history=make_history(result), deliveries=world.told, routing=world.routing, now=NOW)
        world.take(actions)
        found += occasions(actions)
    assert found == ["gate-blocked", "gate-opened"]


@pytest.mark.parametrize("environment_class", ["", "another-1"])
def test_a_retry_in_another_environment_is_not_a_new_reason(environment_class) -> None:
    """The same failure still blocks the build."""
    world = NotifySimulator()
    notify_gate(world, BLOCKED)
    items = tuple(structs.replace(one, environment_class=environment_class) for one in BLOCKED.items)
    assert notify_gate(world, structs.replace(BLOCKED, items=items), days=1) == ()


@pytest.mark.parametrize(("ahead", "admitted"), [(0, False), (HOUR // 60, False), (2 * HOUR, True), (400 * DAY, True)])
def test_requests_from_a_clock_far_ahead_do_not_use_up_a_rate_limit(ahead, admitted) -> None:
    """A small difference between clocks still counts."""
    rate = RateLimit(bucket="chat", count=10, per=Duration.parse("1m"))
    assert isinstance(admit([Slot(NOW + ahead, 10)], rate, NOW), tuple) == admitted


@pytest.mark.parametrize("subject", [{}, {"branch": "main"}])
def test_a_build_without_a_version_or_commit_is_named_by_its_digest(subject) -> None:
    """Otherwise the reader cannot tell which binary the message is about."""
    decision = structs.replace(
        make_decision(make_history(make_result("fail"))), subject=subject, digests={"meshd": "ab12" * 16}
    )
    assert build_gate_blocked_message(make_routing(), decision, mention=()).title.endswith("digest ab12ab12ab12")


@pytest.mark.parametrize("blocked", [[BLOCKED], [BLOCKED, UNPROVEN]])
@pytest.mark.parametrize(("hours", "ends"), [(30, False), (1, True)])
def test_an_older_digest_does_not_end_a_newer_gate_thread(blocked, hours, ends) -> None:
    """Without commits, builds are ordered by their tests, even if the last blocked build has none."""
    world = NotifySimulator()
    for number, decision in enumerate((*blocked, make_decision(make_history(make_result("pass", hours=hours))))):
        sent = notify_gate(world, structs.replace(decision, subject={}, digests={"meshd": str(number)}, at=NOW + number))
    assert ("gate-opened" in occasions(sent)) == ends
