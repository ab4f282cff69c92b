"""Set up a bisect from its options and the history, run it, and write its result files."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.files import write_derived
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.base.git import git_output
from meshkit_chaos.base.logs import logger
from meshkit_chaos.bisect.algorithm import SearchSettings
from meshkit_chaos.bisect.commit_runner import CommitOptions, CommitRunner, open_commit_runner, this_machine
from meshkit_chaos.bisect.recorded_failures import RecordedFailure, find_recorded_failures
from meshkit_chaos.bisect.results import BisectResult
from meshkit_chaos.bisect.search_loop import RESUME_HINT, Bisection, TrialStore
from meshkit_chaos.bisect.search_report import format_bisect_text, render_bisect_page
from meshkit_chaos.bisect.trials import InjectionPoint
from meshkit_chaos.bisect.untested_changes import describe_untested_changes
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.plan.injection_offset import seeded_injection_offset
from meshkit_chaos.run.builds.commit_range import Commit
from meshkit_chaos.run.builds.repository import MAX_COMMITS
from meshkit_chaos.run.jobs.pool import explain_one_at_a_time, needs_the_machine
from meshkit_chaos.run.request import ZERO_DURATION
from meshkit_chaos.run.targets.per_run import compute_environment_class
from meshkit_chaos.scenario.input_files import load_scenarios_and_environment
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.project.release_tags import read_trees
from meshkit_chaos.scenario.project.settings import Jobs
from meshkit_chaos.scenario.selection import select_scenarios, selection_filter
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode_pretty
from meshkit_chaos.verdict.failure_causes import possible_causes

RESULT, PAGE = "bisect.json", "bisect.html"
DEFAULT_RUNS: Final = 1000
DEFAULT_CERTAINTY: Final = 0.95


@dataclass(frozen=True, slots=True, kw_only=True)
class BisectOptions:
    """The command-line options that control a bisect's search."""

    name: str | None = None
    good: str | None = None
    bad: str | None = None
    objective: str | None = None
    limit: Duration | None = None
    seed: int | None = None
    moment: Duration | None = None
    spread: Duration = ZERO_DURATION
    certainty: float = DEFAULT_CERTAINTY
    runs: int = DEFAULT_RUNS
    time_budget: Duration | None = None
    share: str | None = None
    jobs: Jobs = 1


def find_failed_night(
    options: CommitOptions, name: str | None, *, history: str, branch: str | None, new: bool, good: str | None = None
) -> RecordedFailure | None:
    """Find a failed nightly run in the history whose cause can be searched with bisect, or return None.

    With ``new``, only a failure that directly follows a pass counts. A scenario that is requested by ``name`` may have passed
    since, because a rare failure does not occur in every nightly run. With ``good``, other branches are left out.
    """
    scenarios, environment, _ = load_scenarios_and_environment(
        options.file, options.environment, lambda candidate: candidate.id == name
    )
    ids = [scenario.id for scenario in select_scenarios(scenarios.scenarios, patterns=[name] if name else [], tags=[])]
    with open_history(history) as opened_history:
        found = find_recorded_failures(
            opened_history,
            scenarios=ids,
            environment_class=compute_environment_class(environment),
            branch=branch,
            list_ancestors=cache(partial(_list_ancestors, options.source or options.file.parent)),
        )
    nights = [night for night in found if (night.first if new else night.current or name)]
    nights = [night for night in nights if not good or _is_in_line_with(options, night, good)]
    if len(nights) > 1:
        others = (f"{failure.failed.scenario} at {failure.failed.subject.get('commit', '?')[:10]}" for failure in nights[1:])
        logger.info(f"also failing, but not part of this search: {format_list(others)}")
    return next(iter(nights), None)


def describe_nothing_to_search(name: str | None, file: Path, *, new: bool) -> str:
    """Explain why ``find_failed_night`` found no failure."""
    failure = "new failure" if new else "failure" if name else "current failure"
    hint = "" if new or name else "; for another scenario file, pass --file; for a resolved failure, name its scenario"
    return f"nothing to search: the history has no {failure} of {name or file} with a commit in this environment{hint}"


