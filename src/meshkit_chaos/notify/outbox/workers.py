"""The workers that drain the outbox, one per channel, and the log of their attempts.

A worker does one step at a time (claim, send or look up, record the outcome), and returns when to do the next. It never sleeps,
so a whole outbox can be tested in virtual time. ``flush`` adds the threads, the pauses, a deadline, and a way to stop after the
current request. An exception from a sender is our bug: the row records that the message may have arrived, and the observer is
notified.
"""

import contextlib
import os
import random
import secrets
import signal
import socket
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

from meshkit_chaos.base.clock import Clock, SystemClock, ulid
from meshkit_chaos.base.errors import ChaosError, HistoryProblem
from meshkit_chaos.base.escaping import escape_unprintable, one_line
from meshkit_chaos.base.exit_status import defer_internal_error
from meshkit_chaos.base.logs import logger
from meshkit_chaos.history.opening import MissingStore
from meshkit_chaos.history.store import History
from meshkit_chaos.notify.channels.protocol import Sender, require_valid_result
from meshkit_chaos.notify.messages.content import Fact, Message
from meshkit_chaos.notify.model import (
    OPEN_STATES,
    Delivery,
    LookupFailed,
    LookupResult,
    MaybeDelivered,
    NotifyAction,
    SendOutcome,
    Ticket,
)
from meshkit_chaos.notify.outbox.claims import (
    SECOND,
    Claim,
    ClaimQueue,
    RandomSource,
    RedactFunction,
    RetryPolicy,
    SenderTraits,
    Wait,
)
from meshkit_chaos.notify.outbox.table import Outbox, OutboxRow
from meshkit_chaos.notify.routes.file import RoutesFile, open_channels
from meshkit_chaos.slo import Duration

DEFAULT_RETRY_POLICY: Final = RetryPolicy()
_RENEWALS_PER_LEASE: Final = 6


class DeliveryObserver(Protocol):
    """An observer of delivery attempts, whose methods may be called from any thread."""

    def on_attempt(self, delivery: Delivery) -> None:
        """Handle the result of one delivery attempt."""
        ...

    def on_bug(self, delivery: Delivery, error: Exception) -> None:
        """Handle an exception that a sender raised instead of returning an outcome."""
        ...


@dataclass(slots=True)
class RecordingObserver:
    """A delivery observer that collects all attempts and exceptions for later inspection."""

    attempts: list[Delivery] = field(default_factory=list)
    bugs: list[Exception] = field(default_factory=list)

    def on_attempt(self, delivery: Delivery) -> None:
        """Record a delivery attempt."""
        self.attempts.append(delivery)

    def on_bug(self, delivery: Delivery, error: Exception) -> None:
        """Record an exception that a sender raised."""
        del delivery
        self.bugs.append(error)


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerOptions:
    """The options of outbox workers: retry policy, source of randomness, secret redaction and worker name."""

    retry_policy: RetryPolicy = DEFAULT_RETRY_POLICY
    rng: RandomSource = random.random
    redact: RedactFunction = str
    worker: str = ""


