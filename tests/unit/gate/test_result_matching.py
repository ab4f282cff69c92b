"""Tests of matching results to a build and class: a pass must match in every run, and a partial match keeps a failure."""

from typing import Any

import pytest

from meshkit_chaos.gate.subject import Subject
from tests.support.gate.gate_builders import SUBJECT, make_decision, make_history, make_policy, make_result, make_run

DIGEST_POLICY = make_policy("version: 1\nrequirements:\n  - {id: a, scenarios: [leader-killed]}\n")
CLASS_POLICY = make_policy(
    "version: 1\nmatch: commit\nrequirements:\n  - {id: a, scenarios: [leader-killed], environment_class: lab-1}\n"
)
MIXED_RUNS: dict[str, tuple[dict[str, Any], ...]] = {
    "one run died before it deployed": ({}, {"binaries": {}}),
    "one run deployed something else": ({}, {"binaries": {"node-1": "bbb"}}),
}


@pytest.mark.parametrize("how", MIXED_RUNS)
def test_failure_counts_if_any_run_used_the_binaries(how: str) -> None:
    """A failure of these binaries blocks, even if another run of that result deployed other binaries or none."""
    runs = tuple(make_run("fail", number, prefix="F", **more) for number, more in enumerate(MIXED_RUNS[how]))
    bad = make_result("fail", hours=5, commit="elsewhere", runs=runs)
    assert make_decision(make_history(bad, make_result("pass")), DIGEST_POLICY).exit_code == 1


def test_pass_counts_only_if_all_runs_used_the_binaries() -> None:
    """A pass does not count if any run deployed other binaries, or if it has no digests."""
    other = tuple(make_run("pass", number, **more) for number, more in enumerate(MIXED_RUNS["one run deployed something else"]))
    assert make_decision(make_history(make_result("pass", runs=other)), DIGEST_POLICY).items[0].code == "other-subject"
    none = (make_run("pass", binaries={}),)
    assert make_decision(make_history(make_result("pass", runs=none)), DIGEST_POLICY).items[0].code == "other-subject"


@pytest.mark.parametrize(
    ("subject", "code"),
    [
        (Subject(members={"node-1": "aaa", "node-2": "bbb"}), 0),
        (Subject(members={"node-1": "aaa"}), 2),
        (Subject(members={"node-1": "aaa", "node-2": "bbb", "proxy": "ccc"}), 2),
        (Subject(members={"node-1": "bbb", "node-2": "aaa"}), 2),
        (Subject(members={"node-1": "aaa"}, digests=("bbb",)), 0),
        (Subject(digests=("aaa",)), 2),
        (Subject(digests=("aaa", "bbb")), 0),
    ],
    ids=[
        "both named",
        "one unaccounted for",
        "never-deployed",
        "the wrong way round",
        "a member and a file",
        "one file",
        "two files",
    ],
)
def test_every_binary_is_accounted_for(subject: Subject, code: int) -> None:
    """A named member must have exactly its digest, and every other member must have the digest of a given file."""
    run = make_run("pass", binaries={"node-1": "aaa", "node-2": "bbb"})
    assert make_decision(make_history(make_result("pass", runs=(run,))), DIGEST_POLICY, subject=subject).exit_code == code


def test_a_run_without_a_class_hides_no_failure() -> None:
    """A failure counts even if one of its runs has no environment class, but a pass needs the class in every run."""
    bad = (make_run("fail", prefix="F"), make_run("fail", 2, prefix="F", environment_class=""))
    assert make_decision(make_history(make_result("fail", hours=5, runs=bad), make_result("pass")), CLASS_POLICY).exit_code == 1
    mixed = (make_run("pass"), make_run("pass", 2, environment_class="lab-2"))
    assert make_decision(make_history(make_result("pass", runs=mixed)), CLASS_POLICY).items[0].code == "other-class"
    silent = (make_run("pass", environment_class=""),)
    assert (
        make_decision(make_history(make_result("pass", runs=silent, environment_class="")), CLASS_POLICY).items[0].code
        == "other-class"
    )


def test_build_without_the_matching_key_closes_the_gate() -> None:
    """The gate is closed if the build lacks the commit or the digests that the policy matches by."""
    for rules, subject in ((CLASS_POLICY, Subject(digests=("aaa",))), (DIGEST_POLICY, Subject(pairs=SUBJECT.pairs))):
        decision = make_decision(make_history(make_result("pass")), rules, subject=subject)
        assert decision.exit_code == 2
        assert "subject-unknown" in {item.code for item in decision.items}
