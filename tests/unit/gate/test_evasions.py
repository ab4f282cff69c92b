"""Tests of deliberate or accidental ways to open the gate without evidence. Each must be blocked or reported."""

import pytest
from msgspec import structs

from meshkit_chaos.gate.overrides.renewals import count_renewals, with_history
from meshkit_chaos.gate.policy.loader import load_overrides
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.verdict.journal.executables import BinaryFacts
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import (
    COMMIT_POLICY,
    make_decision,
    make_history,
    make_invocation,
    make_overrides,
    make_policy,
    make_result,
    make_run,
    make_voids,
)
from tests.support.gate.override_texts import override_entry, overrides_yaml

COMMIT = "c0ffee" + "0" * 34


@pytest.mark.parametrize("stated", ["c0ffee0", COMMIT, COMMIT.upper()])
def test_commit_cannot_carry_its_own_override_in_any_spelling(stated: str) -> None:
    """The commit under test is recognised even if the release gives its hash abbreviated or in upper case."""
    bad = make_history(make_result("fail", commit=stated))
    subject = Subject(pairs={"commit": stated}, digests=("aaa",))
    decision = make_decision(
        bad, file=make_overrides(overrides_yaml(override_entry(commit=stated)), commit=COMMIT), subject=subject
    )
    assert (decision.open, decision.overrides[0].refusal) == (False, "tested-commit")


@pytest.mark.parametrize("approver", ["Ann", "\uff41nn", "a\u200bnn", " ann", "ann\u00ad"])
def test_disguised_self_approval_is_rejected(approver: str) -> None:
    """The author's name with different case, Unicode variants or invisible characters still counts as the author."""
    decision = make_decision(
        make_history(make_result("fail")), file=make_overrides(overrides_yaml(override_entry(approver=f'"{approver}"')))
    )
    assert (decision.open, decision.overrides[0].refusal) == (False, "self-approved")


def test_renewals_are_ordered_by_date_not_by_position() -> None:
    """Renewals are counted by when the overrides were created, not by their order in the file."""
    old = [override_entry(id=f"old-{day}", created=f"2026-11-0{day}", expires="2026-11-10") for day in (1, 2)]
    for entries in ((*old, override_entry()), (override_entry(), *old)):
        decision = make_decision(make_history(make_result("fail")), file=make_overrides(overrides_yaml(*entries)))
        assert not decision.open
        assert {one.id: one.refusal for one in decision.overrides}["slow"] == "second-renewal"


def renewal_numbers(*entries: str) -> list[int]:
    file = make_overrides(overrides_yaml(*entries))
    return [count_renewals(file, entry) for entry in file.entries]


def branch_override_entry(name: str, branch: str, **changes: str) -> str:
    return override_entry(id=f"n{name}", commit=f"c{name}, branch: {branch}", **changes)


def test_renewals_are_counted_per_branch() -> None:
    """One regression on three branches is three separate overrides. An override without a branch counts for all branches."""
    branches = ("main", "release/1.1", "release/1.0")
    assert renewal_numbers(*(branch_override_entry(str(number), name) for number, name in enumerate(branches))) == [0, 0, 0]
    assert renewal_numbers(*(branch_override_entry(str(number), "main") for number in range(3))) == [0, 1, 2]
    assert renewal_numbers(
        override_entry(),
        branch_override_entry("1", "main"),
        branch_override_entry("2", "release/1.1"),
        override_entry(id="any"),
    ) == [0, 1, 1, 3]


def test_renewal_count_resets_after_a_gap_of_90_days() -> None:
    """Overrides a year apart are not renewals, but a series with shorter gaps counts on, however long it gets."""
    years = [override_entry(id=f"y{year}", created=f"{year}-11-01", expires=f"{year}-11-08") for year in (2024, 2025, 2026)]
    assert renewal_numbers(*years) == [0, 0, 0]
    spans = {"2026-01-01": "2026-03-30", "2026-06-28": "2026-07-05", "2026-10-01": "2026-10-02", "2027-01-01": "2027-01-02"}
    row = [override_entry(id=f"r{begin}", created=begin, expires=end) for begin, end in spans.items()]
    assert renewal_numbers(*row) == [0, 1, 2, 0]


def test_unprotected_branch_does_not_reset_the_renewal_count() -> None:
    """Creating a new unprotected branch does not start a separate series of renewals."""
    held = make_overrides(overrides_yaml(*(branch_override_entry(f"{number}", f"fix-{number}") for number in range(3))))
    file = with_history(held, protects=make_policy().protects)
    assert [count_renewals(file, entry) for entry in file.entries] == [0, 1, 2]


def test_branch_override_needs_a_build_tested_on_that_branch() -> None:
    """An override that names another branch, for example to avoid a second approver, does not apply."""
    bad = make_history(make_result("fail"))
    assert make_decision(bad, file=make_overrides(overrides_yaml(override_entry(commit="c0ffee, branch: main")))).open
    rejected = make_decision(bad, file=make_overrides(overrides_yaml(override_entry(commit="c0ffee, branch: release/9"))))
    assert rejected.overrides[0].refusal == "other-subject"


