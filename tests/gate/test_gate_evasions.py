"""Tests of deliberate or accidental ways to open the gate without evidence. Each must be blocked or reported."""

from __future__ import annotations

import pytest
from gate_worlds import COMMIT_POLICY, NOW, SUBJECT, decided, history, invocation, one_run, overrides, policy, result
from msgspec import structs

from meshkit_chaos.gate.evidence_collection import gather_evidence
from meshkit_chaos.gate.identical_build_failures import add_identical_build_failures
from meshkit_chaos.gate.override_renewals import with_renewals
from meshkit_chaos.gate.policy_evaluation import decide
from meshkit_chaos.gate.policy_loader import parse_overrides
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.gate.release_candidate import Subject
from meshkit_chaos.history.data_model import PastScenario, RecordedScenarios
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.journal.executable_info import BinaryFacts
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.scenario.load import load_environment

COMMIT = "c0ffee" + "0" * 34
ENTRY = """
  - id: {id}
    subject: {{commit: {commit}}}
    scenario: leader-killed
    objective: converge-one-leader
    accept: {{within: 9s}}
    reason: slow
    ticket: M-1
    author: {author}
    approver: {approver}
    created: {created}
    expires: {expires}
"""


def entry(**changes: str) -> str:
    usual = {
        "id": "slow", "commit": "c0ffee", "author": "ann", "approver": "bo", "created": "2026-11-24", "expires": "2026-12-01",
    }  # fmt: skip
    return ENTRY.format(**{**usual, **changes})


def file(*entries: str) -> str:
    return "version: 1\noverrides:" + "".join(entries)


@pytest.mark.parametrize("stated", ["c0ffee0", COMMIT, COMMIT.upper()])
def test_a_commit_brings_no_exception_however_it_is_spelt(stated: str) -> None:
    """The commit under test is recognised even if the release gives its hash abbreviated or in upper case."""
    bad = history(result("fail", commit=stated))
    subject = Subject(pairs={"commit": stated}, digests=("aaa",))
    decision = decided(bad, file=overrides(file(entry(commit=stated)), commit=COMMIT), subject=subject)
    assert (decision.open, decision.overrides[0].refusal) == (False, "tested-commit")


@pytest.mark.parametrize("approver", ["Ann", "\uff41nn", "a\u200bnn", " ann", "ann\u00ad"])
def test_nobody_approves_in_a_disguise(approver: str) -> None:
    """The author's name with different case, Unicode variants or invisible characters still counts as the author."""
    decision = decided(history(result("fail")), file=overrides(file(entry(approver=f'"{approver}"'))))
    assert (decision.open, decision.overrides[0].refusal) == (False, "self-approved")


def test_a_renewal_cannot_be_put_before_what_it_renews() -> None:
    """Renewals are counted by when the overrides were created, not by their order in the file."""
    old = [entry(id=f"old-{day}", created=f"2026-11-0{day}", expires="2026-11-10") for day in (1, 2)]
    for entries in ((*old, entry()), (entry(), *old)):
        decision = decided(history(result("fail")), file=overrides(file(*entries)))
        assert not decision.open
        assert {one.id: one.refusal for one in decision.overrides}["slow"] == "second-renewal"


def renewals(*entries: str) -> list[int]:
    return [one.renewal for one in overrides(file(*entries)).entries]


def of_branch(name: str, branch: str, **changes: str) -> str:
    return entry(id=f"n{name}", commit=f"c{name}, branch: {branch}", **changes)


def test_a_renewal_is_of_the_same_branch() -> None:
    """One regression on three branches is three separate overrides. An override without a branch counts for all branches."""
    branches = ("main", "release/1.1", "release/1.0")
    assert renewals(*(of_branch(str(number), name) for number, name in enumerate(branches))) == [0, 0, 0]
    assert renewals(*(of_branch(str(number), "main") for number in range(3))) == [0, 1, 2]
    assert renewals(entry(), of_branch("1", "main"), of_branch("2", "release/1.1"), entry(id="any")) == [0, 1, 1, 3]


