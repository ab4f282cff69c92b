"""Tests of which notifications a sequence of nightly runs causes as failures start, persist, change and recover."""

from dataclasses import replace

import pytest
from msgspec import structs

from meshkit_chaos.notify.decisions.causes import Cause
from meshkit_chaos.notify.decisions.recurrence import causes_of, clears_cause
from meshkit_chaos.notify.decisions.results import decide_notifications, night_of
from meshkit_chaos.notify.messages.parts import build_repro_command
from meshkit_chaos.notify.routes.matching import explain_routing
from tests.support.gate.gate_builders import make_result, make_run
from tests.support.notify.notification_simulator import (
    DAY,
    SECOND,
    START,
    NotifySimulator,
    ScenarioSpec,
    make_past_scenario,
    make_routing,
    occasions,
)

FAILS = ScenarioSpec("leader-killed", "fail")
PASSES = ScenarioSpec("leader-killed")


def test_passing_night_sends_only_a_good_summary() -> None:
    """A passing nightly run sends one good summary to chat, and nothing to the tracker."""
    actions = NotifySimulator().night(0, PASSES)
    assert [(one.channel, one.occasion, one.message.tone) for one in actions] == [("chat", "summary", "good")]


def test_repro_command_includes_the_injection_offset() -> None:
    """The command that reproduces a failure injects the fault at the same offset as the failed run did."""
    night = make_past_scenario(FAILS, invocation="N", at=START, subject={})
    with_offset = structs.replace(night, runs=tuple(structs.replace(run, moment=6180 * 10**6) for run in night.runs))
    cause = Cause(kind="missed", environment_class="lab-1", scenario="leader-killed", objective="converge")
    assert build_repro_command(with_offset, cause) == "meshkit-chaos run leader-killed --seed 4711 --offset 6180ms"


def test_first_failure_is_reported_at_once_with_details(golden) -> None:
    """A first failure sends a loud chat message and a ticket, with the cause key, a command, the dates and
    the routing reason.
    """
    world = NotifySimulator(make_routing(routes="[{id: release-blockers, to: [chat, issues], severity: high}]"))
    world.night(0, PASSES)
    actions = world.night(1, FAILS)
    assert occasions(actions) == ["first-failure", "summary"]
    first = actions[0]
    assert first.loud
    assert first.reason == golden
    assert (
        first.message.cause
        == Cause(kind="missed", environment_class="lab-1", scenario="leader-killed", objective="converge").key
    )
    assert first.message.command == "meshkit-chaos run leader-killed --seed 4711"
    facts = {fact.label: fact.value for fact in first.message.facts}
    assert facts["last good"].startswith("2026-10-01 02:00Z")
    assert facts["first bad"].startswith("2026-10-02 02:00Z")
    assert first.message.mention == ("mesh-team",)
    ticket = next(one for one in actions if one.channel == "issues").ticket
    assert ticket is not None
    assert (ticket.wish, ticket.failed_at, ticket.owner) == ("failing", START + DAY, "mesh-team")


def test_persistent_failure_sends_a_weekly_reminder(golden) -> None:
    """Ten failing nights send one first failure, one reminder after a week, and a summary each night."""
    world = NotifySimulator()
    for day in range(10):
        world.night(day, FAILS)
    assert [one.occasion for one in world.sent("chat") if one.occasion != "summary"] == ["first-failure", "still-failing"]
    digest = world.sent("chat", "still-failing")[0]
    assert digest.not_before == START + 1800 * SECOND + 7 * DAY
    assert digest.message.lead == golden
    assert len([one for one in world.told if one.state == "pending"]) == 2
    assert len(world.sent("chat", "summary")) == 10


def test_the_second_failure_is_a_comment_on_the_ticket() -> None:
    """The tracker gets a comment as soon as a failure is seen twice, and only reminders after that."""
    world = NotifySimulator()
    for day in range(6):
        world.night(day, FAILS)
    assert [one.occasion for one in world.sent("issues")] == ["first-failure", "still-failing"]


def test_a_flap_is_not_a_recovery() -> None:
    """Alternating passes and failures send neither a recovery nor a second first failure."""
    world = NotifySimulator()
    for day in range(6):
        world.night(day, FAILS if day % 2 == 0 else PASSES)
    assert [one.occasion for one in world.sent("chat") if one.occasion != "summary"] == ["first-failure"]