def test_duplicate_override_ids_are_rejected() -> None:
    """A file with two overrides of the same id is invalid, because one signature would cover both."""
    loaded = load_overrides(overrides_yaml(override_entry(), override_entry(commit="c1")).encode(), path="chaos-overrides.yaml")
    assert loaded.value is None or [problem.rule for problem in loaded.errors] == ["MC110"]


def test_a_failure_is_not_buried_under_newer_results() -> None:
    """With ``match: digest``, every failure of the build counts, however many other results came after it."""
    rules = make_policy(COMMIT_POLICY.replace(b"match: commit", b"match: digest"))
    other = [
        make_result("pass", hours=1 + n / 100, commit=f"d{n}", runs=(make_run("pass", binaries={"node-1": "bbb"}),))
        for n in range(60)
    ]
    own = [make_result("fail", hours=9, commit="x", invocation="IF"), make_result("pass", hours=0.5, commit="x")]
    subject = Subject(pairs={}, digests=("aaa",))
    decision = make_decision(make_history(*own, *other), rules, subject=subject)
    assert decision.items[0].code == "failed"


def test_future_result_does_not_count_as_exercising_a_module() -> None:
    """A result that is dated in the future does not satisfy ``exercised_within``."""
    rules = make_policy(COMMIT_POLICY + b"exercised_within: {leadership: 40d}\n")
    ahead = make_result("pass", hours=-24 * 400, commit="c9", modules=("leadership",))
    decision = make_decision(make_history(ahead, make_result("pass", modules=("leadership",), hours=2)), rules)
    assert decision.open
    stale = make_decision(make_history(ahead, make_result("pass", modules=("leadership",), hours=24 * 50)), rules)
    assert "not-exercised" in {item.code for item in stale.items}


def test_future_result_blocks_until_it_is_voided(golden) -> None:
    """A result from a clock that was ahead is reported with the command that lets the gate open."""
    ahead, later = make_result("pass", hours=-48), make_result("pass", hours=1)
    item = make_decision(make_history(ahead, later)).items[0]
    assert item.code == "stale"
    assert item.sentence == golden
    assert f"history invalidate {ahead.invocation} " in item.commands[0]
    assert make_decision(make_history(ahead, later), file=make_voids(ahead.invocation)).open


def test_invalidated_failure_still_needs_an_override() -> None:
    """One person cannot clear a failure by invalidating it. The decision mentions this and suggests the override command."""
    invalidated = make_result("fail", hours=2, runs=(make_run("fail", invalidated="the lab lost a disk"),))
    decision = make_decision(make_history(invalidated, make_result("pass", hours=1)))
    assert (decision.exit_code, decision.items[0].code) == (1, "failed")
    assert any("still counts" in note for note in decision.items[0].notes)
    command = "gate override leader-killed converge-one-leader --within 10s --subject commit=c0ffee"
    assert command in decision.items[0].remedy


def test_a_failure_that_was_pruned_still_counts(golden) -> None:
    """A pruned failure still blocks, because the history keeps a summary of when and what failed."""
    gone = make_result("fail", hours=900)
    past = MemoryHistory(
        [make_invocation([make_result("pass")])], [make_result("pass")], pruned=[gone, make_result("fail", commit="0ther")]
    )
    decision = make_decision(past)
    assert (decision.exit_code, len(decision.items)) == (1, 1)
    assert decision.items[0].sentence == golden
    assert decision.untested == (), "it was seen to fail"


def result_with_binary(commit: str, verdict: VerdictName, digest: str, *, hours: float, invalidated: str = "") -> PastScenario:
    """Build a result whose environment declares a binary with the given digest."""
    facts = BinaryFacts(path="meshd", digest=digest, size=1, format="elf", binary_class="native", name="meshd")
    run = make_run(verdict, executables=(facts,), invalidated=invalidated)
    return make_result(verdict, commit=commit, hours=hours, runs=(run,))


def test_failure_of_identical_binaries_blocks_a_new_commit(golden) -> None:
    """A new commit is blocked if its binaries are identical to those that failed under another commit."""
    past = make_history(
        result_with_binary("002471e", "fail", "aaa", hours=30), result_with_binary("c0ffee", "pass", "aaa", hours=1)
    )
    decision = make_decision(past)
    assert decision.exit_code == 1
    assert decision.items[0].sentence == golden
    assert make_decision(
        make_history(
            result_with_binary("002471e", "fail", "bbb", hours=30), result_with_binary("c0ffee", "pass", "aaa", hours=1)
        )
    ).open


def test_invalidation_plus_a_new_commit_does_not_clear_a_failure(golden) -> None:
    """Invalidating a failure and retesting the same binaries under a new commit still needs an override."""
    past = make_history(
        result_with_binary("002471e", "fail", "aaa", hours=30, invalidated="typo"),
        result_with_binary("c0ffee", "pass", "aaa", hours=1),
    )
    decision = make_decision(past)
    assert (decision.exit_code, decision.items[0].code) == (1, "failed")
    assert decision.items[0].sentence == golden
    assert make_decision(past, file=make_overrides(overrides_yaml(override_entry()))).open


