"""Run the selected scenarios in sequence, repeat each as configured, and evaluate every run from its record.

Each run is announced in the invocation log before it starts. A signal, a dirty persistent environment or a lost record ends the
campaign, and anything that was announced but has no result is then reported as missing. A dirty environment that was torn down
affects only its own run, because the next run deploys a new one.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol

from msgspec import structs

from meshkit_chaos import __version__
from meshkit_chaos.campaign.invocation_event_log import (
    AnnouncedScenario,
    InvocationEnded,
    InvocationLog,
    InvocationStarted,
    RunAnnounced,
    RunEnded,
    ScenarioRefused,
)
from meshkit_chaos.campaign.retries import DEFAULT_RETRIES, choose_next_run, without_objectives
from meshkit_chaos.campaign.worst_offset_search import WorstOffsetSearch
from meshkit_chaos.clock import Clock, ulid
from meshkit_chaos.errors import CannotRun, ChaosError, EnvironmentDirty, JournalUnwritable
from meshkit_chaos.json_codec import encode_pretty
from meshkit_chaos.judge.final_environment_state import complete_teardown_evidence
from meshkit_chaos.judge.invocation_verdict import build_invocation_verdict
from meshkit_chaos.judge.run_evaluation import judge, not_run_verdict
from meshkit_chaos.judge.verdict_and_finding_types import InvocationVerdict, Verdict
from meshkit_chaos.plan import Capabilities, Plan, make_plan, without_faults
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import Record
from meshkit_chaos.run_journal.stored_run_reader import read_record
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration
from meshkit_chaos.tested_files.lists import TestedFiles

DEFAULT_RESULTS: Final = Path("chaos-results")
RUNS: Final = "runs"
VERDICT: Final = "verdict.json"
_CONTROL_NUMBER_OFFSET: Final = 100_000


@dataclass(frozen=True, slots=True, kw_only=True)
class RunRequest:
    """One run to execute: its ULID, its directory, its repeat number (from 1) and the build under test."""

    run: str
    folder: Path
    repeat: int
    subject: dict[str, str]


class RunExecutor(Protocol):
    """A callable that runs one plan and writes its record to the run's directory.

    Raises ChaosError only if the record could not be started.
    """

    def __call__(self, plan: Plan, run: RunRequest) -> None: ...


class CampaignListener(Protocol):
    """A receiver of progress events that the journals do not contain, for display to the user."""

    def on_run_started(self, scenario: Scenario, number: int, *, is_retry: bool) -> None:
        """Handle the start of the scenario's run with this number. A retry repeats the previous run."""
        ...

    def on_verdict(self, verdict: Verdict) -> None:
        """Handle the verdict of a finished run."""
        ...

    def on_rejected(self, scenario: Scenario, reason: str) -> None:
        """Handle a scenario that could not be run."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Campaign:
    """The settings of one invocation: which scenarios to run, in which environment, and where to report progress.

    ``selection`` is the selection as the user gave it, and ``scenarios`` is its result. ``lease`` and ``fencing`` are the lease
    of a shared environment and its fencing token. ``once`` runs each scenario once, whatever the verdict. ``control`` follows
    each run with a control run. ``retries`` limits the undecided runs of a scenario that are replaced; if it is None, that
    depends on whether each run ``deploys`` a new environment. ``known_failures`` returns a scenario's objectives that neither
    end nor cause its retries.

    ``stop_reason`` is called before each run, and returns a reason to stop or an empty string. ``previous_ids`` maps the id of
    a renamed scenario to its previous id. ``moment`` is the injection offset of every run, or None for a random one. ``search``
    chooses the number of runs and their injection offsets, and all these runs share one seed. ``options``, ``built_from``,
    ``ci_run``, ``tested``, ``repeat``, ``spread``, ``directory`` and ``environment_file`` are only recorded in
    ``InvocationStarted``, and the result of ``find_edits`` in ``RunEnded``.
    """

    out: Path
    scenarios: tuple[Scenario, ...]
    environment: EnvironmentDescription
    capabilities: Capabilities
    seed: int
    subject: dict[str, str]
    selection: tuple[str, ...]
    file: str
    file_digest: str
    execute: RunExecutor
    listener: CampaignListener
    environment_class: str = ""
    lease: str = ""
    fencing: int = 0
    once: bool = False
    deploys: bool = False
    retries: int | None = None
    known_failures: Callable[[str], Collection[str]] = lambda _: ()
    control: bool = False
    moment: Duration | None = None
    search: WorstOffsetSearch | None = None
    stop_reason: Callable[[], str] = lambda: ""
    previous_ids: Mapping[str, str] = field(default_factory=dict)
    options: tuple[str, ...] | None = None
    built_from: str = ""
    ci_run: str = ""
    tested: TestedFiles = field(default_factory=TestedFiles)
    repeat: int = 0
    spread: int = 0
    find_edits: Callable[[], tuple[str, ...]] = tuple
    directory: str = ""
    environment_file: str = ""


def run_campaign(campaign: Campaign, clock: Clock) -> InvocationVerdict:
    """Run all scenarios of the campaign, and return the verdict of the invocation.

    Raises JournalUnwritable if the invocation log cannot be written. The runs that are on disk by then can still be evaluated.
    """
    log = InvocationLog(campaign.out)
    started = _build_start_line(campaign, clock)
    verdicts: list[Verdict] = []
    reason = ""
    try:
        log.append(started)
        for scenario in campaign.scenarios:
            reason = _run_scenario(campaign, scenario, log, clock, verdicts)
            if reason:
                break
        log.append(InvocationEnded(reason=reason))
    finally:
        log.close()
    return build_invocation_verdict(started.invocation, started.scenarios, verdicts, subject=campaign.subject)


def _build_start_line(campaign: Campaign, clock: Clock) -> InvocationStarted:
    """Build the first line of the invocation log, which lists the scenarios that are expected to run."""
    return InvocationStarted(
        invocation=ulid(clock),
        tool=__version__,
        file=campaign.file,
        file_digest=campaign.file_digest,
        environment=campaign.environment.name,
        seed=campaign.seed,
        subject=campaign.subject,
        selection=campaign.selection,
        options=campaign.options,
        built_from=campaign.built_from,
        ci_run=campaign.ci_run,
        directory=campaign.directory,
        **structs.asdict(campaign.tested),
        repeat=campaign.repeat,
        spread=campaign.spread,
        out=str(campaign.out),
        environment_file=campaign.environment_file,
        scenarios=tuple(
            AnnouncedScenario(
                id=scenario.id,
                title=scenario.title,
                repeats=scenario.repeats,
                severity=scenario.severity,
                owner=scenario.owner,
                modules=scenario.modules,
                tags=scenario.tags,
                was=campaign.previous_ids.get(scenario.id, ""),
                sought=campaign.search is not None,
            )
            for scenario in campaign.scenarios
        ),
        wall_ns=clock.wall_ns(),
        environment_class=campaign.environment_class,
        lease=campaign.lease,
        fencing=campaign.fencing,
    )


def _run_scenario(campaign: Campaign, scenario: Scenario, log: InvocationLog, clock: Clock, verdicts: list[Verdict]) -> str:
    """Repeat one scenario until its verdict is decided, and append the verdict of each run to ``verdicts``.

    Returns the reason why the campaign must stop, or an empty string.
    """
    scenario_verdicts: list[Verdict] = []
    start_ns = clock.monotonic_ns()
    run_seed, is_retry = campaign.seed, False
    for number in itertools.count(1):
        if reason := campaign.stop_reason():
            return reason
        seed, moment = run_seed, campaign.moment
        if campaign.search is not None:
            seed = campaign.seed
            moment = campaign.search.next_offset(scenario.spread, scenario_verdicts, elapsed_ns=clock.monotonic_ns() - start_ns)
            if moment is None:
                return ""
        run = _announce_run(campaign, scenario, number, log, clock)
        try:
            plan = make_plan(scenario, campaign.environment, campaign.capabilities, seed=seed, moment=moment)
            campaign.listener.on_run_started(scenario, number, is_retry=is_retry)
            campaign.execute(plan, run)
        except (CannotRun, EnvironmentDirty, JournalUnwritable) as error:
            _record_rejection(campaign, scenario, log, run, error, verdicts)
            return "" if isinstance(error, CannotRun) else error.message
        record = read_record(run.folder)
        verdict = judge(record)
        write_verdict(run.folder, verdict)
        log.append(RunEnded(scenario=scenario.id, number=number, outcome=verdict.outcome, edited=campaign.find_edits()))
        campaign.listener.on_verdict(verdict)
        verdicts.append(verdict)
        scenario_verdicts.append(verdict)
        if reason := _find_stop_reason(record, verdict) or _run_control(campaign, plan, run, clock):
            return reason
        if campaign.search is None:
            known = campaign.known_failures(scenario.id) if any(one.verdict != "pass" for one in scenario_verdicts) else ()
            blocking = [without_objectives(one, known) for one in scenario_verdicts]
            following = choose_next_run(scenario.repeats, blocking, retries=_count_retries(campaign, scenario))
            if campaign.once or following == "stop":
                return ""
            is_retry = following == "retry"
            run_seed += not is_retry
    return ""


def _count_retries(campaign: Campaign, scenario: Scenario) -> int:
    """Return how many undecided runs may be replaced. By default, a running system gets no more faults than were asked for."""
    if campaign.retries is not None:
        return campaign.retries
    return DEFAULT_RETRIES if campaign.deploys else min(DEFAULT_RETRIES, scenario.repeats.up_to - 1)


def _run_control(campaign: Campaign, plan: Plan, run: RunRequest, clock: Clock) -> str:
    """Repeat a run without its faults, if the campaign has control runs.

    Returns the reason why the campaign must stop, or an empty string. A control run is not announced in the invocation log, so
    it does not count towards any verdict.
    """
    if not campaign.control or plan.quiet:
        return ""
    if reason := campaign.stop_reason():
        return reason
    control = RunRequest(run=ulid(clock), folder=control_folder(run.folder), repeat=run.repeat, subject=run.subject)
    try:
        campaign.execute(without_faults(plan), control)
    except (CannotRun, EnvironmentDirty, JournalUnwritable) as error:
        return "" if isinstance(error, CannotRun) else error.message
    record = read_record(control.folder)
    verdict = judge(record)
    write_verdict(control.folder, verdict)
    campaign.listener.on_verdict(verdict)
    return _find_stop_reason(record, verdict)


def control_folder(run: Path) -> Path:
    """Return the directory of the control run (a repeat without faults) that belongs to the run in this directory.

    It is a sibling with a number that no ordinary run has, so that every version of meshkit-chaos copies it along with the
    runs.
    """
    return run.with_name(str(_CONTROL_NUMBER_OFFSET + int(run.name)))


def _announce_run(campaign: Campaign, scenario: Scenario, number: int, log: InvocationLog, clock: Clock) -> RunRequest:
    """Choose the id and directory of the next run, and write them to the invocation log."""
    relative = f"{RUNS}/{scenario.id}/{number:03d}"
    run = RunRequest(run=ulid(clock), folder=campaign.out / relative, repeat=number, subject=campaign.subject)
    log.append(RunAnnounced(scenario=scenario.id, number=number, run=run.run, folder=relative))
    return run


def _record_rejection(
    campaign: Campaign, scenario: Scenario, log: InvocationLog, run: RunRequest, error: ChaosError, verdicts: list[Verdict]
) -> None:
    """Report that a scenario could not run to the listener and the log, and append a not-run verdict."""
    campaign.listener.on_rejected(scenario, error.with_hint)
    verdicts.append(not_run_verdict(scenario, run=run.run, reason=error.message, subject=campaign.subject))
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


def write_verdict(folder: Path, verdict: Verdict) -> None:
    """Write a run's ``verdict.json``.

    Write errors such as a full disk are ignored, because the verdict can always be derived again.
    """
    with contextlib.suppress(OSError):
        write_derived(folder / VERDICT, encode_pretty(verdict))


def write_derived(path: Path, data: bytes) -> None:
    """Atomically write a file that is derived from the records, such as a verdict or report.

    The results directory may come from another machine, so symbolic links at the destination are not followed.
    """
    temporary = path.with_name(f".{path.name}.new")
    try:
        temporary.unlink(missing_ok=True)
        with temporary.open("xb") as file:
            file.write(data)
        temporary.replace(path)
    except OSError:
        with contextlib.suppress(OSError):
            temporary.unlink(missing_ok=True)
        raise
