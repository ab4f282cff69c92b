"""Acquire the lease of a shared environment before a run, renew it, and abort the run if the lease is lost.

One thread renews the lease. A second thread watches the clock, because an unreachable database may never respond. A lease is
lost if it expires, if another holder takes it, or if the database does not respond before it expires. The current run is then
aborted and rolled back as on SIGTERM, and no further run starts.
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
from meshkit_chaos.history.environment_leases import DIRTY_PREFIX, RUN_PREFIX, Lease, Leases
from meshkit_chaos.history.project_history import open_history
from meshkit_chaos.history.project_identity import NO_PROJECT
from meshkit_chaos.logs import logger
from meshkit_chaos.plan import Plan
from meshkit_chaos.slo import Duration

LASTING: Final = Duration.parse("2m")
RENEWED: Final = 6
"""How often a lease is renewed within its duration, so that a few renewals can fail before it expires."""

_PATIENCE_S: Final = 10


class HeldLease:
    """A lease on a shared environment that this process holds and renews.

    ``lost`` is the reason why the lease was lost, or empty. ``dirty`` describes what is broken in the environment. ``was``
    describes what was known to be broken when the lease was acquired, and is the initial value of ``dirty``.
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
        """Try once to renew the lease. If the lease turns out to be lost, abort the current run."""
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
        """Treat the lease as lost if it is about to expire, even while a renewal request is still unanswered."""
        if self._nearly_over(self._clock.monotonic_ns()):
            self._lose("the database does not respond")

    def _nearly_over(self, now: int) -> bool:
        """Return whether the lease expires within one renewal interval of ``now`` (monotonic nanoseconds)."""
        return now + self._lasting.ns // RENEWED >= self._until

    def _lose(self, why: str) -> None:
        """Record that the lease was lost, and abort the current run by sending SIGTERM to this process."""
        if not self.lost:
            self.lost = why
            logger.warning(f"the lease {self.lease.name} was lost: {why}; the current run is being rolled back")
            if self._under_way:
                os.kill(os.getpid(), signal.SIGTERM)

    def give_back(self) -> None:
        """Release the lease, or mark it as dirty for the next holder on any machine if the environment is broken."""
        if self.dirty:
            why = self.was if self.dirty == self.was else f"{self.dirty} ({this_process()})"
            self._leases.mark(self.lease.name, token=self.lease.token, why=why)
        else:
            self._leases.release(self.lease.name, token=self.lease.token)

    def given_back_by(self) -> tuple[str, ...]:
        """Return the command with which another process can release this lease.

        The command takes the location of the history from an environment variable.
        """
        words = ("history", "lease", "release", self.lease.name, "--token", str(self.lease.token))
        return (sys.executable, "-P", "-m", "meshkit_chaos", *words)

    def guarded(self, execute: Execute) -> Execute:
        """Wrap ``execute`` so that it raises EnvironmentBusy once the lease is lost, and is aborted if that happens mid-run."""

        def under_lease(plan: Plan, run: RunOf) -> None:
            """Execute one run while the lease is held. Raises EnvironmentBusy if the lease has been lost."""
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
    """Acquire a lease, renew it in the background inside the block, and release it afterwards.

    Raises EnvironmentBusy if the lease is held for longer than ``wait``. Unless ``for_recovery`` is set, raises
    EnvironmentDirty if the previous holder left the environment broken or never released the lease.
    """
    with open_history(history, make=True, project=NO_PROJECT) as opened:
        leases = Leases(opened.database)
        if not recovers and (lost := leases.crashed_holder(name)):
            raise EnvironmentDirty(f"the lease {name} was never released by {lost}, which crashed", hint=recovery_of(name))
        was = leases.dirty_reason(name) if recovers else ""
        taken = take_lease(leases, name, holder=f"{RUN_PREFIX}{this_process()}", lasting=lasting, wait=wait, recovers=recovers)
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
            if not renewing.is_alive():  # if the database hangs, let the lease expire instead
                with contextlib.suppress(HistoryProblem):  # the lease then expires by itself
                    held.give_back()


def _repeated(held: HeldLease, act: Callable[[], None], over: threading.Event, every: float) -> None:
    """Call ``action`` every ``interval_s`` seconds until ``stop`` is set or the lease is lost."""
    while not over.wait(every) and not held.lost:
        act()


_POLL_S = 0.5


def take_lease(leases: Leases, name: str, *, holder: str, lasting: Duration, wait: Duration, recovers: bool = False) -> Lease:
    """Acquire a lease, polling until it is free. Raises EnvironmentBusy if it is still held after ``wait``.

    Unless ``for_recovery`` is set, raises EnvironmentDirty if the lease's environment was left broken.
    """
    left = wait.seconds
    while (lease := leases.take(name, holder=holder, lasting=lasting, recovers=recovers)) is None:
        held = leases.find(name)
        if held is not None and held.holder.startswith(DIRTY_PREFIX):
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
    """Return the hint that explains how to recover the environment of a dirty lease."""
    return (
        f"run `meshkit-chaos recover` on the machine of that run, or on any machine: meshkit-chaos recover --lease {name} "
        "--env FILE"
    )


def this_process() -> str:
    """Return this process's pid and host name, which identify it to users as the holder of a lease."""
    return f"pid {os.getpid()} on {socket.gethostname()}"
