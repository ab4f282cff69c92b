"""Tests that the first screen gives the gate's answer, the next step and what a reader needs to act."""

import pytest
from msgspec import structs

from meshkit_chaos.dashboard.answers import answer_branches, answer_default_branch
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.history.model import RunContext
from tests.support.dashboard.page_reading import badge_text, make_sources, page_text
from tests.support.dashboard.readiness_situations import (
    ALL,
    OVERRIDE,
    SITUATIONS,
    commit,
    delivery,
    drifting_nights,
    night,
)
from tests.support.gate.gate_builders import HOUR, NOW, SECOND, make_overrides, make_policy, make_result


@pytest.mark.parametrize("name", SITUATIONS)
def test_first_screen(name, golden):
    """The answer comes first, then the next step, then one row for each scenario that does not pass."""
    sources = SITUATIONS[name]()
    assert "\n".join([page_text(sources), badge_text(sources), badge_text(sources, "module/M.svg")]) == golden


def test_each_protected_branch_has_its_own_answer():
    """The default branch comes first, however many pull requests ran since, and under any spelling of its name."""
    proposals = [night(0, "fail", branch=f"topic-{number}") for number in range(70)]
    sources = make_sources(
        *proposals, night(0, "fail", branch="release/1"), night(1, branch="origin/main"), policy=make_policy(ALL)
    )
    assert [(answer.name, answer.summary) for answer in answer_branches(sources)] == [
        ("main", "open"),
        ("release/1", "blocked"),
    ]
    assert "meshkit_chaos_gate_open 1" in StatusFeeds(sources).metrics()
    assert [latest.verdict for latest in StatusFeeds(sources).latest_results()] == ["pass"]


def test_results_without_a_branch_are_the_default_branch():
    """A release branch does not take over the first screen of a team that labels only release branches."""
    sources = make_sources(night(0, branch="release/1"), night(1, "fail", branch=""), policy=make_policy(ALL))
    assert [(answer.name, answer.summary) for answer in answer_branches(sources)] == [("", "blocked"), ("release/1", "open")]


def test_the_policy_names_the_protected_branches():
    """Here main is an ordinary branch."""
    sources = make_sources(night(0, "fail"), night(1, branch="develop"), policy=make_policy(ALL + "branches: [develop]"))
    assert [answer.name for answer in answer_branches(sources)] == ["develop"]


@pytest.mark.parametrize("labels", [{"version": "1.3-rc1"}, {"branch": "topic"}, {"commit": commit(0)[:12]}])
def test_a_failure_of_the_commit_counts_under_any_label(labels):
    """Every badge and the metrics follow the gate."""
    failure = make_result("fail", hours=5, subject=night(0).subject | labels, modules=("m",))
    sources = make_sources(night(0), failure, policy=make_policy(ALL))
    badges = [badge_text(sources, path) for path in ("release.svg", "release/1.3.svg", "module/m.svg")]
    assert badges == ["1.3: ✗ blocked", "1.3: ✗ blocked", "m: ✗ failed"]
    assert 'release_blocking_scenarios{release="1.3"} 1' in StatusFeeds(sources).metrics()


def test_each_version_has_the_decision_on_its_own_newest_build():
    """A later failure does not change the answer about an earlier version."""
    sources = make_sources(night(0, "fail", labels={"version": "1.4"}), night(1), policy=make_policy(ALL))
    text = page_text(sources, "by-version.html")
    assert text.index("Do not release 1.4 ab00000 on main") < text.index("You can release 1.3 ab00001 on main")


def test_the_answer_is_not_about_an_experiment():
    """A passing run with an uncommitted fix does not replace the failed build."""
    experiment = make_result("pass", hours=1, commit=commit(9), context=RunContext(edited=("store.py",)))
    decision = answer_default_branch(make_sources(experiment, night(0, "fail"), policy=make_policy(ALL))).decision
    assert (decision.subject["commit"], decision.open) == (commit(0), False)


def test_the_first_bad_commit_is_from_the_cluster_that_failed_first():
    """It does not depend on which cluster reported last."""
    verdicts = {"ap": ("fail", "pass", "pass"), "eu": ("fail", "fail", "pass"), "us": ("fail", "pass", "pass")}
    results = [night(age, verdict, labels={"cluster": name}) for name in verdicts for age, verdict in enumerate(verdicts[name])]
    sources = make_sources(*results, policy=make_policy(ALL))
    for path in ("index.html", "scenario/leader-killed.html"):
        assert "First bad commit ab00001 in eu last good ab00002" in page_text(sources, path)


def test_an_inconclusive_night_keeps_the_first_bad_commit():
    """The failures before it still have a first commit."""
    sources = make_sources(night(0, "inconclusive"), night(1, "fail"), night(2, "fail"), night(3), policy=make_policy(ALL))
    assert "First bad commit ab00002 last good ab00003" in page_text(sources)


def test_a_drift_has_no_suspect():
    """The row and the scenario's page call it a drift, and neither links to one commit's changes."""
    sources = make_sources(*drifting_nights(), policy=make_policy(ALL))
    for path in ("index.html", "scenario/leader-killed.html"):
        assert "Slow drift: converge-one-leader has drifted from" in page_text(sources, path)
        assert "suspect:" not in page_text(sources, path)
        assert "https://forge/" not in Site(sources).page(path)


