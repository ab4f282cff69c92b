"""Carry out a ``RunRequest``: select the scenarios, open the environment, run them, and write the reports."""

import itertools
import logging
import os
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.ci_run_url import ci_attempt, ci_run_url
from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, EnvironmentDirty, JournalUnwritable, UsageError
from meshkit_chaos.base.exit_status import note_results_directory
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.base.git import directory_in_repository
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import mask_positions
from meshkit_chaos.plan import fault_steps
from meshkit_chaos.report.files import ReportedResults, report_results
from meshkit_chaos.run.builds.given_commit import in_given_build
from meshkit_chaos.run.campaign import Campaign, Provenance, run_campaign
from meshkit_chaos.run.jobs.pool import JobPool, explain_one_at_a_time
from meshkit_chaos.run.progress import live_progress
from meshkit_chaos.run.request import RunRequest, Selection, Timing, portable_path
from meshkit_chaos.run.rollback.recover import needs_recovery
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.run.targets.lease import HeldLease
from meshkit_chaos.run.targets.opening import hold_environment_lease, open_run_target, permit_scenarios
from meshkit_chaos.run.targets.per_run import (
    RunTarget,
    compute_environment_class,
    hide_secrets,
)
from meshkit_chaos.run.targets.persistent import PersistentRunTarget
from meshkit_chaos.run.targets.tested_commit import identify_tested_files
from meshkit_chaos.scenario.model import Repeats, Scenario, ScenarioFile
from meshkit_chaos.scenario.project.settings import Jobs
from meshkit_chaos.scenario.selection import select_scenarios, selection_filter, warn_of_unknown_tags
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.invocation_log import DEFAULT_RESULTS, LOG
from meshkit_chaos.verdict.model import InvocationVerdict


@contextmanager
def run_scenarios(request: RunRequest, pool: JobPool | None = None) -> Iterator[ReportedResults]:
    """Run the selected scenarios, write the reports, and yield the results.

    Once the first run starts, a signal only aborts the runs in progress and skips the rest. This lasts until the block ends, so
    the caller can always print the results. ``pool`` has the jobs if other requests share them. Raises CannotRun if the
    selection is empty.
    """
    with ExitStack() as until_reported:
        if request.build.retest is not None:
            out = choose_results_directory(request.out).absolute()
            request = until_reported.enter_context(in_given_build(request, request.build.retest, out=out))
        options, selection = request.target, request.selection
        with live_progress() as progress:
            is_selected = selection_filter(selection.patterns, selection.tags)
            target, file = open_run_target(options, progress.build_observers(), is_selected)
            with closing(target), hold_environment_lease(target, options.locking) as lease:
                chosen = _select(file, selection)
                permit_scenarios(target, chosen, options.allow)
                hide_secrets(target, file.scenarios)
                signals = until_reported.enter_context(latch_signals())
                provenance = _record_inputs(request, target, file)
                labels = {
                    key: mask_positions(target.redactor.declared.text(value)) for key, value in request.build.labels.items()
                }
                campaign = Campaign(
                    request=replace(request, build=replace(request.build, labels=labels)),
                    out=choose_results_directory(request.out),
                    scenarios=_apply_timing(chosen, request.timing),
                    target=target,
                    provenance=provenance,
                    lease=lease,
                    listener=progress,
                    stop_reason=signals.stop_reason,
                    pool=pool or _choose_pool(request.jobs, target, lease),
                )
                progress.is_side_by_side |= campaign.pool is not None and len(chosen) > 1
                execute_campaign(campaign)
        yield report_results(campaign.out, secrets=target.redactor.declared)


def _choose_pool(jobs: Jobs, target: RunTarget, lease: HeldLease | None) -> JobPool | None:
    """Return the pool for running scenarios side by side, or None if they run one at a time."""
    if jobs == 1:
        return None
    is_shared = lease is not None or isinstance(target, PersistentRunTarget)
    reason = "the runs share one system" if is_shared else explain_one_at_a_time(jobs, target.description)
    if reason:
        logger.log(logging.DEBUG if jobs == "auto" else logging.INFO, f"the scenarios run one at a time, because {reason}")
    return None if reason else JobPool(jobs)


def _select(file: ScenarioFile, selection: Selection) -> tuple[Scenario, ...]:
    chosen = select_scenarios(file.scenarios, patterns=selection.patterns, tags=selection.tags)
    warn_of_unknown_tags(file.scenarios, selection.tags)
    if not chosen:
        known = ", ".join(scenario.id for scenario in file.scenarios)
        raise CannotRun(f"nothing was run: the selection matches none of {known}")
    return selection.shard.part(chosen) if selection.shard else chosen


def _record_inputs(request: RunRequest, target: RunTarget, file: ScenarioFile) -> Provenance:
    """Return what the gate needs to credit the results to a commit, and what a user needs to repeat them."""
    options, build, redactor = request.target, request.build, target.redactor
    tested, find_edits = identify_tested_files(
        target,
        file.scenarios,
        file.path,
        commit=build.labels.get("commit", ""),
        built=options.built,
        deployed=build.deployed,
        retest=build.retest,
    )
    arguments = replace(options, variables=redactor.variables(options.variables)).to_arguments()
    environment_file = portable_path(target.description.path)
    return replace(
        describe_inputs(target, file),
        options=tuple(map(redactor.declared.text, arguments)),
        built_from=environment_file if options.built else "",
        ci_run=ci_run_url(os.environ),
        ci_attempt=ci_attempt(os.environ) or int(build.is_from_ci_job),
        environment_file=environment_file,
        tested=tested,
        find_edits=find_edits,
    )


