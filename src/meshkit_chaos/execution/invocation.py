"""One invocation of ``run``: select the scenarios, open the environment, run them, and write the reports."""

from __future__ import annotations

import itertools
import os
import secrets
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from meshkit_chaos.campaign.campaign import Campaign, Listener, run_campaign
from meshkit_chaos.campaign.ci_run import ci_run_url
from meshkit_chaos.campaign.invocation_log import LOG
from meshkit_chaos.campaign.scenario_selection import select
from meshkit_chaos.campaign.shards import Shard
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.registry import environment_folder, list_environment_ids
from meshkit_chaos.errors import CannotRun, DocumentError, EnvironmentDirty, JournalUnwritable, UsageError
from meshkit_chaos.execution.leases import HeldLease
from meshkit_chaos.execution.native_builds import as_built, refuse_undeployed
from meshkit_chaos.execution.persistent_run_target import StandingPlace, attach
from meshkit_chaos.execution.progress import live_progress
from meshkit_chaos.execution.reports import ReportedResults, report_results
from meshkit_chaos.execution.run_targets import DeployedPlace, RunTarget, SimulatedPlace, Talk, environment_class
from meshkit_chaos.exit_status import note_results_directory
from meshkit_chaos.history.project_history import HISTORY_VARIABLE, PLACE
from meshkit_chaos.input_files import load_both, load_scenarios_for
from meshkit_chaos.judge.verdict import InvocationVerdict
from meshkit_chaos.logs import add_redactor, logger
from meshkit_chaos.plan import fault_steps, seed_of_night
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.run.watchdog import FollowUpCommand
from meshkit_chaos.scenario.kinds.registry import is_deployed, is_virtual
from meshkit_chaos.scenario.model import Repeats, Scenario, ScenarioFile
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_list

NO_TIME: Final = Duration(0)
MAX_SEED: Final = 2**63 - 1
MAX_REPEAT: Final = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class TargetOptions:
    """The scenario file and the environment to run in, as the options of ``meshkit-chaos run`` describe them."""

    file: Path
    environment: str | None = None
    variables: dict[str, str] = field(default_factory=dict)
    allow_commands: bool = False
    built: Path | None = None
    wait: Duration = NO_TIME
    history: str = PLACE
    lease: str | None = None

    def open(self, talk: Talk) -> tuple[RunTarget, ScenarioFile]:
        """Load the scenario file and open its environment as a run target. The caller must close the target."""
        return open_place(
            self.file, self.environment, self.variables, talk, wait=self.wait, allow=self.allow_commands, built=self.built
        )

    def arguments(self) -> Iterator[str]:
        """Yield the command-line arguments that select the same environment again."""
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        for option, values in (("--env", [self.environment]), ("--var", variables), ("--lease", [self.lease])):
            yield from (word for value in values if value for word in (option, value))
        if self.allow_commands:
            yield "--allow-commands"


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOptions:
    """Which scenarios to run, how often and when to inject, as the options of ``meshkit-chaos run`` describe them."""

    seed: int
    selection: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    shard: Shard | None = None
    repeat: int | None = None
    spread: Duration = NO_TIME
    moment: Duration | None = None
    control: bool = False
    subject: dict[str, str] = field(default_factory=dict)
    out: Path | None = None