RENAMED_POLICY = COMMIT_POLICY.replace(b"leader-killed", b"leader-lost")


@pytest.mark.parametrize(
    ("failed", "why"),
    [
        (make_result("fail", hours=30), "under the id leader-killed, converge-one-leader"),
        (
            make_result("fail", hours=30, runs=(make_run("fail", invalidated="typo"),)),
            "under the id leader-killed, converge-one-leader",
        ),
        (
            result_with_binary("002471e", "fail", "aaa", hours=30),
            "under the id leader-killed, the same system failed in 002471e at ",
        ),
    ],
)
def test_renaming_a_scenario_does_not_clear_its_failure(failed: PastScenario, why: str) -> None:
    """A failure under the old id counts for the new id and vice versa, also across two renames."""
    good = result_with_binary("c0ffee", "pass", "aaa", hours=1)
    once = structs.replace(good, scenario="leader-lost", was="leader-killed")
    decision = make_decision(make_history(failed, once), make_policy(RENAMED_POLICY))
    assert (decision.exit_code, decision.items[0].code, decision.untested) == (1, "failed", ())
    assert decision.items[0].sentence.startswith(why)
    between = structs.replace(once, scenario="leader-gone", subject={"commit": "other"}, invocation="between")
    twice = structs.replace(once, was="leader-gone")
    assert make_decision(make_history(failed, between, twice), make_policy(RENAMED_POLICY)).exit_code == 1
    back = structs.replace(failed, scenario="leader-lost", was="leader-killed")
    assert make_decision(make_history(back, good)).items[0].sentence.startswith(why.replace("killed", "lost"))
    accepted = override_entry().replace("leader-killed", "leader-lost")
    assert make_decision(
        make_history(failed, once), make_policy(RENAMED_POLICY), file=make_overrides(overrides_yaml(accepted))
    ).open


def test_renaming_a_scenario_does_not_reset_its_failed_nights() -> None:
    """Nightly runs that failed under the old id count towards the limit of failed nights."""
    rules = make_policy(RENAMED_POLICY.replace(b"lost]}", b"lost], failures: {at_most: 1, nights: 10}}"))
    nights = [make_result("fail", hours=24 * day, commit=f"build{day}") for day in (2, 3)]
    decision = make_decision(make_history(make_result("pass", scenario="leader-lost", was="leader-killed"), *nights), rules)
    assert (decision.exit_code, "failed on 2 of the last 10 nights" in decision.items[0].sentence) == (1, True)


def test_lucky_pass_does_not_meet_the_failure_rate_limit() -> None:
    """A scenario that fails in one night of four is blocked where the policy allows one failure in ten nights."""
    rules = make_policy(COMMIT_POLICY.replace(b"killed]}", b"killed], failures: {at_most: 1, nights: 10}}"))
    others = [make_result("fail" if day % 4 == 1 else "pass", hours=24 * day, commit=f"build{day}") for day in range(1, 20)]
    decision = make_decision(make_history(make_result("pass"), *others), rules)
    assert (decision.exit_code, decision.items[0].code) == (1, "failed")
    assert "failed on 3 of the last 10 nights" in decision.items[0].sentence
    accepted = override_entry().replace("within: 9s", "failing_runs: 3")
    assert make_decision(make_history(make_result("pass"), *others), rules, file=make_overrides(overrides_yaml(accepted))).open
    assert not make_decision(
        make_history(make_result("pass"), *others), rules, file=make_overrides(overrides_yaml(accepted.replace("3", "2")))
    ).open
    assert make_decision(make_history(make_result("pass"), *(one for one in others if one.verdict == "pass")), rules).open


@pytest.mark.parametrize("digest", ["", " "])
def test_empty_digest_matches_nothing(digest: str) -> None:
    """A member with an empty digest cannot be released, even if a result has the same empty digest."""
    rules = make_policy(COMMIT_POLICY.replace(b"match: commit", b"match: digest"))
    blank = make_result("pass", runs=(make_run("pass", binaries={"node-1": digest}),))
    for subject in (Subject(members={"node-1": digest}), Subject(digests=(digest,))):
        assert not make_decision(make_history(blank), rules, subject=subject).open


@pytest.mark.parametrize("verdict", ["pass", "inconclusive", "invalid"])
def test_future_result_must_be_invalidated(verdict):
    """The gate suggests ``history invalidate``, because a future result stays the newest and another run would not help."""
    (item,) = make_decision(make_history(make_result(verdict, hours=-3), make_result("pass", hours=1))).items
    assert (item.code, item.commands[0].split()[1:3]) == ("stale", ["history", "invalidate"])


def test_an_overridden_build_needs_no_rerun():
    """Its results do not go stale until the override expires. An override that accepts nothing keeps no pass fresh."""
    accepted = make_overrides(overrides_yaml(override_entry()))
    assert make_decision(make_history(make_result("fail", hours=72)), file=accepted).open
    assert make_decision(make_history(make_result("pass", hours=72)), file=accepted).items[0].code == "stale"
