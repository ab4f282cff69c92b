"""One invocation of ``run``: select the scenarios, open the environment, run them, and write the reports."""

from __future__ import annotations

import itertools
import os
import secrets
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from meshkit_chaos.campaign.ci_run_url import ci_run_url
from meshkit_chaos.campaign.invocation_event_log import LOG
from meshkit_chaos.campaign.scenario_loop import DEFAULT_RESULTS, Campaign, CampaignListener, run_campaign
from meshkit_chaos.campaign.scenario_selection import select_scenarios, selection_filter
from meshkit_chaos.campaign.shards import Shard
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.persistent_registry import environment_folder, list_environment_ids
from meshkit_chaos.environments.shared_template_variables import merged_vars
from meshkit_chaos.errors import CannotRun, ChaosError, DocumentError, EnvironmentDirty, JournalUnwritable, UsageError
from meshkit_chaos.execution.environment_lease_holder import HeldLease
from meshkit_chaos.execution.environment_per_run import (
    DeployedRunTarget,
    RunObservers,
    RunTarget,
    SimulatedRunTarget,
    compute_environment_class,
    hide_secrets,
)
from meshkit_chaos.execution.native_builds import pin_built_binaries, validate_built_option
from meshkit_chaos.execution.persistent_environment_runs import PersistentRunTarget, attach_environment
from meshkit_chaos.execution.report_file_writer import ReportedResults, report_results
from meshkit_chaos.execution.run_progress_output import live_progress
from meshkit_chaos.execution.tested_commit import identify_tested_files
from meshkit_chaos.exit_status import note_results_directory
from meshkit_chaos.git import directory_in_repository
from meshkit_chaos.history.project_store_opener import DEFAULT_HISTORY, HISTORY_VARIABLE
from meshkit_chaos.input_files import load_scenarios_and_environment, load_scenarios_for
from meshkit_chaos.judge.verdict_and_finding_types import InvocationVerdict
from meshkit_chaos.logs import logger
from meshkit_chaos.plan import fault_steps, seed_of_night
from meshkit_chaos.plan.cordon_permission import require_cordon_permission
from meshkit_chaos.project.lookup import find_project
from meshkit_chaos.redaction.credentials import mask_positions
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.run.watchdog_heartbeat_client import FollowUpCommand
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.scenario.model import Repeats, Scenario, ScenarioFile, ScenarioFilter
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_list

ZERO_DURATION: Final = Duration(0)
MAX_SEED: Final = 2**63 - 1
MAX_REPEAT: Final = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class TargetOptions:
    """The scenario file and the environment to run in, as the options of ``meshkit-chaos run`` describe them."""

    file: Path
    environment: str | None = None
    variables: dict[str, str] = field(default_factory=dict)
    allow_commands: bool = False
    allow_writes: bool = False
    allow_upgrade: bool = False
    allow_cordon: bool = False
    built: Path | None = None
    wait: Duration = ZERO_DURATION
    history: str = DEFAULT_HISTORY
    lease: str | None = None

    def open(self, observers: RunObservers, is_selected: ScenarioFilter | None = None) -> tuple[RunTarget, ScenarioFile]:
        """Load the scenario file, and open its environment for executing runs. The caller must close the returned target."""
        return open_run_target(
            self.file,
            self.environment,
            self.variables,
            observers,
            wait=self.wait,
            allow_commands=self.allow_commands,
            allow_writes=self.allow_writes,
            allow_upgrade=self.allow_upgrade,
            built=self.built,
            is_selected=is_selected,
        )

    def to_arguments(self) -> Iterator[str]:
        """Yield the command-line arguments that select the same environment again."""
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        environment = self.environment and portable_path(self.environment)
        for option, values in (("--env", [environment]), ("--var", variables), ("--lease", [self.lease])):
            yield from (word for value in values if value for word in (option, value))
        if self.allow_commands:
            yield "--allow-commands"
        if self.allow_writes:
            yield "--allow-writes"
        if self.allow_upgrade:
            yield "--allow-upgrade"
        if self.allow_cordon:
            yield "--allow-cordon"


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOptions:
    """Which scenarios to run, how often and when to inject, as the options of ``meshkit-chaos run`` describe them."""

    seed: int
    selection: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    shard: Shard | None = None
    repeat: int | None = None
    retries: int | None = None
    spread: Duration = ZERO_DURATION
    moment: Duration | None = None
    control: bool = False
    subject: dict[str, str] = field(default_factory=dict)
    deployed: bool | None = None
    """True if the user states that the system is the labelled commit's, and false if a CI job merely detected the label."""
    supplied: tuple[str, ...] = ()
    """The files of the test that ``--build`` took from the protected branch."""
    out: Path | None = None


