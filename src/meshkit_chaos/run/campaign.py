"""Runs the selected scenarios, in sequence or side by side, and repeats and retries each as configured.

Each run is announced in the invocation log before it starts. A signal, a dirty persistent environment or a lost record ends the
campaign, and anything that was announced but has no result is then reported as missing. A dirty environment that was torn down
affects only its own run, because the next run deploys a new one.
"""

import contextlib
import itertools
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final, Literal, Protocol

from msgspec import structs

from meshkit_chaos import __version__
from meshkit_chaos.base.clock import Clock, ulid
from meshkit_chaos.base.errors import CannotRun, ChaosError, EnvironmentDirty, JournalUnwritable
from meshkit_chaos.plan import Plan, make_plan, without_faults
from meshkit_chaos.run.jobs.pool import JobPool, needs_the_machine
from meshkit_chaos.run.request import RunRequest
from meshkit_chaos.run.searches.worst_algorithm import WorstOffsetSearch
from meshkit_chaos.run.targets.lease import HeldLease
from meshkit_chaos.run.targets.per_run import DeployedRunTarget, RunExecutor, ScheduledRun
from meshkit_chaos.scenario.model import Repeats, Scenario
from meshkit_chaos.verdict.evaluation import judge, not_run_verdict
from meshkit_chaos.verdict.failure_causes import cause_of
from meshkit_chaos.verdict.invocation_log import (
    RUNS,
    AnnouncedScenario,
    InvocationEnded,
    InvocationLog,
    InvocationStarted,
    RunAnnounced,
    RunEnded,
    ScenarioRefused,
    control_folder,
)
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import InvocationVerdict, Verdict, worst_verdict
from meshkit_chaos.verdict.repeats.invocation import build_invocation_verdict
from meshkit_chaos.verdict.repeats.scenario import decide_scenario, offsets_to_clear
from meshkit_chaos.verdict.results import write_verdict
from meshkit_chaos.verdict.tested_files import TestedFiles
from meshkit_chaos.verdict.validity.checks import STEADY_STATE_ID
from meshkit_chaos.verdict.validity.environment import complete_teardown_evidence

DEFAULT_RETRIES: Final = 2


def choose_next_run(
    repeats: Repeats, runs: Sequence[Verdict], *, retries: int, had_neighbours: bool = False
) -> Literal["retry", "repeat", "stop"]:
    """Return what follows a scenario's runs so far. A retry has the seed, and so the injection offset, of the last run.

    ``retries`` limits how many undecided runs are replaced. The passes that clear an excused miss do not count towards it.
    A run that ``had_neighbours`` on a busy machine is replaced unless it saw a miss, because the load was our own.
    """
    if decide_scenario(repeats, runs)[0].state == "decided":
        return "stop"
    last, undecided = runs[-1], sum(run.verdict not in ("pass", "fail") for run in runs)
    if last.verdict in ("pass", "fail"):
        should_retry = retries > 0 and (last.moment or 0) in offsets_to_clear(runs)
    else:
        is_crowded = had_neighbours and bool(last.busy) and not _saw_a_miss(last)
        should_retry = undecided <= retries and (is_crowded or may_be_retried(last))
    if should_retry and last.environment != "dirty":
        return "retry"
    has_repeats_left = len({run.seed for run in runs}) < repeats.up_to
    return "repeat" if has_repeats_left and undecided < retries + repeats.fail_at else "stop"


def without_objectives(run: Verdict, names: Collection[str]) -> Verdict:
    """Return a run's verdict as it would be without these objectives and causes, such as the policy's known failures."""
    findings = tuple(
        finding for finding in run.findings if (finding.id if finding.about == "objective" else cause_of(finding)) not in names
    )
    if len(findings) == len(run.findings):
        return run
    verdict = worst_verdict(finding.verdict for finding in findings if not finding.informational)
    return structs.replace(run, findings=findings, verdict=verdict)