def describe_search(result: BisectResult, out: Path) -> str:
    """Return the conclusion of a search, and where its page is."""
    return f"\n{format_bisect_text(result)}\nAll runs: {out / PAGE}"


def _is_in_line_with(options: CommitOptions, failure: RecordedFailure, good: str) -> bool:
    """Return whether a recorded failure's commit is an ancestor or a descendant of ``good``. True if unknown."""
    failed, passed = (_list_ancestors(options.source or options.file.parent, commit) for commit in (failure.bad, good))
    return not (failed and passed) or failed[0] in passed or passed[0] in failed


def _list_ancestors(folder: Path, commit: str) -> list[str]:
    return git_output(
        folder, "rev-list", "--topo-order", f"--max-count={MAX_COMMITS}", "--end-of-options", commit, "--"
    ).split()


def run_bisect(options: CommitOptions, search: BisectOptions, failure: RecordedFailure | None) -> BisectResult:
    """Search for the commit that broke or fixed a scenario, resuming an earlier search, and write the result files.

    ``failure`` is a failed nightly run from the history, which provides defaults such as the good and the bad commit.
    """
    if failure is not None and not (search.good and search.bad):
        logger.info(_describe_failure(failure))
    good_ref = search.good or (failure.good if failure else "")
    if not good_ref:
        hint = "specify one with --good; with --branch, only that branch's results are selected"
        raise UsageError("the selected results have no earlier commit on which the scenario always passed", hint=hint)
    repository = options.repository()
    good, bad = repository.commit(good_ref), repository.commit(search.bad or (failure.bad if failure else "HEAD"))
    history = repository.load_range(good, bad)
    old, new = history.commits[0], history.commits[-1]
    name = failure.failed.scenario if failure else search.name
    failure = _keep_if_related(failure, history.commits, bad, folder=repository.root) if search.bad else failure
    with open_commit_runner(options, repository, selection_filter([name or "*"]), documents_of=new) as opened:
        runner = replace(opened, release_of=bad)
        scenario = _select_scenario(runner, name)
        settings = _build_search_settings(scenario, search, failure)
        runner.check_permitted([scenario])
        question = (new.id, scenario.id, runner.scenarios.digest, runner.environment.digest, sorted(options.variables.items()))
        direction = [bad.id] if history.seeks_fix else []
        tag = runner.find_release([scenario], bad)
        release = read_trees(repository.root, [tag]) if tag else ()  # runs from before a change of tags tested another upgrade
        log = TrialStore(
            options.out / "trials",
            question=(*question, *direction, *release, *runner.builds.untracked_inputs),
            commits=history.position,
        )
        known = f"; resuming after {format_count(len(log.trials), 'run')}" if log.trials else ""
        ends = [f"{good.short} (good)", f"{bad.short} (bad)"]
        span = f"{ends[1]} to {ends[0]}; searching for the fix" if history.seeks_fix else " to ".join(ends)
        logger.info(f"{scenario.id}: {format_count(history.newest, 'commit')} from {span}{known}")
        for name in (RESULT, PAGE):  # remove an earlier search's result files
            (options.out / name).unlink(missing_ok=True)
        bisection = Bisection(
            runner=runner,
            scenario=scenario,
            history=history,
            settings=settings,
            log=log,
            share=search.share,
            limit=search.limit,
            jobs=1 if explain_one_at_a_time(search.jobs, runner.environment) or needs_the_machine(scenario) else search.jobs,
        )
        untested, build_notes = ["The changes outside the builds were not checked."], []
        try:
            for end in (bad, good):
                runner.builds.require_build(end)
            untested, unvaried = describe_untested_changes(runner, old, new)
            build_notes = [*runner.describe_borrowed_files(old), *runner.describe_releases([scenario], old, new), *unvaried]
            for note in untested:
                logger.warning(f"warning: {note}")
            stopped = bisection.run_search(runs=search.runs, time_budget=search.time_budget)
        except KeyboardInterrupt:
            stopped = f"The search was interrupted. {RESUME_HINT}"
        edits = repository.commits_touching(old, new, runner.documents)
        branch = failure.failed.subject.get("branch", "") if failure else ""
        result = bisection.result(
            branch=branch,
            notes=[*build_notes, *_result_notes(edits, None if search.good else failure, stopped)],
            untested=untested,
            documents_changed=bool(edits),
        )
        write_derived(options.out / RESULT, encode_pretty(result))
        write_derived(options.out / PAGE, render_bisect_page(result).encode())
    return result


