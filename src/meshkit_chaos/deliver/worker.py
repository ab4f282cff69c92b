"""The workers that drain the outbox, one per channel in parallel, so that a slow channel blocks no other.

A worker does one step at a time (claim, send or look up, record the outcome), and returns when to do the next. It never sleeps,
so a whole outbox can be tested in virtual time. ``flush`` adds the threads, the pauses, a deadline, and a way to stop after the
current request. An exception from a sender is our bug: the row records that the message may have arrived, and the observer is
notified.
"""

from __future__ import annotations

import os
import random
import secrets
import socket
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Final, Protocol

from meshkit_chaos.clock import Clock
from meshkit_chaos.deliver.action import CannotLook, Delivery, Look, Outcome, Unsure
from meshkit_chaos.deliver.backoff import SECOND, Chance, Patience
from meshkit_chaos.deliver.claiming import Claim, Claims, Hide, SenderTraits, Wait
from meshkit_chaos.deliver.outbox import Outbox
from meshkit_chaos.deliver.sending import Sender
from meshkit_chaos.errors import ChaosError
from meshkit_chaos.slo import Duration

PATIENCE: Final = Patience()


class Watching(Protocol):
    """An observer of delivery attempts, whose methods may be called from any thread."""

    def tried(self, delivery: Delivery) -> None:
        """Handle the result of one delivery attempt."""
        ...

    def bug(self, delivery: Delivery, error: Exception) -> None:
        """Handle an exception that a sender raised instead of returning an outcome."""
        ...


@dataclass(slots=True)
class Heard:
    """A delivery observer that collects all attempts and exceptions for later inspection."""

    attempts: list[Delivery] = field(default_factory=list)
    bugs: list[Exception] = field(default_factory=list)

    def tried(self, delivery: Delivery) -> None:
        """Record a delivery attempt."""
        self.attempts.append(delivery)

    def bug(self, delivery: Delivery, error: Exception) -> None:
        """Record an exception that a sender raised."""
        del delivery
        self.bugs.append(error)


@dataclass(frozen=True, slots=True, kw_only=True)
class Going:
    """The options of outbox workers: retry policy, source of randomness, secret redaction and worker name."""

    patience: Patience = PATIENCE
    chance: Chance = random.random
    hide: Hide = str
    worker: str = ""


class Courier:
    """A worker that sends the due outbox notifications of one channel."""

    def __init__(self, channel: str, sender: Sender, outbox: Outbox, *, going: Going, watching: Watching) -> None:
        self._sender = sender
        self._outbox = outbox
        self._watching = watching
        self._worker = going.worker or worker_name()
        ways = SenderTraits(channel=channel, rates=sender.rates, when_unsure=sender.when_unsure, lag=sender.lag)
        self._claims = Claims(
            outbox.database, ways, patience=going.patience, chance=going.chance, now=outbox.now, hide=going.hide
        )

    def step(self) -> Wait | Delivery | None:
        """Process one outbox row and return its delivery. Otherwise, return when to try again, or None if no work is left.

        Raises HistoryProblem.
        """
        retry = self._outbox.database.retry
        with self._outbox.turn:
            claim = retry(self._claims.claim, f"{self._worker}/{secrets.token_hex(4)}")
        if not isinstance(claim, Claim):
            return claim
        outcome = self._attempt(claim)
        with self._outbox.turn:
            delivery = retry(self._claims.settle, claim, outcome)
        self._watching.tried(delivery)
        return delivery

    def _attempt(self, claim: Claim) -> Outcome | Look:
        """Send or look up a claimed notification. A sender's exception is reported, and gives an unknown outcome."""
        try:
            if claim.do == "look":
                return self._sender.look(claim.delivery.action, claim.thread)
            return self._sender.send(claim.delivery.action, claim.thread)
        except Exception as error:  # noqa: BLE001  # the message may have arrived anyway
            self._watching.bug(claim.delivery, error)
            why = f"internal error: {type(error).__name__}"
            return CannotLook(why=why, retry=True) if claim.do == "look" else Unsure(why=why)


def worker_name() -> str:
    """Return "HOST:PID", which shows users the process that has claimed an outbox row."""
    return f"{socket.gethostname()}:{os.getpid()}"


def flush(
    outbox: Outbox,
    senders: Mapping[str, Sender],
    *,
    wait: Duration,
    clock: Clock,
    watching: Watching,
    going: Going | None = None,
    stop: threading.Event | None = None,
) -> None:
    """Send these channels' pending notifications, until none is due within ``wait`` from now or ``stop`` is set.

    This also waits for rows that other processes are sending. The first error, such as HistoryProblem, is raised after all
    workers have ended.
    """
    over = stop or threading.Event()
    deadline = clock.monotonic_ns() + wait.ns
    couriers = [
        Courier(channel, sender, outbox, going=going or Going(), watching=watching) for channel, sender in senders.items()
    ]
    if not couriers:
        return
    with ThreadPoolExecutor(max_workers=len(couriers), thread_name_prefix="courier") as pool:
        ends = [pool.submit(_bring, courier.step, deadline=deadline, clock=clock, over=over) for courier in couriers]
    broken = [error for end in ends if (error := end.exception()) is not None]
    for error in sorted(broken, key=lambda one: isinstance(one, ChaosError)):
        raise error


def _bring(step: Callable[[], Wait | Delivery | None], *, deadline: int, clock: Clock, over: threading.Event) -> None:
    """Call ``step`` repeatedly, pausing as it requests, until no work is due before the deadline or ``stop`` is set."""
    while not over.is_set():
        done = step()
        if done is None:
            return
        if isinstance(done, Wait):
            pause = done.until - done.at
            if pause > deadline - clock.monotonic_ns():
                return
            over.wait(min(pause, _LONGEST_PAUSE) / SECOND)


_LONGEST_PAUSE: Final = 30 * SECOND
"""The longest sleep before the outbox is checked again, because other workers may have changed it."""
