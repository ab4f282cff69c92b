"""Describes a bisect search as text, and as a page that loads nothing and runs no script."""

import base64
import hashlib
from collections.abc import Iterator, Mapping, Sequence
from importlib.resources import files
from math import floor, inf
from typing import Final, assert_never

from jinja2 import Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from meshkit_chaos.base.escaping import escape_unprintable
from meshkit_chaos.base.formatting import format_count, format_duration, format_list, format_measured_time
from meshkit_chaos.bisect.algorithm import CulpritSearch, SearchState
from meshkit_chaos.bisect.results import BisectResult, TriedCommit
from meshkit_chaos.bisect.trials import ObjectiveResult, describe_indirect_failures, most_common_problem
from meshkit_chaos.report.charts import svg
from meshkit_chaos.report.charts.axes import TimeAxis
from meshkit_chaos.run.builds.commit_range import CommitSet, iter_positions

_MIN_CERTAINTY_SHOWN: Final = 0.25


def format_certainty(certainty: float) -> str:
    """Format a certainty as a percentage that is rounded down and never reaches 100."""
    return f"{min(999, floor(certainty * 1000)) / 10:g} %"


def describe_outcome(search: CulpritSearch, state: SearchState) -> str:
    """Describe the outcome of a bisect search in one sentence, including the suspects and the certainty."""
    caused, introduced = ("fixed", "fixed") if search.history.seeks_fix else ("caused", "introduced")
    if state.outcome == "not-compared":
        return "The builds do not explain the difference, and other changes could not be tested"
    if state.outcome == "same-build":
        return f"No commit {caused} the failure: the good and the bad commit produce identical binaries"
    if not search.decided:
        return "No run of the bad build has a verdict, so there is no suspect commit"
    if state.suspects is None:
        return (
            f"The failure did not reproduce on the bad build in {format_count(len(search.decided), 'run')} with a verdict, so "
            "there is no suspect commit"
        )
    commits, certain = state.suspects.commits, f"({format_certainty(state.suspects.certainty)} certain)"
    match state.outcome:
        case "found":
            return f"The failure was {introduced} by {_describe_commits(search, commits)} {certain}"
        case "one-of":
            return (
                f"The failure was {introduced} by {_describe_commits(search, commits)}, which runs cannot distinguish {certain}"
            )
        case "good-fails-too":
            return f"The good build now fails just as often, so none of these commits {caused} the failure {certain}"
        case "not-reproduced" | "unfinished":
            if state.suspects.certainty < _MIN_CERTAINTY_SHOWN:
                return "The search is not finished, and the runs so far point to no commit"
            suspects = _describe_commits(search, commits, first=state.likeliest.commits if state.likeliest else 0)
            if state.likeliest is not None and state.likeliest.certainty >= search.settings.certainty:
                return f"The search is not finished: it points to {suspects} {certain}, but has not confirmed that yet"
            chance = format_certainty(state.suspects.certainty)
            return f"The search is not finished. Remaining suspects: {suspects} ({chance} likely to include the cause)"
        case _:
            assert_never(state.outcome)


def collect_search_notes(search: CulpritSearch, state: SearchState) -> Iterator[str]:
    """Yield notes on a bisect search: merges, reverts, additional regressions, and commits that were skipped."""
    commits = search.history.commits
    yield from describe_indirect_failures(search.trials, subject="this search")
    if state.outcome == "found" and state.suspects is not None:
        yield from _culprit_notes(search, state.suspects.commits.bit_length() - 1)
    if state.likeliest is not None and state.likeliest != state.suspects and state.likeliest.certainty >= _MIN_CERTAINTY_SHOWN:
        yield (
            f"Most likely so far: {_describe_commits(search, state.likeliest.commits)} "
            f"({format_certainty(state.likeliest.certainty)})."
        )
    for step in state.steps:
        yield (
            f"The regression happened in several steps; it also got worse with {_describe_commits(search, step.commits)} "
            f"({format_certainty(step.certainty)} certain)."
        )
    good = _results_for_commit(search, search.history.good)
    if state.outcome == "good-fails-too" and not search.history.seeks_fix:
        yield (
            "Check the machine, the scenario and its environment. If the last pass may have been luck, try an older --good "
            "commit."
        )
    elif any(result.failed for result in good):
        yield f"The good build has failed too: {summarize_runs(good)}."
    if state.outcome == "not-reproduced":
        yield (
            "The failure may depend on the original machine, on a --var of that nightly run, or on other injection offsets "
            "(--spread). If it is the other commit that fails, swap --good and --bad."
        )
    for commit, revert in search.taken_back.items():
        yield (
            f"{commits[commit]} fails, but {commits[revert].short} reverted it, so runs between these two commits were ignored."
        )
    if search.unbuilt:
        yield f"Skipped because the build fails: {_list_short_ids(search, search.unbuilt)}."
    if search.undecidable:
        yield f"Skipped because runs neither pass nor fail: {_list_short_ids(search, search.undecidable)}."


