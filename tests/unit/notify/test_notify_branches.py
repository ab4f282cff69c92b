"""Tests that each branch gets its own notifications and recovers by its own passes, also across renames and upgrades."""

import pytest
from msgspec import json, structs

from meshkit_chaos.history.model import RunContext
from meshkit_chaos.notify.decisions.recurrence import find_later_pass
from meshkit_chaos.notify.model import NotifyAction
from meshkit_chaos.slo.json_codec import decode, encode
from tests.support.notify.notification_simulator import (
    DAY,
    START,
    NotifySimulator,
    ScenarioSpec,
    make_past_scenario,
    make_routing,
    occasions,
)

NIGHTLY = "nightly: {trigger: nightly}"
FAILS = ScenarioSpec("leader-killed", "fail")
PASSES = ScenarioSpec("leader-killed")


def run_nightly(
    world: NotifySimulator, day: float, *shown: ScenarioSpec, branch: str = "main", **subject: str
) -> tuple[NotifyAction, ...]:
    return world.night(day, *shown, branch=branch, trigger="nightly", **subject)


@pytest.mark.parametrize("more", ["", NIGHTLY])
def test_other_branch_neither_resolves_nor_hides_a_cause(more: str, golden) -> None:
    """Three passes on a release branch leave main's ticket open. A backport that starts to fail is reported with its branch."""
    world = NotifySimulator(make_routing(more=more))
    run_nightly(world, 0, FAILS)
    for day in range(1, 4):
        assert "recovered" not in occasions(run_nightly(world, day, PASSES, branch="release/1.1"), "issues")
        run_nightly(world, day + 0.1, FAILS)
    sent = run_nightly(world, 5, FAILS, branch="release/1.1")
    assert occasions(sent, "issues") == ["first-failure"]
    assert sent[0].message.title == golden
    assert len({one.thread for one in world.sent("issues", "first-failure")}) == 2
    for day in range(6, 9):
        sent = run_nightly(world, day, PASSES)
    assert occasions(sent, "issues") == ["recovered"]
    assert sent[0].thread == world.sent("issues", "first-failure")[0].thread


def test_untested_branch_keeps_its_ticket_open() -> None:
    """Weeks without a run on a broken branch do not close its ticket, whatever passes on other branches."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    run_nightly(world, 0, FAILS, branch="release/1.1")
    for day in range(1, 30):
        assert "recovered" not in occasions(run_nightly(world, day, PASSES), "issues")
    for day in range(30, 33):
        sent = run_nightly(world, day, PASSES, branch="release/1.1")
    assert occasions(sent, "issues") == ["recovered"]


def test_pull_request_does_not_repeat_a_known_failure_of_main() -> None:
    """With ``nightly`` configured, other branches share one thread, skip main's known failures, and recover with the nightly
    runs.
    """
    world = NotifySimulator(make_routing(more=NIGHTLY))
    run_nightly(world, 0, PASSES)
    assert occasions(world.night(0.1, FAILS, branch="change-1")) == ["first-failure"]
    assert occasions(world.night(0.2, FAILS, branch="change-2")) == ["still-failing"]
    assert occasions(run_nightly(world, 1, FAILS))[0] == "first-failure", "main is broken, too: that is another matter"
    other = ScenarioSpec("shard-lost", "fail", module="shards")
    run_nightly(world, 2, other, FAILS)
    assert world.night(2.1, other, branch="change-3") == ()
    for day in range(3, 6):
        sent = run_nightly(world, day, PASSES, ScenarioSpec("shard-lost", module="shards"))
    assert occasions(sent, "issues") == ["recovered"] * 3


def test_the_tickets_of_a_pull_request_and_of_main_have_different_titles() -> None:
    """The title names the pull request's branch."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    sent = (*world.night(0.1, FAILS, branch="change-1"), *run_nightly(world, 1, FAILS))
    titles = [one.message.title for one in sent if (one.channel, one.occasion) == ("issues", "first-failure")]
    assert ["on change-1" in title for title in titles] == [True, False]
    sent = [one for day in (2, 3, 4) for one in run_nightly(world, day, PASSES)]
    titles = [one.message.title for one in sent if (one.channel, one.occasion) == ("issues", "recovered")]
    assert sorted("on change-1" in title for title in titles) == [False, True]


