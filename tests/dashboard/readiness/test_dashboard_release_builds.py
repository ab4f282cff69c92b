"""Tests that a release's status and gate decision are those of its own commit, however the runs are labelled."""

from __future__ import annotations

import re

import pytest
from gate_builders import NOW, make_history, make_policy, make_result, make_run
from msgspec import structs

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources
from meshkit_chaos.dashboard.monitoring.metrics_and_badge_provider import StatusFeeds
from meshkit_chaos.dashboard.page_router import Site
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.history.data_model import RunContext

RELEASED, LATER = "c0ffee12" * 5, "002471ea" * 5
RELEASE = {"commit": RELEASED, "branch": "main", "version": "1.3.0"}
UNLABELLED = {"commit": RELEASED, "branch": "main"}
NEWEST = {"commit": LATER, "branch": "main"}


def ran(verdict, hours, subject, **details):
    return make_result(verdict, hours=hours, subject=subject, modules=("m",), **details)


def make_sources(*results, policy=None):
    settings = DashboardSettings(project="mesh", policy=policy or make_policy())
    return DataSources(reader=make_history(*results), settings=settings, clock=ManualClock(wall_ns=NOW))


def page_text(sources):
    page = Site(sources).page(page_url_paths.READINESS)
    return re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition("<main")[2]))


def badge_label(sources, path="release/1.3.0.svg"):
    return StatusFeeds(sources).render_badge_at(path).partition('aria-label="')[2].partition('"')[0]


@pytest.mark.parametrize(
    "labels",
    [
        UNLABELLED,
        {"commit": RELEASED},
        {"commit": RELEASED[:12], "branch": "main"},
        {"commit": RELEASED, "branch": "feature"},
        RELEASE | {"version": "1.3.0-rc1"},
        RELEASE | {"branch": "feature"},
    ],
)
@pytest.mark.parametrize("hours", [5, 3])
@pytest.mark.parametrize("later", [NEWEST, NEWEST | {"version": "1.4.0"}])
def test_a_failure_of_the_released_commit_counts_under_any_label(labels, hours, later):
    """A pass with the version's label does not hide it, whether it ran before or after the failure."""
    sources = make_sources(ran("fail", hours, labels), ran("pass", 4, RELEASE), ran("pass", 1, later))
    assert badge_label(sources) == "1.3.0: ✗ 1 scenario not passing"
    assert "1.3.0 is ready" not in page_text(sources)


@pytest.mark.parametrize("release", [RELEASE, {"commit": RELEASED, "version": "1.3.0"}])
def test_a_release_includes_the_passes_from_before_it_had_a_version(release):
    """The run that adds the label need not repeat every scenario."""
    sources = make_sources(ran("pass", 5, UNLABELLED, scenario="power"), ran("pass", 4, release))
    assert badge_label(sources) == "1.3.0: ✓ ready"
    assert "For the newest build" not in page_text(sources)


def test_a_failed_experiment_does_not_count_against_the_release():
    """Only the gate holds it against the commit, until a clean run shows that it tested other binaries."""
    experiment = ran("fail", 3, UNLABELLED, context=RunContext(edited=("store.py",)))
    assert "not passing" not in badge_label(make_sources(ran("pass", 4, RELEASE), experiment))


@pytest.mark.parametrize(("verdict", "state"), [("pass", "open"), ("fail", "closed")])
def test_a_later_build_does_not_change_the_decision_on_the_release(verdict, state):
    """The page shows the release's own decision, and mentions the newest build's."""
    sources = make_sources(ran("pass", 4, RELEASE), ran(verdict, 1, NEWEST))
    shown = page_text(sources)
    assert "1.3.0 is ready" in shown
    assert "Gate for build c0ffee1 OPEN" in shown
    assert f"For the newest build, 002471e, the gate is {state}." in shown
    assert badge_label(sources) == "1.3.0: ✓ ready"


def test_a_release_is_not_ready_if_the_gate_is_open_only_for_a_later_build():
    """The release passed, but with fewer runs than the policy requires."""
    policy = make_policy(b"version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: ['*'], runs: 2}]\n")
    twice = (make_run("pass"), make_run("pass", 2))
    sources = make_sources(ran("pass", 4, RELEASE), ran("pass", 1, NEWEST, runs=twice), policy=policy)
    assert sources.decision().open
    assert "1.3.0 is not ready: the gate is closed." in page_text(sources)
    assert badge_label(sources) == badge_label(sources, "release.svg") == "1.3.0: ? the gate is not open"


@pytest.mark.parametrize("match", ["commit", "digest"])
def test_the_gate_decision_is_not_about_an_experiment(match):
    """A passing run with an uncommitted fix does not replace the failed build."""
    fixed = (make_run("pass", binaries={"node-1": "bbb"}),)
    experiment = ran("pass", 1, NEWEST, runs=fixed, context=RunContext(edited=("store.py",)))
    decision = make_sources(ran("fail", 2, RELEASE), experiment, policy=structs.replace(make_policy(), match=match)).decision()
    assert (decision.subject["commit"], decision.open) == (RELEASED, False)


@pytest.mark.parametrize(("passed", "is_green"), [(RELEASE, False), (UNLABELLED, False), (NEWEST, True)])
def test_a_scenario_badge_is_green_only_after_a_pass_of_another_commit(passed, is_green):
    """The badge agrees with the readiness page that a lucky rerun clears no failure."""
    sources = make_sources(ran("fail", 2, UNLABELLED), ran("pass", 1, passed))
    assert ("✓" in badge_label(sources, "scenario/leader-killed.svg")) == is_green
