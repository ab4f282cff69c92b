"""Tests that two people can void a run, and that an invalidation by one person never helps a build (rule 8)."""

from itertools import product

import pytest
from msgspec import structs

from meshkit_chaos.gate.policy.loader import load_overrides
from tests.support.gate.gate_builders import (
    COMMIT_POLICY,
    SECOND,
    make_decision,
    make_history,
    make_policy,
    make_result,
    make_run,
    make_voids,
)

COMPARED = """version: 1
match: commit
regression: {baseline: {subject: {branch: old}, lag: 0s}}
requirements: [{id: all, scenarios: [leader-killed], runs: 5, regression: on}]
"""


def ran(name, hours, *verdicts, commit="c0ffee", **details):
    """Build a result whose runs have the ids ``name`` and a number."""
    runs = tuple(make_run(verdict, number, prefix=name, **details) for number, verdict in enumerate(verdicts, 1))
    return make_result("fail" if "fail" in verdicts else verdicts[-1], hours=hours, commit=commit, runs=runs, invocation=name)


def invalidated(result):
    return structs.replace(result, runs=tuple(structs.replace(run, invalidated="noisy") for run in result.runs))


def decide(results, file=None, policy=COMMIT_POLICY):
    return make_decision(make_history(*results), make_policy(policy), file)


@pytest.mark.parametrize(
    ("file", "exit_code"),
    [
        (make_voids("F1"), 0),
        (make_voids("F"), 0),
        (make_voids("F2"), 1),
        (make_voids("F1", approver=" ANN"), 1),
        (make_voids("F1", protected=False), 1),
        (make_voids("F1", instead="the branch feature"), 1),
        (make_voids("F1", "P1"), 2),
    ],
)
def test_only_an_approved_entry_from_a_protected_branch_voids_a_run(file, exit_code):
    """An entry names a run or its invocation. A voided pass counts no more than a voided failure."""
    assert decide([ran("P", 5, "pass"), ran("F", 2, "fail")], file).exit_code == exit_code


def test_a_voided_run_starts_no_series_and_the_decision_names_it():
    """The failure was an earlier build's."""
    results = [ran("F", 20, "fail", commit="0ld", moment=SECOND, spread=3 * SECOND), ran("P", 2, "pass")]
    assert decide(results).items[0].rule == 6
    decision = decide(results, make_voids("F1", "elsewhere"))
    assert decision.open
    assert ["F1" in note for note in decision.notes] == [True]


@pytest.mark.parametrize(
    ("verdicts", "code"), [(("pass", "fail"), "passed"), (("fail", "fail"), "failed"), (("invalid", "fail"), "invalid")]
)
def test_the_other_runs_of_a_result_still_count(verdicts, code):
    """Only the second run is voided."""
    assert decide([ran("R", 2, *verdicts)], make_voids("R2")).items[0].code == code


def test_an_invalidation_never_opens_the_gate():
    """This holds for each of two results of any verdict, also if they are stale or come from the future."""
    verdicts, opened = ("pass", "fail", "inconclusive", "invalid"), []
    for older, newer, hours in product(verdicts, verdicts, (40, 2, -2)):
        first, second = ran("A", hours + 5, older), ran("B", hours, newer)
        opens = [decide(pair).open for pair in ((first, second), (invalidated(first), second), (first, invalidated(second)))]
        opened += [(older, newer, hours)] * (opens[0] < any(opens))
    assert opened == []


@pytest.mark.parametrize("hidden", ["slow", "quick"])
def test_an_invalidation_hides_no_regression(hidden):
    """Neither the build's slow passes nor the baseline's quick ones can be taken out of the comparison. Voiding does that."""

    def timed(name, hours, seconds, count, branch):
        result = ran(
            name, hours, *["pass"] * count, commit="c0ffee" if branch == "main" else "0ld", time=(seconds * SECOND,) * 2
        )
        return structs.replace(result, subject=result.subject | {"branch": branch})

    quick, slow = timed("quick", 90, 1, 30, "old"), timed("slow", 3, 4, 30, "main")
    others = [timed("other", 2, 1, 5, "main")] if hidden == "slow" else [timed("other", 99, 4, 10, "old")]
    results = [invalidated(result) if result.invocation == hidden else result for result in (quick, slow, *others)]
    assert decide(results, policy=COMPARED).items[0].code == "regression"
    assert decide(results, make_voids(hidden), COMPARED).open


@pytest.mark.parametrize(
    ("run", "approver", "rules"),
    [("01KDVDNA00DECB4G9W1MCZ50J3", "bo", []), ("01KDVDNA00DECB4G9W1MCZ50J3", "Ann", ["MC312"]), ("01K*", "bo", ["MC014"])],
)
def test_lint_checks_the_id_and_the_approver(run, approver, rules):
    """An entry names exactly one id."""
    text = f'version: 1\noverrides: []\nvoided: [{{run: "{run}", reason: r, author: ann, approver: {approver}}}]\n'
    assert [problem.rule for problem in load_overrides(text.encode(), path="o.yaml").problems] == rules