def portable_path(path: str) -> str:
    """Return the path of a file below the working directory as a relative one, and any other value unchanged.

    The history groups results by these paths, and suggested commands repeat them in other checkouts.
    """
    file = Path(path)
    if not (file.is_absolute() or os.pardir in file.parts) or not file.is_file():
        return path
    try:
        return str(file.parent.resolve().relative_to(Path.cwd()) / file.name)
    except (ValueError, OSError):  # the file is elsewhere, or the working directory was deleted
        return path


@contextmanager
def run_scenarios(target: TargetOptions, options: RunOptions) -> Iterator[ReportedResults]:
    """Run the selected scenarios, write the reports, and yield the results.

    Once the first run starts, a signal only aborts the current run and skips the rest. This lasts until the block ends, so the
    caller can always print the results. Raises CannotRun if the selection is empty.
    """
    with ExitStack() as until_reported:
        with live_progress() as progress:
            run_target, scenarios = target.open(progress.build_observers(), selection_filter(options.selection, options.tags))
            with (
                closing(run_target),
                hold_environment_lease(run_target, target.history, target.lease, wait=target.wait) as lease,
            ):
                chosen = select_scenarios(scenarios.scenarios, patterns=options.selection, tags=options.tags)
                if not chosen:
                    known = ", ".join(scenario.id for scenario in scenarios.scenarios)
                    raise CannotRun(f"nothing was run: the selection matches none of {known}")
                chosen = options.shard.part(chosen) if options.shard else chosen
                require_cordon_permission(chosen, allowed=target.allow_cordon)
                run_target.authorize_commands(chosen, allow=target.allow_commands)
                hide_secrets(run_target, scenarios.scenarios)
                redactor = run_target.redactor
                recorded = replace(target, variables=redactor.variables(target.variables))
                signals = until_reported.enter_context(latch_signals())
                shard = (f"shard:{options.shard}",) if options.shard else ()
                tested, find_edits = identify_tested_files(
                    run_target,
                    scenarios.scenarios,
                    scenarios.path,
                    commit=options.subject.get("commit", ""),
                    built=target.built,
                    deployed=options.deployed,
                    supplied=options.supplied,
                )
                campaign = replace(
                    new_campaign(
                        run_target,
                        lease,
                        scenarios,
                        out=choose_results_directory(options.out),
                        seed=options.seed,
                        listener=progress,
                    ),
                    scenarios=apply_run_options(chosen, repeat=options.repeat, spread=options.spread, moment=options.moment),
                    subject={key: mask_positions(redactor.declared.text(value)) for key, value in options.subject.items()},
                    selection=(*options.selection, *(f"tag:{tag}" for tag in options.tags), *shard),
                    options=tuple(map(redactor.declared.text, recorded.to_arguments())),
                    built_from=portable_path(run_target.description.path) if target.built else "",
                    ci_run=ci_run_url(os.environ),
                    environment_file=portable_path(run_target.description.path),
                    tested=tested,
                    find_edits=find_edits,
                    control=options.control,
                    deploys=isinstance(run_target, DeployedRunTarget),
                    retries=options.retries,
                    known_failures=_read_known_failures,
                    repeat=options.repeat or 0,
                    spread=options.spread.ns,
                    moment=options.moment,
                    stop_reason=signals.stop_reason,
                )
                execute_campaign(campaign)
        yield report_results(campaign.out, secrets=run_target.redactor.declared)