def test_pull_requests_share_a_cause_without_nightly_config() -> None:
    """All pull requests share one message, and the cause recovers only when every branch that failed passes."""
    world = NotifySimulator(make_routing())
    assert occasions(world.night(0, FAILS, branch="change-1"))[0] == "first-failure"
    for number in range(2, 9):
        assert "first-failure" not in occasions(world.night(number / 100, FAILS, branch=f"change-{number}"))
    for day in range(1, 4):
        for number in range(1, 8):
            assert "recovered" not in occasions(world.night(day + number / 100, PASSES, branch=f"change-{number}"))
        assert "recovered" not in occasions(world.night(day + 0.2, PASSES))
    assert "recovered" in occasions(world.night(4, PASSES, branch="change-8"))


def test_abandoned_branch_does_not_keep_a_cause_open() -> None:
    """A week after a failing pull request was abandoned, passes on other branches resolve its cause."""
    world = NotifySimulator(make_routing())
    world.night(0, FAILS, branch="change-1")
    assert "recovered" not in [name for day in range(1, 7) for name in occasions(world.night(day, PASSES))]
    assert "recovered" in occasions(world.night(7.5, PASSES))


def to_previous_format(action: NotifyAction) -> NotifyAction:
    """Return the action as the previous version stored it in the outbox, without a branch."""
    held = json.decode(encode(action))
    del held["branch"]
    return decode(json.encode(held), NotifyAction)


