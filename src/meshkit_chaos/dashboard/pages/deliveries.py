"""The Deliveries page, which shows the messages and tickets that were sent, are waiting or failed.

Deliveries that need attention come first, followed by failed deliveries that will be retried. Long lists are paginated.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from markupsafe import escape
from msgspec import Struct, structs

from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.nights import MAX_PAGE_BYTES, paginate_rows
from meshkit_chaos.dashboard.notices import (
    NEWEST_DELIVERIES,
    find_unnotified_failures,
    load_deliveries,
    ticket_name,
    web_link,
)
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.history.trends.formats import format_minute
from meshkit_chaos.notify.model import OPEN_STATES, Delivery, DisplayState, Receipt
from meshkit_chaos.verdict.model import VerdictName

_TONES: Final[dict[DisplayState, VerdictName]] = {
    "pending": "not-run",
    "sending": "not-run",
    "delivered": "pass",
    "ambiguous": "inconclusive",
    "dead": "fail",
    "superseded": "not-run",
    "dropped": "not-run",
}
STATE_MEANINGS: Final[dict[DisplayState, str]] = {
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
_ROW_MARKUP_BYTES: Final = 700
_NEEDS_ATTENTION: Final[frozenset[DisplayState]] = frozenset({"dead", "ambiguous"})


class DeliveryRow(Struct, frozen=True, kw_only=True):
    """A table row for one message or ticket.

    ``href`` comes from a remote server, so it is limited to http and https. ``key`` is set if a user must resolve the delivery.
    """

    when: str
    channel: str
    occasion: str
    title: str
    state: DisplayState
    tone: VerdictName
    did: str
    href: str
    reason: str
    error: str
    attempts: int
    key: str = ""
    ticket: str = ""
    held_until: str = ""

    @property
    def settled(self) -> bool:
        """Whether the delivery is in a final state, in which earlier errors are not shown as an alarm."""
        return self.state in ("delivered", "superseded", "dropped")

    @property
    def size(self) -> int:
        """The approximate size of the row on the page, in bytes."""
        texts = (self.title, self.channel, self.reason, self.error, self.href, self.key)
        return _ROW_MARKUP_BYTES + sum(len(escape(one).encode("utf-8", "replace")) for one in texts)


class ChannelSummary(Struct, frozen=True, kw_only=True):
    """A summary of one notification channel. ``counts`` holds the number of deliveries in each state."""

    channel: str
    newest: str
    counts: tuple[tuple[DisplayState, VerdictName, int], ...]
    tone: VerdictName


class DeliveriesPage(Struct, frozen=True, kw_only=True):
    """The template values for one page of the list of deliveries.

    ``lines`` holds the rows of this page, and ``parts`` is the number of pages. ``states`` is the legend for the states that
    occur.
    """

    sentence: str
    tone: VerdictName
    lines: tuple[DeliveryRow, ...]
    parts: int = 1
    channels: tuple[ChannelSummary, ...] = ()
    states: tuple[tuple[DisplayState, VerdictName, str], ...] = ()


def build_deliveries_page(sent: Sequence[Delivery], *, part: int = 1) -> DeliveriesPage:
    """Build the values for page number ``part`` of the deliveries, which must be sorted newest first.

    ``part`` selects only the rows. The summaries cover all deliveries.
    """
    if not sent:
        return DeliveriesPage(sentence="no messages have been sent or queued", tone="not-run", lines=())
    present = {one.display_state for one in sent}
    rows = build_delivery_rows(sorted(sent, key=_urgency_key))
    slices = paginate_rows([max(one.size, MAX_PAGE_BYTES // MAX_ROWS) for one in rows])
    return DeliveriesPage(
        sentence=_summarize_deliveries(sent),
        tone=_overall_tone(sent),
        lines=rows[slices[part - 1]] if part <= len(slices) else (),
        parts=len(slices),
        channels=_summarize_channels(sent),
        states=tuple((state, _TONES[state], meaning) for state, meaning in STATE_MEANINGS.items() if state in present),
    )


def build_delivery_rows(deliveries: Iterable[Delivery]) -> tuple[DeliveryRow, ...]:
    """Build a dashboard table row for each notification delivery."""
    return tuple(_build_row(one) for one in deliveries)


def _summarize_deliveries(deliveries: Sequence[Delivery]) -> str:
    """Return a headline with the number of deliveries that need attention, will be retried or are waiting."""
    needing = sum(one.display_state in _NEEDS_ATTENTION for one in deliveries)
    retrying = sum(map(_is_awaiting_retry, deliveries))
    if needing:
        summary = "1 delivery needs attention" if needing == 1 else f"{needing} deliveries need attention"
        return f"{summary}, and {retrying} will be retried" if retrying else summary
    if retrying:
        return f"{retrying} not delivered yet, and will be retried"
    waiting = sum(one.display_state in OPEN_STATES for one in deliveries)
    if waiting:
        return f"{waiting} of {len(deliveries)} waiting to be sent"
    dropped = sum(one.display_state == "dropped" for one in deliveries)
    return f"no problems, {len(deliveries)} in total" + (f", {dropped} of them dropped by a user" if dropped else "")


def _overall_tone(deliveries: Sequence[Delivery]) -> VerdictName:
    """Return the verdict whose colour represents the deliveries as a whole.

    It is ``pass`` only if something was delivered and nothing is waiting.
    """
    states = {one.display_state for one in deliveries}
    if states & _NEEDS_ATTENTION:
        return "fail"
    if any(map(_is_awaiting_retry, deliveries)):
        return "inconclusive"
    return "not-run" if states & OPEN_STATES or "delivered" not in states else "pass"


def _is_awaiting_retry(delivery: Delivery) -> bool:
    """Return whether a notification has had a failed send attempt and is waiting for the next one."""
    return delivery.display_state == "pending" and delivery.attempts > 0


def _urgency_key(delivery: Delivery) -> tuple[bool, bool, int]:
    """Return a sort key that puts deliveries that need attention first, followed by deliveries awaiting a retry."""
    return delivery.display_state not in _NEEDS_ATTENTION, not _is_awaiting_retry(delivery), -delivery.action.at


def _summarize_channels(deliveries: Sequence[Delivery]) -> tuple[ChannelSummary, ...]:
    """Summarize the deliveries of each channel, with the channels that need attention first."""
    by_channel: dict[str, list[Delivery]] = {}
    for one in deliveries:
        by_channel.setdefault(one.action.channel, []).append(one)
    summaries = [_summarize_channel(name, group) for name, group in sorted(by_channel.items())]
    return tuple(sorted(summaries, key=lambda one: (one.tone != "fail", one.tone != "inconclusive")))


def _summarize_channel(name: str, deliveries: Sequence[Delivery]) -> ChannelSummary:
    """Count one channel's deliveries by state. ``deliveries`` must be sorted newest first."""
    count = Counter(one.display_state for one in deliveries)
    tones = {_TONES[state] for state in count}
    return ChannelSummary(
        channel=one_line(name),
        newest=f"{format_count(len(deliveries), 'message')}, the newest {format_minute(deliveries[0].action.at)}",
        counts=tuple((state, _TONES[state], count[state]) for state in STATE_MEANINGS if count[state]),
        tone=next((tone for tone in ("fail", "inconclusive") if tone in tones), "pass" if "pass" in tones else "not-run"),
    )