def test_a_row_of_renewals_ends_90_days_after_the_last_one() -> None:
    """Overrides a year apart are not renewals, but a series with shorter gaps counts on, however long it gets."""
    years = [entry(id=f"y{year}", created=f"{year}-11-01", expires=f"{year}-11-08") for year in (2024, 2025, 2026)]
    assert renewals(*years) == [0, 0, 0]
    spans = {"2026-01-01": "2026-03-30", "2026-06-28": "2026-07-05", "2026-10-01": "2026-10-02", "2027-01-01": "2027-01-02"}
    row = [entry(id=f"r{begin}", created=begin, expires=end) for begin, end in spans.items()]
    assert renewals(*row) == [0, 1, 2, 0]


def test_no_new_branch_is_a_new_line_of_releases() -> None:
    """Creating a new unprotected branch does not start a separate series of renewals."""
    held = overrides(file(*(of_branch(f"{number}", f"fix-{number}") for number in range(3))))
    assert [one.renewal for one in with_renewals(held, protects=policy().protects).entries] == [0, 1, 2]


def test_an_override_of_a_branch_is_for_a_build_that_was_tested_there() -> None:
    """An override that names another branch, for example to avoid a second approver, does not apply."""
    bad = history(result("fail"))
    assert decided(bad, file=overrides(file(entry(commit="c0ffee, branch: main")))).open
    refused = decided(bad, file=overrides(file(entry(commit="c0ffee, branch: release/9"))))
    assert refused.overrides[0].refusal == "other-subject"


def test_two_overrides_of_one_name_are_no_file_of_overrides() -> None:
    """A file with two overrides of the same id is invalid, because one signature would cover both."""
    loaded = parse_overrides(file(entry(), entry(commit="c1")).encode(), path="chaos-overrides.yaml")
    assert loaded.value is None or [problem.rule for problem in loaded.errors] == ["MC110"]


def test_a_failure_is_not_buried_under_newer_results() -> None:
    """With ``match: digest``, every failure of the build counts, however many other results came after it."""
    rules = policy(COMMIT_POLICY.replace(b"match: commit", b"match: digest"))
    other = [
        result("pass", hours=1 + n / 100, commit=f"d{n}", runs=(one_run("pass", binaries={"node-1": "bbb"}),))
        for n in range(60)
    ]
    own = [result("fail", hours=9, commit="x", invocation="IF"), result("pass", hours=0.5, commit="x")]
    subject = Subject(pairs={}, digests=("aaa",))
    decision = decided(history(*own, *other), rules, subject=subject)
    assert decision.items[0].code == "failed"


def test_a_clock_that_is_ahead_exercises_nothing() -> None:
    """A result that is dated in the future does not satisfy ``exercised_within``."""
    rules = policy(COMMIT_POLICY + b"exercised_within: {leadership: 40d}\n")
    ahead = result("pass", hours=-24 * 400, commit="c9", modules=("leadership",))
    decision = decided(history(ahead, result("pass", modules=("leadership",), hours=2)), rules)
    assert decision.open
    stale = decided(history(ahead, result("pass", modules=("leadership",), hours=24 * 50)), rules)
    assert "not-exercised" in {item.code for item in stale.items}


def test_a_waived_failure_that_grew_old_never_becomes_a_pass(golden) -> None:
    """An old overridden failure blocks only because of its age, and the reason says that it was accepted, not
    that it passed.
    """
    accepted = overrides(file(entry()))
    assert decided(history(result("fail", hours=1)), file=accepted).open
    old = decided(history(result("fail", hours=72)), file=accepted)
    assert (old.exit_code, old.items[0].code, old.items[0].verdict) == (2, "stale", "fail")
    assert old.items[0].sentence == golden
    passed = decided(history(result("pass", hours=72)), file=accepted)
    assert passed.items[0].sentence == golden


