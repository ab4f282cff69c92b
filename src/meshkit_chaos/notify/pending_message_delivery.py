"""Send the pending messages of the outbox, and log each attempt."""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Iterator

from meshkit_chaos.clock import SystemClock, ulid
from meshkit_chaos.exit_status import defer_internal_error
from meshkit_chaos.history.result_import_and_storage import History
from meshkit_chaos.history.storage_url_opener import MissingStore
from meshkit_chaos.logs import logger
from meshkit_chaos.notify.delivery_types import OPEN_STATES, Delivery, NotifyAction, Ticket
from meshkit_chaos.notify.message_content import Fact, Message
from meshkit_chaos.notify.outbox import Outbox, OutboxRow
from meshkit_chaos.notify.outbox_workers import WorkerOptions, flush
from meshkit_chaos.notify.retry_policy import RetryPolicy
from meshkit_chaos.notify.routes_file import RoutesFile, open_channels
from meshkit_chaos.report.text_escaping import escape_unprintable, one_line
from meshkit_chaos.slo import Duration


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