def _saw_a_miss(run: Verdict) -> bool:
    """Return whether an undecided run has a failure, or was over the limit of a share when it ended early."""
    over_so_far = (
        finding.verdict == "inconclusive"
        and (finding.share or finding.requests)
        and not (finding.excused or finding.lacks_evidence)
        for finding in run.findings
        if run.outcome != "completed" and not finding.informational
    )
    return any(finding.verdict == "fail" for finding in run.findings) or any(over_so_far)


def may_be_retried(run: Verdict) -> bool:
    """Return whether a run is undecided only because it lacks evidence, or because its miss was excused.

    Anything else that a run saw, such as a time next to its limit or a member's exit, must not be replaced by a luckier run.
    """
    problems = [finding for finding in run.findings if finding.verdict != "pass" and not finding.informational]
    if run.outcome == "aborted" and all(finding.verdict != "fail" for finding in problems):
        # A busy machine can itself end a run, by spoiling the baseline or by slowing a member's start.
        unsteady = any(finding.id.startswith(STEADY_STATE_ID) and finding.verdict == "invalid" for finding in problems)
        return bool(run.busy) and (unsteady or any(finding.excused for finding in problems if finding.about == "outcome"))
    return all(finding.excused or finding.lacks_evidence for finding in problems)


class CampaignListener(Protocol):
    """A receiver of progress events that the journals do not contain, for display to the user."""

    def on_run_started(self, scenario: Scenario, number: int, *, is_retry: bool) -> None:
        """Handle the start of the scenario's run with this number. A retry repeats the previous run."""
        ...

    def on_verdict(self, verdict: Verdict) -> None: ...

    def on_rejected(self, scenario: Scenario, reason: str) -> None: ...


