"""Waits for an environment that is in use, holds its lease, and aborts the run if the lease is lost.

One thread renews the lease. A second thread watches the clock, because an unreachable database may never respond. A lease is
lost if it expires, if another holder takes it, or if the database does not respond before it expires. The current run is then
aborted and rolled back as on SIGTERM, and no further run starts.
"""

import contextlib
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Final

from meshkit_chaos.base.clock import Clock, SystemClock
from meshkit_chaos.base.errors import EnvironmentBusy, EnvironmentDirty, HistoryProblem
from meshkit_chaos.base.logs import logger
from meshkit_chaos.history.leases import DIRTY_PREFIX, RUN_PREFIX, Lease, Leases
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.projects.identity import NO_PROJECT
from meshkit_chaos.slo import Duration


def retry_while_busy[T](operation: Callable[[], T], wait: Duration, *, interval_s: float = 0.2) -> T:
    """Return the result of ``operation``, retrying on EnvironmentBusy. The error is raised once ``wait`` has passed."""
    clock = SystemClock()
    deadline = clock.monotonic_ns() + wait.ns
    warned = False
    while True:
        try:
            return operation()
        except EnvironmentBusy as error:
            if clock.monotonic_ns() >= deadline:
                raise
            if not warned:
                logger.warning(f"{error.message}; waiting for up to {wait}")
            warned = True
            time.sleep(interval_s)


LEASE_DURATION: Final = Duration.parse("2m")
RENEWALS_PER_DURATION: Final = 6
"""How often a lease is renewed within its duration, so that a few renewals can fail before it expires."""

_RENEWAL_JOIN_TIMEOUT_S: Final = 10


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
        self._duration = lasting
        self._clock = clock
        self._expires_at = clock.monotonic_ns() + lasting.ns
        self._run_in_progress = False

    def renew(self) -> None:
        """Try once to renew the lease. If the lease turns out to be lost, abort the current run."""
        requested_at = self._clock.monotonic_ns()
        try:
            renewed = self._leases.renew(self.lease.name, token=self.lease.token, lasting=self._duration)
        except HistoryProblem as error:
            if not self._is_about_to_expire(requested_at):
                logger.warning(f"could not renew the lease {self.lease.name}, retrying: {error.message}")
                return
            self._mark_lost(f"it could not be renewed in time: {error.message}")
            return
        if renewed is None:
            self._mark_lost("it expired, or another holder took it")
        else:
            self._expires_at = requested_at + self._duration.ns

    def check_expiry(self) -> None:
        """Treat the lease as lost if it is about to expire, even while a renewal request is still unanswered."""
        if self._is_about_to_expire(self._clock.monotonic_ns()):
            self._mark_lost("the database does not respond")

    def _is_about_to_expire(self, now: int) -> bool:
        """Return whether the lease expires within one renewal interval of ``now`` (monotonic nanoseconds)."""
        return now + self._duration.ns // RENEWALS_PER_DURATION >= self._expires_at

    def _mark_lost(self, reason: str) -> None:
        """Record that the lease was lost, and abort the current run by sending SIGTERM to this process."""
        if not self.lost:
            self.lost = reason
            logger.warning(f"the lease {self.lease.name} was lost: {reason}; the current run is being rolled back")
            if self._run_in_progress:
                os.kill(os.getpid(), signal.SIGTERM)

    def release(self) -> None:
        """Release the lease on a shared environment.

        If the environment is broken, the lease is instead marked as dirty, so that the next holder on any machine knows.
        """
        if self.dirty:
            reason = self.was if self.dirty == self.was else f"{self.dirty} ({describe_this_process()})"
            self._leases.mark(self.lease.name, token=self.lease.token, why=reason)
        else:
            self._leases.release(self.lease.name, token=self.lease.token)

    def build_release_command(self) -> tuple[str, ...]:
        """Return the command with which another process can release this lease.

        The command takes the location of the history from an environment variable.
        """
        arguments = ("history", "lease", "release", self.lease.name, "--token", str(self.lease.token))
        return (sys.executable, "-P", "-m", "meshkit_chaos", *arguments)

    @contextlib.contextmanager
    def guarding_run(self) -> Iterator[None]:
        """Abort the run in the block if the lease is lost. Raises EnvironmentBusy if it is lost already."""
        if self.lost:
            raise EnvironmentBusy(f"the lease {self.lease.name} was lost: {self.lost}", hint="run again")
        self._run_in_progress = True
        try:
            yield
        finally:
            self._run_in_progress = False