def _culprit_notes(search: CulpritSearch, position: int) -> Iterator[str]:
    """Yield caveats about the commit that bisect blames, which is at ``position`` in the range.

    They apply if the commit is a merge or a revert, was made on a branch, or has an untested parent.
    """
    culprit = search.history.commits[position]
    if len(culprit.parents) > 1:
        yield "This commit is a merge, and neither parent behaves like this alone, so check how the two sides interact."
    if (merge := search.history.find_merge_commit(position)) is not None:
        yield f"This commit was made on a branch, and was merged by {search.history.commits[merge]}."
    if search.history.seeks_fix:
        return
    if parent := search.history.parent_outside_range(position):
        yield (
            "Its parent is older than the good commit and was not run. To check whether the parent already failed, use "
            f"--good {parent[:10]}."
        )
    if culprit.reverts:
        yield f"This commit is a revert, so the change in {culprit.reverts[:10]} was needed."


def _describe_commits(search: CulpritSearch, commits: CommitSet, *, first: CommitSet = 0) -> str:
    """Describe a single commit in full, or several commits as "one of N commits" with their short ids."""
    if commits.bit_count() == 1:
        return str(search.history.commits[commits.bit_length() - 1])
    return f"one of {commits.bit_count()} commits: {_list_short_ids(search, commits, first=first)}"


def _list_short_ids(search: CulpritSearch, commits: CommitSet, *, first: CommitSet = 0) -> str:
    """Format the short hashes of a set of commits as a list. A long list is cut, so it starts with those in ``first``."""
    positions = (*iter_positions(commits & first), *iter_positions(commits & ~first))
    return format_list(search.history.commits[position].short for position in positions)


def _results_for_commit(search: CulpritSearch, position: int) -> tuple[ObjectiveResult, ...]:
    """Return the results of the objective being bisected, from all conclusive runs of the commit at ``position``."""
    name = search.history.commits[position].id
    return tuple(
        trial.results[search.objective or next(iter(trial.results))] for trial in search.decided if trial.commit == name
    )


def collect_tried_commits(
    search: CulpritSearch, state: SearchState, build_problems: Mapping[str, str]
) -> Iterator[TriedCommit]:
    """Yield each commit that was run, or that could not be built or evaluated, with its results, oldest first."""
    suspects = state.suspects.commits if state.suspects else 0
    for position, commit in enumerate(search.history.commits):
        undecided = [trial for trial in search.trials if trial.commit == commit.id and not search.is_evidence(trial)]
        problem = f"no verdict: {most_common_problem(undecided)}" if undecided else ""
        if build_problems.get(commit.id):
            problem = f"does not build: {build_problems[commit.id]}"
        if (runs := _results_for_commit(search, position)) or problem:
            after = bool(suspects) and not suspects & ~search.history.ancestors[position]
            yield TriedCommit(
                commit=commit, position=position, after=after, runs=runs, problem=problem, runs_without_verdict=len(undecided)
            )


def summarize_runs(runs: Sequence[ObjectiveResult]) -> str:
    """Summarize runs, such as ``3 of 9 runs failed; median 1.2–1.3 s, worst 4.1–4.2 s``."""
    summary = f"{sum(result.failed for result in runs)} of {format_count(len(runs), 'run')} failed"
    # Each bound is ranked separately, because intervals that overlap have no order.
    lows = sorted(result.lo for result in runs if result.lo is not None)
    highs = sorted((result.hi for result in runs if result.lo is not None), key=lambda high: inf if high is None else high)
    times = list(zip(lows, highs, strict=True))
    return (
        f"{summary}; median {format_measured_time(*times[len(times) // 2])}, worst {format_measured_time(*times[-1])}"
        if times
        else summary
    )