class SilentListener:
    """A listener for callers that report the progress themselves."""

    def on_run_started(self, scenario: Scenario, number: int, *, is_retry: bool) -> None: ...
    def on_verdict(self, verdict: Verdict) -> None: ...
    def on_rejected(self, scenario: Scenario, reason: str) -> None: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Provenance:
    """Where a campaign's inputs came from. These values are only recorded, and ``InvocationStarted`` describes them."""

    file: str
    file_digest: str = ""
    previous_ids: Mapping[str, str] = field(default_factory=dict)
    directory: str = ""
    environment_class: str = ""
    environment_file: str = ""
    options: tuple[str, ...] | None = None
    built_from: str = ""
    ci_run: str = ""
    ci_attempt: int = 0
    tested: TestedFiles = field(default_factory=TestedFiles)
    find_edits: Callable[[], tuple[str, ...]] = tuple
    """Returns the source files that have changed since the campaign began."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Campaign:
    """A request whose scenarios are selected, and whose environment is open."""

    request: RunRequest
    scenarios: tuple[Scenario, ...]
    target: RunExecutor
    out: Path
    provenance: Provenance
    lease: HeldLease | None = None
    listener: CampaignListener = field(default_factory=SilentListener)
    stop_reason: Callable[[], str] = str
    """Called before each run. Returns a reason to stop, or an empty string."""
    pool: JobPool | None = None
    """The jobs for running scenarios side by side."""
    once: bool = False
    """Whether each scenario runs once, whatever the verdict."""
    search: WorstOffsetSearch | None = None
    """Chooses the number of runs and their injection offsets. All these runs share one seed."""


def run_campaign(campaign: Campaign, clock: Clock) -> InvocationVerdict:
    """Run all scenarios of the campaign, and return the verdict of the invocation.

    Raises JournalUnwritable if the invocation log cannot be written. The runs that are on disk by then can still be evaluated.
    """
    log = InvocationLog(campaign.out)
    started = _build_start_line(campaign, clock)
    pool = campaign.pool or JobPool()
    verdicts: dict[str, list[Verdict]] = {scenario.id: [] for scenario in campaign.scenarios}

    def run_scenario(scenario: Scenario) -> None:
        reason = _run_scenario(campaign, pool, scenario, log, clock, verdicts[scenario.id])
        pool.stop_reason = pool.stop_reason or reason

    try:
        log.append(started)
        pool.run_all(partial(run_scenario, scenario) for scenario in campaign.scenarios)
        log.append(InvocationEnded(reason=pool.stop_reason))
    finally:
        log.close()
    runs = [verdict for own in verdicts.values() for verdict in own]
    return build_invocation_verdict(started.invocation, started.scenarios, runs, subject=campaign.request.build.labels)


def _build_start_line(campaign: Campaign, clock: Clock) -> InvocationStarted:
    """Build the first line of the invocation log, which lists the scenarios that are expected to run."""
    request, provenance, lease = campaign.request, campaign.provenance, campaign.lease
    return InvocationStarted(
        invocation=ulid(clock),
        tool=__version__,
        file=provenance.file,
        file_digest=provenance.file_digest,
        environment=campaign.target.description.name,
        seed=request.timing.seed,
        subject=request.build.labels,
        selection=request.selection.describe(),
        options=provenance.options,
        built_from=provenance.built_from,
        ci_run=provenance.ci_run,
        ci_attempt=provenance.ci_attempt,
        directory=provenance.directory,
        **structs.asdict(provenance.tested),
        repeat=request.timing.repeat or 0,
        spread=request.timing.spread.ns,
        out=str(campaign.out),
        environment_file=provenance.environment_file,
        scenarios=tuple(
            AnnouncedScenario(
                id=scenario.id,
                title=scenario.title,
                repeats=scenario.repeats,
                severity=scenario.severity,
                owner=scenario.owner,
                modules=scenario.modules,
                tags=scenario.tags,
                was=provenance.previous_ids.get(scenario.id, ""),
                sought=campaign.search is not None,
            )
            for scenario in campaign.scenarios
        ),
        wall_ns=clock.wall_ns(),
        environment_class=provenance.environment_class,
        lease=lease.lease.name if lease else "",
        fencing=lease.lease.token if lease else 0,
    )


def _run_scenario(
    campaign: Campaign, pool: JobPool, scenario: Scenario, log: InvocationLog, clock: Clock, verdicts: list[Verdict]
) -> str:
    """Repeat one scenario until its verdict is decided, and append the verdict of each run to ``verdicts``.

    Returns the reason why the campaign must stop, or an empty string.
    """
    start_ns = clock.monotonic_ns()
    target, timing = campaign.target, campaign.request.timing
    run_seed, is_retry = timing.seed, False
    for number in itertools.count(1):
        # A retry runs alone, because the neighbours may be why the last run decided nothing.
        with pool.take_turn(alone=is_retry or needs_the_machine(scenario), give_up=campaign.stop_reason) as turn:
            if reason := pool.stop_reason or campaign.stop_reason():
                return reason
            seed, moment = run_seed, timing.offset
            if campaign.search is not None:
                seed = timing.seed
                moment = campaign.search.next_offset(scenario.spread, verdicts, elapsed_ns=clock.monotonic_ns() - start_ns)
                if moment is None:
                    return ""
            run = replace(_announce_run(campaign, scenario, number, log, clock), readers=(turn.follow,))
            try:
                plan = make_plan(scenario, target.description, target.capabilities, seed=seed, moment=moment)
                campaign.listener.on_run_started(scenario, number, is_retry=is_retry)
                execute_run(target, campaign.lease, plan, run)
            except (CannotRun, EnvironmentDirty, JournalUnwritable) as error:
                _record_rejection(campaign, scenario, log, run, error, verdicts)
                return "" if isinstance(error, CannotRun) else error.message
            record = read_record(run.folder)
            verdict = judge(record)
            write_verdict(run.folder, verdict)
            edited = campaign.provenance.find_edits()
            log.append(RunEnded(scenario=scenario.id, number=number, outcome=verdict.outcome, edited=edited))
            campaign.listener.on_verdict(verdict)
            verdicts.append(verdict)
            if reason := _find_stop_reason(record, verdict) or pool.stop_reason or _run_control(campaign, plan, run, clock):
                return reason
        if campaign.search is None:
            known = campaign.request.known_failures.get(scenario.id, ())
            blocking = [without_objectives(earlier, known) for earlier in verdicts]
            retries = _count_retries(campaign, scenario)
            following = choose_next_run(scenario.repeats, blocking, retries=retries, had_neighbours=turn.had_neighbours)
            if campaign.once or following == "stop":
                return ""
            is_retry = following == "retry"
            run_seed += not is_retry
    return ""


def _count_retries(campaign: Campaign, scenario: Scenario) -> int:
    """Return how many undecided runs may be replaced. By default, a running system gets no more faults than were asked for."""
    if (retries := campaign.request.timing.retries) is not None:
        return retries
    return (
        DEFAULT_RETRIES if isinstance(campaign.target, DeployedRunTarget) else min(DEFAULT_RETRIES, scenario.repeats.up_to - 1)
    )


def execute_run(target: RunExecutor, lease: HeldLease | None, plan: Plan, run: ScheduledRun) -> None:
    """Execute one run, but only while the environment's lease is held. Raises EnvironmentBusy if the lease is lost."""
    with lease.guarding_run() if lease else contextlib.nullcontext():
        target.execute(plan, run)