class ChannelWorker:
    """A worker that sends the due outbox notifications of one channel."""

    def __init__(
        self, channel: str, sender: Sender, outbox: Outbox, *, options: WorkerOptions, observer: DeliveryObserver
    ) -> None:
        self._sender = sender
        self._outbox = outbox
        self._observer = observer
        self._worker = options.worker or worker_name()
        self._renewal_interval_s = options.retry_policy.lease.ns / _RENEWALS_PER_LEASE / SECOND
        traits = SenderTraits(channel=channel, rates=sender.rates, when_unsure=sender.ambiguity_policy, lag=sender.lag)
        self._claims = ClaimQueue(
            outbox.database, traits, policy=options.retry_policy, rng=options.rng, now=outbox.now, redact=options.redact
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
        with self._renewing(claim):
            outcome = self._attempt(claim)
        with self._outbox.turn:
            delivery = retry(self._claims.record_outcome, claim, outcome)
        self._observer.on_attempt(delivery)
        return delivery

    @contextlib.contextmanager
    def _renewing(self, claim: Claim) -> Iterator[None]:
        """Keep renewing a claim, so that its lease can be short however long the attempt takes."""
        done = threading.Event()

        def renew() -> None:
            while not done.wait(self._renewal_interval_s):
                # If the problem lasts, it is raised when the outcome is recorded.
                with self._outbox.turn, contextlib.suppress(HistoryProblem):
                    self._claims.renew(claim)

        thread = threading.Thread(target=renew, name="courier-lease")
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()

    def _attempt(self, claim: Claim) -> SendOutcome | LookupResult:
        """Send or look up a claimed notification. A sender's exception is reported, and gives an unknown outcome."""
        try:
            if claim.do == "look":
                return require_valid_result("look_up", self._sender.look_up(claim.delivery.action, claim.thread))
            return require_valid_result("send", self._sender.send(claim.delivery.action, claim.thread))
        except (Exception, SystemExit) as error:  # noqa: BLE001  # the message may have arrived anyway
            error.add_note(f"in the channel {claim.delivery.action.channel}")
            self._observer.on_bug(claim.delivery, error if isinstance(error, Exception) else RuntimeError(repr(error)))
            why = f"internal error: {type(error).__name__}"
            return LookupFailed(why=why, retry=True) if claim.do == "look" else MaybeDelivered(why=why)


def worker_name() -> str:
    """Return "HOST:PID", which shows users the process that has claimed an outbox row."""
    return f"{socket.gethostname()}:{os.getpid()}"


def flush(
    outbox: Outbox,
    senders: Mapping[str, Sender],
    *,
    wait: Duration,
    clock: Clock,
    observer: DeliveryObserver,
    options: WorkerOptions | None = None,
    stop: threading.Event | None = None,
) -> None:
    """Send these channels' pending notifications, until none is due within ``wait`` from now or ``stop`` is set.

    This also waits for rows that other processes are sending. The first error, such as HistoryProblem, is raised after all
    workers have ended.
    """
    stopped = stop or threading.Event()
    deadline = clock.monotonic_ns() + wait.ns
    workers = [
        ChannelWorker(channel, sender, outbox, options=options or WorkerOptions(), observer=observer)
        for channel, sender in senders.items()
    ]
    if not workers:
        return
    with ThreadPoolExecutor(max_workers=len(workers), thread_name_prefix="courier") as pool:
        work = partial(_run_worker, deadline=deadline, clock=clock, stop=stopped)
        # The observer records a sender's bug in the command's exit status, which is a context variable.
        futures = [pool.submit(copy_context().run, work, worker.step) for worker in workers]
    errors = [error for future in futures if (error := future.exception()) is not None]
    for error in sorted(errors, key=lambda one: isinstance(one, ChaosError)):
        raise error


def _run_worker(step: Callable[[], Wait | Delivery | None], *, deadline: int, clock: Clock, stop: threading.Event) -> None:
    """Call ``step`` repeatedly, pausing as it requests, until no work is due before the deadline or ``stop`` is set.

    Slow attempts can keep a retry due for ever, so after the deadline a message's second unsuccessful attempt ends the work.
    """
    unsuccessful: set[str] = set()
    while not stop.is_set():
        result = step()
        if result is None:
            return
        if isinstance(result, Wait):
            pause = result.until - result.at
            if pause > deadline - clock.monotonic_ns():
                return
            stop.wait(min(pause, _MAX_PAUSE_NS) / SECOND)
        elif result.state not in ("delivered", "dead"):
            if result.action.key in unsuccessful and clock.monotonic_ns() > deadline:
                return
            unsuccessful.add(result.action.key)


_MAX_PAUSE_NS: Final = 30 * SECOND
"""The longest sleep before the outbox is checked again, because other workers may have changed it."""


class AttemptLogger:
    """An observer that logs each delivery attempt to stderr, and collects the keys of the attempted messages."""

    def __init__(self) -> None:
        self.keys: set[str] = set()

    def on_attempt(self, delivery: Delivery) -> None:
        """Log the outcome of an attempt to deliver a notification, and remember the notification's key."""
        self.keys.add(delivery.action.key)
        logger.info(describe_attempt(delivery))

    def on_bug(self, delivery: Delivery, error: Exception) -> None:
        """Remember a notification whose sender raised an unexpected error, and keep the error to be reported later."""
        self.keys.add(delivery.action.key)
        defer_internal_error(error)


def describe_attempt(delivery: Delivery) -> str:
    """Return one line with the channel, the title and the outcome of a delivery attempt."""
    receipt = delivery.receipt
    match delivery.state:
        case "delivered" if receipt is not None:
            caveat = "" if receipt.shown else " (accepted; the channel does not confirm that the message is shown)"
            outcome = " ".join(part for part in (receipt.did, receipt.reference, receipt.note) if part) + caveat
        case "pending":
            outcome = f"not delivered yet: {delivery.error}"
        case state:
            outcome = f"{state}: {delivery.error}"
    return escape_unprintable(f"{delivery.action.channel}: {one_line(delivery.action.message.title)}: {one_line(outcome)}")


def send_pending(history: History, routes: RoutesFile, *, wait: Duration, lease: Duration) -> tuple[OutboxRow, ...]:
    """Send the pending messages of the outbox, and return the final state of each row that was due or attempted.

    The delivery records are also written to the history's store. Raises HistoryProblem.
    """
    outbox, attempts = Outbox(history.database), AttemptLogger()
    retry = history.database.retry
    waiting, channels = retry(_find_due, outbox, wait)
    try:
        with open_channels(routes, channels) as senders, _stop_event_on_signal() as stop:
            flush(
                outbox,
                senders,
                wait=wait,
                clock=SystemClock(),
                observer=attempts,
                options=WorkerOptions(retry_policy=RetryPolicy(lease=lease), redact=routes.secrets.redact),
                stop=stop,
            )
    finally:
        store_delivery_records(history, frozenset(waiting | attempts.keys))
    return retry(outbox.entries, keys=sorted(waiting | attempts.keys)) if waiting or attempts.keys else ()


def _find_due(outbox: Outbox, within: Duration) -> tuple[set[str], frozenset[str]]:
    """Return the keys of the outbox messages that are due now, and the channels with a message due ``within`` this time.

    Only those channels are opened, so a reminder that is due next week opens none.
    """
    now, entries = outbox.current_time(), outbox.entries(states=OPEN_STATES)
    channels = frozenset(entry.delivery.action.channel for entry in entries if entry.needs_attention(now + within.ns))
    return {entry.delivery.action.key for entry in entries if entry.needs_attention(now)}, channels


def store_delivery_records(history: History, keys: frozenset[str]) -> None:
    """Write the delivery records with these keys to the history's store, if it has one.

    They are then copied with the history, and survive the loss of its index.
    """
    if keys and not isinstance(history.store, MissingStore):
        history.write_deliveries(keys)


@contextlib.contextmanager
def _stop_event_on_signal() -> Iterator[threading.Event]:
    """Provide an event that SIGTERM or Ctrl-C sets, so that requests in progress can finish.

    A second signal stops the process at once.
    """
    stop = threading.Event()
    previous = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}

    def handle_signal(number: int, _: object) -> None:
        """Request a graceful stop, and restore the previous handler so that a second signal stops the process at once."""
        logger.warning("stopping after the current message; press Ctrl-C again to stop immediately")
        stop.set()
        signal.signal(number, previous[signal.Signals(number)])

    if threading.current_thread() is not threading.main_thread():
        yield stop
        return
    for number in previous:
        signal.signal(number, handle_signal)
    try:
        yield stop
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)


