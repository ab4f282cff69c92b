"""Run scenarios on an environment that is already up, and register environments that are managed elsewhere.

Only one invocation holds the environment at a time. A dirty environment is rejected, and each run's faults are rolled back.
"""

import asyncio
import contextlib
import os
from collections.abc import Sequence
from pathlib import Path

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.base.errors import (
    CannotRun,
    ChaosError,
    EnvironmentBusy,
    EnvironmentDirty,
    JournalDamaged,
    JournalUnwritable,
)
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments import state as env_state
from meshkit_chaos.environments.commands.allowlist import NO_COMMANDS, Allowlist, environment_commands, scenario_commands
from meshkit_chaos.environments.kinds.driver import (
    EnvironmentRequest,
    StandingEnvironment,
    load_driver,
    require_supported_faults,
)
from meshkit_chaos.environments.kinds.reopen import open_environment
from meshkit_chaos.environments.needs import require_linux
from meshkit_chaos.environments.network.http_clients import require_usable_certificates
from meshkit_chaos.environments.protocol import MustBeClaimed
from meshkit_chaos.environments.registry import environment_folder, list_environment_ids
from meshkit_chaos.environments.state import EnvironmentState, OpenRun, Quarantine
from meshkit_chaos.plan import Plan
from meshkit_chaos.plan.permissions import MODEST_RATE, find_heavy_loads, find_writers, reject_data_destruction
from meshkit_chaos.plan.upgrades import require_upgrade_permission
from meshkit_chaos.run.engine.single_run import run_once
from meshkit_chaos.run.rollback.after_crash import (
    describe_leftovers,
    is_cleaned_up,
    mark_recovered,
    read_events,
    touched_nothing,
)
from meshkit_chaos.run.rollback.versions import format_recover_command
from meshkit_chaos.run.rollback.watchdog_client import NO_FOLLOW_UP, FollowUpCommand
from meshkit_chaos.run.targets.identity import (
    choose_environment_id,
    have_common_members,
    identify_system,
    lock_registry,
    registered_system,
    update_origin,
)
from meshkit_chaos.run.targets.lease import retry_while_busy
from meshkit_chaos.run.targets.per_run import (
    RunObservers,
    ScheduledRun,
    build_run_setup,
    grant_commands,
    prepare_redactor,
)
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration


class PersistentRunTarget:
    """An executor of scenario runs on an environment that is already up and outlives the runs.

    Faults are rolled back, and nothing is torn down.
    """

    def __init__(
        self,
        environment_id: str,
        observers: RunObservers,
        *,
        wait: Duration,
        allow_writes: bool = False,
        allow_load: bool = False,
        allow_upgrade: bool = False,
    ) -> None:
        """Lock the running environment, waiting up to ``wait`` for it. Raises EnvironmentDirty if it needs recovery."""
        self._id = environment_id
        self._folder = environment_folder(environment_id)
        self._observers = observers
        self._wait = wait
        self._allow_writes, self._allow_load, self._allow_upgrade = allow_writes, allow_load, allow_upgrade
        self._allowed_commands: Allowlist = NO_COMMANDS
        self._watchdog_cleanup = NO_FOLLOW_UP
        self._lease = _lock_environment(self._folder, wait)  # lock first, or another process could stop or redeploy it
        try:
            environment = self._load_environment()
            _require_clean(self._folder, environment_id)
            _require_clean_aliases(environment_id)
            self.origin = update_origin(self._folder)
        except ChaosError:
            self.close()
            raise
        self.environment = environment
        self.description = environment.state.description
        self.capabilities = environment.capabilities()
        self.redactor = environment.secrets.redactor

    def _load_environment(self) -> StandingEnvironment:
        """Load and validate the environment's current state, leaving no connection open.

        Raises CannotRun or EnvironmentProblem if the environment is not usable.
        """
        environment = open_environment(self._folder)
        if environment is None:
            raise CannotRun(f"environment {self._id} is not up", hint=f"`meshkit-chaos env up FILE --name {self._id}`")
        asyncio.run(environment.close())
        if not environment.same_boot:
            raise CannotRun(
                f"environment {self._id} was started before the machine rebooted",
                hint="remove it with `meshkit-chaos env down`",
            )
        environment.secrets.require_all()
        require_usable_certificates(environment.state.description.tls, Path(environment.state.description.path).parent)
        return environment

    def authorize_commands(self, scenarios: Sequence[Scenario], *, allow: bool) -> None:
        """Permit the external commands that the scenarios define, or raise CannotRun if there are any and ``allow`` is false.

        The environment's own commands were permitted when it was registered. Also raises CannotRun if a workload or check would
        write to a system that was not deployed here, or load it heavily, unless that was allowed.
        """
        require_upgrade_permission(scenarios, self.description, allowed=self._allow_upgrade, environment_id=self._id)
        writers = find_writers(scenarios, self.description)
        if writers and not self._allow_writes and not is_deployed(self.description):
            raise CannotRun(
                f"{format_list(writers)} would write to {self._id}, which meshkit-chaos did not deploy",
                hint="add --allow-writes if the test data may stay there; a check can also overwrite your own data",
            )
        if (heavy := find_heavy_loads(scenarios)) and not self._allow_load and not is_deployed(self.description):
            raise CannotRun(
                f"{format_list(heavy)} would send more than {MODEST_RATE} requests a second to {self._id}, which meshkit-chaos "
                "did not deploy",
                hint="add --allow-load if the system can take that load, or lower the workload's `rate`",
            )
        self._allowed_commands = grant_commands(scenario_commands(scenarios), allow=allow)

    def execute(self, plan: Plan, run: ScheduledRun) -> None:
        """Execute one run in a child process. Raises EnvironmentDirty if the environment needs recovery."""
        _require_clean(self._folder, self._id)
        reject_data_destruction(plan.scenario, self._id)
        self._observers.run_in_process(lambda: self._claim_and_run(plan, run), run)

    def _claim_and_run(self, plan: Plan, run: ScheduledRun) -> None:
        """Reserve the environment for one run if its kind requires that, and then execute the run.

        For other kinds of environment, first check that this machine supports the plan's faults.
        """
        environment = open_environment(self._folder)
        assert environment is not None
        with asyncio.Runner() as runner:
            try:
                if isinstance(environment, MustBeClaimed):
                    retry_while_busy(lambda: runner.run(environment.claim(plan)), self._wait, interval_s=1)
                else:
                    require_supported_faults(plan)
                self._execute_run(runner, environment, plan, run)
            finally:
                runner.run(environment.close())

    def _execute_run(self, runner: asyncio.Runner, environment: StandingEnvironment, plan: Plan, run: ScheduledRun) -> None:
        """Execute one run on the persistent environment, and record whether the run restored the environment.

        Beforehand, a marker file is written that records the run as in progress, so that a crash can be detected.
        """
        clock = SystemClock()
        environment.allow(self._allowed_commands)
        redactor = prepare_redactor(environment, plan, self._folder, known=self.redactor)
        marker = OpenRun(run=str(run.folder.absolute()), id=run.run)
        env_state.save_open_run(self._folder, marker)
        request = build_run_setup(
            plan,
            environment,
            clock,
            run,
            deployed=False,
            environment_id=self._id,
            environment_folder=str(self._folder),
            redactor=redactor,
            leases=(self._lease,),
            follow_up=self._watchdog_cleanup,
        )
        try:
            runner.run(run_once(request, clock))
        except JournalUnwritable, CannotRun:  # the run never started, so there is nothing to roll back
            mark_recovered(self._folder)
            raise
        except BaseException:
            self._finish_run(run.folder, marker)
            raise
        self._finish_run(run.folder, marker)

    def _finish_run(self, run_dir: Path, marker: OpenRun) -> None:
        """Update the environment's state after a run, depending on whether its journal shows a complete rollback.

        If it does, ``marker``, which records the run as in progress, is removed. Otherwise the environment is marked as dirty
        (not restored).
        """
        try:
            record = read_events(run_dir)
        except JournalDamaged as error:
            self._mark_dirty(marker, (error.message,))
            return
        if is_cleaned_up(record):
            env_state.clear_open_run(self._folder)
            return
        self._mark_dirty(marker, describe_leftovers(record))

    def _mark_dirty(self, marker: OpenRun, differences: tuple[str, ...]) -> None:
        """Record that a run did not restore the environment, with the ``differences`` from its original state.

        If that cannot be written, ``marker``, which records the run as in progress, still blocks the next run.
        """
        with contextlib.suppress(OSError):
            env_state.save_quarantine(self._folder, Quarantine(run=marker.run, id=marker.id, differences=differences))

    def set_lease_release_command(self, command: FollowUpCommand) -> None:
        """Set the command with which the watchdog releases the environment's lease if this process has died."""
        self._watchdog_cleanup = command.unless_this_process_lives()

    def describe_dirty_state(self) -> str:
        """Describe what runs have left unrestored in the environment, or return an empty string if it is clean."""
        quarantine = env_state.load_quarantine(self._folder)
        if quarantine is not None:
            return "; ".join(quarantine.differences)
        return "a run on it was never rolled back" if env_state.load_open_run(self._folder) is not None else ""

    def close(self) -> None:
        """Release the lock on the environment."""
        os.close(self._lease)