@pytest.mark.parametrize(
    ("deliveries", "ticket", "is_notified"),
    [
        ([], "none", False),
        ([delivery()], "#41", True),
        ([delivery(hours=20)], "#41", True),
        ([delivery(did="sent")], "none", True),
        ([delivery(branch="release/1")], "none", False),
        ([delivery("recovered", did="closed", hours=20), delivery(hours=60)], "none", False),
    ],
)
def test_a_row_shows_the_open_ticket_and_whether_anyone_was_notified(deliveries, ticket, is_notified):
    """A webhook's message is no ticket. A closed thread, or one about another branch, covers no new failure."""
    sources = make_sources(night(0, "fail"), policy=make_policy(ALL), deliveries=deliveries)
    assert f"Ticket {ticket}" in page_text(sources)
    for path in ("index.html", "deliveries.html", "invocation/main0.html"):
        assert ("nobody was notified" not in page_text(sources, path).lower()) == is_notified


@pytest.mark.parametrize(("days", "is_shown"), [(0, True), (6, False)])
def test_every_page_names_an_override_while_the_gate_uses_it(days, is_shown):
    """No decision has to be logged, and the build need not be the newest."""
    overrides = make_overrides(OVERRIDE % commit(1))
    sources = make_sources(night(0), night(1, "fail"), policy=make_policy(ALL), overrides=overrides, now=NOW + days * 24 * HOUR)
    for path in ("grid.html", "invocation/main1.html", "run/Rmain1leader-killed1.html"):
        assert ("overridden" in page_text(sources, path).lower()) == is_shown, path
    assert "slow for leader-killed (T-1)" in page_text(sources, "invocation/main1.html")


def test_a_renamed_scenario_has_one_row():
    """Its earlier results belong to it."""
    renamed = make_result("fail", scenario="new", was="leader-killed", commit=commit(0))
    (row,) = answer_default_branch(make_sources(renamed, night(1))).rows
    assert (row.scenario, row.item.last_good.subject["commit"]) == ("new", commit(1))


def test_an_overridden_row_shows_the_accepted_failure():
    """A later pass in another cluster does not make the accepted failure look harmless."""
    failed, passed = night(0, "fail", labels={"cluster": "eu"}), night(0, labels={"cluster": "us"})
    sources = make_sources(
        structs.replace(passed, at=failed.at + 1),
        failed,
        policy=make_policy(ALL),
        overrides=make_overrides(OVERRIDE % commit(0)),
    )
    (row,) = answer_default_branch(sources).rows
    assert (row.word, row.item.evidence, row.item.first_bad.invocation) == ("Overridden", failed.invocation, failed.invocation)


def test_a_notification_covers_only_its_environment_class():
    """An open ticket about another class is no sign that anyone knows of this failure."""
    sources = make_sources(night(0, "fail"), policy=make_policy(ALL), deliveries=[delivery(environment_class="other")])
    assert "nobody was notified" in page_text(sources)


def test_the_last_good_commit_is_that_of_the_cluster_without_a_result():
    """Passes in other clusters say nothing about it."""
    policy = make_policy(ALL.replace("['*']", "['*'], clusters: [eu, us]"))
    results = [night(0, labels={"cluster": "us"}), night(1, labels={"cluster": "us"}), night(2, labels={"cluster": "eu"})]
    (row,) = answer_default_branch(make_sources(*results, night(1, "fail", labels={"cluster": "eu"}), policy=policy)).rows
    assert row.item.last_good.subject["commit"] == commit(2)


def test_a_scenario_page_counts_each_run_of_another_branch_once():
    """The results of a failing cluster are loaded separately, and include those of other branches."""
    eu = {"cluster": "eu"}
    sources = make_sources(night(0, "fail", labels=eu), night(1, "fail", branch="topic", labels=eu))
    assert "2 in 2 runs" not in page_text(sources, "scenario/leader-killed.html")


def test_a_retired_scenario_leaves_the_metrics():
    """Its last failure would otherwise alert for ever."""
    metrics = StatusFeeds(make_sources(night(0), night(5, scenario="weekly"), night(15, "fail", scenario="gone"))).metrics()
    assert ('"weekly"' in metrics, '"gone"' in metrics) == (True, False)


def test_a_missed_night_stays_missed_during_the_next_grace_period():
    """The next night's run does not stand in for it."""
    policy = make_policy(ALL + 'nightly: {cron: "0 5 * * *", grace: 6h}')
    metrics = StatusFeeds(make_sources(night(0), night(2), policy=policy)).metrics()
    assert "meshkit_chaos_nights_missed 1" in metrics


def test_the_badge_of_several_clusters_has_the_slowest_time():
    """The cluster that reported last may be the faster one."""
    slow, fast = night(0, labels={"cluster": "eu"}, time=(3 * SECOND, 4 * SECOND)), night(0, labels={"cluster": "us"})
    assert "≤4" in badge_text(make_sources(structs.replace(fast, at=slow.at + 1), slow), "scenario/leader-killed.svg")