def earlier_rejections(outbox: Outbox, invocations: frozenset[str], reported_keys: set[str]) -> tuple[OutboxRow, ...]:
    """Return the outbox messages about these invocations whose delivery failed permanently on an earlier attempt.

    Messages in ``reported_keys`` are left out. The rest keep a rerun of the CI job from succeeding although a message was never
    delivered.
    """
    if not invocations:
        return ()
    dead = outbox.database.retry(outbox.entries, states=["dead"])
    return tuple(
        row
        for row in dead
        if row.delivery.action.key not in reported_keys and not invocations.isdisjoint(row.delivery.action.invocations)
    )


def build_test_action(routes: RoutesFile, channel: str) -> NotifyAction:
    """Build the outbox entry that sends a test message to a channel."""
    clock = SystemClock()
    key, now = f"test:{channel}:{ulid(clock)}", clock.wall_ns()
    message = Message(
        title=f"Test message from {routes.routing.project}",
        lead=f"This is a test of the channel {channel}. No action is needed.",
        tone="neutral",
        facts=(Fact(label="routes", value=routes.routing.path),),
        cause=key,
    )
    return NotifyAction(
        key=key,
        channel=channel,
        thread=key,
        occasion="test",
        message=message,
        reason="a test message was requested",
        at=now,
        ticket=Ticket(wish="failing", failed_at=now) if routes.routing.channel(channel).keeps_tickets else None,
    )