@contextlib.contextmanager
def hold_lease(
    history: str, name: str, *, wait: Duration, duration: Duration = LEASE_DURATION, for_recovery: bool = False
) -> Iterator[HeldLease]:
    """Acquire a lease, renew it in the background inside the block, and release it afterwards.

    Raises EnvironmentBusy if the lease is held for longer than ``wait``. Unless ``for_recovery`` is set, raises
    EnvironmentDirty if the previous holder left the environment broken or never released the lease.
    """
    with open_history(history, make=True, project=NO_PROJECT) as store:
        leases = Leases(store.database)
        if not for_recovery and (crashed_holder := leases.crashed_holder(name)):
            raise EnvironmentDirty(
                f"the lease {name} was never released by {crashed_holder}, which crashed", hint=format_recovery_hint(name)
            )
        known_damage = leases.dirty_reason(name) if for_recovery else ""
        lease = acquire_lease(
            leases,
            name,
            holder=f"{RUN_PREFIX}{describe_this_process()}",
            duration=duration,
            wait=wait,
            for_recovery=for_recovery,
        )
        held = HeldLease(leases, lease, lasting=duration, clock=SystemClock(), was=known_damage)
        stop = threading.Event()
        interval_s = duration.seconds / RENEWALS_PER_DURATION
        renewing = threading.Thread(target=_repeat_while_held, args=(held, held.renew, stop, interval_s), daemon=True)
        watching = threading.Thread(
            target=_repeat_while_held, args=(held, held.check_expiry, stop, interval_s / 2), daemon=True
        )
        renewing.start()
        watching.start()
        try:
            yield held
        finally:
            stop.set()
            renewing.join(_RENEWAL_JOIN_TIMEOUT_S)
            if not renewing.is_alive():  # if the database hangs, let the lease expire instead
                with contextlib.suppress(HistoryProblem):  # the lease then expires by itself
                    held.release()


def _repeat_while_held(lease: HeldLease, action: Callable[[], None], stop: threading.Event, interval_s: float) -> None:
    """Call ``action`` every ``interval_s`` seconds until ``stop`` is set or the lease is lost."""
    while not stop.wait(interval_s) and not lease.lost:
        action()


_POLL_INTERVAL_S = 0.5


def acquire_lease(
    leases: Leases, name: str, *, holder: str, duration: Duration, wait: Duration, for_recovery: bool = False
) -> Lease:
    """Acquire a lease, polling until it is free. Raises EnvironmentBusy if it is still held after ``wait``.

    Unless ``for_recovery`` is set, raises EnvironmentDirty if the lease's environment was left broken.
    """
    remaining_s = wait.seconds
    while (lease := leases.take(name, holder=holder, lasting=duration, recovers=for_recovery)) is None:
        current = leases.find(name)
        if current is not None and current.holder.startswith(DIRTY_PREFIX):
            raise EnvironmentDirty(f"the environment of the lease {name} is {current.holder}", hint=format_recovery_hint(name))
        if current is not None and remaining_s <= 0:
            raise EnvironmentBusy(
                f"the lease {name} is held by {current.holder} for another {Duration(current.left // 10**9 * 10**9)}",
                hint="wait for it with --wait, or choose another environment",
            )
        time.sleep(_POLL_INTERVAL_S)
        remaining_s -= _POLL_INTERVAL_S
    return lease


def format_recovery_hint(lease_name: str) -> str:
    """Return a hint with the ``recover`` command for a shared environment that its lease marks as not restored."""
    return (
        "run `meshkit-chaos recover` on the machine of that run, or on any machine: meshkit-chaos recover --lease "
        f"{lease_name} "
        "--env FILE"
    )


def describe_this_process() -> str:
    """Return this process's pid and host name, which identify it to users as the holder of a lease."""
    return f"pid {os.getpid()} on {socket.gethostname()}"
