"""Tests that an announced run closes the gate until its own pipeline reports (rule 4)."""

from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.gate.decision.evidence import Announcement, PlannedRuns
from meshkit_chaos.gate.evidence.announcements import store_announcement, store_report
from meshkit_chaos.gate.policy.required import Place
from meshkit_chaos.history.stores.folder import FolderStore
from tests.support.gate.gate_builders import SECOND
from tests.support.gate.sample_project import FAST, MESH, POLICY, write_scenarios

FIRST, SECOND_RUN = "https://ci.example/1", "https://ci.example/2"


@pytest.fixture(autouse=True)
def project(repo, monkeypatch):
    monkeypatch.delenv("BUILD_URL", raising=False)
    monkeypatch.delenv("CI", raising=False)
    repo.start()
    repo.store = FolderStore(Path("docs/store"))


def announce(repo, ci_run="", **selection):
    repo.now += SECOND
    runs = PlannedRuns(**{"file": "chaos-scenarios.yaml", "places": (Place(),)} | selection)
    announcement = Announcement(commit=repo.graph.head, at=repo.now, ci_run=ci_run, runs=(runs,))
    store_announcement(repo.store, announcement, ManualClock(wall_ns=repo.now))


def report(repo, ci_run):
    repo.now += SECOND
    store_report(repo.store, commit=repo.graph.head, ci_run=ci_run, clock=ManualClock(wall_ns=repo.now))


def run_in(repo, ci_run, *words):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("BUILD_URL", ci_run)
        repo.run_in_ci(*words)


def void_as_suggested(repo):
    (line,) = repo.suggested_commands()
    repo.voided.add(line.partition("history invalidate ")[2].split()[0])


@pytest.mark.parametrize("urls", [(FIRST, SECOND_RUN), (FIRST, FIRST), ("", "")], ids=["next run", "next attempt", "no URL"])
def test_only_a_void_answers_for_a_lost_result(repo, urls):
    """Neither a local pass nor a later pipeline does, even with its report. Earlier builds are not affected."""
    repo.run()
    repo.commit_change()
    announce(repo, urls[0])
    repo.run()
    announce(repo, urls[1])
    run_in(repo, urls[1])
    report(repo, urls[1])
    assert [(item["code"], item["rule"]) for item in repo.decide()["items"]] == [("missing", 4)]
    assert repo.decide("HEAD~1")["open"]
    void_as_suggested(repo)
    assert repo.decide()["open"]


def test_a_lost_result_follows_the_content(repo):
    """A commit that changes nothing would otherwise escape it, with the earlier pass."""
    repo.run()
    announce(repo, FIRST)
    repo.commit()
    assert repo.blocking_codes() == {"a": "missing"}
    repo.commit_change()
    repo.run()
    assert repo.decide()["open"]


def test_a_cancelled_pipeline_answers_with_its_report(repo):
    """It has no result, so the gate then asks for a run."""
    repo.run()
    announce(repo, FIRST)
    report(repo, FIRST)
    assert not repo.decide()["open"]
    assert repo.follow_advice()
    assert repo.decide()["open"]


def test_a_voided_result_still_answers(repo):
    """Voiding a spoiled night needs no second entry."""
    repo.run()
    announce(repo, FIRST)
    run_in(repo, FIRST)
    repo.voided.add(f"I{repo.now}")
    assert repo.decide()["open"]


@pytest.mark.parametrize(
    ("selection", "missing"),
    [
        ({}, {"a", "b"}),
        ({"scenarios": ("b*",)}, {"b"}),
        ({"tags": ("smoke",)}, {"b"}),
        ({"file": "other.yaml"}, set()),
    ],
)
def test_only_the_announced_scenarios_are_missing(repo, selection, missing):
    """An announcement selects scenarios as ``run`` does."""
    write_scenarios("a", "b", more="    tags: [smoke]\n")
    repo.commit()
    repo.run()
    announce(repo, **selection)
    assert set(repo.blocking_codes()) == missing


def test_a_cluster_answers_only_for_itself(repo):
    """The gate opens with the last cluster."""
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us]'))
    repo.commit()
    for cluster in ("eu", "us"):
        repo.run(f"--subject=cluster={cluster}")
    announce(repo, places=(Place(cluster="eu"), Place(cluster="us")))
    for cluster, opens in (("eu", False), ("us", True)):
        run_in(repo, "", f"--subject=cluster={cluster}")
        assert repo.decide()["open"] is opens


def test_a_run_that_does_not_count_replaces_no_cancelled_one(repo):
    """It had an uncommitted change, so it shows less than the announced run would have."""
    repo.run()
    announce(repo, FIRST)
    report(repo, FIRST)
    Path("mesh.yaml").write_text((MESH % FAST).replace("200ms", "100ms"))
    repo.run()
    assert repo.blocking_codes() == {"a": "missing"}


@pytest.mark.parametrize(("announced_by", "opens"), [(FIRST, True), (SECOND_RUN, False), ("", False)])
def test_only_the_announced_run_may_have_a_slower_clock(repo, monkeypatch, announced_by, opens):
    """Here the result is a little older than the announcement."""
    monkeypatch.setenv("BUILD_URL", announced_by and FIRST)
    repo.run()
    announce(repo, announced_by)
    assert repo.decide()["open"] is opens


def test_an_attempt_does_not_answer_for_the_next_one(repo, monkeypatch):
    """Both attempts have the same URL."""
    monkeypatch.setenv("BUILD_URL", FIRST)
    announce(repo, FIRST)
    repo.run()
    announce(repo, FIRST)
    assert not repo.decide()["open"]
    repo.run()
    assert repo.decide()["open"]


@pytest.mark.parametrize("order", [(FIRST, SECOND_RUN), (SECOND_RUN, FIRST)])
def test_overlapping_pipelines_must_both_report(repo, order):
    """Each one's pass is newer than both announcements."""
    announce(repo, FIRST)
    announce(repo, SECOND_RUN)
    for url, opens in zip(order, (False, True), strict=True):
        run_in(repo, url)
        assert repo.decide()["open"] is opens


def test_a_damaged_announcement_covers_its_whole_commit(repo):
    """It announced nothing that is required. Other builds are not affected."""
    repo.run()
    repo.commit_change()
    repo.run()
    announce(repo, scenarios=("other",))
    assert repo.decide()["open"]
    (file,) = Path("docs/store").rglob("*.json")
    file.write_bytes(file.read_bytes()[:20])
    assert (repo.decide()["open"], repo.decide("HEAD~1")["open"]) == (False, True)
    void_as_suggested(repo)
    assert repo.decide()["open"]
