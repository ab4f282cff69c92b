"""Run a calibration on a real environment, under its lease."""

from __future__ import annotations

from contextlib import closing
from functools import partial
from pathlib import Path

from meshkit_chaos.campaign.scenario_loop import execute_run
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import UsageError
from meshkit_chaos.execution.environment_per_run import RunTarget, hide_secrets
from meshkit_chaos.execution.persistent_environment_runs import PersistentRunTarget
from meshkit_chaos.execution.run_command_orchestration import choose_results_directory
from meshkit_chaos.execution.run_progress_output import live_progress
from meshkit_chaos.execution.run_request import TargetOptions
from meshkit_chaos.execution.target_opening import hold_environment_lease, open_run_target
from meshkit_chaos.exit_status import note_results_directory
from meshkit_chaos.indicator_calibration.outage_scenarios import OUTAGES, Outage
from meshkit_chaos.indicator_calibration.results import CalibrationResult
from meshkit_chaos.indicator_calibration.runner import Calibration, calibrate
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.slo import Duration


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