def _keep_if_related(
    failure: RecordedFailure | None, commits: Sequence[Commit], bad: Commit, *, folder: Path
) -> RecordedFailure | None:
    """Return a recorded failure only if it was seen on one of the searched commits, or on a descendant of the bad one.

    The objective of any other failure may pass in this range, which would hide the failure of another objective.
    """
    ancestors = _list_ancestors(folder, failure.bad) if failure else []
    return failure if bad.id in ancestors or any(commit.id in ancestors[:1] for commit in commits) else None


def _describe_failure(failure: RecordedFailure) -> str:
    """Name the failure in the history that a search is based on, which may be another branch's."""
    failed = failure.failed
    branch = f" on {name}" if (name := failed.subject.get("branch")) else ""
    since = "" if failure.current else ", and has passed since"
    return f"from the history: {failed.scenario} failed{branch} at {format_utc_minute(failed.at)}{since}"


def _select_scenario(runner: CommitRunner, name: str | None) -> Scenario:
    """Return the one scenario that ``name`` selects. Raises UsageError unless exactly one matches."""
    chosen = select_scenarios(runner.scenarios.scenarios, patterns=[name] if name else [], tags=[])
    if len(chosen) != 1:
        known = format_list(scenario.id for scenario in chosen or runner.scenarios.scenarios)
        raise UsageError(f"bisect needs exactly one scenario, but {len(chosen)} are selected", hint=f"choose one of {known}")
    return chosen[0]


def _build_search_settings(scenario: Scenario, options: BisectOptions, failure: RecordedFailure | None) -> SearchSettings:
    """Build the settings of a bisect search from the command line, the scenario and the recorded failure, in that order.

    Raises UsageError if the objective is unknown, or if a limit is given and the objective is ambiguous.
    """
    objective_ids = [objective.id for objective in scenario.objectives if not objective.informational]
    searchable = (*objective_ids, *(possible_causes(scenario) if options.limit is None else ()))
    if options.objective is not None and options.objective not in searchable:
        raise UsageError(
            f"{scenario.id} has no objective {options.objective!r} that counts towards its verdict",
            hint=f"available: {', '.join(searchable)}",
        )
    if options.limit is not None and options.objective is None and len(objective_ids) > 1:
        raise UsageError(
            "--slower-than applies to one objective, but the scenario has several",
            hint=f"choose one with --objective: {', '.join(objective_ids)}",
        )
    spread = Duration(options.spread.ns or scenario.spread.ns or (failure.window if failure else 0))
    injection_points = failure.aims if failure else ()
    if options.seed is not None or options.moment is not None:
        seed = options.seed or 0
        injection_points = (
            InjectionPoint(
                seed=seed, moment=(seeded_injection_offset(spread, seed=seed) if options.moment is None else options.moment).ns
            ),
        )
    return SearchSettings(
        certainty=options.certainty,
        objective=options.objective or (failure.objective if failure and failure.objective in searchable else ""),
        aims=injection_points,
        window=spread,
        machine=this_machine(),
    )


def _result_notes(yaml_commits: Sequence[Commit], failure: RecordedFailure | None, stop_reason: str) -> Iterator[str]:
    """Yield caveats to show with the result of a bisect search.

    They name the commits that changed the scenario or environment file, what else changed before the failed nightly run, and
    why the search stopped early.
    """
    if yaml_commits:
        yield (
            f"The scenario file or its environment changed in {format_list(map(str, yaml_commits))}. Every build ran "
            "with the newest version."
        )
    elif failure is not None and failure.besides:
        yield f"Between the passing and the failing run in the history, {format_list(failure.besides)} also changed."
    if stop_reason:
        yield stop_reason
