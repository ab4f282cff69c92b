"""Runs a calibration under the environment's lease: one ordinary run for each outage.

The runs are recorded below ``runs/``, where ``recover`` finds them. No invocation log is written, so ``history import`` rejects
the folder and a calibration can never count as a scenario's result.
"""

from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from meshkit_chaos.base.clock import Clock, SystemClock, ulid
from meshkit_chaos.base.errors import CannotRun, UsageError
from meshkit_chaos.base.exit_status import note_results_directory
from meshkit_chaos.plan import Capabilities, Plan, make_plan
from meshkit_chaos.plan.feasibility import find_plan_rejections
from meshkit_chaos.run.calibration.outages import OUTAGES, Outage, build_outage_scenario, default_hold
from meshkit_chaos.run.calibration.reactions import evaluate_reaction
from meshkit_chaos.run.calibration.results import BLIND, CalibrationResult, OutageResult
from meshkit_chaos.run.campaign import execute_run
from meshkit_chaos.run.execute import choose_results_directory
from meshkit_chaos.run.progress import live_progress
from meshkit_chaos.run.request import TargetOptions
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.run.targets.opening import hold_environment_lease, open_run_target
from meshkit_chaos.run.targets.per_run import RunTarget, ScheduledRun, hide_secrets
from meshkit_chaos.run.targets.persistent import PersistentRunTarget
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario, ScenarioFile
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.invocation_log import RUNS
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record, fault_windows
from meshkit_chaos.verdict.validity.aborts import judge_outcome
from meshkit_chaos.verdict.validity.checks import judge_fault_effects, judge_not_run, judge_record_integrity
from meshkit_chaos.verdict.validity.environment import complete_teardown_evidence, determine_environment_state


@dataclass(frozen=True, slots=True, kw_only=True)
class Calibration:
    """The settings of a calibration, which takes all members down to check that each indicator detects the outage.

    ``file`` must have at least one indicator. ``hold`` is the length of each outage; None derives it from the indicators.
    """

    file: ScenarioFile
    environment: EnvironmentDescription
    capabilities: Capabilities
    outages: tuple[Outage, ...] = OUTAGES
    hold: Duration | None = None

    @property
    def outage_length(self) -> Duration:
        """The length of each outage: ``hold``, or a default derived from the indicators."""
        return self.hold or default_hold(self.file, self.environment)

    @property
    def scenarios(self) -> dict[Outage, Scenario]:
        """The scenario to run for each kind of outage."""
        return {
            outage: build_outage_scenario(outage, self.file, self.environment, hold=self.outage_length)
            for outage in self.outages
        }


def calibrate(
    calibration: Calibration,
    *,
    out: Path,
    execute: Callable[[Plan, ScheduledRun], None],
    clock: Clock,
    stopped: Callable[[], str] = lambda: "",
) -> CalibrationResult:
    """Take all members down in each way that the environment supports, and report which indicators detect the outage.

    ``stopped`` returns the reason to start no further run, if any. Raises EnvironmentDirty or JournalUnwritable if a run cannot
    start.
    """
    results: list[OutageResult] = []
    interrupted = ""
    for outage, scenario in calibration.scenarios.items():
        if reason := interrupted or stopped() or _explain_unsupported(calibration, scenario):
            results.append(OutageResult(outage=outage, problem=reason))
            continue
        run = ScheduledRun(run=ulid(clock), folder=out / RUNS / scenario.id / "001", repeat=1, subject={})
        try:
            execute(make_plan(scenario, calibration.environment, calibration.capabilities, seed=0), run)
        except CannotRun as error:
            results.append(OutageResult(outage=outage, problem=error.with_hint))
            continue
        record = read_record(run.folder)
        results.append(replace(_evaluate_outage(outage, record, calibration.file), record=str(run.folder)))
        if results[-1].dirty:
            interrupted = "the environment was left dirty"
        elif (signal := record.first(ev.SignalReceived)) is not None:
            interrupted = f"{signal[1].signal} received"
    return _combine_results(calibration, results)


def _explain_unsupported(calibration: Calibration, scenario: Scenario) -> str:
    """Return why the environment cannot run an outage scenario; empty if it can."""
    reasons = find_plan_rejections(scenario, calibration.environment, calibration.capabilities)
    return "; ".join(f"{rejection.reason} ({rejection.hint})" if rejection.hint else rejection.reason for rejection in reasons)


