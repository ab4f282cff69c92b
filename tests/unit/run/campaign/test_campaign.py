"""Tests one invocation: scenario selection, repeats, and the results of announced runs."""

import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.base.errors import CannotRun, EnvironmentDirty, JournalDamaged, JournalUnwritable, UsageError
from meshkit_chaos.plan import Plan
from meshkit_chaos.run.targets.per_run import ScheduledRun
from meshkit_chaos.scenario.selection import select_scenarios
from meshkit_chaos.verdict.invocation_log import (
    LOG,
    InvocationEnded,
    InvocationStarted,
    RunAnnounced,
    read_invocation_log,
)
from meshkit_chaos.verdict.results import read_results
from tests.support.run.not_a_pass_checks import check_not_a_pass
from tests.support.run.virtual_runs import (
    Staged,
    finish_invocation,
    invoke,
    parse_test_scenarios,
    scenario_file_text,
    scenario_text,
)

SECOND_SCENARIO = scenario_text(more="tags: [slow]").replace("id: leader-killed", "id: leader-killed-again")
TWO = scenario_file_text(scenario_text(more="tags: [smoke]"), SECOND_SCENARIO)
FAST = "[{converge: one-leader, within: 500ms}]"


@pytest.mark.parametrize(
    ("patterns", "tags", "expected"),
    [
        ((), (), ["leader-killed", "leader-killed-again"]),
        (("leader-killed",), (), ["leader-killed"]),
        (("leader-*",), (), ["leader-killed", "leader-killed-again"]),
        (("*-again", "leader-killed"), (), ["leader-killed", "leader-killed-again"]),
        ((), ("slow",), ["leader-killed-again"]),
        ((), ("slow", "smoke"), ["leader-killed", "leader-killed-again"]),
        (("leader-killed",), ("slow",), []),
        (("x*",), (), []),
        ((), ("nightly",), []),
        ((), ("Slow\N{NO-BREAK SPACE}",), ["leader-killed-again"]),
    ],
)
def test_selection(patterns: tuple[str, ...], tags: tuple[str, ...], expected: list[str]) -> None:
    """Ids, globs and tags select scenarios in file order, and an id does not match as a prefix."""
    assert [one.id for one in select_scenarios(parse_test_scenarios(TWO).scenarios, patterns=patterns, tags=tags)] == expected


def test_unknown_id_is_rejected_with_a_suggestion() -> None:
    """A misspelt id is a usage error, never an empty selection."""
    with pytest.raises(UsageError, match="no scenario 'leader-kiled'") as raised:
        select_scenarios(parse_test_scenarios(TWO).scenarios, patterns=["leader-kiled"], tags=[])
    assert "'leader-killed'" in raised.value.hint


@given(st.lists(st.text(max_size=5), max_size=3))
def test_any_pattern_selects_or_is_rejected(patterns: list[str]) -> None:
    """Any pattern either selects scenarios from the file or raises a usage error."""
    scenarios = parse_test_scenarios(TWO).scenarios
    try:
        assert all(one in scenarios for one in select_scenarios(scenarios, patterns=patterns, tags=[]))
    except UsageError:
        assert patterns


def test_every_announced_run_is_in_the_log(tmp_path: Path) -> None:
    """The log first lists the expected scenarios, then announces each run before it starts, and ends without a stop reason."""
    invoked = invoke(tmp_path / "out", TWO)
    assert invoked.code == 0
    started, *lines, ended = read_invocation_log(invoked.out)
    assert isinstance(started, InvocationStarted)
    assert [one.id for one in started.scenarios] == ["leader-killed", "leader-killed-again"]
    announced = [line for line in lines if isinstance(line, RunAnnounced)]
    assert [line.folder for line in announced] == ["runs/leader-killed/001", "runs/leader-killed-again/001"]
    assert len({line.run for line in announced}) == 2
    assert ended == InvocationEnded(reason="")


@pytest.mark.parametrize(
    ("repeats", "failing", "expected"),
    [
        ("{up_to: 3, fail_at: 1}", set(), ["pass", "pass", "pass"]),
        ("{up_to: 3, fail_at: 2}", set(), ["pass", "pass"]),
        ("{up_to: 3, fail_at: 2}", {1, 2}, ["fail", "fail"]),
        ("{up_to: 3, fail_at: 2}", {2}, ["pass", "fail", "pass"]),
        ("{up_to: 5, fail_at: 1}", {1}, ["fail"]),
    ],
)
def test_repeats_stop_when_they_are_decided(tmp_path: Path, repeats: str, failing: set[int], expected: list[str]) -> None:
    """A scenario runs only until its repeat plan is decided, and every run has its own seed and number."""
    staged = _FailingRuns(failing)
    invoked = invoke(tmp_path / "out", scenario_file_text(scenario_text(more=f"repeats: {repeats}")), staged=staged, seed=100)
    runs = json.loads((invoked.out / "verdict.json").read_bytes())["runs"]
    assert [run["verdict"] for run in runs] == expected
    assert [run["seed"] for run in runs] == [100 + number for number in range(len(expected))]
    assert [run["repeat"] for run in runs] == list(range(1, len(expected) + 1))
    assert invoked.code == (1 if expected.count("fail") >= int(repeats[-2]) else 0)