def test_a_clock_that_was_ahead_is_told_with_what_helps(golden) -> None:
    """A result from a clock that was ahead is reported with the ``history invalidate`` command that lets the gate open."""
    ahead, later = result("pass", hours=-48, runs=(one_run("pass", prefix="AHEAD"),)), result("pass", hours=1)
    item = decided(history(ahead, later)).items[0]
    assert item.code == "stale"
    assert item.sentence == golden
    assert item.remedy == golden
    assert item.remedy.endswith("meshkit-chaos history invalidate AHEAD1 --reason 'the clock was ahead'")
    aside = result("pass", hours=-48, runs=(one_run("pass", prefix="AHEAD", invalidated="the clock was ahead"),))
    assert decided(history(aside, later)).open


def test_nobody_sets_a_failure_aside_alone(golden) -> None:
    """One person cannot clear a failure by invalidating it. The decision mentions this and suggests the override command."""
    spoilt = result("fail", hours=2, runs=(one_run("fail", invalidated="the lab lost a disk"),))
    decision = decided(history(spoilt, result("pass", hours=1)))
    assert (decision.exit_code, decision.items[0].code) == (1, "failed")
    assert decision.items[0].sentence == golden
    command = "gate override leader-killed converge-one-leader --within 8s --subject commit=c0ffee"
    assert command in decision.items[0].remedy


def test_what_proved_nothing_is_set_aside_by_anybody_and_told() -> None:
    """An open gate lists the build's results that were marked as invalid, with the reasons."""
    spoilt = result("invalid", hours=2, runs=(one_run("invalid", invalidated="the lab lost a disk"),))
    decision = decided(history(spoilt, result("pass", hours=1)))
    assert decision.open
    assert any("the lab lost a disk" in note for note in decision.items[0].notes)


def test_a_failure_that_was_pruned_still_counts(golden) -> None:
    """A pruned failure still blocks, because the history keeps a summary of when and what failed."""
    gone = result("fail", hours=900)
    past = MemoryHistory([invocation([result("pass")])], [result("pass")], pruned=[gone, result("fail", commit="0ther")])
    decision = decided(past)
    assert (decision.exit_code, len(decision.items)) == (1, 1)
    assert decision.items[0].sentence == golden
    assert decision.untested == (), "it was seen to fail"


def built(commit: str, verdict: VerdictName, digest: str, *, hours: float, invalidated: str = "") -> PastScenario:
    """Build a result whose environment declares a binary with the given digest."""
    facts = BinaryFacts(path="meshd", digest=digest, size=1, format="elf", binary_class="native", name="meshd")
    run = one_run(verdict, executables=(facts,), invalidated=invalidated)
    return result(verdict, commit=commit, hours=hours, runs=(run,))


def test_the_same_bytes_are_the_same_build(golden) -> None:
    """A new commit is blocked if its binaries are identical to those that failed under another commit."""
    past = history(built("002471e", "fail", "aaa", hours=30), built("c0ffee", "pass", "aaa", hours=1))
    decision = decided(past)
    assert decision.exit_code == 1
    assert decision.items[0].sentence == golden
    assert decided(history(built("002471e", "fail", "bbb", hours=30), built("c0ffee", "pass", "aaa", hours=1))).open


def test_a_new_commit_does_not_help_a_failure_that_one_person_set_aside(golden) -> None:
    """Invalidating a failure and retesting the same binaries under a new commit still needs an override."""
    past = history(built("002471e", "fail", "aaa", hours=30, invalidated="typo"), built("c0ffee", "pass", "aaa", hours=1))
    decision = decided(past)
    assert (decision.exit_code, decision.items[0].code) == (1, "failed")
    assert decision.items[0].sentence == golden
    assert decided(past, file=overrides(file(entry()))).open


