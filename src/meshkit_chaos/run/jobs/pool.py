"""Decides when each run may start: how many run at once, and which need the machine to themselves."""

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.sampling.machine_load import MACHINE_VARIABLE, LocalMachine
from meshkit_chaos.faults import CATALOGUE, LeverName
from meshkit_chaos.plan import fault_steps
from meshkit_chaos.run.jobs.room import Room, is_confined
from meshkit_chaos.run.jobs.tasks import run_side_by_side, wait_for_turn
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.project.settings import MAX_JOBS, Jobs
from meshkit_chaos.verdict.journal import events as ev

_NEED_THE_MACHINE: Final[frozenset[LeverName]] = frozenset(
    {"limit-cpu", "limit-memory", "limit-io", "fill-disk", "discard-unsynced"}
)
"""Under a limit, a run cannot tell a neighbour's load from its fault. And a neighbour's writes make the kernel sync the data
that a power loss should drop."""


def needs_the_machine(scenario: Scenario) -> bool:
    kinds = (CATALOGUE[step.fault] for step in fault_steps(scenario.steps))
    return any(_NEED_THE_MACHINE.intersection(kind.pulls) for kind in kinds)


def explain_one_at_a_time(jobs: Jobs, description: EnvironmentDescription) -> str:
    """Return why runs in an environment cannot be side by side with this setting, or "" if they can."""
    if is_virtual(description):
        return "a simulated run does not wait"
    if not is_deployed(description) or description.lease:
        return "the runs share one system"
    driver = load_driver(description)
    if shared := driver.describe_shared_resource(description):
        return shared
    if jobs == "auto" and (os.environ.get(MACHINE_VARIABLE) == "ignored" or not driver.has_local_members(description)):
        return "the check for a busy machine cannot see the members"
    if jobs == "auto" and is_confined():
        return "this command may use only part of the machine, so the machine's load says too little"
    return ""


@dataclass(eq=False)
class Turn:
    """One run's place in the pool."""

    alone: bool
    is_deploying: bool = True
    had_neighbours: bool = False

    def follow(self, entry: ev.Entry) -> None:
        """Read an entry of the run's journal."""
        if isinstance(entry.event, ev.PhaseEntered):
            self.is_deploying = entry.event.phase == "deploy"


class JobPool:
    """The jobs that the runs of one command share. Once ``stop_reason`` is set, callers start no further run."""

    def __init__(self, jobs: Jobs = 1, room: Room | None = None) -> None:
        self.limit = MAX_JOBS if jobs == "auto" else jobs
        self.stop_reason = ""
        self._room = room or Room(LocalMachine(None), SystemClock()) if jobs == "auto" else None
        self._waiting: list[Turn] = []
        self._running: list[Turn] = []

    def run_all(self, works: Iterable[Callable[[], object]]) -> None:
        """Call functions that take turns from this pool. If one raises, the runs in progress still finish."""
        if self.limit > 1:
            run_side_by_side(partial(self._stop_on_error, work) for work in works)
            return
        for work in works:
            work()

    @contextmanager
    def take_turn(self, *, alone: bool, give_up: Callable[[], str] = str) -> Iterator[Turn]:
        """Wait until a run may start, or until ``give_up`` or ``stop_reason`` say that it must not."""
        self._waiting.append(turn := Turn(alone))
        while not (self.stop_reason or give_up() or self._may_start(turn)):
            wait_for_turn()
        self._waiting.remove(turn)
        self._running.append(turn)
        for running in self._running:
            running.had_neighbours |= len(self._running) > 1
        if self._room is not None:
            self._room.start_again()
        try:
            yield turn
        finally:
            self._running.remove(turn)

    def _may_start(self, turn: Turn) -> bool:
        # The runs that need the machine come last, so that the pool has to drain only once.
        if turn is not min(self._waiting, key=lambda waiting: waiting.alone):
            return False
        if not self._running:
            return True
        if len(self._running) >= self.limit or any(other.alone for other in (turn, *self._running)):
            return False
        if self._room is None:
            return True
        # A deployment's load says nothing about that of the run.
        return not any(other.is_deploying for other in self._running) and self._room.fits_another(len(self._running))

    def _stop_on_error(self, work: Callable[[], object]) -> None:
        try:
            work()
        except BaseException:
            self.stop_reason = self.stop_reason or "another scenario ended with an error"
            raise
