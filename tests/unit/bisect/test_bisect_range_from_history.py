"""The commit range that a search takes from recorded results."""

import pytest
from msgspec import structs

from meshkit_chaos.bisect.recorded_failures import RecordedFailure, find_recorded_failures
from meshkit_chaos.bisect.trials import InjectionPoint
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario, RunContext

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


PARENTS = {"b": "a", "c": "b", "d": "c", "e": "b", "f": "b"}
"""The main line is a to d, which is checked out. The branches e and f start at b."""


def list_ancestors(commit):
    commit = "d" if commit == "HEAD" else commit
    return [commit[0] * 40, *list_ancestors(PARENTS[commit[0]])] if commit[0] in PARENTS else ["a" * 40] * (commit[0] == "a")


@pytest.mark.parametrize("length", [7, 40])
@pytest.mark.parametrize(
    ("signs", "commits", "branches", "expected"),
    [
        pytest.param("..x", "bef", "", ("b", "f", True), id="a sibling passed"),
        pytest.param(".xx", "bef", "", ("b", "f", True), id="a sibling failed first"),
        pytest.param("...x", "abef", "mmpq", ("b", "f", True), id="a branch's first run failed"),
        pytest.param("x..", "dba", "", ("b", "d", True), id="older commits were tried afterwards"),
        pytest.param("x.x.", "bbda", "ppmm", ("a", "d", True), id="the nearest one is flaky"),
        pytest.param(".xx", "cad", "", ("c", "d", True), id="an old failure was fixed"),
        pytest.param(".xx", "acd", "", ("a", "c", True), id="in order"),
        pytest.param(".x.", "acd", "", ("a", "c", False), id="fixed since"),
        pytest.param(".xx.", "cdab", "", ("c", "d", True), id="an older bug and its fix were tried afterwards"),
        pytest.param(".xx", "cda", "", ("c", "d", True), id="an older bug was tried afterwards"),
        pytest.param(".x.", "bde", "", ("b", "d", True), id="another branch passed afterwards"),
        pytest.param(".x.", "bef", "", ("b", "e", False), id="the failed commit was replaced"),
        pytest.param(".x.", "adc", "", ("c", "d", True), id="a closer commit passed afterwards"),
        pytest.param(".xx", "cda", "mm", ("c", "d", True), id="an older bug was tried without a branch"),
        pytest.param(".xx", "cdb", "mmo", ("c", "d", True), id="an older bug was tried on another branch"),
        pytest.param(".xx", "aeb", "mpm", ("a", "b", True), id="a later failure is not checked out"),
        pytest.param(".x", "db", "", ("", "b", True), id="only a later commit passed"),
        pytest.param(".x", "yz", "", ("y", "z", True), id="unknown to git"),
    ],
)
def test_the_range_follows_the_ancestry(signs, commits, branches, expected, length):
    """Developers run commits in any order, and on any branch."""
    results = [make_nightly_result(at, sign, commits[at] * length, branches[at : at + 1]) for at, sign in enumerate(signs)]
    (found,) = find_recorded_failures(
        MemoryHistory(scenarios=results),
        scenarios=["killed"],
        environment_class="lab",
        branch=None,
        list_ancestors=list_ancestors,
    )
    assert (found.good[:1], found.bad[0], found.current) == expected


def test_bisect_prefers_a_failure_that_the_checkout_contains():
    """The first scenario failed only on a commit of another branch."""
    elsewhere = structs.replace(make_nightly_result(0, "x", "f" * 40, "feature"), scenario="other", severity="critical")
    history = MemoryHistory(scenarios=[elsewhere, make_nightly_result(1, "x", "a" * 40, "main")])
    found = find_recorded_failures(
        history, scenarios=["other", "killed"], environment_class="lab", branch=None, list_ancestors=lambda _: ["a" * 40]
    )
    assert [failure.failed.scenario for failure in found] == ["killed", "other"]
