"""Builders of outbox entries, for tests of the deliveries page."""

from collections.abc import Sequence

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.model import Delivery, DeliveryState, NotifyAction
from tests.support.gate.gate_builders import NOW, SECOND, make_history, make_result


def make_delivery(number: int, state: DeliveryState = "delivered", *, title: str = "About") -> Delivery:
    """Return a delivery. A higher number makes it older."""
    message = Message(title=f"{title} {number:04}", lead="", tone="bad")
    action = NotifyAction(
        key=f"v1:{number}", channel="chat", thread=f"{number}", occasion="summary", message=message, reason="r",
        at=NOW - number * SECOND,
    )  # fmt: skip
    return Delivery(action=action, state=state, error="x" * 300 if state == "dead" else "")


def make_site(held: Sequence[Delivery], *, served: bool = False) -> Site:
    sources = DataSources(
        reader=make_history(make_result("pass")),
        settings=DashboardSettings(project="mesh", served=served),
        clock=ManualClock(wall_ns=NOW),
        deliveries=lambda count: tuple(held[:count]),
    )
    return Site(sources)


def export_delivery_pages(held: Sequence[Delivery]) -> dict[str, str]:
    """Return the exported delivery pages in page order. An export itself writes the first page last."""
    pages = {path: text for path, text in make_site(held).every() if path.startswith("deliveries")}
    return {path: pages[path] for path in sorted(pages, key=lambda path: int(path.partition("/")[2].partition(".")[0] or 1))}