def test_three_consecutive_passes_are_a_recovery(golden) -> None:
    """The third pass sends one recovery, cancels the pending reminder, and requests that the ticket be closed."""
    world = NotifySimulator()
    world.night(0, FAILS)
    world.night(1, FAILS)
    for day in (2, 3):
        actions = world.night(day, PASSES)
        assert occasions(actions) == ["still-failing", "summary"]
        assert actions[0].not_before == START + 1800 * SECOND + 7 * DAY
        assert actions[0].message.tone == "unsure"
        assert actions[0].message.title == golden
    actions = world.night(4, PASSES)
    assert occasions(actions) == ["recovered", "summary"]
    assert actions[0].message.tone == "good"
    assert actions[0].message.lead == golden
    ticket = next(one for one in actions if one.channel == "issues").ticket
    assert ticket is not None
    assert (ticket.wish, ticket.clean) == ("clean", 3)
    assert occasions(world.night(5, PASSES)) == ["summary"]
    assert "still-failing" not in {one.action.occasion for one in world.told if one.state == "pending"}


def test_inconclusive_run_resets_the_pass_streak() -> None:
    """Passes before and after an inconclusive night do not count as three in a row."""
    world = NotifySimulator()
    world.night(0, FAILS)
    for day, verdict in enumerate(("pass", "pass", "inconclusive", "pass", "pass"), 1):
        assert "recovered" not in occasions(world.night(day, ScenarioSpec("leader-killed", verdict)))
    assert "recovered" in occasions(world.night(6, PASSES))


def test_failure_that_returns_soon_reuses_its_thread() -> None:
    """A returning failure starts a new episode in the same thread. After two returns, its ticket is marked as flapping."""
    world = NotifySimulator(make_routing("{close_after: 1}"))
    keys = set()
    for day in range(6):
        actions = world.night(day, FAILS if day % 2 == 0 else PASSES)
        keys |= {one.key for one in actions}
    begun = world.sent("issues", "first-failure")
    assert [one.episode for one in begun] == [1, 2, 3]
    assert len({one.thread for one in begun}) == 1
    assert "has returned 2 times" in begun[2].message.lead
    assert [one.ticket.flapping for one in world.sent("issues", "recovered") if one.ticket] == [False, False, True]


def test_another_objective_is_a_change_in_the_same_thread(golden) -> None:
    """When a scenario misses a different objective, the existing thread reports the change. Both must pass for a recovery."""
    world = NotifySimulator(make_routing("{close_after: 1}"))
    world.night(0, FAILS)
    actions = world.night(1, ScenarioSpec("leader-killed", "fail", missed=("stay",)))
    assert occasions(actions) == ["changed", "summary"]
    changed = actions[0]
    assert changed.thread == world.sent("chat", "first-failure")[0].thread
    assert changed.message.lead == golden
    assert occasions(world.night(2, FAILS)) == ["still-failing", "summary"]
    assert occasions(world.night(3, PASSES)) == ["recovered", "summary"]


def test_two_objectives_at_once_are_two_causes() -> None:
    """An objective that fails in addition to a known one is reported as a separate cause."""
    world = NotifySimulator()
    world.night(0, FAILS)
    actions = world.night(1, ScenarioSpec("leader-killed", "fail", missed=("converge", "stay")))
    assert occasions(actions) == ["first-failure", "still-failing", "summary"]


def test_missing_evidence_is_reported_on_the_third_night(golden) -> None:
    """Two invalid or inconclusive nights appear only in an unsure summary. The third is reported like a failure."""
    world = NotifySimulator()
    for day, verdict in enumerate(("invalid", "inconclusive")):
        actions = world.night(day, ScenarioSpec("leader-killed", verdict))
        assert [(one.occasion, one.message.tone) for one in actions] == [("summary", "unsure")]
        assert actions[0].message.sections[0].heading == golden
    actions = world.night(2, ScenarioSpec("leader-killed", "invalid"))
    assert occasions(actions) == ["first-failure", "summary"]
    assert actions[0].message.tone == "unsure"
    assert actions[0].message.lead == golden
    assert occasions(world.night(3, ScenarioSpec("leader-killed", "inconclusive"))) == ["still-failing", "summary"]


def test_a_failure_after_no_evidence_is_a_change_at_once() -> None:
    """A real failure after a reported lack of evidence is sent as a change immediately."""
    world = NotifySimulator(make_routing("{unproven_after: 1}"))
    world.night(0, ScenarioSpec("leader-killed", "invalid"))
    assert occasions(world.night(1, FAILS)) == ["changed", "summary"]


