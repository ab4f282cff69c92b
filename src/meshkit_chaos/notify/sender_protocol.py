"""The protocol between the outbox and the senders for Slack, Teams, email, webhooks and issue trackers.

A sender never retries, sleeps, or raises because of a server's behaviour. It makes one attempt within its timeout, and returns
the outcome. Retries, rate limits and unknown outcomes are handled by the outbox, so that all channels behave alike.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, Protocol

from msgspec import Struct

from meshkit_chaos.notify.delivery_types import Delivery, LookupResult, NotifyAction, SendOutcome
from meshkit_chaos.slo import Duration

AmbiguityPolicy = Literal["repeat", "look", "hold"]
"""What to do after an attempt that may have arrived.

``repeat``: send again, because a duplicate is harmless (it has the same key, labels or message id) or better than a lost
message. ``look``: query the channel first. ``hold``: wait for a user to decide.
"""


class RateLimit(Struct, frozen=True, kw_only=True):
    """A limit of ``count`` requests in any period of ``per``, shared by all senders that use ``bucket``."""

    bucket: str
    count: int
    per: Duration


class RequestPreview(Struct, frozen=True, kw_only=True):
    """The request that would be sent, without secrets, for ``notify preview`` and golden files.

    ``size`` and its limit ``budget`` are in ``unit``, as the channel counts. ``dropped``: the parts that were omitted to fit.
    """

    method: str
    target: str
    body: str
    size: int
    budget: int
    unit: Literal["bytes", "characters"] = "bytes"
    dropped: tuple[str, ...] = ()


class Sender(Protocol):
    """The interface for sending notifications to one channel."""

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """The rate limits that each send counts against."""
        ...

    @property
    def ambiguity_policy(self) -> AmbiguityPolicy:
        """What to do after an attempt that may have arrived: send again, look it up, or hold it for a user."""
        ...

    @property
    def lag(self) -> Duration:
        """The longest time until a sent message becomes visible in the channel.

        Only after this time does a search that finds nothing prove that the message did not arrive.
        """
        ...

    def render(self, action: NotifyAction, thread: Sequence[Delivery]) -> RequestPreview:
        """Return a preview of the first request that ``send`` would make, without contacting the channel."""
        ...

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        """Make one attempt to send a notification. ``thread``: the earlier deliveries of its thread, oldest first."""
        ...

    def look_up(self, action: NotifyAction, thread: Sequence[Delivery]) -> LookupResult:
        """Query the channel to find out whether an earlier attempt to send this notification arrived."""
        ...

    def close(self) -> None:
        """Release the sender's resources."""
        ...