def key_facts(result: BisectResult) -> list[tuple[str, str]]:
    """Return the labels and values that summarize a bisect result on the terminal, in the HTML report and on a ticket."""
    facts = [("scenario", f"{result.scenario}, {result.objective}" if result.objective else result.scenario)]
    if result.outcome in ("found", "one-of"):
        for label, after in (("before", False), ("after", True)):
            facts.append((label, summarize_runs([run for tried in result.tried if tried.after is after for run in tried.runs])))
    spent = (
        f"{format_count(result.runs, 'run')}, {format_count(result.builds, 'build')}, "
        f"{format_duration(round(result.seconds * 1e9))} in sum"
    )
    old, new = (result.bad, result.good) if result.seeks_fix else (result.good, result.bad)
    facts.append(("searched", f"{format_count(result.commits, 'commit')}, {old.short}..{new.short}: {spent}"))
    if result.runs_without_verdict:
        share = f"{result.runs_without_verdict} of {format_count(result.runs, 'run')}"
        facts.append(("ignored", f"{share} had no verdict; most common reason: {result.most_common_problem}"))
    return facts


def format_bisect_text(result: BisectResult) -> str:
    facts = [f"  {label:<9} {value}" for label, value in key_facts(result)]
    command = [f"To reproduce: {result.command}"] if result.command else []
    return "\n".join([result.sentence, *facts, *result.notes, *command])


# Renders a bisect search as ``bisect.html``, a single file that loads nothing and runs no script.
#
# Its chart has a row for each commit that was tried, oldest first, and a mark for each run on a shared time axis.

_MIN_ROW_HEIGHT: Final = 48
_MAX_ROW_HEIGHT: Final = 200
_HEIGHT_PER_RUN: Final = 7
_STYLES: Final = ("report/templates/shared.css", "bisect/templates/bisect.css")


def render_bisect_page(result: BisectResult) -> str:
    """Render the result of a bisect search as a self-contained HTML page."""
    runs = [run for tried in result.tried for run in tried.runs]
    limit = max((run.limit or 0 for run in runs), default=0)
    longest = max([limit, *(run.hi or run.lo or 0 for run in runs)])
    axis = TimeAxis(start=0, end=longest * 11 // 10, zero=0)
    styles = "".join((files("meshkit_chaos") / name).read_text(encoding="utf-8") for name in _STYLES)
    templates = Environment(
        loader=PackageLoader("meshkit_chaos.bisect"), autoescape=True, undefined=StrictUndefined, trim_blocks=True
    )
    text = templates.get_template("bisect.html.j2").render(
        result=result,
        facts=key_facts(result),
        rows=[(tried, _draw_commit_row(tried, axis, limit) if longest else "") for tried in result.tried],
        scale=_draw_scale(axis, limit) if longest else "",
        counted=format_count,
        styles=Markup(styles),  # noqa: S704  # packaged files
        styles_digest=base64.b64encode(hashlib.sha256(styles.encode()).digest()).decode(),
    )
    return escape_unprintable(text) + "\n"


def _draw_scale(axis: TimeAxis, limit: int) -> Markup:
    ticks = [svg.text(label, x=axis.at(time), y=32, class_="tick", anchor="middle") for time, label in axis.ticks(6)]
    limit_label = svg.text(f"limit {format_duration(limit)}", x=axis.at(limit), y=13, class_="tick limit", anchor="middle")
    return svg.drawing(
        *ticks, limit_label, height=38, label=f"Recovery times; the limit is {format_duration(limit)}", class_="times"
    )


def _draw_commit_row(tried: TriedCommit, axis: TimeAxis, limit: int) -> Markup:
    """Draw the recovery times of one commit's runs as a row of the bisect report's SVG chart, with grid and limit."""
    height = min(max(_MIN_ROW_HEIGHT, _HEIGHT_PER_RUN * len(tried.runs)), _MAX_ROW_HEIGHT)
    grid = [svg.vertical_line(axis.at(at), top=0, bottom=height, class_="grid") for at, _ in axis.ticks(6)]
    marks = [
        _draw_run_mark(run, run.lo, axis, y=height * (0.1 + 0.8 * (number + 0.5) / len(tried.runs)))
        for number, run in enumerate(tried.runs)
        if run.lo is not None
    ]
    at_limit = svg.vertical_line(axis.at(limit), top=0, bottom=height, class_="limit")
    return svg.drawing(*grid, at_limit, *marks, height=height, label=summarize_runs(tried.runs), class_="times")


def _draw_run_mark(run: ObjectiveResult, lo: int, axis: TimeAxis, *, y: float) -> Markup:
    """Draw the interval of one run's recovery time as a horizontal SVG line with a tooltip.

    A time without an upper bound extends to the right edge.
    """
    end, kind = (100.0, "endless") if run.hi is None else (axis.at(run.hi), "run")
    tip = svg.element("title", f"{run.verdict}: {format_measured_time(lo, run.hi)}")
    return svg.group(tip, svg.horizontal_line(axis.at(lo), end, y=y, class_=f"{kind} {run.verdict}"))
