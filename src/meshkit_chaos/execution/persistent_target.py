"""A mesh that is up already, as a place for runs: held by one at a time, refused while it is dirty, put right again after each.

Takes the id under which it is known to this user, or the document of one that others run, which is then registered.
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
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest, StandingEnvironment, driver_of, refuse_lacking
from meshkit_chaos.environments.opening import open_environment
from meshkit_chaos.environments.permission import NOTHING, Allowed, commands_in, commands_of
from meshkit_chaos.environments.protocol import MustBeClaimed
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import EnvironmentState, OpenRun, Quarantine
from meshkit_chaos.errors import CannotRun, ChaosError, EnvironmentBusy, EnvironmentDirty, JournalDamaged, JournalUnwritable
from meshkit_chaos.execution.targets import Talk, order_for, permitted
from meshkit_chaos.logs import logger
from meshkit_chaos.network.clients import refuse_unreadable
from meshkit_chaos.plan import Plan
from meshkit_chaos.run.recovery import close_books, read_facts, settled, touched_nothing, what_is_left
from meshkit_chaos.run.runner import run_once
from meshkit_chaos.run.watchdog import NOTHING_MORE, Then
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.table import is_deployed
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration

T = TypeVar("T")


class StandingPlace:
    """An environment that is already up and outlives the run: each fault is undone, nothing is torn down."""

    def __init__(self, environment_id: str, talk: Talk, *, wait: Duration) -> None:
        self._id = environment_id
        self._folder = environment_folder(environment_id)
        self._talk = talk
        self._wait = wait
        self._scenarios_may_run: Allowed = NOTHING
        self._then = NOTHING_MORE
        self._lease = _lease(self._folder, wait)  # first of all: until then somebody else may end it or deploy it anew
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
        """The environment as it is now, with nothing held open. Raises CannotRun, EnvironmentProblem."""
        loaded = open_environment(self._folder)
        if loaded is None:
            raise CannotRun(f"environment {self._id} is not up", hint=f"`meshkit-chaos env up FILE --name {self._id}`")
        asyncio.run(loaded.close())
        if not loaded.same_boot:
            raise CannotRun(
                f"environment {self._id} was started before the machine rebooted",
                hint="remove it with `meshkit-chaos env down`",
            )
        loaded.secrets.refuse_missing()
        refuse_unreadable(loaded.state.description.tls, Path(loaded.state.description.path).parent)
        return loaded

    def permit(self, scenarios: Sequence[Scenario], *, allow: bool) -> None:
        """Its own commands were allowed when it was registered."""
        self._scenarios_may_run = permitted(commands_in(scenarios), allow=allow)

    def execute(self, plan: Plan, run: RunOf) -> None:
        _refuse_dirty(self._folder, self._id)
        self._talk.run_in_process(lambda: self._claim_and_run(plan, run), run)

    def _claim_and_run(self, plan: Plan, run: RunOf) -> None:
        environment = open_environment(self._folder)
        assert environment is not None
        with asyncio.Runner() as runner:
            try:
                if isinstance(environment, MustBeClaimed):
                    waited(lambda: runner.run(environment.claim(plan)), self._wait, every_s=1)
                else:
                    refuse_lacking(plan)
                self._run(runner, environment, plan, run)
            finally:
                runner.run(environment.close())

    def _run(self, runner: asyncio.Runner, environment: StandingEnvironment, plan: Plan, run: RunOf) -> None:
        clock = SystemClock()
        environment.allow(self._scenarios_may_run)
        noted = OpenRun(run=str(run.folder.absolute()), id=run.run)
        env_state.note_open_run(self._folder, noted)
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
            then=self._then,
        )
        try:
            runner.run(run_once(order, clock))
        except (JournalUnwritable, CannotRun):  # the run was not begun: there is nothing to settle
            close_books(self._folder)
            raise
        except BaseException:
            self._settle(run.folder, noted)
            raise
        self._settle(run.folder, noted)

    def _settle(self, folder: Path, noted: OpenRun) -> None:
        """Close the books on a run: nothing open if its record says that all is undone, quarantine otherwise."""
        try:
            record = read_facts(folder)
        except JournalDamaged as error:
            self._quarantine(noted, (error.message,))
            return
        if settled(record):
            env_state.forget_open_run(self._folder)
            return
        self._quarantine(noted, what_is_left(record))

    def _quarantine(self, noted: OpenRun, different: tuple[str, ...]) -> None:
        """Where the disk does not even take that, the note that the run is open keeps the next one out."""
        with contextlib.suppress(OSError):
            env_state.quarantine(self._folder, Quarantine(run=noted.run, id=noted.id, differences=different))

    def held_under(self, then: Then) -> None:
        """It is held under a shared lease, too; ``then`` gives that back when only a watchdog is left to do so."""
        self._then = then.unless_this_process_lives()

    def left(self) -> str:
        """What is broken of the mesh; empty where nothing is."""
        why = env_state.quarantined(self._folder)
        if why is not None:
            return "; ".join(why.differences)
        return "a run on it was never rolled back" if env_state.open_run(self._folder) is not None else ""

    def close(self) -> None:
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
    """Register a mesh that already runs, so that faults on it can be undone by whoever comes later. Touches no member.

    Raises CannotRun for commands that were not allowed: the same document with the same values need not be allowed again.
    Raises EnvironmentDirty for one that is, unless ``dirty``: then what is to be undone there stays noted.
    """
    folder = environment_folder(environment_id)
    lease = _lease(folder, wait)
    try:
        if not dirty:
            _refuse_dirty(folder, environment_id)
        known = env_state.owned_state(folder)
        if known is not None and is_deployed(known.description):
            hint = (
                f"give the attached environment another name, or stop the deployed one: meshkit-chaos env down {environment_id}"
            )
            raise CannotRun(f"{environment_id} is the id of an environment that was deployed here", hint=hint)
        uses = commands_of(description)
        was_allowed = known is not None and known.description.digest == description.digest
        request = EnvironmentRequest(
            description=description,
            folder=folder,
            id=environment_id,
            marker=known.marker if known is not None else ulid(SystemClock()),
            given=given,
            may_run=permitted(uses, allow=allow or was_allowed),
        )
        return driver_of(description).register(request)
    finally:
        os.close(lease)


def _lease(folder: Path, wait: Duration) -> int:
    return waited(lambda: env_state.take_lease(folder, holder="another run of this user"), wait)


def waited(ask: Callable[[], T], wait: Duration, *, every_s: float = 0.2) -> T:
    """What it gives, now or once nobody else holds the environment. Raises EnvironmentBusy when ``wait`` is over."""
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
    """Asked while the environment is held: neither a runner nor a watchdog is at work on it."""
    why = env_state.quarantined(folder)
    hint = f"meshkit-chaos recover {environment_id}"
    if why is not None:
        raise EnvironmentDirty(f"environment {environment_id} is dirty: {'; '.join(why.differences)}", hint=hint)
    left = env_state.open_run(folder)
    if left is not None and touched_nothing(Path(left.run)):
        env_state.forget_open_run(folder)
    elif left is not None:
        raise EnvironmentDirty(
            f"a run on environment {environment_id} crashed and was never rolled back: {left.run}", hint=hint
        )
