"""Tests that the rules decide on plain values, and of rules that depend on single facts about a result."""

import pickle
from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.gate.decision.evaluate import build_decision, decide_cases, review_overrides
from meshkit_chaos.gate.evidence.gathering import gather_evidence
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.series import find_open_series
from tests.support.gate.sample_project import FAST, MESH, SLOW, edit_file


def decide(build, cases):
    overrides = review_overrides(build, Overrides(), ())
    return build_decision(build, list(decide_cases(cases, overrides)), overrides)


def fail_and_fix(repo):
    """Record a failure at a random offset, and one pass of the commit that fixes it."""
    repo.start()
    for election in (SLOW, FAST):
        Path("mesh.yaml").write_text(MESH % election)
        repo.commit()
        repo.run("--spread=3s")


def test_the_evidence_holds_no_reader(repo):
    """It can be serialised, which a closure, a connection or a cache cannot and it is enough to decide."""
    fail_and_fix(repo)
    data = pickle.dumps(evidence := gather_evidence(repo.sources()))
    assert not any(module in data for module in (b"gate.evidence", b"history.in_memory", b"tests.support", b"pathlib"))
    assert [item.rule for item in decide(*evidence).items] == [6]


def test_the_open_series_shrinks_with_each_pass(repo):
    """It starts at the offset that failed, and ends after eleven passes."""
    fail_and_fix(repo)
    (series,) = find_open_series(repo.sources())
    assert (series.scenario, series.runs, series.window, series.first_offset is not None) == ("a", 10, 3 * 10**9, True)
    repo.run("--spread=3s", "--repeat=10")
    assert find_open_series(repo.sources()) == []


@pytest.mark.parametrize(
    ("facts", "opens"),
    [
        ({}, True),
        ({"edited": ("main.c",)}, False),
        ({"edited": ("main.c",), "outdated": True}, False),
        ({"edited_settings": ("mesh.yaml",)}, False),
        ({"checkout": "ab" * 20}, False),
        ({"unconfirmed": "prebuilt-binary"}, False),
        ({"unconfirmed": "running-system"}, False),
    ],
    ids=str,
)
def test_a_pass_counts_only_if_it_tested_the_commit(repo, facts, opens):
    """Each of these facts shows that the system may have come from elsewhere."""
    repo.start()
    repo.run()
    build, (case,) = gather_evidence(repo.sources())
    (examined,) = case.candidates
    stored = structs.replace(examined.stored, context=structs.replace(examined.stored.context, **facts))
    decision = decide(build, [replace(case, candidates=[structs.replace(examined, stored=stored, remeasured=stored)])])
    assert (decision.open, decision.items[0].code) == (opens, "passed" if opens else "other-subject")


def test_the_newest_rejected_pass_is_explained(repo):
    """The developer has already acted on the first reason."""
    build = repo.start()
    Path("code").write_text("later")
    repo.commit()
    repo.run(commit=build)
    repo.check_out(build)
    edit_file("mesh.yaml", "200ms", "100ms")
    repo.run()
    assert "uncommitted changes" in repo.decide()["items"][0]["sentence"]


@pytest.mark.parametrize("objective", ["{id: sooner, converge: one-leader, within: 1s}, {converge:", "{id: renamed, converge:"])
def test_an_earlier_run_without_the_objective_is_no_dead_end(repo, objective):
    """One override opens the gate after main adds or renames an objective, and the build is tested again with that file."""
    repo.start()
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = repo.commit()
    repo.run()
    edit_file("chaos-scenarios.yaml", "{converge:", objective)
    repo.commit()
    repo.run(commit=build)
    repo.merge_suggested_override(build)
    assert repo.decide(build)["open"]
