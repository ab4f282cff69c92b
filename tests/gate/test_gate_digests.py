"""Tests of ``match: digest`` with clients, dependencies and rebuilds."""

from __future__ import annotations

import re

import pytest
from gate_builders import SUBJECT, make_decision, make_history, make_policy, make_result, make_run
from in_process_cli import command
from msgspec import structs
from real_repository import imported_run, start_repository

from meshkit_chaos.gate.tested_digests import last_tested_digests
from meshkit_chaos.history.data_model import RunContext
from meshkit_chaos.run_journal.executable_info import BinaryFacts


def ran(verdict, hours, binaries, *, declared="", **details):
    """Build a result that deployed these binaries. Each digest is one letter."""
    facts = tuple(BinaryFacts(path=one, digest=one, size=1, format="elf", binary_class="native") for one in declared)
    return make_result(verdict, hours=hours, runs=(make_run(verdict, binaries=binaries, executables=facts),), **details)


def check(digests, *results, match="digest", **members):
    policy, build = structs.replace(make_policy(), match=match), structs.replace(SUBJECT, digests=(*digests,), members=members)
    return make_decision(make_history(*results), policy, subject=build)


@pytest.mark.parametrize(
    ("failed", "declared", "opens"),
    [
        ({"node": "a", "load": "l"}, "", False),
        ({"renamed": "a", "load": "l"}, "", False),
        ({"node": "a", "load": "l"}, "al", True),
        ({"node": "a", "store": "t"}, "", True),
        ({"renamed": "b", "store": "s"}, "", True),
    ],
)
def test_adding_a_dependency_does_not_hide_a_failure_under_load(failed, declared, opens):
    """Only another version of a program, or another declared binary, makes a different build."""
    results = ran("fail", 3, failed, declared=declared), ran("pass", 1, {"node": "a", "store": "s"})
    assert check("as", *results).open == check("a", *results, store="s").open == opens


@pytest.mark.parametrize(
    ("given", "deployed", "suggested"),
    [
        ({}, {"node": "a", "store": "s"}, {"store": "s"}),
        ({"load": "l"}, {"node": "a", "store": "s"}, {"store": "s"}),
        ({"store": "t"}, {"node": "a", "store": "s"}, {"store": "s"}),
        ({"store": "s"}, {"node": "b", "store": "s"}, {}),
    ],
)
def test_the_advice_names_a_new_dependency_after_an_older_result(given, deployed, suggested):
    """The older pass is stale. The digest of another build's server is never suggested."""
    results = ran("pass", 100, {"node": "a", **given}), ran("pass", 1, deployed)
    assert dict(re.findall(r"--digest (\w+)=(\w)", check("a", *results, **given).items[0].remedy)) == suggested
    assert check("a", *results, **given | suggested).open == bool(suggested)


@pytest.mark.parametrize(("verdict", "opens"), [("pass", True), ("inconclusive", False), ("invalid", False)])
def test_a_binary_needs_a_run_with_a_verdict(verdict, opens):
    """The other binary's pass replaces the undecided result."""
    assert check("ab", ran(verdict, 3, {"node": "b"}), ran("pass", 1, {"node": "a"})).open == opens


@pytest.mark.parametrize("match", ["commit", "digest"])
def test_the_advice_keeps_to_the_binaries_that_identify_a_build(match):
    """With digests, a rerun does not rebuild, and an override does not cover a rebuild."""
    stale = ran("pass", 100, {"node": "a"}, context=RunContext(built_from="lab.yaml"))
    rerun, override = (check("a", one, match=match).items[0].commands[0] for one in (stale, ran("fail", 1, {"node": "a"})))
    assert ("native build" not in rerun) == ("digest=a" in override) == (match == "digest")


def test_a_failure_before_a_rebuild_is_noted(golden):
    """The other binary may be for another platform, so the failure does not block."""
    decision = check("a", ran("fail", 3, {"node": "b"}), ran("pass", 1, {"node": "a"}))
    assert decision.open
    assert decision.notes[-1] == golden


@pytest.mark.parametrize("match", ["commit", "digest"])
@pytest.mark.parametrize(("before", "after"), [("", "a"), ("a", ""), ("a", "a")])
def test_declaring_binaries_keeps_a_failure(match, before, after):
    """The program and its settings are the same under both commits."""
    failed = ran("fail", 3, {"node": "a"}, declared=before, commit="002471e")
    assert check("a", failed, ran("pass", 1, {"node": "a"}, declared=after), match=match).exit_code == 1


def test_a_digest_with_match_commit_gets_a_warning(tmp_path, monkeypatch, golden):
    """The decision stays the same."""
    start_repository(tmp_path, monkeypatch)
    imported_run()
    ended = command("gate", "check", "--subject", "commit=HEAD", "--digest", "mesh.yaml")
    assert ended.code == 0
    assert ended.err == golden


EXPERIMENTS = [RunContext(edited=("store.py",)), RunContext(checkout="002471e")]


def built(verdict, hours, digest, **details):
    return ran(verdict, hours, {"node-1": digest}, declared=digest, **details)


def test_an_uncommitted_edit_is_not_blamed_on_the_commit_that_has_the_same_edit():
    """The gate names the uncommitted file, and does not claim that the build has the other commit's binaries."""
    experiment = built("fail", 1, "x", context=RunContext(edited=("store.py",)))
    (item,) = check("", built("fail", 3, "x", commit="002471e"), experiment, match="commit").items
    assert item.sentence.startswith("it failed with uncommitted changes in 'store.py'")


@pytest.mark.parametrize(
    ("context", "expected"), [*((one, "a") for one in EXPERIMENTS), (RunContext(edited=("store.py",), ci_run="7"), "x")]
)
def test_the_tested_binaries_of_a_commit_are_not_those_of_an_experiment(context, expected):
    """``--digest tested`` skips a developer's edits, but not the edits that a pipeline makes to every commit."""
    history = make_history(built("pass", 2, "a"), built("pass", 1, "x", context=context))
    assert last_tested_digests(history, "c0ffee") == (expected,)


def test_an_unselected_failure_of_an_experiment_is_labelled():
    """The note on failures that the policy does not select does not present an uncommitted edit as the build's fault."""
    policy = make_policy(b"version: 1\nmatch: commit\nrequirements: [{id: one, scenarios: [leader-killed]}]\n")
    experiment = built("fail", 1, "x", scenario="rollback", context=RunContext(edited=("store.py",)))
    decision = make_decision(make_history(built("pass", 2, "a"), built("fail", 3, "a", scenario="rollout"), experiment), policy)
    assert any(note.endswith("do not count: rollback (with uncommitted changes), rollout") for note in decision.notes)