def test_scenario_without_a_result_is_not_a_pass(golden) -> None:
    """An announced scenario without runs makes the summary unsure, and is reported on the third night."""
    world = NotifySimulator()
    for day in range(2):
        actions = world.night(day, PASSES, ScenarioSpec("shard-lost", "inconclusive", runs=0))
        assert actions[0].message.tone == "unsure"
    actions = world.night(2, PASSES, ScenarioSpec("shard-lost", "inconclusive", runs=0))
    assert next(one.message.title for one in actions if one.occasion == "first-failure") == golden


def test_many_failures_of_one_indicator_are_one_storm_message(golden) -> None:
    """A storm has one thread and one ticket. Its scenarios open no others, and it recovers when all of them pass."""
    world = NotifySimulator(make_routing("{close_after: 1}"))
    storm = [ScenarioSpec(f"leader-{number}", "fail") for number in range(14)]
    others = [ScenarioSpec(f"shard-{number}", module="shards") for number in range(14)]
    actions = world.night(0, *storm, *others)
    assert occasions(actions) == ["first-failure", "summary"]
    assert actions[0].message.title == golden
    assert len(actions[0].message.sections[0].points) == 14
    assert occasions(world.night(1, *storm[:2], *others)) == ["still-failing", "summary"]
    more = world.night(2, ScenarioSpec("leader-99", "fail"), *storm[:1], *others)
    assert occasions(more) == ["changed", "summary"]
    assert more[0].message.title == golden
    assert occasions(world.night(3, *(ScenarioSpec(one.scenario) for one in storm), ScenarioSpec("leader-99"))) == [
        "recovered",
        "summary",
    ]
    assert len({one.thread for one in world.sent("issues")}) == 1


def test_storm_recovers_a_week_after_one_of_its_scenarios_was_deleted() -> None:
    """A scenario that no longer runs cannot pass, so it must not keep the group open for ever."""
    world = NotifySimulator(make_routing("{close_after: 1}"))
    world.night(0, *(ScenarioSpec(name, "fail") for name in "abc"))
    assert [night for night in range(1, 11) if "recovered" in occasions(world.night(night, *map(ScenarioSpec, "ab")))] == [8]


@pytest.mark.parametrize("verdict", ["pass", "fail"])
def test_storm_counts_scenarios_that_other_jobs_run(verdict) -> None:
    """The group recovers when its last scenario passes, although no single invocation ran all of them."""
    world = NotifySimulator(make_routing("{close_after: 1}"))
    world.night(0, *(ScenarioSpec(name, "fail") for name in "abc"))
    assert "recovered" not in occasions(world.night(9, ScenarioSpec("c", "fail"), ScenarioSpec("a", "fail")))
    assert "recovered" not in occasions(world.night(10, ScenarioSpec("c", verdict), ScenarioSpec("b", "fail")))
    assert ("recovered" in occasions(world.night(11, *map(ScenarioSpec, "ab")))) == (verdict == "pass")


def test_failures_share_a_ticket_only_if_they_share_a_cause() -> None:
    """Missed objectives are grouped by indicator, and results without a verdict by environment. A module groups nothing."""
    by_indicator = [ScenarioSpec(f"s{number}", "fail", module=f"m{number}", indicator="lag") for number in range(3)]
    assert [one.causes[0].shared for one in NotifySimulator().night(0, *by_indicator) if one.ticket] == ["indicator lag"] * 2
    by_module = [ScenarioSpec(f"s{number}", "fail", indicator=f"i{number}") for number in range(3)]
    assert occasions(NotifySimulator().night(0, *by_module), "issues") == ["first-failure"] * 3
    invalid = NotifySimulator(make_routing("{unproven_after: 1}")).night(
        0, *(replace(one, verdict="invalid") for one in by_module)
    )
    assert [one.causes[0].shared for one in invalid if one.channel == "issues"] == ["environment lab-1"]


@pytest.mark.parametrize("shared", ["module leadership", "environment lab-1"])
def test_an_open_group_of_an_earlier_release_is_continued_and_closed(shared) -> None:
    """Its scenarios get no second ticket, and an unrelated failure no longer joins it."""
    world = NotifySimulator(make_routing("{close_after: 1}"))
    failing = [ScenarioSpec(name, "fail") for name in "abc"]
    world.night(0, *failing)
    (ticket,) = world.sent("issues")
    causes = (structs.replace(ticket.causes[0], shared=shared), *ticket.causes[1:])
    world.told = [
        structs.replace(one, action=structs.replace(ticket, causes=causes)) for one in world.told if one.action == ticket
    ]
    sent = [one for one in world.night(1, *failing, ScenarioSpec("d", "fail", indicator="lag")) if one.channel == "issues"]
    assert {(one.occasion, one.thread == ticket.thread) for one in sent} == {("still-failing", True), ("first-failure", False)}
    sent = [one for one in world.night(2, *map(ScenarioSpec, "abc")) if one.channel == "issues"]
    assert [(one.occasion, one.thread) for one in sent] == [("recovered", ticket.thread)]


