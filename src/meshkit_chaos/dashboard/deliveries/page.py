"""The Deliveries page, which shows the messages and tickets that were sent, are waiting or failed.

Deliveries that need attention come first, followed by failed deliveries that will be retried. Long lists are paginated.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from markupsafe import escape
from msgspec import Struct

from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.paging import PAGE_BYTES, row_pages
from meshkit_chaos.dashboard.shared.wording import minute
from meshkit_chaos.dashboard.sources import Sources
from meshkit_chaos.deliver.action import OPEN, Became, Delivery, Receipt
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report.escape import clipped, one_line

NEWEST_DELIVERIES: Final = 1500
"""The number of newest deliveries that are listed. Older deliveries are added if they are unresolved."""

_TONES: Final[dict[Became, VerdictName]] = {
    "pending": "not-run",
    "sending": "not-run",
    "delivered": "pass",
    "ambiguous": "inconclusive",
    "dead": "fail",
    "superseded": "not-run",
    "dropped": "not-run",
}
STATE_MEANINGS: Final[dict[Became, str]] = {
    "dead": "failed: it will not be retried unless you resolve it",
    "ambiguous": "delivery is uncertain: it is looked up before a retry, or held if the channel has no lookup",
    "pending": "waiting to be sent",
    "sending": "being sent, or its sender crashed",
    "delivered": "accepted by the channel",
    "superseded": "replaced by a later message",
    "dropped": "dropped by a user",
}
"""The explanation of each delivery state. States that need attention come first."""
MAX_ROWS: Final = 40
"""The maximum number of deliveries on a page."""
_MARKUP: Final = 700
_NEEDS_SOMEBODY: Final[frozenset[Became]] = frozenset({"dead", "ambiguous"})


class DeliveryLine(Struct, frozen=True, kw_only=True):
    """A table row for one message or ticket.

    ``href`` comes from a remote server, so it is limited to http and https. ``key`` is set if a user must resolve the delivery.
    """

    when: str
    channel: str
    occasion: str
    title: str
    state: Became
    tone: VerdictName
    did: str
    href: str
    reason: str
    error: str
    attempts: int
    key: str = ""

    @property
    def settled(self) -> bool:
        """Whether the delivery is in a final state, in which earlier errors are not shown as an alarm."""
        return self.state in ("delivered", "superseded", "dropped")

    @property
    def size(self) -> int:
        """The approximate size of the row on the page, in bytes."""
        texts = (self.title, self.search, self.reason, self.error, self.href, self.key)
        return _MARKUP + sum(len(escape(one).encode("utf-8", "replace")) for one in texts)

    @property
    def search(self) -> str:
        """The text that the page's filter box matches against."""
        return " ".join((self.channel, self.occasion, self.title, self.state, self.did, self.when)).lower()


class ChannelLine(Struct, frozen=True, kw_only=True):
    """A summary of one notification channel. ``counts`` holds the number of deliveries in each state."""

    channel: str
    newest: str
    counts: tuple[tuple[Became, VerdictName, int], ...]
    tone: VerdictName


class DeliveriesPage(Struct, frozen=True, kw_only=True):
    """The template values for one page of the list of deliveries.

    ``lines`` holds the rows of this page, and ``parts`` is the number of pages. ``states`` is the legend for the states that
    occur.
    """

    sentence: str
    tone: VerdictName
    lines: tuple[DeliveryLine, ...]
    parts: int = 1
    channels: tuple[ChannelLine, ...] = ()
    states: tuple[tuple[Became, VerdictName, str], ...] = ()