@pytest.mark.parametrize("branch", ["main", "release/1.1", ""])
def test_ticket_from_previous_version_is_continued(branch: str) -> None:
    """An old ticket belongs to the branch that its first message names, or to the default branch if it names none."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    run_nightly(world, 0, FAILS, branch=branch)
    (ticket,) = world.sent("issues")
    world.told = [structs.replace(one, action=to_previous_format(one.action)) for one in world.told]
    other = "main" if branch == "release/1.1" else "release/1.1"
    assert occasions(run_nightly(world, 1, FAILS, branch=other), "issues") == ["first-failure"]
    assert len({one.thread for one in world.sent("issues")}) == 2
    mine = branch or "main"
    (again,) = [one for one in run_nightly(world, 2, FAILS, branch=mine) if one.channel == "issues"]
    assert (again.occasion, again.thread, again.message.cause) == ("still-failing", ticket.thread, ticket.message.cause)
    for day in range(3, 6):
        sent = run_nightly(world, day, PASSES, branch=mine)
    assert [(one.occasion, one.thread) for one in sent if one.channel == "issues"] == [("recovered", ticket.thread)]


def test_a_renamed_scenario_keeps_its_ticket() -> None:
    """A scenario stays in the same thread after one or two renames, and passes under either name count towards recovery."""
    world = NotifySimulator()
    (ticket,) = [one for one in run_nightly(world, 0, FAILS) if one.channel == "issues"]
    second = ScenarioSpec("leader-lost", "fail", was="leader-killed")
    (again,) = [one for one in run_nightly(world, 1, second) if one.channel == "issues"]
    assert (again.occasion, again.thread, again.message.cause) == ("still-failing", ticket.thread, ticket.message.cause)
    assert "leader-lost" in again.message.title
    run_nightly(world, 2, ScenarioSpec("leader-lost", was="leader-killed"))
    third = ScenarioSpec("leader-gone", was="leader-lost")
    run_nightly(world, 3, third)
    (ended,) = [one for one in run_nightly(world, 4, third) if one.channel == "issues"]
    assert (ended.occasion, ended.thread) == ("recovered", ticket.thread)


@pytest.mark.parametrize(
    ("nights", "passed_again"),
    [
        ([FAILS, ScenarioSpec("leader-lost", was="leader-killed")], True),
        (
            [FAILS, ScenarioSpec("leader-lost", "fail", was="leader-killed"), ScenarioSpec("leader-gone", was="leader-lost")],
            True,
        ),
        ([PASSES, ScenarioSpec("leader-lost", was="leader-killed")], False),
        ([FAILS, ScenarioSpec("leader-lost")], False),
    ],
)
def test_summary_compares_renamed_scenario_with_previous_run(nights, passed_again) -> None:
    """The summary has a section only if the scenario failed the night before, under whichever id."""
    world = NotifySimulator(make_routing(routes="[{id: all, to: [chat], occasions: [summary]}]"))
    for day, shown in enumerate(nights):
        run_nightly(world, day, shown)
    assert bool(world.told[-1].action.message.sections) == passed_again


@pytest.mark.parametrize("second", [FAILS, PASSES])
@pytest.mark.parametrize("first", [FAILS, PASSES])
def test_rename_within_a_night_does_not_change_summary_count(first, second) -> None:
    """The summary has the same title as it would have for the same two runs without the rename."""
    titles = set()
    for shown in (second, ScenarioSpec("leader-lost", second.verdict, was="leader-killed")):
        world = NotifySimulator(make_routing(routes="[{id: all, to: [chat], occasions: [summary]}]"))
        run_nightly(world, 0, first)
        titles.add(run_nightly(world, 0.01, shown)[-1].message.title)
    assert len(titles) == 1


@pytest.mark.parametrize("earlier", [(), (FAILS, PASSES), (FAILS, PASSES, PASSES), (FAILS, PASSES, FAILS, PASSES)])
def test_old_failure_of_main_does_not_resolve_a_pull_request(earlier) -> None:
    """Main had recovered before the pull request failed, so later passes on main do not resolve the cause."""
    world = NotifySimulator(make_routing("{close_after: 1}", more=NIGHTLY))
    for day, shown in enumerate(earlier):
        run_nightly(world, day, shown)
    assert "first-failure" in occasions(world.night(4.5, FAILS, branch="pr"), "chat")
    assert "recovered" not in occasions(run_nightly(world, 5, PASSES), "chat")


@pytest.mark.parametrize(("branch", "labelled"), [("main", False), ("release/2.0", True), ("fix-leases", True)])
def test_a_last_good_result_of_another_branch_is_labelled(branch, labelled) -> None:
    """The first result of a branch is compared with the nightly runs, whose commits may not be its ancestors."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    run_nightly(world, 0, PASSES)
    first = next(one for one in world.night(1, FAILS, branch=branch) if one.occasion == "first-failure")
    facts = {fact.label: fact.value for fact in first.message.facts}
    assert ("main" in facts["last good"], branch in facts["first bad"]) == (labelled, False)


def test_pass_of_the_failed_build_is_reported_as_same_build(golden) -> None:
    """If the build that failed passes later, both summaries and the recovery message point out that the build is unchanged."""
    world = NotifySimulator(make_routing("{close_after: 2}"))
    world.night(0, FAILS, commit="c0ffee")
    summary = world.night(0.1, PASSES, commit="c0ffee")[-1].message
    assert summary.sections[0].points[0].text == golden
    ended, summary_ = (one.message for one in world.night(1, PASSES, commit="c0ffee") if one.channel == "chat")
    assert ended.lead == golden
    assert [(one.text, one.tone) for one in summary_.sections[0].points] == [
        ("leader-killed: the same build as in the previous nightly run", "unsure")
    ]


@pytest.mark.parametrize(
    ("commit", "settings", "files", "same"),
    [("c0ffee0", "s", "a", True), ("f1xed00", "s", "a", True), ("f1xed00", "s", "b", False), ("c0ffee0", "t", "a", False)],
    ids=["a rerun", "an empty commit", "a commit that may fix a configuration file", "another environment file"],
)
def test_configuration_fix_is_not_treated_as_flakiness(commit, settings, files, same) -> None:
    """A later pass shows flakiness only if it tested the same system with the same settings."""

    def tested(shown, at, commit, settings, files):
        one = make_past_scenario(shown, invocation=shown.verdict, at=at, subject={"commit": commit})
        system = {"settings": settings, "inputs": "i", "files": files, "programs": ""}
        return structs.replace(one, context=RunContext(settings=settings, system=system))

    later = find_later_pass(tested(FAILS, START, "c0ffee0", "s", "a"), [tested(PASSES, START + DAY, commit, settings, files)])
    assert (later is not None) == same