def test_dirty_environment_is_reported_at_once() -> None:
    """A dirty environment is reported first and loudly.

    A repeat within a day is deferred, and only a verified clean run resolves it.
    """
    world = NotifySimulator()
    dirty = ScenarioSpec("leader-killed", environment="dirty")
    actions = world.night(0, dirty)
    assert (actions[0].occasion, actions[0].loud, actions[0].message.tone) == ("environment-dirty", True, "bad")
    assert actions[0].message.command == "meshkit-chaos recover"
    assert [one.message.tone for one in actions if one.occasion == "summary"] == ["bad"]
    again = world.night(0.2, dirty)
    assert [one.not_before > 0 for one in again if one.occasion == "still-failing" and one.channel == "chat"] == [True]
    assert "recovered" not in occasions(world.night(0.3, ScenarioSpec("leader-killed", environment="untouched")))
    assert "recovered" in occasions(world.night(0.4, PASSES))


def test_shards_of_one_night_edit_one_summary(golden) -> None:
    """Invocations of one branch before and after midnight belong to one night, so the second summary edits the first."""
    world = NotifySimulator()
    first = world.night(0, PASSES)
    second = world.night(0.01, ScenarioSpec("shard-lost", "fail"))
    summaries = [one for one in (*first, *second) if one.occasion == "summary"]
    assert len({one.thread for one in summaries}) == 1
    assert summaries[1].edits
    assert summaries[1].message.title == golden
    assert night_of(START - 3 * 3600 * SECOND) == night_of(START) == "2026-10-01"
    elsewhere = world.night(0.02, PASSES, branch="release-1.4")
    assert elsewhere[0].thread != summaries[0].thread


def test_later_pass_does_not_hide_a_failure_in_the_summary(golden) -> None:
    """A scenario that fails and then passes in the same night counts as failed for that night."""
    world = NotifySimulator()
    world.night(0, FAILS)
    summary = world.night(0.01, PASSES)[-1]
    assert summary.message.tone == "bad"
    assert summary.message.title == golden


def test_only_nightly_runs_get_a_summary_if_configured() -> None:
    """With ``nightly:`` in the routes file, other invocations get no summary, but their failures are still reported."""
    world = NotifySimulator(make_routing(more="nightly: {trigger: nightly}"))
    assert occasions(world.night(0, FAILS)) == ["first-failure"]
    assert occasions(world.night(1, PASSES, trigger="nightly")) == ["summary"]


def test_invalidated_run_is_not_reported_as_a_failure(golden) -> None:
    """An invalidated run is neither a failure nor a pass, so it causes only an unsure summary."""
    actions = NotifySimulator().night(0, ScenarioSpec("leader-killed", "fail", invalidated="the lab was down"))
    assert [(one.occasion, one.message.tone) for one in actions] == [("summary", "unsure")]
    assert actions[0].message.sections[0].points[0].text == golden


def test_deciding_again_sends_only_new_results() -> None:
    """Processing an invocation again sends nothing, unless it has gained a failure since."""
    world = NotifySimulator()
    invocation, results = world.came(0, FAILS, ScenarioSpec("shard-lost", "fail", module="shards"))
    assert occasions(world.decided(invocation, results[:1])) == ["first-failure", "summary"]
    grown = world.decided(invocation, results)
    assert occasions(grown)[:1] == ["first-failure"]
    assert world.decided(invocation, results) == ()
    assert len(world.sent("chat", "first-failure")) == 2


def test_many_pipelines_with_five_causes_send_five_messages() -> None:
    """Each cause gets one first failure and one pending reminder, however many pipelines report it."""
    world = NotifySimulator(make_routing(more="nightly: {trigger: nightly}"))
    for number in range(60):
        name = f"s{number % 5}"
        world.night(number / 1000, ScenarioSpec(name, "fail", module=name, indicator=name), branch=f"pr-{number}")
    assert len(world.sent("chat")) == 5
    assert len(world.sent("issues", "first-failure")) == 5
    assert len([one for one in world.told if one.state == "pending" and one.action.channel == "chat"]) == 5