def _read_known_failures(scenario: str) -> Collection[str]:
    """Return a scenario's known failures. A missing or broken policy has none, and is reported by `lint` and the gate."""
    from meshkit_chaos.gate.policy_and_override_reading import read_policy  # noqa: PLC0415  # start-up time

    try:
        return read_policy(find_project(Path()).policy_file, None).known_failures_of(scenario).keys()
    except ChaosError:
        return ()


def new_campaign(
    run_target: RunTarget, lease: HeldLease | None, file: ScenarioFile, *, out: Path, seed: int, listener: CampaignListener
) -> Campaign:
    """Return the settings (a campaign) for running every scenario of a file in an opened environment.

    If there is a ``lease`` on the environment, runs execute only while it is held.
    """
    description = run_target.description
    logger.debug(
        f"scenario file {file.path}, environment {description.path} ({description.kind}), seed {seed}, results in {out}"
    )
    return Campaign(
        out=out,
        scenarios=file.scenarios,
        environment=description,
        environment_class=compute_environment_class(description),
        capabilities=run_target.capabilities,
        seed=seed,
        subject={},
        selection=(),
        file=portable_path(file.path),
        file_digest=file.digest,
        directory=directory_in_repository(Path()),
        previous_ids=file.was,
        execute=lease.guard(run_target.execute) if lease else run_target.execute,
        lease=lease.lease.name if lease else "",
        fencing=lease.lease.token if lease else 0,
        listener=listener,
    )


@contextmanager
def hold_environment_lease(
    run_target: RunTarget, history: str, name: str | None, *, wait: Duration
) -> Iterator[HeldLease | None]:
    """Hold the lease (the lock that machines share) on an environment inside the block. Yield None if it needs none.

    The lease is ``name``, or the one that the environment requires, and is stored in the database ``history``. On exit, the
    lease records whether the environment was left broken. Raises EnvironmentBusy or EnvironmentDirty if the lease is
    unavailable, and UsageError if ``name`` differs from the required lease.
    """
    required = run_target.description.lease
    if name is not None and required and name != required:
        raise UsageError(
            f"environment {run_target.description.name} requires the lease {required}, but --lease is {name}",
            hint="remove --lease",
        )
    if not (name or required):
        yield None
        return
    from meshkit_chaos.execution.environment_lease_holder import hold_lease  # noqa: PLC0415  # the database is slow to import

    if not history.startswith("postgresql"):
        logger.warning(
            f"the lease {name or required} is stored in {history}; only jobs that use the same history will wait for this run"
        )
    with hold_lease(history, name or required, wait=wait) as lease:
        if isinstance(run_target, PersistentRunTarget):
            run_target.set_lease_release_command(
                FollowUpCommand(words=lease.build_release_command(), env={HISTORY_VARIABLE: history})
            )
        try:
            yield lease
        finally:
            lease.dirty = run_target.describe_dirty_state() if isinstance(run_target, PersistentRunTarget) else ""


def execute_campaign(campaign: Campaign) -> InvocationVerdict | None:
    """Execute the runs of all scenarios in a campaign (one ``run`` command), and return the overall verdict.

    Return None if it ended early because its log became unwritable. The runs that are already on disk can then still be
    evaluated.
    """
    note_results_directory(campaign.out)
    try:
        return run_campaign(campaign, SystemClock())
    except JournalUnwritable as error:
        if not (campaign.out / LOG).exists():
            raise
        logger.error(f"error: {error.message}\nhint: {error.hint}")
        return None