class _FailingRuns(Staged):
    """A setup in which the runs with the given numbers never get a leader again."""

    def __init__(self, failing: set[int]) -> None:
        super().__init__()
        self.failing = failing

    def execute(self, plan: Plan, run: ScheduledRun) -> None:
        def pages(member, path, answer, seconds):  # type: ignore[no-untyped-def]  # signature of Staged.pages
            lost = run.repeat in self.failing and path == "/metrics" and seconds > 4
            return type(answer)(200, text=answer.text.replace("is_leader 1", "is_leader 0")) if lost else answer

        self.pages = pages
        super().execute(plan, run)


class _RejectingFirstRun(Staged):
    """A setup in which the first run raises the given error."""

    def __init__(self, error: Exception) -> None:
        super().__init__()
        self.error: Exception | None = error

    def execute(self, plan: Plan, run: ScheduledRun) -> None:
        error, self.error = self.error, None
        if error is not None:
            raise error
        super().execute(plan, run)


@pytest.mark.parametrize(
    ("error", "second_runs"),
    [(CannotRun("no"), True), (EnvironmentDirty("no"), False), (JournalUnwritable("no"), False)],
    ids=["cannot run", "dirty", "unwritable"],
)
def test_rejected_run_appears_in_every_report(tmp_path: Path, error: Exception, second_runs: bool, golden) -> None:
    """A run that cannot start is reported with its reason. A dirty environment or an unwritable journal ends the invocation."""
    invoked = invoke(tmp_path / "out", TWO, staged=_RejectingFirstRun(error))
    named = ("leader-killed",) if second_runs else ("leader-killed", "leader-killed-again")
    check_not_a_pass(invoked, code=2, verdict="not-run", scenarios=named)
    assert (invoked.out / "runs" / "leader-killed-again").exists() is second_runs
    assert invoked.told == golden


@pytest.mark.parametrize("keep", [1, 2, 3, 4])
def test_an_invocation_that_was_killed_is_no_pass(tmp_path: Path, keep: int) -> None:
    """An announced run without a result counts as missing, so a log that was cut before all runs gives no pass."""
    invoked = invoke(tmp_path / "out", TWO)
    log = invoked.out / LOG
    lines = log.read_bytes().splitlines(keepends=True)
    log.write_bytes(b"".join(lines[:keep]) + lines[keep][:20])
    again = finish_invocation(invoked.out)
    if keep < 4:
        check_not_a_pass(
            again, code=2, verdict="inconclusive" if keep < 2 else _worst(again.out), scenarios=("leader-killed-again",)
        )
    else:
        assert again.code == 0, "both runs have their records, and those are whole"


def _worst(out: Path) -> str:
    return str(json.loads((out / "verdict.json").read_bytes())["runs"][0]["verdict"])


def test_run_outside_the_output_directory_is_rejected(tmp_path: Path) -> None:
    """A log that names a run outside its directory is treated as damaged, and the path is not followed."""
    invoked = invoke(tmp_path / "out")
    log = invoked.out / LOG
    log.write_bytes(log.read_bytes().replace(b"runs/leader-killed/001", b"../../../../../tmp/001"))
    with pytest.raises(JournalDamaged, match="outside its own directory"):
        read_results(invoked.out)


def test_failing_and_undecided_scenarios_are_a_fail(tmp_path: Path) -> None:
    """One failed scenario fails the invocation, regardless of the others."""
    first = scenario_text(objectives=FAST)
    invoked = invoke(tmp_path / "out", scenario_file_text(first, SECOND_SCENARIO))
    check_not_a_pass(invoked, code=1, verdict="fail", scenarios=("leader-killed",))


@pytest.mark.parametrize("from_all_files", [False, True])
def test_an_unknown_scenario_may_be_in_another_file(from_all_files: bool) -> None:
    """`ci run` reads every file, and has no --file."""
    with pytest.raises(UsageError) as raised:
        select_scenarios((), patterns=["power"], tags=[], from_all_files=from_all_files)
    assert ("--file" in raised.value.hint) != from_all_files