def deliveries(sent: Sequence[Delivery], *, part: int = 1) -> DeliveriesPage:
    """Build the values for page number ``part`` of the deliveries, which must be sorted newest first.

    ``part`` selects only the rows. The summaries cover all deliveries.
    """
    if not sent:
        return DeliveriesPage(sentence="no messages have been sent or queued", tone="not-run", lines=())
    held = {one.became for one in sent}
    every = lines(sorted(sent, key=_urgency))
    slices = row_pages([max(one.size, PAGE_BYTES // MAX_ROWS) for one in every])
    return DeliveriesPage(
        sentence=_sentence(sent),
        tone=_tone(sent),
        lines=every[slices[part - 1]] if part <= len(slices) else (),
        parts=len(slices),
        channels=_channels(sent),
        states=tuple((state, _TONES[state], meaning) for state, meaning in STATE_MEANINGS.items() if state in held),
    )


def lines(sent: Iterable[Delivery]) -> tuple[DeliveryLine, ...]:
    return tuple(_line(one) for one in sent)


def _sentence(sent: Sequence[Delivery]) -> str:
    """Return a headline with the number of deliveries that need attention, will be retried or are waiting."""
    needing = sum(one.became in _NEEDS_SOMEBODY for one in sent)
    stuck = sum(map(_stuck, sent))
    if needing:
        said = "1 delivery needs attention" if needing == 1 else f"{needing} deliveries need attention"
        return f"{said}, and {stuck} will be retried" if stuck else said
    if stuck:
        return f"{stuck} not delivered yet, and will be retried"
    waiting = sum(one.became in OPEN for one in sent)
    if waiting:
        return f"{waiting} of {len(sent)} waiting to be sent"
    dropped = sum(one.became == "dropped" for one in sent)
    return f"no problems, {len(sent)} in total" + (f", {dropped} of them dropped by a user" if dropped else "")


def _tone(sent: Sequence[Delivery]) -> VerdictName:
    """Return the verdict whose colour represents the deliveries as a whole.

    It is ``pass`` only if something was delivered and nothing is waiting.
    """
    held = {one.became for one in sent}
    if held & _NEEDS_SOMEBODY:
        return "fail"
    if any(map(_stuck, sent)):
        return "inconclusive"
    return "not-run" if held & OPEN or "delivered" not in held else "pass"


def _stuck(one: Delivery) -> bool:
    return one.became == "pending" and one.attempts > 0


def _urgency(one: Delivery) -> tuple[bool, bool]:
    """Return a sort key that puts deliveries that need attention first, followed by deliveries awaiting a retry."""
    return one.became not in _NEEDS_SOMEBODY, not _stuck(one)


def _channels(sent: Sequence[Delivery]) -> tuple[ChannelLine, ...]:
    """Summarize the deliveries of each channel, with the channels that need attention first."""
    held: dict[str, list[Delivery]] = {}
    for one in sent:
        held.setdefault(one.action.channel, []).append(one)
    made = [_channel(name, ones) for name, ones in sorted(held.items())]
    return tuple(sorted(made, key=lambda one: (one.tone != "fail", one.tone != "inconclusive")))


def _channel(name: str, ones: Sequence[Delivery]) -> ChannelLine:
    """Count one channel's deliveries by state. ``deliveries`` must be sorted newest first."""
    count = Counter(one.became for one in ones)
    tones = {_TONES[state] for state in count}
    return ChannelLine(
        channel=one_line(name),
        newest=f"{counted(len(ones), 'message')}, the newest {_when(ones[0])}",
        counts=tuple((state, _TONES[state], count[state]) for state in STATE_MEANINGS if count[state]),
        tone=next((tone for tone in ("fail", "inconclusive") if tone in tones), "pass" if "pass" in tones else "not-run"),
    )


def _when(one: Delivery) -> str:
    """Format the time at which a delivery reached its final state, or else the time of its notification."""
    return minute(one.settled_at if one.settled_at is not None else one.action.at)


def _line(one: Delivery) -> DeliveryLine:
    """Build the table row for one delivery, with its texts sanitized and truncated."""
    receipt = one.receipt
    url = receipt.url if receipt is not None else ""
    return DeliveryLine(
        when=_when(one),
        channel=one_line(one.action.channel),
        occasion=one.action.occasion,
        title=clipped(one_line(one.action.message.title), 160),
        state=one.became,
        tone=_TONES[one.became],
        did=one_line(_did(one.became, receipt)) if receipt is not None else "",
        href=url if url.startswith(("https://", "http://")) else "",
        reason=one_line(one.action.reason),
        error=clipped(one_line(one.error), 300),
        attempts=one.attempts,
        key=one_line(one.action.key) if one.became in _NEEDS_SOMEBODY else "",
    )


def _did(became: Became, receipt: Receipt) -> str:
    """Describe what the channel did with a delivery, or who dropped the delivery."""
    if became == "dropped":
        return clipped(one_line(receipt.note), 160) or "dropped by a user"
    return receipt.did if receipt.shown else f"{receipt.did}, but the channel does not confirm that it is shown"


def deliveries_text(sources: Sources, here: str, parameters: Mapping[str, str]) -> str:
    """Render the first page of the list of deliveries as HTML."""
    del parameters
    text = _text(sources, here, 1)
    assert text is not None, "there is always a first part"
    return text


def deliveries_part_text(sources: Sources, here: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page with this file name in the ``deliveries`` directory, or return None if there is none.

    The first page is not in that directory.
    """
    del parameters
    part = paths.part_of_deliveries(name)
    return None if part is None else _text(sources, here, part)


def other_deliveries_pages(sources: Sources) -> Iterator[tuple[str, str]]:
    """Yield the path and HTML of every page of deliveries except the first."""
    part = 2
    while (text := _text(sources, path := paths.deliveries(part), part)) is not None:
        yield path, text
        part += 1


def _text(sources: Sources, here: str, part: int) -> str | None:
    """Render page number ``part`` of the deliveries as HTML, or return None if there is no such page."""
    sent = sources.deliveries(NEWEST_DELIVERIES)
    made = deliveries(sent, part=part)
    if part > made.parts:
        return None
    several = range(1, made.parts + 1) if made.parts > 1 else ()
    return sources.page(
        "deliveries.html.j2",
        here=here,
        title="Deliveries" if part == 1 else f"Deliveries, part {part}",
        deliveries=made,
        part=part,
        served=sources.settings.served,
        search=paths.relative(paths.SEARCH, here=here),
        numbered=[(number, paths.relative(paths.deliveries(number), here=here)) for number in several],
        kept=NEWEST_DELIVERIES if len(sent) >= NEWEST_DELIVERIES and part == made.parts else None,
    )