@contextmanager
def run_scenarios(target: TargetOptions, options: RunOptions) -> Iterator[ReportedResults]:
    """Run the selected scenarios, write the reports, and yield the results.

    Once the first run starts, a signal only aborts the current run and skips the rest. This lasts until the block ends, so the
    caller can always print the results. Raises CannotRun if the selection is empty.
    """
    with ExitStack() as until_reported:
        with live_progress() as progress:
            place, scenarios = target.open(progress.talk())
            with closing(place), lease_for(place, target.history, target.lease, wait=target.wait) as lease:
                chosen = select(scenarios.scenarios, patterns=options.selection, tags=options.tags)
                if not chosen:
                    known = ", ".join(scenario.id for scenario in scenarios.scenarios)
                    raise CannotRun(f"nothing was run: the selection matches none of {known}")
                chosen = options.shard.part(chosen) if options.shard else chosen
                place.permit(chosen, allow=target.allow_commands)
                hide = place.redactor.text
                add_redactor(hide)
                signals = until_reported.enter_context(latch_signals())
                shard = (f"shard:{options.shard}",) if options.shard else ()
                campaign = replace(
                    new_campaign(place, lease, scenarios, out=fresh_folder(options.out), seed=options.seed, listener=progress),
                    scenarios=as_asked(chosen, repeat=options.repeat, spread=options.spread, moment=options.moment),
                    subject={key: hide(value) for key, value in options.subject.items()},
                    selection=(*options.selection, *(f"tag:{tag}" for tag in options.tags), *shard),
                    options=tuple(map(hide, target.arguments())),
                    built_from=place.description.path if target.built else "",
                    ci_run=ci_run_url(os.environ),
                    control=options.control,
                    moment=options.moment,
                    stopped=signals.stop_reason,
                )
                carry_out(campaign)
        yield report_results(campaign.out, redactor=place.redactor)


def new_campaign(
    place: RunTarget, lease: HeldLease | None, file: ScenarioFile, *, out: Path, seed: int, listener: Listener
) -> Campaign:
    """Return a campaign that runs every scenario of the file on the target, under the lease if there is one."""
    description = place.description
    logger.debug(
        f"scenario file {file.path}, environment {description.path} ({description.kind}), seed {seed}, results in {out}"
    )
    return Campaign(
        out=out,
        scenarios=file.scenarios,
        environment=description,
        environment_class=environment_class(description),
        capabilities=place.capabilities,
        seed=seed,
        subject={},
        selection=(),
        file=file.path,
        file_digest=file.digest,
        was=file.was,
        execute=lease.guarded(place.execute) if lease else place.execute,
        lease=lease.lease.name if lease else "",
        fencing=lease.lease.token if lease else 0,
        listener=listener,
    )


@contextmanager
def lease_for(place: RunTarget, history: str, name: str | None, *, wait: Duration) -> Iterator[HeldLease | None]:
    """Hold the lease ``name``, or the lease that the environment requires, inside the block. Yield None without one.

    On exit, the lease records whether the environment is dirty. Raises EnvironmentBusy or EnvironmentDirty if the lease is
    unavailable, and UsageError if ``name`` differs from the required lease.
    """
    demanded = place.description.lease
    if name is not None and demanded and name != demanded:
        raise UsageError(
            f"environment {place.description.name} requires the lease {demanded}, but --lease is {name}", hint="remove --lease"
        )
    if not (name or demanded):
        yield None
        return
    from meshkit_chaos.execution.leases import holding  # noqa: PLC0415  # the database is slow to import

    if not history.startswith("postgresql"):
        logger.warning(
            f"the lease {name or demanded} is stored in {history}; only jobs that use the same history will wait for this run"
        )
    with holding(history, name or demanded, wait=wait) as lease:
        if isinstance(place, StandingPlace):
            place.held_under(FollowUpCommand(words=lease.given_back_by(), env={HISTORY_VARIABLE: history}))
        try:
            yield lease
        finally:
            lease.dirty = place.left() if isinstance(place, StandingPlace) else ""


def carry_out(campaign: Campaign) -> InvocationVerdict | None:
    """Run a campaign and return its verdict, or None if it ended early because its log became unwritable.

    In that case, the runs that are already on disk can still be evaluated.
    """
    note_results_directory(campaign.out)
    try:
        return run_campaign(campaign, SystemClock())
    except JournalUnwritable as error:
        if not (campaign.out / LOG).exists():
            raise
        logger.error(f"error: {error.message}\nhint: {error.hint}")
        return None