def _build_row(delivery: Delivery) -> DeliveryRow:
    """Build the table row for one delivery, with its texts sanitized and truncated."""
    receipt, clusters = delivery.receipt, delivery.action.clusters
    is_held = delivery.state == "pending" and delivery.action.not_before > delivery.action.at
    return DeliveryRow(
        when=format_minute(delivery.action.at),
        channel=one_line(delivery.action.channel),
        occasion=delivery.action.occasion,
        title=truncate(one_line(delivery.action.message.title), 160),
        state=delivery.display_state,
        tone=_TONES[delivery.display_state],
        did=one_line(_describe_receipt(delivery.display_state, receipt)) if receipt is not None else "",
        href=web_link(delivery),
        ticket=one_line(ticket_name(delivery)),
        held_until=format_minute(delivery.action.not_before) if is_held else "",
        reason=one_line(f"{delivery.action.reason}; in {format_list(clusters)}" if clusters else delivery.action.reason),
        error=truncate(one_line(delivery.error), 300),
        attempts=delivery.attempts,
        key=one_line(delivery.action.key) if delivery.display_state in _NEEDS_ATTENTION else "",
    )


def _describe_receipt(state: DisplayState, receipt: Receipt) -> str:
    """Describe what the channel did with a delivery, or who dropped the delivery."""
    if state == "dropped":
        return truncate(one_line(receipt.note), 160) or "dropped by a user"
    return receipt.did if receipt.shown else f"{receipt.did}, but the channel does not confirm that it is shown"


def render_deliveries_page(sources: DataSources, page_path: str, parameters: Mapping[str, str]) -> str:
    """Render the first page of the list of deliveries as HTML."""
    del parameters
    text = _render_part(sources, page_path, 1)
    assert text is not None, "there is always a first part"
    return text


def render_deliveries_subpage(sources: DataSources, page_path: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page with this file name in the ``deliveries`` directory, or return None if there is none.

    The first page is not in that directory.
    """
    del parameters
    part = urls.parse_deliveries_name(name)
    return None if part is None else _render_part(sources, page_path, part)


def render_all_deliveries_subpages(sources: DataSources) -> Iterator[tuple[str, str]]:
    """Yield the path and HTML of every page of deliveries except the first."""
    part = 2
    while (text := _render_part(sources, path := urls.deliveries_page(part), part)) is not None:
        yield path, text
        part += 1


def _render_part(sources: DataSources, page_path: str, part: int) -> str | None:
    """Render page number ``part`` of the deliveries as HTML, or return None if there is no such page."""
    recent, unnotified = load_deliveries(sources), list(find_unnotified_failures(sources))
    view = build_deliveries_page(recent, part=part)
    if count := sum(len(scenarios) for _, scenarios in unnotified):
        others = "" if view.tone == "pass" else f"; {view.sentence}"
        view = structs.replace(view, sentence=f"nobody was notified of {format_count(count, 'failure')}{others}", tone="fail")
    if part > view.parts:
        return None
    numbers = range(1, view.parts + 1) if view.parts > 1 else ()
    return sources.page(
        "deliveries.html.j2",
        page_path=page_path,
        title="Deliveries" if part == 1 else f"Deliveries, part {part}",
        deliveries=view,
        part=part,
        unnotified=unnotified if part == 1 else (),
        search=urls.relative(urls.SEARCH, page_path=page_path),
        numbered=[(number, urls.relative(urls.deliveries_page(number), page_path=page_path)) for number in numbers],
        kept=NEWEST_DELIVERIES if len(recent) >= NEWEST_DELIVERIES and part == view.parts else None,
    )