def test_pass_on_another_branch_is_not_a_recovery() -> None:
    """Only passes on the branch that failed count towards its recovery."""
    world = NotifySimulator(make_routing("{close_after: 1}"))
    world.night(0, FAILS)
    assert "recovered" not in occasions(world.night(1, PASSES, branch="feature"))
    assert "recovered" in occasions(world.night(2, PASSES))


def test_late_old_failure_appears_only_in_the_summary() -> None:
    """A failure that is ingested after a newer pass on its branch sends only a summary."""
    world = NotifySimulator()
    world.night(5, PASSES)
    assert occasions(world.night(2, FAILS)) == ["summary"]


def test_undelivered_failure_is_reported_again() -> None:
    """If the first message could not be delivered, the next failing night is reported immediately."""
    world = NotifySimulator()
    invocation, results = world.came(0, FAILS)
    actions = decide_notifications(
        invocation, results, history=world.history, deliveries=(), routing=world.routing, now=invocation.at
    )
    world.take(actions)
    world.deliver(invocation.at, state="dead")
    again = world.night(1, FAILS)
    assert [one.not_before for one in again if one.occasion == "still-failing"] == [0, 0]


def test_new_channel_is_notified_of_ongoing_failures() -> None:
    """Threads are per channel, so a channel that is added later gets its own first failure."""
    world = NotifySimulator(make_routing(routes="[{id: all, to: [chat]}, {id: none, to: [issues], severity: critical}]"))
    world.night(0, FAILS)
    world.routing = make_routing()
    assert occasions(world.night(1, FAILS), "issues") == ["first-failure"]
    assert structs.asdict(world.sent("issues")[0])["episode"] == 1


@pytest.mark.parametrize("owner", ["jörg weiß", "Jo\N{COMBINING DIAERESIS}rg Weiß", "Jörg\N{NO-BREAK SPACE}Weiß", "JÖRG WEISS"])
def test_routes_match_names_despite_case_and_unicode_form(owner: str) -> None:
    """Owners and modules match a route regardless of case, Unicode normalisation and the kind of space."""
    world = NotifySimulator(
        make_routing(routes="[{id: joerg, to: [chat], owners: [Jörg Weiß]}, {id: shards, to: [issues], modules: ['Shard*']}]")
    )
    sent = world.night(0, ScenarioSpec("leader-killed", "fail", owner=owner, module="SHARDS"))
    assert occasions(sent)[0] == occasions(sent, "issues")[0] == "first-failure"


def test_storm_mentions_different_spellings_of_an_owner_once() -> None:
    """Three causes whose owner is spelt differently form one storm, which mentions that owner once."""
    spelt = [("leadership", "Mesh Team"), ("Leadership", "mesh team"), ("LEADERSHIP", "MESH\N{NO-BREAK SPACE}TEAM")]
    shown = [ScenarioSpec(f"s{number}", "fail", module=module, owner=owner) for number, (module, owner) in enumerate(spelt)]
    storm, _summary = NotifySimulator(make_routing(routes="[{id: all, to: [chat]}]")).night(0, *shown)
    assert storm.message.mention == ("Mesh Team",)
    assert len(storm.causes) == 4


def test_preview_explains_why_each_route_matches_or_not(golden) -> None:
    """The preview gives a reason for each route, and marks events that are suppressed or match no route."""
    world = NotifySimulator(
        make_routing(
            routes="[{id: high, to: [chat], severity: high, occasions: [first-failure]},"
            " {id: shards, to: [issues], modules: [shards], subject: {branch: main}}]"
        )
    )
    shown = (FAILS, ScenarioSpec("gossip-slow", "fail", severity="low"), ScenarioSpec("raft-stuck", "invalid"))
    invocation, results = world.came(0, *shown)
    found = {one.what: one for one in explain_routing(invocation, results, history=world.history, routing=world.routing)}
    answers = {one.route: (one.taken, one.why) for one in found["leader-killed, converge: missed"].matches}
    assert answers == {
        "high": (True, "severity high ≥ high; route high"),
        "shards": (False, "no scenario in the event has a module like shards"),
    }
    assert found["gossip-slow, converge: missed"].is_unrouted
    assert found["raft-stuck: nothing was tested (invalid)"].quiet == golden
    assert [(one.taken, one.why) for one in found["the nightly run"].matches] == [
        (False, "the route matches only first-failure"),
        (False, "no scenario in the event has a module like shards"),
    ]


