"""A search in words: its answer, and whatever about the commits somebody should know before believing it. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from math import floor, inf
from typing import Final

from meshkit_chaos.culprit.commits import GOOD, CommitSet, positions
from meshkit_chaos.culprit.results import BisectResult, TriedCommit
from meshkit_chaos.culprit.search import CulpritSearch, SearchState
from meshkit_chaos.culprit.trials import ObjectiveResult
from meshkit_chaos.judge.phrases import counted, listed, say, say_time

_WORTH_A_LOOK: Final = 0.25


def percent(certainty: float) -> str:
    """Rounded down, and never 100."""
    return f"{min(999, floor(certainty * 1000)) / 10:g} %"


def answer(search: CulpritSearch, state: SearchState) -> str:
    """One sentence."""
    if state.outcome == "same-build":
        return "No commit of the source did it: the good and the bad commit build to the same bytes"
    if state.suspects is None:
        return f"The bad build has not failed here in {counted(len(search.decided), 'run')}, so no commit is suspected"
    commits, certain = state.suspects.commits, f"({percent(state.suspects.certainty)} certain)"
    match state.outcome:
        case "found":
            return f"It came with {_named(search, commits)} {certain}"
        case "one-of":
            return f"It came with {_named(search, commits)}, which no run can tell apart {certain}"
        case "good-fails-too":
            return f"The good build fails today as well, and as often: none of these commits did it {certain}"
        case _:
            return f"Not found yet: it may be {_named(search, commits)} {certain}"


def remarks(search: CulpritSearch, state: SearchState) -> Iterator[str]:
    """Merges, reverts, second steps, and commits that could not be run."""
    commits = search.history.commits
    if state.outcome == "found" and state.suspects is not None:
        yield from _of_the_culprit(search, state.suspects.commits.bit_length() - 1)
    if state.likeliest is not None and state.likeliest.certainty >= _WORTH_A_LOOK:
        yield f"Most likely so far: {_named(search, state.likeliest.commits)} ({percent(state.likeliest.certainty)})."
    for step in state.steps:
        yield f"It came in steps, and also got worse with {_named(search, step.commits)} ({percent(step.certainty)} certain)."
    good = _results(search, GOOD)
    if state.outcome == "good-fails-too":
        yield "Look at the machine, the scenario and its environment. Or the last pass was luck: then try an older --good."
    elif any(one.failed for one in good):
        yield f"The good build is not sound either: {runs_in_words(good)}."
    if state.outcome == "not-reproduced":
        yield "It may need the machine on which it failed, a --var of that night, or other moments (--spread)."
    for commit, revert in search.taken_back.items():
        yield f"{commits[commit]} fails, but {commits[revert].short} reverted it: runs between the two were set aside."
    if search.unbuilt:
        yield f"Left out because the build fails: {_shorts(search, search.unbuilt)}."
    if search.undecidable:
        yield f"Left out because runs come to no verdict: {_shorts(search, search.undecidable)}."


def _of_the_culprit(search: CulpritSearch, position: int) -> Iterator[str]:
    culprit = search.history.commits[position]
    if len(culprit.parents) > 1:
        yield "It is a merge, and neither side fails like this alone: look at how they work together."
    if (merge := search.history.merged_by(position)) is not None:
        yield f"It was made on a branch, and came in with the merge {search.history.commits[merge]}."
    if parent := search.history.older_parent(position):
        yield f"Its parent is older than the good commit and was not run: --good {parent[:10]} tells if that failed already."
    if culprit.reverts:
        yield f"It is a revert: what {culprit.reverts[:10]} did was needed."


def _named(search: CulpritSearch, commits: CommitSet) -> str:
    if commits.bit_count() == 1:
        return str(search.history.commits[commits.bit_length() - 1])
    return f"one of {commits.bit_count()} commits: {_shorts(search, commits)}"


def _shorts(search: CulpritSearch, commits: CommitSet) -> str:
    return listed(search.history.commits[one].short for one in positions(commits))


def _results(search: CulpritSearch, position: int) -> tuple[ObjectiveResult, ...]:
    name = search.history.commits[position].id
    return tuple(one.results[search.objective or next(iter(one.results))] for one in search.decided if one.commit == name)


def tried_commits(search: CulpritSearch, state: SearchState, build_problems: Mapping[str, str]) -> Iterator[TriedCommit]:
    """Those that were run, or could not be."""
    suspects = state.suspects.commits if state.suspects else 0
    problems = {trial.commit: f"no verdict: {trial.problem}" for trial in search.trials if not search.decides(trial)}
    problems |= {commit: f"does not build: {problem}" for commit, problem in build_problems.items() if problem}
    for position, commit in enumerate(search.history.commits):
        if (runs := _results(search, position)) or commit.id in problems:
            after = bool(suspects) and not suspects & ~search.history.ancestors[position]
            yield TriedCommit(commit=commit, position=position, after=after, runs=runs, problem=problems.get(commit.id, ""))


def runs_in_words(runs: Sequence[ObjectiveResult]) -> str:
    """Such as ``3 of 9 runs failed; median 1.2–1.3 s, worst 4.1–4.2 s``."""
    said = f"{sum(one.failed for one in runs)} of {counted(len(runs), 'run')} failed"
    times = sorted(
        ((one.lo, one.hi) for one in runs if one.lo is not None), key=lambda time: inf if time[1] is None else time[1]
    )
    return f"{said}; median {say_time(*times[len(times) // 2])}, worst {say_time(*times[-1])}" if times else said


def key_facts(result: BisectResult) -> list[tuple[str, str]]:
    """Names and values, the same on the terminal, the page and the ticket."""
    facts = [("scenario", f"{result.scenario}, {result.objective}" if result.objective else result.scenario)]
    if result.outcome in ("found", "one-of"):
        for label, after in (("before", False), ("after", True)):
            facts.append((label, runs_in_words([run for one in result.tried if one.after is after for run in one.runs])))
    spent = f"{counted(result.runs, 'run')}, {counted(result.builds, 'build')}, {say(round(result.seconds * 1e9))}"
    return [*facts, ("searched", f"{counted(result.commits, 'commit')}, {result.good.short}..{result.bad.short}: {spent}")]


def bisect_text(result: BisectResult) -> str:
    """For a terminal."""
    facts = [f"  {label:<9} {value}" for label, value in key_facts(result)]
    command = [f"See it again: {result.command}"] if result.command else []
    return "\n".join([result.sentence, *facts, *result.notes, *command])