@pytest.mark.parametrize("invalidated", ["", "typo"])
@pytest.mark.parametrize(
    ("program", "lease", "same"),
    [("/opt/meshd", "8", True), ("/opt/meshd", "9", False), ("/usr/bin/python3.11", "8", False), ("/bin/sh", "8", False)],
)
def test_a_program_that_nobody_declared_is_the_same_with_the_same_settings(
    program: str, lease: str, same: bool, invalidated: str
) -> None:
    """An undeclared program is the same build, even if its failure was invalidated, unless it is an interpreter or a setting
    changed.
    """
    text = "version: 1\nname: lab\nkind: process\nclass: lab\nmembers: {count: 1, name: node}\n"
    text += "command: ['${var.program}', '--lease', '${var.lease}']\nvars: {program: %s, lease: '%s'}\n"
    places = {"old": load_environment((text % (program, "8")).encode(), path="lab.yaml").value}
    places["new"] = load_environment((text % (program, lease)).encode(), path="lab.yaml").value
    assert None not in places.values()
    reader = history(
        result(
            "fail", commit="002471e", hours=30, invocation="old", runs=(one_run("fail", prefix="O", invalidated=invalidated),)
        ),
        result("pass", commit="c0ffee", hours=1, invocation="new"),
    )
    found = add_identical_build_failures(
        gather_evidence(reader, policy(), SUBJECT, now=NOW),
        reader,
        policy(),
        SUBJECT,
        ScenarioSources(
            lambda name: RecordedScenarios(file="s.yaml", scenarios={}, environments={"leader-killed": places[name]})
        ),
    )
    decision = decide(policy(), found, subject=SUBJECT, now=NOW)
    assert (decision.exit_code, "the same binaries failed as 002471e" in decision.items[0].sentence) == (
        (1, True) if same else (0, False)
    )


@pytest.mark.parametrize(
    ("argument", "changed", "is_open"),
    [
        ("--config-file=${environment.dir}/${member.name}.conf", ("node-1.conf",), True),
        ("${environment.dir}/conf.d/", ("deploy/conf.d/timeouts.yaml",), True),
        ("${var.config}", ("deploy/meshd.toml",), True),
        ("--config-file=${environment.dir}/${member.name}.conf", ("README.md",), False),
        ("--config-file=${environment.dir}/${member.name}.conf", (), False),
        ("--config-file=${environment.dir}/${member.name}.conf", None, False),
        ("--data-dir=${member.dir}/data", ("data/example.json",), False),
        ("--peer=http://localhost/docs", ("docs/index.md",), False),
    ],
)
def test_a_changed_configuration_file_makes_a_new_build(argument, changed, is_open) -> None:
    """With the same binary, only a change to a file in the command makes a new build.

    ``changed`` is None if git cannot tell.
    """
    text = "version: 1\nname: lab\nkind: process\nclass: lab\nmembers: {count: 1, name: node}\n"
    text += f"command: [/opt/meshd, '{argument}']\nvars: {{config: /checkout/deploy/meshd.toml}}\n"
    recorded = RecordedScenarios(
        file="s.yaml", scenarios={}, environments={"leader-killed": load_environment(text.encode(), path="lab.yaml").value}
    )
    reader = history(result("fail", commit="002471e", hours=30), result("pass", commit="c0ffee", hours=1))
    forms = ScenarioSources(lambda _: recorded, changed_files=lambda _one, _other: changed)
    found = add_identical_build_failures(gather_evidence(reader, policy(), SUBJECT, now=NOW), reader, policy(), SUBJECT, forms)
    assert decide(policy(), found, subject=SUBJECT, now=NOW).open == is_open


RENAMED = COMMIT_POLICY.replace(b"leader-killed", b"leader-lost")