def _run_control(campaign: Campaign, plan: Plan, run: ScheduledRun, clock: Clock) -> str:
    """Repeat a run without its faults, if the campaign has control runs.

    Returns the reason why the campaign must stop, or an empty string. A control run is not announced in the invocation log, so
    it does not count towards any verdict.
    """
    if not campaign.request.timing.control or plan.quiet:
        return ""
    if reason := campaign.stop_reason():
        return reason
    control = replace(run, run=ulid(clock), folder=control_folder(run.folder))
    try:
        execute_run(campaign.target, campaign.lease, without_faults(plan), control)
    except (CannotRun, EnvironmentDirty, JournalUnwritable) as error:
        return "" if isinstance(error, CannotRun) else error.message
    record = read_record(control.folder)
    verdict = judge(record)
    write_verdict(control.folder, verdict)
    campaign.listener.on_verdict(verdict)
    return _find_stop_reason(record, verdict)


def _announce_run(campaign: Campaign, scenario: Scenario, number: int, log: InvocationLog, clock: Clock) -> ScheduledRun:
    """Choose the id and directory of the next run, and write them to the invocation log."""
    relative = f"{RUNS}/{scenario.id}/{number:03d}"
    run = ScheduledRun(run=ulid(clock), folder=campaign.out / relative, repeat=number, subject=campaign.request.build.labels)
    log.append(RunAnnounced(scenario=scenario.id, number=number, run=run.run, folder=relative))
    return run


def _record_rejection(
    campaign: Campaign, scenario: Scenario, log: InvocationLog, run: ScheduledRun, error: ChaosError, verdicts: list[Verdict]
) -> None:
    """Report that a scenario could not run to the listener and the log, and append a not-run verdict."""
    campaign.listener.on_rejected(scenario, error.with_hint)
    verdicts.append(not_run_verdict(scenario, run=run.run, reason=error.message, subject=campaign.request.build.labels))
    log.append(ScenarioRefused(scenario=scenario.id, reason=error.message))


def _find_stop_reason(record: Record, verdict: Verdict) -> str:
    """Return why the campaign must stop after this run, or an empty string if it can continue."""
    if (signal := record.first(ev.SignalReceived)) is not None:
        return f"{signal[1].signal} received"
    if verdict.environment == "dirty" and not complete_teardown_evidence(record):
        return "the environment was left dirty"
    if not record.crashed or (record.first(ev.WriterChanged) is not None and verdict.environment != "unknown"):
        return ""  # the watchdog rolled it back, so other runs are unaffected
    return "the run's journal could not be written completely"