def _evaluate_outage(outage: Outage, record: Record, file: ScenarioFile) -> OutageResult:
    """Build the result of one outage from its record: each indicator's reaction, and the state of the environment."""
    state, reason, _ = determine_environment_state(record)
    restored = state in ("clean", "untouched")
    # Many clusters need an operator to start again after losing every member. That is harmless once they are torn down.
    result = OutageResult(
        outage=outage, rollback_problem="" if restored else reason, dirty=not (restored or complete_teardown_evidence(record))
    )
    if problem := _explain_incomplete_outage(record):
        return replace(result, problem=problem)
    (window,) = fault_windows(record)
    reactions = (
        evaluate_reaction(record, indicator, window, good_when_down=indicator.name in file.good_when_down)
        for indicator in file.indicators
    )
    return replace(result, reactions=tuple(reactions))


def _explain_incomplete_outage(record: Record) -> str:
    """Return why a calibration run's record does not show every member down for the whole outage; empty if it does."""
    if (never_started := judge_not_run(record)) is not None:
        return never_started.sentence
    for finding in (judge_record_integrity(record), *judge_fault_effects(record)):
        if finding.verdict == "invalid":
            return f"{finding.sentence} ({finding.hint})" if finding.hint else finding.sentence
    windows, aborted = fault_windows(record), record.first(ev.AbortDecided)
    reverted_at = windows[0].revert_intended if windows else None
    if reverted_at is None or record.crashed or (aborted is not None and aborted[0].t <= reverted_at):
        return judge_outcome(record).sentence
    return ""


def _combine_results(calibration: Calibration, results: Sequence[OutageResult]) -> CalibrationResult:
    """Combine the outages' results into a verdict, which is a failure if any indicator missed an outage."""
    reactions = [reaction for result in results for reaction in result.reactions]
    blind = tuple(dict.fromkeys(reaction.indicator for reaction in reactions if reaction.result in BLIND))
    undecided = any(result.problem for result in results) or any(reaction.result == "inconclusive" for reaction in reactions)
    return CalibrationResult(
        verdict="fail" if blind else "inconclusive" if undecided else "pass",
        blind=blind,
        file=calibration.file.path,
        environment=calibration.environment.name,
        hold_ms=calibration.outage_length.ns // 10**6,
        outages=tuple(results),
    )


def run_calibration(
    target: TargetOptions, *, only: Outage | None, hold: Duration | None, out: Path | None, allow_outage: bool
) -> tuple[CalibrationResult, Path]:
    """Take down all members on purpose, to check which indicators (SLIs) detect a total outage.

    The members are frozen and killed, or ``only`` one of the two, for the duration ``hold``. Return the result, and the
    directory in which the runs are recorded.
    """
    with live_progress() as progress:
        run_target, scenarios = open_run_target(target, progress.build_observers())
        with closing(run_target):
            _require_outage_consent(run_target, allow_outage=allow_outage)
            calibration = Calibration(
                file=scenarios,
                environment=run_target.description,
                capabilities=run_target.capabilities,
                outages=(only,) if only else OUTAGES,
                hold=hold,
            )
            run_target.authorize_commands(tuple(calibration.scenarios.values()), allow=target.allow.commands)
            hide_secrets(run_target, scenarios.scenarios)
            with (
                hold_environment_lease(run_target, target.locking) as lease,
                latch_signals() as signals,
            ):
                folder = choose_results_directory(out, parent=Path("chaos-calibration"))
                note_results_directory(folder)
                execute = partial(execute_run, run_target, lease)
                return calibrate(
                    calibration, out=folder, execute=execute, clock=SystemClock(), stopped=signals.stop_reason
                ), folder


def _require_outage_consent(run_target: RunTarget, *, allow_outage: bool) -> None:
    """Raise UsageError if the environment was already running and ``--allow-outage`` was not given.

    Calibration takes down all members at once, so it needs consent on an environment that it did not deploy.
    """
    if isinstance(run_target, PersistentRunTarget) and not allow_outage:
        raise UsageError(
            f"calibrate would take down all {len(run_target.capabilities.members)} members of {run_target.description.name} "
            "at the same "
            "time, and that environment was not deployed by this command",
            hint="add --allow-outage if an outage there is acceptable, or choose a disposable environment with --env FILE",
        )