def test_a_summary_names_its_branch_in_the_title():
    """The title of a summary names the branch, unless it is the default branch."""
    world = NotifySimulator(make_routing(routes="[{id: all, to: [chat], occasions: [summary]}]"))
    (of_main,), (of_release,) = world.night(0, PASSES), world.night(0.1, PASSES, branch="release/1.1")
    assert " on " not in of_main.message.title
    assert " on release/1.1: " in of_release.message.title


@pytest.mark.parametrize("more", ["", NIGHTLY])
def test_passes_on_main_do_not_resolve_a_failing_tag(more):
    """Main never had the defect, so only the next tag that passes resolves the cause."""
    world = NotifySimulator(make_routing(more=more))
    world.night(0, FAILS, branch="", tag="v1.0.1")
    for day in range(1, 12):
        assert "recovered" not in occasions(run_nightly(world, day, PASSES), "issues")
    assert occasions(world.night(12, PASSES, branch="", tag="v1.0.2"), "issues") == ["recovered"]


def test_passes_on_main_do_not_resolve_a_failing_pull_request():
    """The cause stays open until the pull request has had no run for a week, and so counts as closed."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    world.night(0.5, FAILS, branch="change-1")
    assert [day for day in range(1, 10) if "recovered" in occasions(run_nightly(world, day, PASSES), "issues")] == [8]


def test_passes_of_an_older_commit_do_not_resolve_a_cause():
    """Passes of an older commit, as when someone bisects with the nightly pipeline, are not a recovery."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    run_nightly(world, 0, PASSES, commit="good")
    run_nightly(world, 1, FAILS, commit="bad")
    for hour in range(1, 5):
        assert "recovered" not in occasions(run_nightly(world, 1 + hour / 24, PASSES, commit="good"), "issues")
    assert [
        day for day in range(2, 6) if "recovered" in occasions(run_nightly(world, day, PASSES, commit="fix"), "issues")
    ] == [4]


@pytest.mark.parametrize("while_renamed", ["fail", "pass"])
def test_ticket_closes_after_the_was_key_is_removed(while_renamed):
    """The ticket of a renamed scenario closes even if ``was`` is removed, and the next failure is a first failure again."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    run_nightly(world, 0, FAILS)
    run_nightly(world, 1, ScenarioSpec("new", while_renamed, was="leader-killed"))
    for day in range(2, 6):
        run_nightly(world, day, ScenarioSpec("new"))
    assert len(world.sent("issues", "recovered")) == 1
    assert occasions(run_nightly(world, 6, ScenarioSpec("new", "fail")), "issues") == ["first-failure"]


@pytest.mark.parametrize("while_renamed", ["fail", "pass"])
@pytest.mark.parametrize("after_revert", [FAILS, PASSES])
def test_ticket_closes_after_a_rename_is_reverted(while_renamed, after_revert):
    """The reverted file has no `was`, so only the history shows that the other id is gone."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    for day, shown in enumerate([FAILS, ScenarioSpec("new", while_renamed, was="leader-killed"), after_revert, *[PASSES] * 3]):
        run_nightly(world, day, shown)
    assert len(world.sent("issues", "recovered")) == 1
    assert occasions(run_nightly(world, 6, FAILS), "issues") == ["first-failure"]


def test_reused_id_is_no_longer_treated_as_a_former_id():
    """If a new scenario in another shard reuses an old id and keeps failing, passes of the renamed one do not
    close its ticket.
    """
    world = NotifySimulator(make_routing(more=NIGHTLY))
    run_nightly(world, 0, ScenarioSpec("new", was="leader-killed"))
    for day in range(1, 6):
        run_nightly(world, day, FAILS)
        assert occasions(run_nightly(world, day + 0.01, ScenarioSpec("new")), "issues") == []


