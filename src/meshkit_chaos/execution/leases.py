"""A run under a lease: taken before anything is touched, renewed while it runs, and the run aborted when it is lost.

Takes a history's location and a lease's name. The lease is renewed from a thread of its own, and another one watches the
clock, as a database that has vanished may never answer. Where it can no longer be
renewed (ended, taken by somebody else, or the database silent until the lease's own end), a run that is under way is
aborted as by SIGTERM, rollback included, and no further one begins.
"""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Final

from meshkit_chaos.campaign.campaign import Execute, RunOf
from meshkit_chaos.clock import Clock, SystemClock
from meshkit_chaos.errors import EnvironmentBusy, EnvironmentDirty, HistoryProblem
from meshkit_chaos.history.leases import DIRTY, RUN, Lease, Leases
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.projects import NO_PROJECT
from meshkit_chaos.logs import logger
from meshkit_chaos.plan import Plan
from meshkit_chaos.slo import Duration

LASTING: Final = Duration.parse("2m")
RENEWED: Final = 6
"""So many times in its life a lease is renewed: a few may fail before it ends."""

_PATIENCE_S: Final = 10


class HeldLease:
    """A lease that is kept. ``lost`` once it could not be; ``dirty``: what is broken of the mesh that it is about.

    ``was``: what was known to be broken of it when the lease was taken; it stays so until somebody says otherwise.
    """

    def __init__(self, leases: Leases, lease: Lease, *, lasting: Duration, clock: Clock, was: str = "") -> None:
        self.lease: Final = lease
        self.was: Final = was
        self.lost = ""
        self.dirty = was
        self._leases = leases
        self._lasting = lasting
        self._clock = clock
        self._until = clock.monotonic_ns() + lasting.ns
        self._under_way = False

    def renew(self) -> None:
        """Renew once; a lease that is lost aborts what is under way."""
        asked = self._clock.monotonic_ns()
        try:
            renewed = self._leases.renew(self.lease.name, token=self.lease.token, lasting=self._lasting)
        except HistoryProblem as error:
            if not self._nearly_over(asked):
                logger.warning(f"could not renew the lease {self.lease.name}, retrying: {error.message}")
                return
            self._lose(f"it could not be renewed in time: {error.message}")
            return
        if renewed is None:
            self._lose("it expired, or another holder took it")
        else:
            self._until = asked + self._lasting.ns

    def watch(self) -> None:
        """Lose it shortly before it ends by itself, although a renewal that was asked for has not been answered."""
        if self._nearly_over(self._clock.monotonic_ns()):
            self._lose("the database does not respond")

    def _nearly_over(self, now: int) -> bool:
        return now + self._lasting.ns // RENEWED >= self._until

    def _lose(self, why: str) -> None:
        if not self.lost:
            self.lost = why
            logger.warning(f"the lease {self.lease.name} was lost: {why}; the current run is being rolled back")
            if self._under_way:
                os.kill(os.getpid(), signal.SIGTERM)

    def give_back(self) -> None:
        """Release it, or leave the mark that the mesh is broken, for every machine that comes next."""
        if self.dirty:
            why = self.was if self.dirty == self.was else f"{self.dirty} ({this_process()})"
            self._leases.mark(self.lease.name, token=self.lease.token, why=why)
        else:
            self._leases.release(self.lease.name, token=self.lease.token)

    def given_back_by(self) -> tuple[str, ...]:
        """The command by which somebody else gives it back; the history is named by the environment it is run in."""
        words = ("history", "lease", "release", self.lease.name, "--token", str(self.lease.token))
        return (sys.executable, "-P", "-m", "meshkit_chaos", *words)

    def guarded(self, execute: Execute) -> Execute:
        """The same, but refused once the lease is lost."""

        def under_lease(plan: Plan, run: RunOf) -> None:
            if self.lost:
                raise EnvironmentBusy(f"the lease {self.lease.name} was lost: {self.lost}", hint="run again")
            self._under_way = True
            try:
                execute(plan, run)
            finally:
                self._under_way = False

        return under_lease


@contextlib.contextmanager
def holding(
    history: str, name: str, *, wait: Duration, lasting: Duration = LASTING, recovers: bool = False
) -> Iterator[HeldLease]:
    """Hold a lease for as long as the block lasts. Raises EnvironmentBusy where somebody holds it for longer than ``wait``.

    Raises EnvironmentDirty where the run that had it last left the mesh broken, or never gave it back, unless to recover.
    """
    with open_history(history, make=True, project=NO_PROJECT) as opened:
        leases = Leases(opened.database)
        if not recovers and (lost := leases.never_given_back(name)):
            raise EnvironmentDirty(f"the lease {name} was never released by {lost}, which crashed", hint=recovery_of(name))
        was = leases.left_broken(name) if recovers else ""
        taken = take_lease(leases, name, holder=f"{RUN}{this_process()}", lasting=lasting, wait=wait, recovers=recovers)
        held = HeldLease(leases, taken, lasting=lasting, clock=SystemClock(), was=was)
        over = threading.Event()
        every = lasting.seconds / RENEWED
        renewing = threading.Thread(target=_repeated, args=(held, held.renew, over, every), daemon=True)
        watching = threading.Thread(target=_repeated, args=(held, held.watch, over, every / 2), daemon=True)
        renewing.start()
        watching.start()
        try:
            yield held
        finally:
            over.set()
            renewing.join(_PATIENCE_S)
            if not renewing.is_alive():  # a database that does not answer is not asked again: the lease ends by itself
                with contextlib.suppress(HistoryProblem):  # as above
                    held.give_back()


def _repeated(held: HeldLease, act: Callable[[], None], over: threading.Event, every: float) -> None:
    while not over.wait(every) and not held.lost:
        act()


_POLL_S = 0.5


def take_lease(leases: Leases, name: str, *, holder: str, lasting: Duration, wait: Duration, recovers: bool = False) -> Lease:
    """Take a lease, asking again until it is free or the wait is over.

    Raises EnvironmentBusy, and EnvironmentDirty for one whose environment was left broken, unless somebody ``recovers`` it.
    """
    left = wait.seconds
    while (lease := leases.take(name, holder=holder, lasting=lasting, recovers=recovers)) is None:
        held = leases.look(name)
        if held is not None and held.holder.startswith(DIRTY):
            raise EnvironmentDirty(f"the environment of the lease {name} is {held.holder}", hint=recovery_of(name))
        if held is not None and left <= 0:
            raise EnvironmentBusy(
                f"the lease {name} is held by {held.holder} for another {Duration(held.left // 10**9 * 10**9)}",
                hint="wait for it with --wait, or choose another environment",
            )
        time.sleep(_POLL_S)
        left -= _POLL_S
    return lease


def recovery_of(name: str) -> str:
    """What gives a dirty lease back."""
    return (
        f"run `meshkit-chaos recover` on the machine of that run, or on any machine: meshkit-chaos recover --lease {name} "
        "--env FILE"
    )


def this_process() -> str:
    """A holder's name that tells people whom to ask."""
    return f"pid {os.getpid()} on {socket.gethostname()}"
