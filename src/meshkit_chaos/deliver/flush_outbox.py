"""Send the pending messages of the outbox, and log each attempt."""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Iterator

from meshkit_chaos.clock import SystemClock, ulid
from meshkit_chaos.deliver.action import Action, Delivery
from meshkit_chaos.deliver.outbox import Outbox, OutboxRow
from meshkit_chaos.deliver.routes_file import RoutesFile, opened_channels
from meshkit_chaos.exit_status import defer_internal_error
from meshkit_chaos.history.index import History
from meshkit_chaos.logs import logger
from meshkit_chaos.slo import Duration


class AttemptTeller:
    """Says every attempt on stderr, and keeps which rows there were."""

    def __init__(self) -> None:
        self.keys: set[str] = set()

    def tried(self, delivery: Delivery) -> None:
        self.keys.add(delivery.action.key)
        logger.info(attempt_line(delivery))

    def bug(self, delivery: Delivery, error: Exception) -> None:
        self.keys.add(delivery.action.key)
        defer_internal_error(error)


def attempt_line(delivery: Delivery) -> str:
    """An attempt and what came of it, in a line."""
    from meshkit_chaos.report.escape import one_line, visible  # noqa: PLC0415  # start-up time

    receipt = delivery.receipt
    match delivery.state:
        case "delivered" if receipt is not None:
            shown = "" if receipt.shown else " (accepted; the channel does not confirm that the message is shown)"
            said = " ".join(part for part in (receipt.did, receipt.reference, receipt.note) if part) + shown
        case "pending":
            said = f"not delivered yet: {delivery.error}"
        case state:
            said = f"{state}: {delivery.error}"
    return visible(f"{delivery.action.channel}: {one_line(delivery.action.message.title)}: {one_line(said)}")


def empty(history: History, ways: RoutesFile, *, wait: Duration, lease: Duration) -> tuple[OutboxRow, ...]:
    """Send what waits, and give every row that was due or tried, as it is then. Records of them are on the shelf afterwards.

    Raises HistoryProblem.
    """
    from meshkit_chaos.deliver.backoff import Patience  # noqa: PLC0415  # start-up time
    from meshkit_chaos.deliver.outbox import Outbox  # noqa: PLC0415  # start-up time
    from meshkit_chaos.deliver.worker import Going, flush  # noqa: PLC0415  # start-up time

    outbox, teller = Outbox(history.database), AttemptTeller()
    retry = history.database.retry
    waiting, channels = retry(_due, outbox, wait)
    try:
        with opened_channels(ways, channels) as senders, _stoppable() as stop:
            flush(
                outbox,
                senders,
                wait=wait,
                clock=SystemClock(),
                watching=teller,
                going=Going(patience=Patience(lease=lease), hide=ways.secrets.redacted),
                stop=stop,
            )
    finally:
        keep_records(history, frozenset(waiting | teller.keys))
    return retry(outbox.entries, keys=sorted(waiting | teller.keys)) if waiting or teller.keys else ()


def _due(outbox: Outbox, within: Duration) -> tuple[set[str], frozenset[str]]:
    """The rows that are due now, and the channels for which something will be: next week's digest opens none."""
    from meshkit_chaos.deliver.action import OPEN  # noqa: PLC0415  # start-up time

    now, entries = outbox.instant(), outbox.entries(states=OPEN)
    channels = frozenset(one.delivery.action.channel for one in entries if one.undelivered(now + within.ns))
    return {one.delivery.action.key for one in entries if one.undelivered(now)}, channels


def keep_records(history: History, keys: frozenset[str]) -> None:
    """Put what is known of these rows on the shelf, where there is one: it travels with the history, and survives the index."""
    from meshkit_chaos.history.places import NoStore  # noqa: PLC0415  # start-up time

    if keys and not isinstance(history.store, NoStore):
        history.write_deliveries(keys)


@contextlib.contextmanager
def _stoppable() -> Iterator[threading.Event]:
    """SIGTERM and Ctrl-C end it after the requests that are under way; a second one ends it at once."""
    stop = threading.Event()
    before = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}

    def stopped(number: int, _: object) -> None:
        logger.warning("stopping after the current message; press Ctrl-C again to stop immediately")
        stop.set()
        signal.signal(number, before[signal.Signals(number)])

    if threading.current_thread() is not threading.main_thread():
        yield stop
        return
    for number in before:
        signal.signal(number, stopped)
    try:
        yield stop
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def earlier_rejections(outbox: Outbox, about: frozenset[str], shown: set[str]) -> tuple[OutboxRow, ...]:
    """What tells of these invocations and was given up earlier: a job that is run again is not green for it."""
    if not about:
        return ()
    dead = outbox.database.retry(outbox.entries, states=["dead"])
    return tuple(
        one for one in dead if one.delivery.action.key not in shown and not about.isdisjoint(one.delivery.action.invocations)
    )


def build_test_action(ways: RoutesFile, channel: str) -> Action:
    from meshkit_chaos.deliver.action import Action, Ticket  # noqa: PLC0415  # start-up time
    from meshkit_chaos.deliver.message import Fact, Message  # noqa: PLC0415  # start-up time

    clock = SystemClock()
    key, now = f"test:{channel}:{ulid(clock)}", clock.wall_ns()
    message = Message(
        title=f"Test message from {ways.routing.project}",
        lead=f"This is a test of the channel {channel}. No action is needed.",
        tone="neutral",
        facts=(Fact(label="routes", value=ways.routing.path),),
        cause=key,
    )
    return Action(
        key=key,
        channel=channel,
        thread=key,
        occasion="test",
        message=message,
        reason="a test message was requested",
        at=now,
        ticket=Ticket(wish="failing", failed_at=now) if ways.routing.channel(channel).keeps_tickets else None,
    )