@pytest.mark.parametrize("more", ["", NIGHTLY])
def test_each_tag_that_fails_is_reported_once(more):
    """Each failing tag is reported once, even if a pull request failed in the same way first. They all share one ticket."""
    world = NotifySimulator(make_routing(more=more))
    world.night(0, FAILS, branch="change-1")
    tags = [world.night(day, FAILS, branch="", tag=tag) for day, tag in enumerate(("v1", "v1", "v2"), 1)]
    assert ["first-failure" in occasions(one) for one in tags] == [True, False, True]
    assert len({one.thread for one in world.sent("issues", "first-failure")}) == 1


def test_storm_scenario_that_fails_again_is_reported_at_once():
    """A new failure is reported at once, although the storm's ticket stayed open because one of its scenarios was deleted."""
    world = NotifySimulator(make_routing(more=NIGHTLY, rules="{storm_at: 3}"))
    run_nightly(world, 0, *(ScenarioSpec(name, "fail") for name in "abc"))
    for day in range(1, 5):
        run_nightly(world, day, ScenarioSpec("a"), ScenarioSpec("b"))
    again = [run_nightly(world, day, ScenarioSpec("a", "fail"), ScenarioSpec("b")) for day in (5, 6)]
    assert [[(one.occasion, one.loud) for one in sent if one.channel == "issues"] for sent in again] == [
        [("changed", True)],
        [("still-failing", False)],
    ]


@pytest.mark.parametrize(
    ("failing", "passing"),
    [("main", ("release/1.0", "release/1.1")), ("main", ("release/1.0",) * 3), ("release/1.0", ("main",) * 3)],
)
def test_merged_pull_request_stays_open_while_target_branch_fails(failing, passing):
    """Passes on branches that never had the change do not resolve the cause of a merged pull request."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    world.night(0.5, FAILS, branch="change-1")
    run_nightly(world, 1, FAILS, branch=failing)
    for number, branch in enumerate(passing * 2):
        assert "recovered" not in occasions(run_nightly(world, 1.1 + number / 2, PASSES, branch=branch), "issues")


def test_release_branch_passes_do_not_count_for_a_pull_request():
    """One pass on main does not resolve the cause, however often a release branch passes."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    world.night(0.5, FAILS, branch="change-1")
    run_nightly(world, 1, FAILS)
    run_nightly(world, 2, PASSES)
    for day in range(3, 7):
        assert "recovered" not in occasions(run_nightly(world, day, PASSES, branch="release/1.0"), "issues")
    run_nightly(world, 7, PASSES)
    assert occasions(run_nightly(world, 8, PASSES), "issues") == ["recovered"] * 2