def open_place(
    file: Path,
    environment: str | None,
    given: dict[str, str],
    talk: Talk,
    *,
    wait: Duration,
    allow: bool = False,
    built: Path | None = None,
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
        place = StandingPlace(environment, talk, wait=wait)
        try:
            return place, load_scenarios_for(file, place.description)
        except DocumentError:
            place.close()
            raise
    scenarios, described, _ = load_both(file, Path(environment) if environment else None)
    refuse_undeployed(described, built)
    if is_virtual(described):
        return SimulatedPlace(described, given, talk), scenarios
    if not is_deployed(described):
        state = attach(described, given, environment_id=described.name, allow=allow, wait=wait)
        return StandingPlace(state.id, talk, wait=wait), scenarios
    refusal = None
    try:
        described = as_built(described, built)
    except CannotRun as error:  # recorded as the result of every scenario, so that the reports show it
        refusal = error
    return DeployedPlace(described, given, talk, refusal=refusal), scenarios


def as_asked(
    chosen: Sequence[Scenario], *, repeat: int | None, spread: Duration, moment: Duration | None
) -> tuple[Scenario, ...]:
    """Return the scenarios with the ``--repeat`` and ``--spread`` options applied, and validate ``--moment``.

    Log a warning if all repeats of a scenario would unintentionally inject at the same offset.
    """
    asked = tuple(spread_over(repeated(scenario, repeat), spread) for scenario in chosen)
    _refuse_outside(asked, moment)
    same = [one.id for one in asked if not one.spread.ns and any(fault_steps(one.steps))]
    if (repeat or 1) > 1 and moment is None and same:
        logger.warning(
            f"{format_list(same)}: all {repeat} runs inject at the same point in your system's periodic cycles; add "
            "--spread 10s "
            "to vary the offset"
        )
    return asked


def _refuse_outside(scenarios: Sequence[Scenario], moment: Duration | None) -> None:
    """Raise UsageError if an injection offset is given for a scenario that has no fault or a shorter injection window."""
    if moment is None:
        return
    for one in scenarios:
        if not any(fault_steps(one.steps)):
            raise UsageError(f"--moment delays the first fault, but the scenario {one.id} has no fault", hint="remove --moment")
        if one.spread.ns and moment > one.spread:
            hint = f"choose an earlier offset, or widen the window with --spread {moment}"
            raise UsageError(
                f"{one.id} injects within {one.spread} after the baseline, and {moment} is outside that window", hint=hint
            )


def repeated(scenario: Scenario, times: int | None) -> Scenario:
    """Return the scenario set to run up to ``times`` times and fail at the first failure, or unchanged for None."""
    import msgspec  # noqa: PLC0415  # start-up time

    return scenario if times is None else msgspec.structs.replace(scenario, repeats=Repeats(up_to=times, fail_at=1))


def chosen_seed(seed: int | None, night: int | None) -> int:
    """Return the given seed, the seed derived from the nightly run's number, or a random seed.

    Raises UsageError if both ``seed`` and ``night`` are given.
    """
    if night is None:
        return secrets.randbelow(10**6) if seed is None else seed
    if seed is not None:
        raise UsageError("--seed and --night cannot be used together, because both set the seed", hint="remove one of them")
    return seed_of_night(night)


def spread_over(scenario: Scenario, spread: Duration) -> Scenario:
    """Return the scenario with ``spread`` as its injection window, unless it defines a window of its own."""
    import msgspec  # noqa: PLC0415  # start-up time

    return scenario if scenario.spread > NO_TIME else msgspec.structs.replace(scenario, spread=spread)


def fresh_folder(out: Path | None, *, parent: Path = Path("chaos-results")) -> Path:
    """Return the directory for results: ``out``, or by default a new timestamped directory in ``parent``.

    Raises UsageError if ``out`` is not empty, and EnvironmentDirty if a run in it has not been rolled back.
    """
    if out is None:
        return _folder_of_its_own(parent / time.strftime("%Y%m%d-%H%M%S"))
    folder = out
    if folder.exists() and not folder.is_dir():
        raise UsageError(f"{folder} is not a directory", hint="choose a new or empty directory with --out")
    if not folder.exists() or not any(folder.iterdir()):
        return folder
    from meshkit_chaos.execution.recovery import runs_to_recover  # noqa: PLC0415  # only needed for a non-empty directory

    if runs_to_recover(folder):
        raise EnvironmentDirty(f"a run in {folder} crashed and was never rolled back", hint=f"meshkit-chaos recover {folder}")
    raise UsageError(
        f"{folder} is not empty", hint="choose another directory with --out; existing results are never overwritten"
    )


def _folder_of_its_own(folder: Path) -> Path:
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