@pytest.mark.parametrize(
    ("failed", "why"),
    [
        (result("fail", hours=30), "under the id leader-killed, it failed at "),
        (
            result("fail", hours=30, runs=(one_run("fail", invalidated="typo"),)),
            "under the id leader-killed, marked invalid without",
        ),
        (built("002471e", "fail", "aaa", hours=30), "under the id leader-killed, the same binaries failed as 002471e at "),
    ],
)
def test_a_new_name_makes_no_failure_undone(failed: PastScenario, why: str) -> None:
    """A failure under the old id counts for the new id and vice versa, also across two renames."""
    good = built("c0ffee", "pass", "aaa", hours=1)
    once = structs.replace(good, scenario="leader-lost", was="leader-killed")
    decision = decided(history(failed, once), policy(RENAMED))
    assert (decision.exit_code, decision.items[0].code, decision.untested) == (1, "failed", ())
    assert decision.items[0].sentence.startswith(why)
    between = structs.replace(once, scenario="leader-gone", subject={"commit": "other"}, invocation="between")
    twice = structs.replace(once, was="leader-gone")
    assert decided(history(failed, between, twice), policy(RENAMED)).exit_code == 1
    back = structs.replace(failed, scenario="leader-lost", was="leader-killed")
    assert decided(history(back, good)).items[0].sentence.startswith(why.replace("killed", "lost"))
    accepted = entry().replace("leader-killed", "leader-lost")
    assert decided(history(failed, once), policy(RENAMED), file=overrides(file(accepted))).open


def test_a_new_name_begins_no_new_count_of_nights() -> None:
    """Nightly runs that failed under the old id count towards the limit of failed nights."""
    rules = policy(RENAMED.replace(b"lost]}", b"lost], failures: {at_most: 1, nights: 10}}"))
    nights = [result("fail", hours=24 * day, commit=f"build{day}") for day in (2, 3)]
    decision = decided(history(result("pass", scenario="leader-lost", was="leader-killed"), *nights), rules)
    assert (decision.exit_code, "failed on 2 of 3 nights" in decision.items[0].sentence) == (1, True)


def test_a_lucky_night_keeps_no_promise() -> None:
    """A scenario that fails in one night of four is blocked where the policy allows one failure in ten nights."""
    rules = policy(COMMIT_POLICY.replace(b"killed]}", b"killed], failures: {at_most: 1, nights: 10}}"))
    others = [result("fail" if day % 4 == 1 else "pass", hours=24 * day, commit=f"build{day}") for day in range(1, 20)]
    decision = decided(history(result("pass"), *others), rules)
    assert (decision.exit_code, decision.items[0].code) == (1, "failed")
    assert "failed on 3 of 10 nights" in decision.items[0].sentence
    accepted = entry().replace("within: 9s", "failing_runs: 3")
    assert decided(history(result("pass"), *others), rules, file=overrides(file(accepted))).open
    assert not decided(history(result("pass"), *others), rules, file=overrides(file(accepted.replace("3", "2")))).open
    assert decided(history(result("pass"), *(one for one in others if one.verdict == "pass")), rules).open


@pytest.mark.parametrize("digest", ["", " "])
def test_an_empty_digest_is_none(digest: str) -> None:
    """A member with an empty digest cannot be released, even if a result has the same empty digest."""
    rules = policy(COMMIT_POLICY.replace(b"match: commit", b"match: digest"))
    blank = result("pass", runs=(one_run("pass", binaries={"node-1": digest}),))
    for subject in (Subject(members={"node-1": digest}), Subject(digests=(digest,))):
        assert not decided(history(blank), rules, subject=subject).open


@pytest.mark.parametrize("verdict", ["pass", "inconclusive", "invalid"])
def test_a_result_from_the_future_must_be_set_aside(verdict):
    """The gate suggests ``history invalidate``, because a future result stays the newest and another run would not help."""
    (item,) = decided(history(result(verdict, hours=-3), result("pass", hours=1))).items
    assert (item.code, item.commands[0].split()[1:3]) == ("stale", ["history", "invalidate"])
