"""Run scenarios on an environment that is already up, and register environments that are managed elsewhere.

Only one invocation holds the environment at a time. A dirty environment is rejected, and each run's faults are rolled back.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypeVar

from meshkit_chaos.campaign.campaign import RunOf
from meshkit_chaos.clock import SystemClock, ulid
from meshkit_chaos.environments import state as env_state
from meshkit_chaos.environments.command_allowlist import NO_COMMANDS, Allowlist, environment_commands, scenario_commands
from meshkit_chaos.environments.kinds.driver import (
    EnvironmentRequest,
    StandingEnvironment,
    load_driver,
    require_supported_faults,
)
from meshkit_chaos.environments.loader import open_environment
from meshkit_chaos.environments.protocol import MustBeClaimed
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import EnvironmentState, OpenRun, Quarantine
from meshkit_chaos.errors import CannotRun, ChaosError, EnvironmentBusy, EnvironmentDirty, JournalDamaged, JournalUnwritable
from meshkit_chaos.execution.run_targets import Talk, order_for, permitted
from meshkit_chaos.logs import logger
from meshkit_chaos.network.http_clients import require_usable_certificates
from meshkit_chaos.plan import Plan
from meshkit_chaos.run.recovery import describe_leftovers, is_cleaned_up, mark_recovered, read_events, touched_nothing
from meshkit_chaos.run.runner import run_once
from meshkit_chaos.run.watchdog import NO_FOLLOW_UP, FollowUpCommand
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.registry import is_deployed
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration

T = TypeVar("T")


class StandingPlace:
    """A run target that is already up and outlives the run. Faults are rolled back, and nothing is torn down."""

    def __init__(self, environment_id: str, talk: Talk, *, wait: Duration) -> None:
        """Lock the running environment, waiting up to ``wait`` for it. Raises EnvironmentDirty if it needs recovery."""
        self._id = environment_id
        self._folder = environment_folder(environment_id)
        self._talk = talk
        self._wait = wait
        self._scenarios_may_run: Allowlist = NO_COMMANDS
        self._then = NO_FOLLOW_UP
        self._lease = _lease(self._folder, wait)  # lock first, or another process could stop or redeploy it
        try:
            loaded = self._open()
            _refuse_dirty(self._folder, environment_id)
        except ChaosError:
            self.close()
            raise
        self.description = loaded.state.description
        self.capabilities = loaded.capabilities()
        self.redactor = loaded.secrets.redactor

    def _open(self) -> StandingEnvironment:
        """Load and validate the environment's current state, leaving no connection open.

        Raises CannotRun or EnvironmentProblem if the environment is not usable.
        """
        loaded = open_environment(self._folder)
        if loaded is None:
            raise CannotRun(f"environment {self._id} is not up", hint=f"`meshkit-chaos env up FILE --name {self._id}`")
        asyncio.run(loaded.close())
        if not loaded.same_boot:
            raise CannotRun(
                f"environment {self._id} was started before the machine rebooted",
                hint="remove it with `meshkit-chaos env down`",
            )
        loaded.secrets.require_all()
        require_usable_certificates(loaded.state.description.tls, Path(loaded.state.description.path).parent)
        return loaded

    def permit(self, scenarios: Sequence[Scenario], *, allow: bool) -> None:
        """Allow the scenarios' commands, or raise CannotRun. The environment's own were allowed when it was registered."""
        self._scenarios_may_run = permitted(scenario_commands(scenarios), allow=allow)

    def execute(self, plan: Plan, run: RunOf) -> None:
        """Execute one run in a child process. Raises EnvironmentDirty if the environment needs recovery."""
        _refuse_dirty(self._folder, self._id)
        self._talk.run_in_process(lambda: self._claim_and_run(plan, run), run)

    def _claim_and_run(self, plan: Plan, run: RunOf) -> None:
        """Claim the environment for the plan, or check that this machine supports the plan, and then execute the run."""
        environment = open_environment(self._folder)
        assert environment is not None
        with asyncio.Runner() as runner:
            try:
                if isinstance(environment, MustBeClaimed):
                    waited(lambda: runner.run(environment.claim(plan)), self._wait, every_s=1)
                else:
                    require_supported_faults(plan)
                self._run(runner, environment, plan, run)
            finally:
                runner.run(environment.close())

    def _run(self, runner: asyncio.Runner, environment: StandingEnvironment, plan: Plan, run: RunOf) -> None:
        """Mark the environment as having an open run, execute the run, and record whether it left the environment clean."""
        clock = SystemClock()
        environment.allow(self._scenarios_may_run)
        noted = OpenRun(run=str(run.folder.absolute()), id=run.run)
        env_state.save_open_run(self._folder, noted)
        order = order_for(
            plan,
            environment,
            clock,
            run,
            deployed=False,
            environment_id=self._id,
            environment_folder=str(self._folder),
            redactor=self.redactor,
            leases=(self._lease,),
            follow_up=self._then,
        )
        try:
            runner.run(run_once(order, clock))
        except (JournalUnwritable, CannotRun):  # the run never started, so there is nothing to roll back
            mark_recovered(self._folder)
            raise
        except BaseException:
            self._settle(run.folder, noted)
            raise
        self._settle(run.folder, noted)

    def _settle(self, folder: Path, noted: OpenRun) -> None:
        """Clear the open-run marker if the run's journal shows a complete rollback. Otherwise mark the environment dirty."""
        try:
            record = read_events(folder)
        except JournalDamaged as error:
            self._quarantine(noted, (error.message,))
            return
        if is_cleaned_up(record):
            env_state.clear_open_run(self._folder)
            return
        self._quarantine(noted, describe_leftovers(record))

    def _quarantine(self, noted: OpenRun, different: tuple[str, ...]) -> None:
        """Mark the environment as dirty. If that cannot be written, the open-run marker still blocks the next run."""
        with contextlib.suppress(OSError):
            env_state.save_quarantine(self._folder, Quarantine(run=noted.run, id=noted.id, differences=different))

    def held_under(self, then: FollowUpCommand) -> None:
        """Set the command with which the watchdog releases the shared lease if this process has died."""
        self._then = then.unless_this_process_lives()

    def left(self) -> str:
        """Describe why the environment is dirty, or return an empty string if it is clean."""
        why = env_state.load_quarantine(self._folder)
        if why is not None:
            return "; ".join(why.differences)
        return "a run on it was never rolled back" if env_state.load_open_run(self._folder) is not None else ""

    def close(self) -> None:
        """Release the lock on the environment."""
        os.close(self._lease)