def describe_inputs(target: RunTarget, file: ScenarioFile) -> Provenance:
    """Return what every campaign records about its scenario file and its environment."""
    return Provenance(
        file=portable_path(file.path),
        file_digest=file.digest,
        previous_ids=file.was,
        directory=directory_in_repository(Path()),
        environment_class=compute_environment_class(target.description),
    )


def execute_campaign(campaign: Campaign) -> InvocationVerdict | None:
    """Execute the runs of all scenarios in a campaign (one ``run`` command), and return the overall verdict.

    Return None if it ended early because its log became unwritable. The runs that are already on disk can then still be
    evaluated.
    """
    environment, seed = campaign.target.description, campaign.request.timing.seed
    logger.debug(
        f"scenario file {campaign.provenance.file}, environment {environment.path} ({environment.kind}), seed {seed}, "
        f"results in {campaign.out}"
    )
    note_results_directory(campaign.out)
    try:
        return run_campaign(campaign, SystemClock())
    except JournalUnwritable as error:
        if not (campaign.out / LOG).exists():
            raise
        logger.error(f"error: {error.message}\nhint: {error.hint}")
        return None


def _apply_timing(scenarios: Sequence[Scenario], timing: Timing) -> tuple[Scenario, ...]:
    """Return the scenarios with the request's repeats and injection window. Warn if all repeats inject at the same time."""
    adjusted = tuple(with_default_spread(with_repeats(scenario, timing.repeat), timing.spread) for scenario in scenarios)
    _validate_offset(adjusted, timing.offset)
    fixed_offset = [scenario.id for scenario in adjusted if not scenario.spread.ns and any(fault_steps(scenario.steps))]
    if (timing.repeat or 1) > 1 and timing.offset is None and fixed_offset:
        logger.warning(
            f"{format_list(fixed_offset)}: all {timing.repeat} runs inject at the same point in your system's periodic cycles; "
            "add --spread 10s to vary the offset"
        )
    return adjusted


def with_repeats(scenario: Scenario, times: int | None) -> Scenario:
    """Return the scenario set to run up to ``times`` times and fail at the first failure, or unchanged for None."""
    return scenario if times is None else structs.replace(scenario, repeats=Repeats(up_to=times, fail_at=1))


def with_default_spread(scenario: Scenario, spread: Duration) -> Scenario:
    """Return the scenario with ``spread`` as its window of possible injection times, unless it defines its own."""
    return scenario if scenario.spread.ns else structs.replace(scenario, spread=spread)


def _validate_offset(scenarios: Sequence[Scenario], moment: Duration | None) -> None:
    """Check that ``moment``, a fixed delay before the first fault, can be applied to every scenario.

    Raises UsageError if a scenario has no fault, or if its window of possible injection times is shorter than the delay.
    """
    if moment is None:
        return
    for scenario in scenarios:
        if not any(fault_steps(scenario.steps)):
            raise UsageError(
                f"--offset delays the first fault, but the scenario {scenario.id} has no fault", hint="remove --offset"
            )
        if scenario.spread.ns and moment > scenario.spread:
            hint = f"choose an earlier offset, or set `spread: {moment}` in the scenario"
            raise UsageError(
                f"{scenario.id} injects within {scenario.spread} after the baseline, and {moment} is outside that window",
                hint=hint,
            )


def choose_results_directory(out: Path | None, *, parent: Path = DEFAULT_RESULTS) -> Path:
    """Return the directory for results: ``out``, or by default a new timestamped directory in ``parent``.

    Raises UsageError if ``out`` is not empty, and EnvironmentDirty if a run in it has not been rolled back.
    """
    if out is None:
        return _create_unique_directory(parent / time.strftime("%Y%m%d-%H%M%S"))
    folder = out
    if folder.exists() and not folder.is_dir():
        raise UsageError(f"{folder} is not a directory", hint="choose a new or empty directory with --out")
    if not folder.exists() or not any(folder.iterdir()):
        return folder
    if needs_recovery(folder):
        raise EnvironmentDirty(f"a run in {folder} crashed and was never rolled back", hint=f"meshkit-chaos recover {folder}")
    raise UsageError(
        f"{folder} is not empty", hint="choose another directory with --out; existing results are never overwritten"
    )


def _create_unique_directory(folder: Path) -> Path:
    """Create the directory and return its path, adding a numeric suffix if the name is taken.

    Creating it immediately gives two runs that start in the same second a directory each.
    """
    name = folder.name
    for number in itertools.count(2):
        try:
            folder.mkdir(parents=True)
        except FileExistsError:
            folder = folder.with_name(f"{name}-{number}")
        except OSError:
            break  # the first write to the directory reports the error
        else:
            break
    return folder
