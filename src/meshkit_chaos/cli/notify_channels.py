"""What all ``notify`` commands share: the routes file, its channels ready to send, emptying the outbox, and how that ends."""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final

import click

from meshkit_chaos.cli.app import admit, conceal, say
from meshkit_chaos.cli.options import duration
from meshkit_chaos.cli.reading import ROUTES, read_document, refused
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import CannotRun, UsageError
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.slo.codec import builtins

if TYPE_CHECKING:
    from meshkit_chaos.deliver.action import Delivery
    from meshkit_chaos.deliver.outbox import Outbox, OutboxRow
    from meshkit_chaos.deliver.sending import Sender
    from meshkit_chaos.deliver.settings import Routing
    from meshkit_chaos.history.index import History
    from meshkit_chaos.measure.access import SourceSecrets
    from meshkit_chaos.slo import Duration

UNDELIVERED: Final = 2
ROUTES_OPTION = click.option(
    "--routes",
    "routes",
    type=click.Path(path_type=Path),
    default=Path(ROUTES),
    show_default=True,
    help="The routes file, which defines the notification channels and the events that each channel receives.",
)
WAIT = click.option(
    "--wait",
    default="2m",
    show_default=True,
    metavar="DURATION",
    help="How long to keep retrying messages that are not delivered immediately.",
)

LEASE = click.option(
    "--lease",
    default="3m",
    show_default=True,
    metavar="DURATION",
    help="Assume that another process has crashed if it is still sending a message after DURATION, and check in the channel "
    "whether the message arrived.",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RoutesFile:
    """A routes file that was read, and the secrets that its channels use."""

    routing: Routing
    secrets: SourceSecrets
    folder: Path


def read_routes(file: Path) -> RoutesFile:
    """Raises UsageError where there is none, DocumentError with every problem where it is wrong."""
    from meshkit_chaos.deliver.load import load_routing  # noqa: PLC0415  # start-up time
    from meshkit_chaos.measure.access import SourceSecrets  # noqa: PLC0415  # start-up time

    if not file.exists():
        raise UsageError(
            f"the routes file {file} does not exist",
            hint="pass its path with --routes, or create it with `meshkit-chaos notify init`",
        )
    data = read_document(file)
    loaded = load_routing(data, path=str(file))
    if loaded.value is None:
        raise refused(loaded.problems, {str(file): data})
    secrets = SourceSecrets(folder=file.parent)
    conceal(secrets.redacted)
    return RoutesFile(routing=loaded.value, secrets=secrets, folder=file.parent)


def open_channel(ways: RoutesFile, channel: str, *, elsewhere: Mapping[str, str] = MappingProxyType({})) -> Sender:
    """One channel of the routes file. Raises CannotRun where a secret of it is missing.

    ``elsewhere``: variables that are not set here, and are where the channel will be used.
    """
    from meshkit_chaos.deliver.channels.sender_context import SenderContext  # noqa: PLC0415  # start-up time

    around = SenderContext(
        secrets=ways.secrets,
        clock=SystemClock(),
        folder=ways.folder,
        rules=ways.routing.rules,
        owners=ways.routing.owners,
        variables={**elsewhere, **os.environ},
    )
    return ways.routing.channel(channel).open(around)


@contextlib.contextmanager
def opened_channels(ways: RoutesFile, names: frozenset[str]) -> Iterator[dict[str, Sender]]:
    """Those of the channels that can be opened; of the others it is said why not, and nothing is sent to them."""
    opened: dict[str, Sender] = {}
    known = {channel.id for channel in ways.routing.channels}
    try:
        for name in sorted(names):
            if name not in known:
                say(
                    f"{name}: this channel is not in {ways.routing.path}; drop its pending messages with `notify resolve "
                    "KEY --drop`"
                )
                continue
            try:
                opened[name] = open_channel(ways, name)
            except CannotRun as error:
                say(f"{name}: {error.message}" + (f"\nhint: {error.hint}" if error.hint else ""))
        yield opened
    finally:
        for sender in opened.values():
            sender.close()


class AttemptTeller:
    """Says every attempt on stderr, and keeps which rows there were."""

    def __init__(self) -> None:
        self.keys: set[str] = set()

    def tried(self, delivery: Delivery) -> None:
        self.keys.add(delivery.action.key)
        say(attempt_line(delivery))

    def bug(self, delivery: Delivery, error: Exception) -> None:
        self.keys.add(delivery.action.key)
        admit(error)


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


def empty(history: History, ways: RoutesFile, *, wait: str, lease: str = "3m") -> tuple[OutboxRow, ...]:
    """Send what waits, and give every row that was due or tried, as it is then. Records of them are on the shelf afterwards.

    Raises HistoryProblem.
    """
    from meshkit_chaos.deliver.backoff import Patience  # noqa: PLC0415  # start-up time
    from meshkit_chaos.deliver.outbox import Outbox  # noqa: PLC0415  # start-up time
    from meshkit_chaos.deliver.worker import Going, flush  # noqa: PLC0415  # start-up time

    longest, patience = duration(wait, option="--wait"), Patience(lease=duration(lease, option="--lease"))
    outbox, teller = Outbox(history.database), AttemptTeller()
    retry = history.database.retry
    waiting, channels = retry(_due, outbox, longest)
    try:
        with opened_channels(ways, channels) as senders, _stoppable() as stop:
            flush(
                outbox,
                senders,
                wait=longest,
                clock=SystemClock(),
                watching=teller,
                going=Going(patience=patience, hide=ways.secrets.redacted),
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
        say("stopping after the current message; press Ctrl-C again to stop immediately")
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


def ended(entries: Sequence[OutboxRow], now: int) -> int:
    """Say what did not arrive, and give the exit code: 0 only where everything that was due did."""
    left = [one for one in entries if one.undelivered(now)]
    for delivery in (one.delivery for one in left):
        say(f"{delivery.action.key}: {delivery.state} for {delivery.action.channel}: {delivery.error or 'not tried yet'}")
    done = sum(one.delivery.state == "delivered" for one in entries)
    say(f"{counted(done, 'message')} delivered" + (f", {len(left)} not delivered" if left else ""))
    return UNDELIVERED if left else 0


def entry_data(entry: OutboxRow, now: int) -> dict[str, Any]:
    """A row as JSON has it."""
    delivery = entry.delivery
    return {
        "key": delivery.action.key,
        "channel": delivery.action.channel,
        "thread": delivery.action.thread,
        "occasion": delivery.action.occasion,
        "title": delivery.action.message.title,
        "reason": delivery.action.reason,
        "state": delivery.state,
        "held": entry.held,
        "undelivered": entry.undelivered(now),
        "attempts": delivery.attempts,
        "tried_at": delivery.tried_at,
        "settled_at": delivery.settled_at,
        "not_before": None if entry.held else entry.not_before,
        "error": delivery.error,
        "receipt": builtins(delivery.receipt),
    }