def attach(
    description: EnvironmentDescription,
    given: dict[str, str],
    *,
    environment_id: str,
    allow: bool,
    wait: Duration,
    dirty: bool = False,
) -> EnvironmentState:
    """Register a system that is already running, so that a later process can roll back its faults. No member is changed.

    Raises CannotRun if its commands are not allowed. The same file with the same values need not be allowed again. Raises
    EnvironmentDirty if the environment is dirty, unless ``allow_dirty`` is set, in which case its rollback state is kept.
    """
    folder = environment_folder(environment_id)
    lease = _lease(folder, wait)
    try:
        if not dirty:
            _refuse_dirty(folder, environment_id)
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
            variables=given,
            may_run=permitted(uses, allow=allow or was_allowed),
        )
        return load_driver(description).register(request)
    finally:
        os.close(lease)


def _lease(folder: Path, wait: Duration) -> int:
    """Lock an environment's state directory, waiting up to ``wait``, and return the lock's file descriptor."""
    return waited(lambda: env_state.take_lease(folder, holder="another run of this user"), wait)


def waited(ask: Callable[[], T], wait: Duration, *, every_s: float = 0.2) -> T:
    """Return the result of ``operation``, retrying on EnvironmentBusy. The error is raised once ``wait`` has passed."""
    clock = SystemClock()
    until = clock.monotonic_ns() + wait.ns
    told = False
    while True:
        try:
            return ask()
        except EnvironmentBusy as error:
            if clock.monotonic_ns() >= until:
                raise
            if not told:
                logger.warning(f"{error.message}; waiting for up to {wait}")
            told = True
            time.sleep(every_s)


def _refuse_dirty(folder: Path, environment_id: str) -> None:
    """Raise EnvironmentDirty if the environment is dirty, or if a crashed run changed it and was not rolled back.

    The caller must hold the environment's lock, so that no runner or watchdog is working on it.
    """
    why = env_state.load_quarantine(folder)
    hint = f"meshkit-chaos recover {environment_id}"
    if why is not None:
        raise EnvironmentDirty(f"environment {environment_id} is dirty: {'; '.join(why.differences)}", hint=hint)
    left = env_state.load_open_run(folder)
    if left is not None and touched_nothing(Path(left.run)):
        env_state.clear_open_run(folder)
    elif left is not None:
        raise EnvironmentDirty(
            f"a run on environment {environment_id} crashed and was never rolled back: {left.run}", hint=hint
        )
