"""What the outbox shows about a failure: whether anyone was notified, and its ticket."""

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.dashboard.sources import RECENT_INVOCATIONS, DataSources
from meshkit_chaos.history.model import PastInvocation, ResultCell
from meshkit_chaos.history.timeline import branch_of
from meshkit_chaos.notify.decisions.branches import is_same_branch
from meshkit_chaos.notify.model import Delivery

NEWEST_DELIVERIES: Final = 1500
"""The number of newest deliveries that are listed. Older deliveries are added if they are unresolved."""

_TRACKER_ACTIONS: Final = frozenset({"opened", "commented", "reopened", "closed", "left"})


class TicketLink(Struct, frozen=True):
    name: str
    href: str
    clusters: str


def load_deliveries(sources: DataSources) -> Sequence[Delivery]:
    """Return the newest deliveries, newest first."""
    return sources.cache.get("deliveries", lambda: sources.deliveries(NEWEST_DELIVERIES))


def web_link(delivery: Delivery) -> str:
    """Return the address of a delivered message. A remote server chose it, so only http and https are accepted."""
    url = delivery.receipt.url if delivery.receipt else ""
    return url if url.startswith(("https://", "http://")) else ""


def ticket_name(delivery: Delivery) -> str:
    """Return the number or key of the ticket that an issue tracker made of a delivery, or ""."""
    if delivery.receipt is None or delivery.receipt.did not in _TRACKER_ACTIONS:
        return ""
    reference = delivery.receipt.reference or "ticket"
    return f"#{reference}" if reference.isdecimal() else reference


def is_about(delivery: Delivery, scenario: str, branch: str, environment_class: str = "") -> bool:
    """Return whether a delivery reports on a scenario on a branch, in one environment class or in any.

    The oldest deliveries have no branch.
    """
    action = delivery.action
    is_on_branch = is_same_branch(action.branch or "", branch, nightly={})
    causes = (cause for cause in action.causes if cause.scenario == scenario)
    return is_on_branch and any(environment_class in ("", cause.environment_class) for cause in causes)


def find_tickets(deliveries: Sequence[Delivery], scenario: str, branch: str) -> Iterator[TicketLink]:
    """Yield the tickets about a scenario on a branch that have not been closed, newest first."""
    seen: set[tuple[str, str]] = set()
    for delivery in deliveries:
        thread = delivery.action.channel, delivery.action.thread
        if thread not in seen and ticket_name(delivery) and is_about(delivery, scenario, branch):
            seen.add(thread)
            if delivery.action.occasion != "recovered":
                yield TicketLink(ticket_name(delivery), web_link(delivery), format_list(delivery.action.clusters))


def is_notified(deliveries: Sequence[Delivery], failure: ResultCell, branch: str) -> bool:
    """Return whether a notification covers a failure: one about its invocation, or a thread that was open or opened later."""
    if any(failure.invocation in delivery.action.invocations for delivery in deliveries):
        return True
    for delivery in deliveries:
        if is_about(delivery, failure.scenario, branch, failure.environment_class):
            if delivery.action.occasion != "recovered":
                return True
            if delivery.action.at < failure.at:
                return False
    # Older deliveries were not read, so nothing is known about a failure from their time.
    return len(deliveries) >= NEWEST_DELIVERIES and failure.at < deliveries[NEWEST_DELIVERIES - 1].action.at


def list_unnotified(sources: DataSources, invocation: PastInvocation) -> list[str]:
    """Return the scenarios that failed in an invocation of a protected branch, and that no notification covers."""
    branch = branch_of(invocation)
    if invocation.verdict == "pass" or branch not in sources.builds().branches:
        return []
    recent = [past.invocation for past in sources.builds().on_branch(branch)[:RECENT_INVOCATIONS] if past.verdict != "pass"]
    cells = sources.reader.cells(recent if invocation.invocation in recent else [invocation.invocation])
    failures = (cell for cell in cells if cell.invocation == invocation.invocation and cell.verdict == "fail")
    counted = (cell for cell in failures if cell.counts and not cell.is_experiment)
    return sorted(cell.scenario for cell in counted if not is_notified(load_deliveries(sources), cell, branch))


def find_unnotified_failures(sources: DataSources) -> list[tuple[PastInvocation, list[str]]]:
    """Return the recent invocations for which ``list_unnotified`` finds scenarios, with those scenarios."""
    builds = sources.builds()
    recent = (past for branch in builds.branches for past in builds.on_branch(branch)[:RECENT_INVOCATIONS])
    return sources.cache.get(
        "unnotified", lambda: [(past, names) for past in recent if (names := list_unnotified(sources, past))]
    )
