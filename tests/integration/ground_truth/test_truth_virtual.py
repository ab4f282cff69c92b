"""The verdicts of whole runs in virtual time match the ground truth."""

import ast
import math
from collections.abc import Iterable
from dataclasses import replace
from random import Random

import pytest

from tests.support.ground_truth.truth_cases import MEMBERS, Case, Outage, Trouble, case_of
from tests.support.ground_truth.truth_laws import LEAST_DECIDED, Tally
from tests.support.ground_truth.truth_virtual import check_seeds, plan_of, run_case
from tests.support.paths import SUPPORT
from tests.support.thoroughness import sweep_batches

QUICK, IN_CI, IN_ALL, AT_A_TIME = 30, 70, 20_000, 200


def batches(start: int, stop: int, *marks: pytest.MarkDecorator) -> list[object]:
    spans = (range(first, min(first + AT_A_TIME, stop)) for first in range(start, stop, AT_A_TIME))
    return [pytest.param(seeds, marks=marks, id=f"{seeds.start}-{seeds.stop}") for seeds in spans]


@pytest.mark.parametrize(
    "seeds",
    [*batches(0, QUICK), *batches(QUICK, IN_CI), *sweep_batches(batches(IN_CI, IN_ALL, pytest.mark.nightly))],
)
def test_verdicts_match_the_truth(seeds: range) -> None:
    """No verdict is wrong, a better system does not fail, trouble excuses no larger miss, and clear cases are decided."""
    tally = check_seeds(seeds)
    assert not tally.wrong, str(tally)
    assert len(tally.undecided) <= max(1, (1 - LEAST_DECIDED) * tally.counts["clear"]), str(tally)
    assert min(tally.counts[name] for name in ("verdict pass", "verdict fail", "clear", "improved")) > 0, str(tally)


FOUND_A_BUG = {
    "a round that spans an undo": case_of(11030, close_calls=False, plain=True),
    "a stall that hides the end of a relapse": case_of(11906, close_calls=False, plain=True),
    "a relay that hangs in front of a slow member": case_of(6525, close_calls=False, plain=True),
    "old errors of a member that resumes": replace(case_of(14570, close_calls=False, plain=True), counter="errors"),
    "a stall that makes two faults begin together": case_of(9288, plain=True),
    "a relay whose hang ends between two pings": case_of(10203, plain=True),
}


@pytest.mark.parametrize("case", FOUND_A_BUG.values(), ids=FOUND_A_BUG)
def test_cases_that_found_a_bug_stay_right(case: Case) -> None:
    """These cases are rare, so the seeds that CI runs would not find them again."""
    tally = Tally()
    tally.add(run_case(case, plan_of(case)))
    assert (tally.counts["in scope"], tally.wrong) == (1, [])


@pytest.mark.parametrize("seeds", [(12, 15, 21), pytest.param(range(25), marks=pytest.mark.nightly)], ids=["few", "all"])
def test_a_miss_that_exceeds_all_trouble_fails(seeds: Iterable[int]) -> None:
    """Few random cases have both trouble and a much larger miss, so these get a short stall and an endless outage."""
    tally = Tally()
    for seed in seeds:
        case, rng = case_of(seed), Random(seed)
        stall = Trouble(kind="stall", delay=rng.uniform(0, 8 * case.period), length=rng.uniform(0.3, 1), members=(), size=0)
        outage = Outage(anchor="injection", number=0, delay=0, length=math.inf, members=MEMBERS, hangs=False)
        case = replace(case, troubles=(stall,), outages=(outage,))
        if plan := plan_of(case):
            tally.add(run_case(case, plan))
    assert not tally.wrong, str(tally)
    assert tally.counts["missed by more than the trouble"] >= 3, str(tally)


@pytest.mark.parametrize("seeds", [(14, 20, 26, 28), pytest.param(range(60), marks=pytest.mark.nightly)], ids=["few", "all"])
def test_a_miss_that_was_certain_before_the_run_ended_fails(seeds: Iterable[int]) -> None:
    """Few random cases are cancelled after a clear miss, so these get a long outage and are cancelled late."""
    tally = Tally()
    for seed in seeds:
        case = case_of(seed)
        cancel = Trouble(kind="cancel", delay=Random(seed).uniform(20, 36) * case.period, length=0, members=(), size=0)
        outage = Outage(anchor="injection", number=0, delay=0, length=42 * case.period, members=MEMBERS, hangs=False)
        step = {"fault": "kill", "id": "a", "target": {"names": ["node-1"]}, "hold": 40 * case.period}
        objectives = tuple({key: value for key, value in one.items() if key != "after"} for one in case.objectives)
        case = replace(case, steps=(step,), objectives=objectives, troubles=(cancel,), outages=(outage,))
        if plan := plan_of(case):
            tally.add_cancelled(run_case(case, plan), run_case(case.uncancelled(), plan))
    assert not tally.wrong, str(tally)
    assert tally.counts["missed before the end"] > 0, str(tally)


def test_a_revert_that_a_signal_brought_forward_proves_no_slow_recovery() -> None:
    """The outage lasts for 4 s from the injection, so it would have ended soon after the planned revert."""
    case, tally = case_of(303), Tally()
    tally.add_cancelled(run_case(case, plan_of(case)), run_case(case.uncancelled(), plan_of(case)))
    assert (tally.counts["cancelled"], tally.wrong) == (1, [])


def test_the_oracle_shares_no_code_with_the_product() -> None:
    """The oracle imports only the standard library."""
    tree = ast.parse((SUPPORT / "ground_truth/truth_oracle.py").read_text())
    imported = {
        getattr(node, "module", None) or node.names[0].name
        for node in tree.body
        if isinstance(node, ast.Import | ast.ImportFrom)
    }
    assert imported <= {"math", "collections.abc", "dataclasses", "itertools", "typing"}
