"""Tests of ``match: digest`` with clients, dependencies and rebuilds."""

import pytest
from msgspec import structs

from meshkit_chaos.gate.check import last_tested_digests
from meshkit_chaos.history.model import RunContext
from meshkit_chaos.verdict.journal.executables import BinaryFacts
from tests.support.gate.gate_builders import SUBJECT, make_decision, make_history, make_policy, make_result, make_run


def ran(verdict, hours, binaries, *, declared="", **details):
    """Build a result that deployed these binaries. Each digest is one letter."""
    facts = tuple(BinaryFacts(path=one, digest=one, size=1, format="elf", binary_class="native") for one in declared)
    return make_result(verdict, hours=hours, runs=(make_run(verdict, binaries=binaries, executables=facts),), **details)


def check(digests, *results, match="digest", **members):
    policy, build = structs.replace(make_policy(), match=match), structs.replace(SUBJECT, digests=(*digests,), members=members)
    return make_decision(make_history(*results), policy, subject=build)


@pytest.mark.parametrize(("verdict", "opens"), [("pass", True), ("inconclusive", False), ("invalid", False)])
def test_a_binary_needs_a_run_with_a_verdict(verdict, opens):
    """The other binary's pass replaces the undecided result."""
    assert check("ab", ran(verdict, 3, {"node": "b"}), ran("pass", 1, {"node": "a"})).open == opens


@pytest.mark.parametrize("match", ["commit", "digest"])
@pytest.mark.parametrize(("before", "after"), [("", "a"), ("a", ""), ("a", "a")])
def test_declaring_binaries_keeps_a_failure(match, before, after):
    """The program and its settings are the same under both commits."""
    failed = ran("fail", 3, {"node": "a"}, declared=before, commit="002471e")
    assert check("a", failed, ran("pass", 1, {"node": "a"}, declared=after), match=match).exit_code == 1


EXPERIMENTS = [RunContext(edited=("store.py",)), RunContext(checkout="002471e")]


def built(verdict, hours, digest, **details):
    return ran(verdict, hours, {"node-1": digest}, declared=digest, **details)


def test_an_uncommitted_edit_is_not_blamed_on_the_commit_that_has_the_same_edit():
    """The gate names the uncommitted file, and does not claim that the build has the other commit's binaries."""
    experiment = built("fail", 1, "x", context=RunContext(edited=("store.py",), ci_attempt=1))
    (item,) = check("", built("fail", 3, "x", commit="002471e"), experiment, match="commit").items
    assert item.sentence.startswith("it ran with uncommitted changes in 'store.py'")


@pytest.mark.parametrize(
    ("context", "expected"), [*((one, "a") for one in EXPERIMENTS), (RunContext(edited=("store.py",), ci_run="7"), "a")]
)
def test_the_tested_binaries_of_a_commit_are_not_those_of_an_experiment(context, expected):
    """``--digest tested`` skips the results of edited files, also in a pipeline."""
    history = make_history(built("pass", 2, "a"), built("pass", 1, "x", context=context))
    assert last_tested_digests(history, "c0ffee") == (expected,)


@pytest.mark.parametrize("match", ["commit", "digest"])
def test_a_commit_and_digests_must_both_match(match):
    """A pass of other binaries, or of the same binaries under another commit, is not this build's."""
    assert check("a", ran("pass", 1, {"node": "a"}), match=match).open
    assert check("a", ran("pass", 1, {"node": "b"}), match=match).exit_code == 2
    assert check("a", ran("pass", 1, {"node": "a"}, commit="002471e"), match=match).exit_code == 2


@pytest.mark.parametrize("failed", [{"node": "b"}, {"node": "a", "load": "l"}, {"renamed": "a"}])
def test_a_rebuild_does_not_clear_a_failure(failed):
    """The failure has the build's commit, whatever it deployed."""
    assert check("a", ran("fail", 3, failed), ran("pass", 1, {"node": "a"})).exit_code == 1


def test_the_advice_names_the_digest_of_a_dependency():
    """The gate opens once the release lists that binary too."""
    result = ran("pass", 1, {"node": "a", "store": "s"})
    assert "--digest s" in check("a", result).items[0].notes[0]
    assert check("as", result).open


def test_the_advice_for_given_digests_does_not_rebuild():
    """A rebuild would have other digests."""
    stale = ran("pass", 100, {"node": "a"}, context=RunContext(built_from="lab.yaml"))
    assert check("a", stale).items[0].commands[0].startswith("meshkit-chaos run ")