def attach_environment(
    description: EnvironmentDescription,
    variables: dict[str, str],
    *,
    environment_id: str | None = None,
    allow_commands: bool,
    wait: Duration,
    allow_dirty: bool = False,
) -> EnvironmentState:
    """Register a system that is already running, so that a later process can roll back its faults. No member is changed.

    Raises CannotRun if its commands are not allowed. The same file with the same values need not be allowed again. Raises
    EnvironmentDirty if the environment is dirty, unless ``allow_dirty`` is set, in which case its rollback state is kept.
    By default, the id is the environment's name, with a suffix if another system has that name.
    """
    require_linux()
    system = identify_system(description, variables)
    description = load_driver(description).with_current_members(description, variables)

    def register() -> EnvironmentState:
        with lock_registry() if system else contextlib.nullcontext():
            chosen = environment_id or choose_environment_id(description.name, system)
            return _register(
                description, variables, chosen, system=system, allow_commands=allow_commands, allow_dirty=allow_dirty
            )

    state = retry_while_busy(register, wait)
    if environment_id is None and state.id != description.name:
        logger.info(f"several systems have had the name {description.name}; the id of {system} is {state.id}")
    return state


def _register(
    description: EnvironmentDescription,
    variables: dict[str, str],
    environment_id: str,
    *,
    system: str,
    allow_commands: bool,
    allow_dirty: bool,
) -> EnvironmentState:
    """Save the state of an existing system under an id, unless that belongs to another system. Raises EnvironmentBusy."""
    folder = environment_folder(environment_id)
    lock_fd = _lock_environment(folder, Duration(0))
    try:
        if (other := registered_system(environment_id)) not in ("", system):
            raise CannotRun(
                f"{environment_id} is the id of {other}, but {description.path} describes {system or 'another system'}",
                hint=f"use another name, or unregister the first system: meshkit-chaos env down {environment_id}",
            )
        if not allow_dirty:
            _require_clean(folder, environment_id)
        known = env_state.load_owned_state(folder)
        if known is not None and is_deployed(known.description):
            hint = (
                f"give the attached environment another name, or stop the deployed one: meshkit-chaos env down {environment_id}"
            )
            raise CannotRun(f"{environment_id} is the id of an environment that was deployed here", hint=hint)
        uses = environment_commands(description)
        was_allowed = known is not None and known.description.digest == description.digest
        request = EnvironmentRequest(
            description=description,
            folder=folder,
            id=environment_id,
            marker=known.marker if known is not None else ulid(SystemClock()),
            variables=variables,
            may_run=grant_commands(uses, allow=allow_commands or was_allowed),
        )
        return load_driver(description).register(request)
    finally:
        os.close(lock_fd)


def _lock_environment(folder: Path, wait: Duration) -> int:
    """Lock an environment's state directory, waiting up to ``wait``, and return the lock's file descriptor."""
    return retry_while_busy(lambda: env_state.take_lease(folder, holder="another run of this user, or its watchdog"), wait)


def _require_clean(folder: Path, environment_id: str) -> None:
    """Raise EnvironmentDirty if the environment is dirty, or if a crashed run changed it and was not rolled back.

    The caller must hold the environment's lock, so that no runner or watchdog is working on it.
    """
    quarantine = env_state.load_quarantine(folder)
    hint = format_recover_command(environment_id, quarantine.differences if quarantine else ())
    if quarantine is not None:
        raise EnvironmentDirty(f"environment {environment_id} is dirty: {'; '.join(quarantine.differences)}", hint=hint)
    unfinished = env_state.load_open_run(folder)
    if unfinished is not None and touched_nothing(Path(unfinished.run)):
        env_state.clear_open_run(folder)
    elif unfinished is not None:
        raise EnvironmentDirty(
            f"a run on environment {environment_id} crashed and was never rolled back: {unfinished.run}", hint=hint
        )


def _require_clean_aliases(environment_id: str) -> None:
    """Raise EnvironmentDirty if a run under another environment name has left the same members dirty."""
    for other in list_environment_ids():
        folder = environment_folder(other)
        if other != environment_id and have_common_members(environment_id, other) and _needs_recovery(folder):
            raise EnvironmentDirty(
                f"environment {environment_id} shares its members with environment {other}, which is dirty",
                hint=f"meshkit-chaos recover {other}",
            )


def _needs_recovery(folder: Path) -> bool:
    """Return whether an environment that this process has not locked is dirty, or has a run that crashed."""
    if env_state.load_quarantine(folder) is not None:
        return True
    if env_state.load_open_run(folder) is None:
        return False
    try:
        os.close(_lock_environment(folder, Duration(0)))
    except EnvironmentBusy:  # the run is still in progress
        return False
    return (unfinished := env_state.load_open_run(folder)) is not None and not touched_nothing(Path(unfinished.run))