def test_new_branch_is_compared_with_the_nightly_runs() -> None:
    """A first failure on a branch without earlier results shows the last good nightly run and the nightly trend."""
    world = NotifySimulator(make_routing(more="nightly: {trigger: nightly}"))
    for day in range(4):
        world.night(day, PASSES, trigger="nightly")
    message = world.night(3.3, FAILS, branch="change")[0].message
    facts = {fact.label: fact.value for fact in message.facts}
    assert facts["last good"].startswith("2026-10-04 02:00Z")
    assert message.trend is not None
    assert (message.trend.values, message.trend.limit) == ((2.0, 2.0, 2.0, 2.0, 9.0), 5.0)


@pytest.mark.parametrize(("took", "warns"), [(8, True), (1, False)])
def test_recovery_message_mentions_a_raised_limit(took, warns):
    """A recovery warns if the scenario passes only because its limit was raised from 5 s to 60 s."""
    world = NotifySimulator(
        make_routing("{close_after: 1}", routes="[{id: all, to: [chat], occasions: [first-failure, recovered]}]")
    )
    world.night(0, ScenarioSpec("a", "fail"))
    (recovery,) = world.night(1, ScenarioSpec("a", took=took, limit=60))
    assert ("The limit of converge was raised from 5 s to 60 s" in recovery.message.lead) is warns


@pytest.mark.parametrize(("misses", "warning"), [(("converge",), "is now informational"), ((), "no longer has the objective")])
def test_recovery_message_mentions_an_objective_that_no_longer_counts(misses, warning):
    """A recovery warns if the failed objective was made informational, or was removed."""
    world = NotifySimulator(
        make_routing("{close_after: 1}", routes="[{id: all, to: [chat], occasions: [first-failure, recovered]}]")
    )
    world.night(0, ScenarioSpec("a", "fail"))
    (recovery,) = world.night(1, ScenarioSpec("a", objectives=("stay",), informational_misses=misses))
    assert warning in recovery.message.lead


@pytest.mark.parametrize(
    ("condition", "change"),
    [
        ("owners: [mesh-team]", {"owner": "bo"}),
        ("severity: high", {"severity": "low"}),
        ("modules: [leadership]", {"module": "x"}),
    ],
)
@pytest.mark.parametrize("wanted", ["first-failure, still-failing, recovered", "first-failure, still-failing"])
def test_a_failure_ends_where_it_was_reported(condition, change, wanted) -> None:
    """After the scenario is handed over, the old channel hears of the recovery if it wants that, and gets no stale reminder."""
    world = NotifySimulator(make_routing(routes=f"[{{id: own, to: [chat], occasions: [{wanted}], {condition}}}]"))
    (reminder,) = [world.night(day, FAILS) for day in range(2)][1]
    world.night(2, replace(FAILS, **change))
    later = [action for day in range(3, 7) for action in world.night(day, replace(PASSES, **change))]
    assert reminder.key in later[0].replaces
    assert occasions(later).count("recovered") == ("recovered" in wanted)


def test_a_dirty_environment_is_reported_clean_by_another_owners_scenario() -> None:
    """The owner who left the environment dirty hears that it is clean again, whoever ran there next."""
    world = NotifySimulator(make_routing(routes="[{id: own, to: [chat], owners: [mesh-team]}]"))
    assert "environment-dirty" in occasions(world.night(0, replace(PASSES, environment="dirty")))
    assert occasions(world.night(1, ScenarioSpec("other", owner="bo"))) == ["recovered"]


@pytest.mark.parametrize(("nightly", "branch", "recovers"), [(False, "", False), (False, "main", False), (True, "", True)])
def test_a_manual_pass_without_a_branch_does_not_resolve_a_nightly_failure(nightly, branch, recovers):
    """It may have tested a hotfix of an old tag."""
    world = NotifySimulator(make_routing("{close_after: 1}", more="nightly: {trigger: nightly}"))
    world.night(0, FAILS, trigger="nightly")
    sent = world.night(1, PASSES, branch=branch, trigger="nightly" if nightly else "manual")
    assert ("recovered" in occasions(sent)) == recovers


def test_a_pass_that_needed_a_retry_is_no_recovery():
    """The failure is still there."""
    (cause,) = causes_of(make_result("fail"))
    flaky = structs.replace(make_result("pass", runs=(make_run("fail", 1), make_run("pass", 2))), flaky=True)
    assert (clears_cause(flaky, cause), clears_cause(make_result("pass"), cause)) == (False, True)