def open_run_target(
    file: Path,
    environment: str | None,
    variables: dict[str, str],
    observers: RunObservers,
    *,
    wait: Duration,
    allow_commands: bool = False,
    allow_writes: bool = False,
    allow_upgrade: bool = False,
    built: Path | None = None,
    is_selected: ScenarioFilter | None = None,
) -> tuple[RunTarget, ScenarioFile]:
    """Load the scenario file, and open the environment that its scenarios run in.

    ``environment`` is an environment file (simulated, deployed for each run, or attached) or the id of a running environment.
    By default, the environment that the scenario file names is used.
    """
    if environment is not None and not Path(environment).is_file() and not {os.sep, "."} & set(environment):
        if not environment_folder(environment).exists():
            hint = (
                "pass an environment file, or start one with `meshkit-chaos env up FILE`; running environments: "
                f"{', '.join(list_environment_ids()) or 'none'}"
            )
            raise UsageError(f"environment '{environment}' not found", hint=hint)
        if built is not None:
            hint = f"pass --built to the `env up` command that starts {environment}"
            raise UsageError("--built cannot change the binaries of an environment that is already running", hint=hint)
        run_target = PersistentRunTarget(
            environment, observers, wait=wait, allow_writes=allow_writes, allow_upgrade=allow_upgrade
        )
        try:
            _require_same_variables(environment, run_target.description, variables)
            return run_target, load_scenarios_for(file, run_target.description, is_selected)
        except (DocumentError, UsageError):
            run_target.close()
            raise
    scenarios, description, _ = load_scenarios_and_environment(file, Path(environment) if environment else None, is_selected)
    validate_built_option(description, built)
    if is_virtual(description):
        return SimulatedRunTarget(description, variables, observers), scenarios
    if not is_deployed(description):
        state = attach_environment(description, variables, allow_commands=allow_commands, wait=wait)
        return PersistentRunTarget(
            state.id, observers, wait=wait, allow_writes=allow_writes, allow_upgrade=allow_upgrade
        ), scenarios
    build_error = None
    try:
        description = pin_built_binaries(description, built)
    except CannotRun as error:  # recorded as the result of every scenario, so that the reports show it
        build_error = error
    return DeployedRunTarget(description, variables, observers, deploy_error=build_error), scenarios


def _require_same_variables(environment_id: str, description: EnvironmentDescription, variables: dict[str, str]) -> None:
    """Raise UsageError if a variable differs from the value with which a running environment was started."""
    for name, value in merged_vars(description, variables).items():
        if value != description.vars[name]:
            raise UsageError(
                f"the variable {name} cannot be changed, because the environment {environment_id} is already running",
                hint=f"set {name} when you start the environment, or pass the environment's file instead of its id",
            )


def apply_run_options(
    scenarios: Sequence[Scenario], *, repeat: int | None, spread: Duration, moment: Duration | None
) -> tuple[Scenario, ...]:
    """Return the scenarios with the command-line options for repeats and injection timing applied.

    ``spread`` is the default window of possible injection times. ``moment`` is a fixed delay before the first fault, and is
    only validated. A warning is logged if all repeats of a scenario would unintentionally inject at the same time.
    """
    adjusted = tuple(with_default_spread(with_repeats(scenario, repeat), spread) for scenario in scenarios)
    _validate_offset(adjusted, moment)
    fixed_offset = [one.id for one in adjusted if not one.spread.ns and any(fault_steps(one.steps))]
    if (repeat or 1) > 1 and moment is None and fixed_offset:
        logger.warning(
            f"{format_list(fixed_offset)}: all {repeat} runs inject at the same point in your system's periodic cycles; add "
            "--spread 10s "
            "to vary the offset"
        )
    return adjusted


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


def with_repeats(scenario: Scenario, times: int | None) -> Scenario:
    """Return the scenario set to run up to ``times`` times and fail at the first failure, or unchanged for None."""
    import msgspec  # noqa: PLC0415  # start-up time

    return scenario if times is None else msgspec.structs.replace(scenario, repeats=Repeats(up_to=times, fail_at=1))


def choose_seed(seed: int | None, night: int | None) -> int:
    """Return the random seed for a run: ``seed``, one derived from the nightly run's number ``night``, or a new one.

    Raises UsageError if both ``seed`` and ``night`` are given.
    """
    if night is None:
        return secrets.randbelow(10**6) if seed is None else seed
    if seed is not None:
        raise UsageError("--seed and --night cannot be used together, because both set the seed", hint="remove one of them")
    return seed_of_night(night)


def with_default_spread(scenario: Scenario, spread: Duration) -> Scenario:
    """Return the scenario with ``spread`` as its window of possible injection times, unless it defines its own."""
    import msgspec  # noqa: PLC0415  # start-up time

    return scenario if scenario.spread > ZERO_DURATION else msgspec.structs.replace(scenario, spread=spread)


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
    from meshkit_chaos.execution.crashed_run_cleanup import needs_recovery  # noqa: PLC0415  # only needed for a non-empty directory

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
