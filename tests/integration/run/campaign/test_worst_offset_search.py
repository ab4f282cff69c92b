"""Tests the search for the worst injection offset: which offset it tries next, and its overall result."""

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.history.importing.values import to_history_values
from meshkit_chaos.history.views.injection_windows import filter_by_window
from meshkit_chaos.plan import seeded_injection_offset
from meshkit_chaos.run.searches.worst_algorithm import WorstOffsetSearch, find_worst_run
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.model import Finding, Measurement, Verdict, VerdictName
from meshkit_chaos.verdict.repeats.scenario import decide_offset_search
from meshkit_chaos.verdict.results import read_results
from tests.support.run.in_process_cli import CommandOutcome, command, write_scenario_files
from tests.support.run.virtual_runs import ENVIRONMENT, SECOND, scenario_file_text, scenario_text
from tests.support.thoroughness import examples

WINDOW = Duration(10 * SECOND)
LIMIT = 6 * SECOND
LEASED = ENVIRONMENT.replace("simulated: {", "simulated: {lease: {for: 8s, renewed: 5s}, ")
SCENARIO = scenario_file_text(
    scenario_text(steps="[{fault: kill, id: leader-dies, target: {role: leader}, hold: 10s}]").replace(
        "within: 5s}]", "within: 6s}]"
    )
)


