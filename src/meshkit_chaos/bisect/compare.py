"""Build two commits, run scenarios on them alternately, and write the comparison."""

import random
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import ChaosError, EnvironmentBusy, UsageError
from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.files import write_derived
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.base.logs import logger
from meshkit_chaos.bisect.commit_runner import CommitOptions, CommitRunner, describe_trial, open_commit_runner
from meshkit_chaos.bisect.compare_report import format_comparison_markdown, summarize_differences
from meshkit_chaos.bisect.compare_statistics import (
    MAX_PAIRS,
    TrialPair,
    default_pair_count,
    find_differences,
    minimum_pair_count,
)
from meshkit_chaos.bisect.results import CompareResult
from meshkit_chaos.bisect.trials import InjectionPoint, describe_indirect_failures, never_starts
from meshkit_chaos.bisect.untested_changes import describe_untested_changes
from meshkit_chaos.plan.injection_offset import seeded_injection_offset
from meshkit_chaos.run.builds.commit_range import Commit
from meshkit_chaos.run.builds.repository import SourceRepository
from meshkit_chaos.scenario.affected import parse_module_table, select_affected_scenarios
from meshkit_chaos.scenario.input_files import MODULES, read_document
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.selection import select_scenarios, selection_filter, warn_of_unknown_tags
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode_pretty


@dataclass(frozen=True, slots=True, kw_only=True)
class CompareOptions:
    """The options for comparing two builds: their commits, the budget of runs and time, and when to inject faults."""

    base: Commit
    head: Commit
    runs: int | None
    time_budget: Duration | None
    seed: int
    moment: Duration | None
    spread: Duration
    release_of: Commit | None = None

    def choose_injection(self, scenario: Scenario, number: int) -> InjectionPoint:
        """Return the seed and the injection offset that both builds use in the pair of runs with this number."""
        if self.moment is not None:
            return InjectionPoint(seed=self.seed, moment=self.moment.ns)
        spread = scenario.spread if scenario.spread.ns else self.spread
        return InjectionPoint(seed=self.seed + number, moment=seeded_injection_offset(spread, seed=self.seed + number).ns)


def run_comparison(
    options: CommitOptions,
    comparison: CompareOptions,
    *,
    files_from: str,
    selection: Sequence[str],
    tags: Sequence[str],
    changed: bool,
) -> CompareResult:
    """Compare the two commits with the scenario files of the commit ``files_from``, and write the result files.

    With ``changed``, only the scenarios of the modules that differ between the commits run.
    """
    repository, out = options.repository(), options.out
    try:
        is_selected = selection_filter(selection, tags)
        with open_commit_runner(options, repository, is_selected, documents_of=repository.commit(files_from)) as opened:
            runner = replace(opened, release_of=comparison.release_of)
            _write_result(out, _unfinished_result(comparison, "the comparison did not finish"))
            chosen = select_scenarios(runner.scenarios.scenarios, patterns=selection, tags=tags)
            warn_of_unknown_tags(runner.scenarios.scenarios, tags)
            if not chosen:
                raise UsageError(
                    f"the selection matches none of {format_list(scenario.id for scenario in runner.scenarios.scenarios)}"
                )
            if changed:
                chosen = _affected_scenarios(runner, chosen, repository.changed_paths(comparison.base, comparison.head))
            notes = tuple(_comparison_notes(repository, comparison, runner.documents))
            if comparison.base == comparison.head == repository.commit("HEAD") and repository.uncommitted_paths():
                # The edits are the only change, so a pass would be read as a pass of the edits.
                result = _unfinished_result(comparison, "Both sides are the same commit. Commit your changes first.", *notes)
            else:
                result = _compare_builds(runner, chosen, comparison, notes=notes)
            _write_result(out, result)
    except ChaosError as error:
        if out.is_dir() and not isinstance(error, EnvironmentBusy):  # replace the previous push's pull request comment
            _write_result(out, _unfinished_result(comparison, error.message))
        raise
    return result


def _comparison_notes(repository: SourceRepository, comparison: CompareOptions, documents: Sequence[Path]) -> Iterator[str]:
    """Yield warnings that a comparison of two commits may not test exactly the change that the user intends.

    They cover changes to the scenario or environment files (``documents``), new commits on the base branch, and uncommitted
    changes.
    """
    if repository.commits_touching(comparison.base, comparison.head, documents):
        yield (
            "The scenario file or its environment also changed. Apart from the build commands, those changes are not compared."
        )
    with suppress(UsageError):  # a shallow clone has no merge base; a new branch has no commit
        if (fork := repository.merge_base(comparison.base, comparison.head)) not in (comparison.base.id, comparison.head.id):
            yield (
                "The comparison includes commits that the base gained since the branches diverged. To test only your "
                f"change, compare with {fork[:10]}."
            )
        if comparison.head == repository.commit("HEAD") and (files := repository.uncommitted_paths()):
            yield f"These uncommitted changes are not compared: {format_list(map(one_line, files))}."


def _affected_scenarios(
    runner: CommitRunner, scenarios: Sequence[Scenario], changed_paths: Sequence[str]
) -> tuple[Scenario, ...]:
    """Return the scenarios whose modules contain a changed path, or all of them if there is no modules file."""
    file = runner.options.file.with_name(MODULES)
    if not file.exists():
        logger.warning(f"running every scenario, because there is no {file} to map paths to modules")
        return tuple(scenarios)
    modules = {module for scenario in runner.scenarios.scenarios for module in scenario.modules}
    return select_affected_scenarios(
        scenarios, parse_module_table(read_document(file), path=str(file), modules=modules), changed_paths
    )