@pytest.mark.parametrize("main_has_nightlies", [False, True])
@pytest.mark.parametrize("release", ["release/1", "release-2.0"])
def test_release_branch_recovery_does_not_resolve_a_pull_request(main_has_nightlies, release):
    """Only the release branch recovers, because the pull request's latest run still fails."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    world.night(0.5, FAILS, branch="change-1")
    run_nightly(world, 1, FAILS, branch=release)
    recovered = []
    for day in range(2, 6):
        for branch in (release, *["main"] * main_has_nightlies):
            recovered += (
                branch for one in occasions(run_nightly(world, day, PASSES, branch=branch), "issues") if one == "recovered"
            )
    assert recovered == [release]


@pytest.mark.parametrize(
    ("runs", "expected"),
    [
        ((("bad", FAILS), ("fix", PASSES), ("fix", PASSES), ("fix", PASSES), ("bad", FAILS)), []),
        ((("bad", FAILS), ("a", PASSES), ("b", PASSES), ("c", PASSES), ("bad", FAILS)), []),
        ((("bad", FAILS), ("a", PASSES), ("b", PASSES), ("c", PASSES), ("bad", FAILS), ("bad", FAILS)), ["first-failure"]),
        ((("bad", FAILS), ("a", PASSES), ("a", PASSES), ("a", PASSES), ("bad", FAILS), ("a", PASSES), ("bad", FAILS)), []),
        ((("bad", FAILS), ("fix", PASSES), ("fix", PASSES), ("fix", PASSES), ("fix", FAILS)), ["first-failure"]),
        ((("bad", FAILS), ("bad", PASSES), ("bad", PASSES), ("bad", PASSES), ("bad", FAILS)), ["first-failure"]),
        ((("old", PASSES), ("new", PASSES), ("old", FAILS)), ["first-failure"]),
    ],
)
def test_known_failure_of_an_older_commit_is_not_reported_again(runs, expected):
    """Rerunning a commit that is known to fail, for example to release it, sends nothing. Any other failure is reported.

    A commit that fails night after night is the tip, whatever was tested in between.
    """
    world = NotifySimulator(make_routing(more=NIGHTLY))
    for day, (commit, shown) in enumerate(runs):
        actions = run_nightly(world, day, shown, commit=commit)
    assert [one for one in occasions(actions, "chat") if one != "summary"] == expected


@pytest.mark.parametrize(
    ("commit", "cluster", "expected"),
    [("bad", "eu", []), ("bad", "us", []), ("fix", "us", ["first-failure"]), ("new", "us", ["first-failure"])],
)
def test_known_failure_of_an_older_commit_is_not_news_in_another_cluster(commit, cluster, expected):
    """The gate may require a run of the old commit in a cluster that never tested it."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    run_nightly(world, 0, FAILS, commit="bad", cluster="eu")
    for day in range(1, 5):
        run_nightly(world, day, PASSES, commit="fix", cluster="eu")
        run_nightly(world, day + 0.01, PASSES, commit="fix", cluster="us")
    actions = run_nightly(world, 5, FAILS, commit=commit, cluster=cluster)
    assert [one for one in occasions(actions, "chat") if one != "summary"] == expected


@pytest.mark.parametrize("reruns", [1, 3])
@pytest.mark.parametrize("pull_request_first", [True, False])
def test_a_pass_of_an_older_commit_of_main_does_not_resolve_a_merged_pull_request(reruns, pull_request_first):
    """Main's newest commit still fails, so only a later commit is a recovery."""
    world = NotifySimulator(make_routing("{close_after: 1}", more=NIGHTLY))
    run_nightly(world, 0, PASSES, commit="good")
    world.night(0.5 if pull_request_first else 1.01, FAILS, branch="change-1")
    run_nightly(world, 1, FAILS, commit="bad")
    for hour in range(1, reruns + 1):
        assert "recovered" not in occasions(run_nightly(world, 1 + hour / 24, PASSES, commit="good"), "issues")
    assert "recovered" in occasions(run_nightly(world, 2, PASSES, commit="fix"), "issues")


@pytest.mark.parametrize(("nightly", "manual", "word"), [(PASSES, FAILS, "pass"), (FAILS, PASSES, "fail")])
def test_the_previous_nightly_run_is_not_a_manual_run(nightly, manual, word):
    """The summary compares a night with the night before, whatever ran in between."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    run_nightly(world, 0, nightly)
    world.night(1, manual)
    summary = next(one for one in run_nightly(world, 2, FAILS) if one.occasion == "summary")
    assert f"(previous nightly run: {word})" in str(summary.message)


@pytest.mark.parametrize("name", ["main", "release/1.1"])
@pytest.mark.parametrize(("first", "second"), [("origin/", "refs/heads/"), ("", "origin/"), ("refs/remotes/origin/", "")])
def test_spellings_of_a_branch_share_a_ticket(name: str, first: str, second: str) -> None:
    """The ticket is closed once both clusters have recovered, under either spelling."""
    world = NotifySimulator(make_routing(more=NIGHTLY))
    for day in range(5):
        run_nightly(world, day, FAILS, branch=first + name, cluster="eu")
        run_nightly(world, day + 0.1, FAILS if day < 2 else PASSES, branch=second + name, cluster="us")
    assert (len(world.sent("issues", "first-failure")), len(world.sent("issues", "recovered"))) == (1, 0)
    for day, prefix in enumerate((second, first, second), 5):
        sent = run_nightly(world, day, PASSES, branch=prefix + name, cluster="eu")
    assert occasions(sent, "issues") == ["recovered"]