def make_offset_verdict(moment: Duration, took: int) -> Verdict:
    """Return the verdict of a run with this injection offset and a recovery time of ``took`` ns."""
    verdict: VerdictName = "fail" if took > LIMIT else "pass"
    time = Measurement(lo=took - SECOND // 10, hi=took + SECOND // 10, limit=LIMIT, resolution=SECOND // 5, window=(0, 1))
    finding = Finding(about="objective", id="converge", verdict=verdict, sentence="", measured=time)
    return Verdict(
        run="", scenario="s", title="", verdict=verdict, outcome="completed", environment="clean", findings=(finding,),
        moment=moment.ns,
    )  # fmt: skip


def search_through(search: WorstOffsetSearch, *, cycle: int, offset: int, each: int = SECOND) -> list[Verdict]:
    """Run a search on a system that needs 8 s just after a renewal and 3 s just before the next. Each run lasts ``each``."""
    done: list[Verdict] = []
    while (moment := search.next_offset(WINDOW, done, elapsed_ns=len(done) * each)) is not None:
        done.append(make_offset_verdict(moment, 8 * SECOND - 5 * SECOND * ((moment.ns + offset) % cycle) // cycle))
    return done


@settings(max_examples=examples(200))
@given(seed=st.integers(0, 10**9), cycle=st.integers(4, 10), offset=st.integers(0, 10**10))
def test_worst_offset_is_found_for_any_cycle(seed: int, cycle: int, offset: int) -> None:
    """Twenty runs come within about half a second of the longest possible outage, for any cycle and phase."""
    done = search_through(WorstOffsetSearch(seed=seed, runs=20), cycle=cycle * SECOND, offset=offset)
    worst = find_worst_run(done)
    assert len(done) == 20
    assert worst is not None
    assert worst[1].measured is not None
    assert worst[1].measured.lo > 7.4 * SECOND


def test_a_budget_of_time_ends_the_search() -> None:
    """No run starts after the time budget is used up."""
    done = search_through(
        WorstOffsetSearch(seed=1, runs=1000, time_budget=Duration(60 * SECOND)), cycle=5 * SECOND, offset=0, each=5 * SECOND
    )
    assert len(done) == 12


def test_undecided_runs_are_never_the_worst() -> None:
    """An invalid or inconclusive run is not the worst, and without another result the search continues with evenly spread
    offsets.
    """
    broken = structs.replace(make_offset_verdict(Duration(SECOND), 9 * SECOND), verdict="invalid")
    assert find_worst_run([broken]) is None
    unseen = structs.replace(make_offset_verdict(Duration(SECOND), SECOND), verdict="inconclusive")
    time = Measurement(lo=SECOND, hi=None, limit=LIMIT, resolution=SECOND // 5, window=(0, 1))
    assert find_worst_run([structs.replace(unseen, findings=(structs.replace(unseen.findings[0], measured=time),))]) is None
    assert WorstOffsetSearch(seed=1, runs=4).next_offset(WINDOW, [broken] * 3, elapsed_ns=0) == seeded_injection_offset(
        WINDOW, seed=4
    )


@pytest.mark.parametrize(
    ("verdicts", "expected"),
    [
        (["pass"] * 12, "pass"),
        ([*["inconclusive"] * 5, "fail"], "fail"),
        ([*["pass"] * 6, *["inconclusive"] * 2], "pass"),
        ([*["pass"] * 5, *["inconclusive"] * 2], "inconclusive"),
        (["invalid"] * 3, "invalid"),
        ([], "inconclusive"),
    ],
)
def test_search_fails_on_one_failure_and_needs_coverage_to_pass(verdicts: list[VerdictName], expected: VerdictName) -> None:
    """If more than one run in four is undecided, too little of the window was covered to pass."""
    assert decide_offset_search(verdicts).verdict == expected


def run_worst_command(tmp_path: Path, *more: object) -> CommandOutcome:
    file = write_scenario_files(tmp_path, SCENARIO, environment=LEASED)
    return command("worst", "leader-killed", "--file", file, "--seed", 3, "--out", tmp_path / "out", "--format", "json", *more)


def test_worst_offset_of_a_lease_is_found_and_reproducible(tmp_path: Path, golden) -> None:
    """With an 8 s lease, the outage lasts up to 8 s plus an election, and the printed command reproduces the worst offset."""
    ended = run_worst_command(tmp_path, "--spread", "10s", "--runs", 10)
    assert (ended.code, len(ended.data["runs"])) == (1, 10)
    assert {run["seed"] for run in ended.data["runs"]} == {3}
    err_lines = ended.err.splitlines()
    worst = next(line for line in err_lines if line.startswith("the worst injection offset is "))
    assert worst == golden
    again = next(line for line in err_lines if line.startswith("to repeat it: ")).split()[4:]
    once = command(*again, "--out", tmp_path / "again", "--format", "json")
    (run,) = once.data["runs"]
    assert run["verdict"] == "fail"
    assert run["findings"][-1]["measured"]["lo"] > 9 * SECOND


def test_shrink_keeps_an_explicit_injection_offset(tmp_path: Path) -> None:
    """The seed alone would inject at another point of the lease, where nothing fails."""
    file = write_scenario_files(tmp_path, SCENARIO, environment=LEASED)
    arguments = ("leader-killed", "--file", file, "--spread", "10s", "--seed", 7, "--format", "json")
    assert command("run", *arguments, "--out", tmp_path / "drawn").code == 0
    assert command("run", *arguments, "--offset", "4500ms", "--out", tmp_path / "chosen").code == 1
    run = tmp_path / "chosen" / "runs" / "leader-killed" / "001"
    smaller = command("shrink", run, "--env", tmp_path / "lab.yaml", "--out", tmp_path / "smaller", "--runs", 4, "--confirm", 2)
    assert "--seed 7 --offset 4500ms" in smaller.out, smaller.err


def test_search_runs_are_not_compared_with_other_runs(tmp_path: Path) -> None:
    """The history keeps search runs separate from nightly runs, because they deliberately seek the worst case."""
    assert run_worst_command(tmp_path, "--spread", "10s", "--runs", 4).code in (0, 1)
    results = read_results(tmp_path / "out")
    assert results.started.scenarios[0].sought
    _, scenarios = to_history_values(results)
    assert all(filter_by_window(scenarios, window) == () for window in (0, WINDOW.ns))


@pytest.mark.parametrize(
    ("more", "said"),
    [
        ((), "no range of injection times to search"),
        (("--spread", "10s", "--for", "0s"), "--for 0s leaves no time"),
        (("--spread", "soon"), "--spread"),
    ],
)
def test_invalid_search_options_are_usage_errors(tmp_path: Path, more: tuple[str, ...], said: str) -> None:
    """Options that leave nothing to search are a usage error, and nothing runs."""
    ended = run_worst_command(tmp_path, *more)
    assert ended.code == 4
    assert said in ended.err
    assert not (tmp_path / "out").exists()


def test_an_imprecise_undecided_time_is_not_the_worst() -> None:
    """An undecided time counts with its lower bound, so missing samples do not attract the search."""
    slow, quick = (make_offset_verdict(Duration(took), took) for took in (5 * SECOND, SECOND))
    (finding,) = quick.findings
    vague = structs.replace(finding, verdict="inconclusive", measured=structs.replace(finding.measured, hi=17 * SECOND))
    assert find_worst_run([slow, structs.replace(quick, verdict="inconclusive", findings=(vague,))])[0] is slow