def _compare_builds(
    runner: CommitRunner, scenarios: Sequence[Scenario], comparison: CompareOptions, *, notes: tuple[str, ...]
) -> CompareResult:
    """Build both commits, run the scenarios on each, and return the comparison.

    Passes without any run if there are no scenarios or nothing that the members use has changed.
    """

    def nothing_to_run(reason: str) -> CompareResult:
        """Return a passing comparison result which states the ``reason`` why no run was needed."""
        return CompareResult(
            base=comparison.base, head=comparison.head, verdict="pass", sentence=f"Nothing to run: {reason}", notes=notes
        )

    if not scenarios:
        return nothing_to_run("the change does not touch the modules of any scenario")
    runner.check_permitted(scenarios)
    head, base = runner.builds.require_build(comparison.head), runner.builds.require_build(comparison.base)
    untested, unvaried = describe_untested_changes(runner, comparison.base, comparison.head)
    notes = (*untested, *notes, *runner.describe_borrowed_files(comparison.base))
    if head.identity == base.identity:
        if untested:
            return _unfinished_result(
                comparison, "Both commits produce identical builds, so nothing was run.", *notes, *unvaried
            )
        notes += tuple(unvaried)
        return nothing_to_run("both commits produce identical binaries")
    for note in untested:
        logger.warning(f"warning: {note}")
    notes += tuple(runner.describe_releases(scenarios, comparison.base, comparison.head))
    trials, stopped = _run_pairs(runner, scenarios, comparison)
    found = find_differences(
        trials, {candidate.id: [item.id for item in candidate.objectives if not item.informational] for candidate in scenarios}
    )
    verdict, sentence = summarize_differences(found)
    notes += tuple(unvaried) if verdict != "fail" else ()
    if untested and verdict == "pass":
        verdict, sentence = "inconclusive", "Inconclusive: only part of the change was compared"
    for scenario, pairs in trials.items():
        for index, side in ((1, "head"), (0, "base")):
            notes += tuple(describe_indirect_failures([pair[index] for pair in pairs], subject=f"{scenario} on the {side}"))
    notes += (stopped,) if stopped else ()
    return CompareResult(
        base=comparison.base, head=comparison.head, verdict=verdict, sentence=sentence, differences=found, notes=notes
    )


def _run_pairs(
    runner: CommitRunner, scenarios: Sequence[Scenario], comparison: CompareOptions
) -> tuple[dict[str, list[TrialPair]], str]:
    """Run each scenario in pairs on both builds. Return the pairs by scenario, and any reason for stopping early.

    The order within a pair is random, so that drift over time favours neither build. Up to half of the pairs are replaced
    if they have no verdict.
    """
    objectives = sum(not item.informational for scenario in scenarios for item in scenario.objectives)
    pair_count = comparison.runs or default_pair_count(objectives)
    if pair_count < (needed := minimum_pair_count(objectives)):
        logger.warning(f"warning: with fewer than {needed} runs, the comparison cannot show that the builds are equally fast")
    logger.info(
        f"{format_list(item.id for item in scenarios)}: {format_count(pair_count, 'run')} of each build, seed {comparison.seed}"
    )
    trials: dict[str, list[TrialPair]] = {scenario.id: [] for scenario in scenarios}
    clock, rng = SystemClock(), random.Random(comparison.seed)  # noqa: S311  # not used for security
    start_ns = clock.monotonic_ns()
    for number in range(min(MAX_PAIRS, pair_count + pair_count // 2)):
        for scenario in (candidate for candidate in scenarios if _needs_another_pair(trials[candidate.id], pair_count)):
            if comparison.time_budget is not None and clock.monotonic_ns() - start_ns >= comparison.time_budget.ns:
                when = f"after {number} of {pair_count} pairs of runs"
                when = when if number < pair_count else "before all pairs without a verdict were repeated"
                return trials, f"The budget of {comparison.time_budget} was used up {when}."
            injection_point, order = (
                comparison.choose_injection(scenario, number),
                rng.sample([comparison.base, comparison.head], 2),
            )
            by_commit = {commit: runner.run(scenario, commit, aim=injection_point, purpose="compare") for commit in order}
            base, head = by_commit[comparison.base], by_commit[comparison.head]
            trials[scenario.id].append((base, head))
            progress = f"{number + 1} of {pair_count}" if number < pair_count else "again, for a pair without a verdict"
            logger.info(f"{scenario.id} {progress}: base {describe_trial(base)}; head {describe_trial(head)}")
    return trials, ""


def _needs_another_pair(pairs: Sequence[TrialPair], wanted: int) -> bool:
    if any(map(never_starts, zip(*pairs, strict=True))):
        return False
    decided = sum(all(trial.results for trial in pair) for pair in pairs)
    return len(pairs) < wanted or 0 < decided < wanted


def _unfinished_result(comparison: CompareOptions, *notes: str) -> CompareResult:
    return CompareResult(
        base=comparison.base, head=comparison.head, verdict="inconclusive", sentence="Not compared", notes=notes
    )


def _write_result(out: Path, result: CompareResult) -> None:
    write_derived(out / "compare.json", encode_pretty(result))
    write_derived(out / "compare.md", format_comparison_markdown(result).encode())
