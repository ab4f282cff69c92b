"""Tests for the commit range, objective and injection offsets that a search takes from the history."""

from __future__ import annotations

import pytest
from msgspec import structs

from meshkit_chaos.bisect.commit_run_results import InjectionPoint
from meshkit_chaos.bisect.inputs_from_history import RecordedFailure, find_recorded_failures
from meshkit_chaos.history.data_model import PastObjective, PastRun, PastScenario, RunContext
from meshkit_chaos.history.in_memory import MemoryHistory

VERDICTS = {".": "pass", "x": "fail", "?": "invalid"}


def make_nightly_result(number: int, sign: str, commit: str, branch: str) -> PastScenario:
    common = {"verdict": VERDICTS[sign], "environment": "clean", "environment_class": "lab"}
    run = PastRun(
        run=f"run-{number}",
        number=1,
        outcome="completed",
        started=number,
        ended=number,
        plan_digest="plan",
        journal_digest="",
        seed=number,
        tool="1",
        moment=number * 10,
        spread=10**10,
        objectives=(PastObjective(name="leader", verdict=VERDICTS[sign], sentence=""),),
        **common,
    )
    subject = {"commit": commit, "branch": branch}
    return PastScenario(
        invocation=str(number), scenario="killed", title="", sentence="", at=number, subject=subject, runs=(run,), **common
    )


def find_failure_after(signs: str, *, commits: str = "", branches: str = "") -> RecordedFailure:
    """Return the failure that is recorded after these nightly runs, given as one character each, oldest first.

    A run's commit is its number, unless ``commits`` has a letter for it.
    """
    nights = [
        make_nightly_result(at, sign, commits[at : at + 1] or str(at), branches[at : at + 1]) for at, sign in enumerate(signs)
    ]
    return find_recorded_failures(MemoryHistory(scenarios=nights), scenarios=["killed"], environment_class="lab", branch=None)[
        0
    ]


@pytest.mark.parametrize(
    ("signs", "expected"),
    [
        ("..x", ("1", "2", True)),
        ("..?x", ("1", "3", True)),
        ("..xx", ("1", "2", False)),
        (".x.", ("0", "1", False)),
        ("xx", ("", "0", False)),
    ],
)
def test_the_range_is_from_the_last_pass_to_the_first_failure(signs: str, expected: tuple[str, str, bool]) -> None:
    """The range runs from the last pass to the first failure, and only the first failure counts as new."""
    found = find_failure_after(signs)
    assert (found.good, found.bad, found.first) == expected


def test_a_lasting_change_counts_for_more_than_a_lucky_pass() -> None:
    """The range follows the lasting change, as on the scenario page, and the injection offsets come from failed runs."""
    found = find_failure_after("." * 30 + "xxxxxx.xxxxx.x")
    assert int(found.good) <= 29 < int(found.bad) < 36
    assert (found.objective, found.aims[0]) == ("leader", InjectionPoint(seed=int(found.bad), moment=int(found.bad) * 10))


def test_good_commit_never_failed_and_is_on_same_branch() -> None:
    """The search starts before a commit that also failed, and before a commit of another branch."""
    assert find_failure_after("...x", commits="abcc").good == "b"
    assert find_failure_after("...x", branches="mmfm").good == "1"


@pytest.mark.parametrize(
    ("context", "expected"),
    [
        (RunContext(edited=("app.py",)), ("0", "1")),
        (RunContext(edited_settings=("lab.yaml",)), ("0", "1")),
        (RunContext(edited_tests=("chaos-scenarios.yaml",)), ("0", "1")),
        (RunContext(checkout="other"), ("0", "1")),
        (RunContext(edited=("app.py",), ci_run="https://ci.example/1"), ("2", "3")),
    ],
)
def test_a_developers_experiments_bound_no_range(context, expected):
    """The third and the last run passed with other files. A pipeline's edits are the same for every commit."""
    results = [make_nightly_result(at, sign, str(at), "") for at, sign in enumerate(".x.x.")]
    results = [structs.replace(one, context=context) if one.at in (2, 4) else one for one in results]
    (found,) = find_recorded_failures(
        MemoryHistory(scenarios=results), scenarios=["killed"], environment_class="lab", branch=None
    )
    assert (found.good, found.bad, found.current) == (*expected, not context.ci_run)
