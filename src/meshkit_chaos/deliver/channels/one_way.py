"""Shared code for send-only channels, in which a message cannot be looked up, edited or replied to."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar, Final, Literal

from meshkit_chaos.deliver.action import Action, CannotLook, Delivery, Look
from meshkit_chaos.deliver.channels.sender_context import SenderContext
from meshkit_chaos.deliver.exchange import host_of
from meshkit_chaos.scenario.metric_sources import SecretRef
from meshkit_chaos.slo import Duration

_SHORTEST_SECRET: Final = 9


class OneWay:
    """The base class for senders whose channel cannot be queried for delivered messages.

    If an outcome is unknown, they send again, because a duplicate does less harm than a lost message. ``NO_LOOKUP_REASON``
    explains to users why there is no lookup.
    """

    __slots__ = ()
    CANNOT_LOOK: ClassVar[str]

    @property
    def when_unsure(self) -> Literal["repeat"]:
        """The policy after an attempt with an unknown outcome, which is always to send again."""
        return "repeat"

    @property
    def lag(self) -> Duration:
        """The delay until a lookup can find a sent message, which is zero because there is no lookup."""
        return Duration(0)

    def look(self, action: Action, thread: Sequence[Delivery]) -> Look:
        """Return ``LookupFailed``, because this channel cannot be queried for delivered messages."""
        del action, thread
        return CannotLook(why=self.CANNOT_LOOK)

    def close(self) -> None:
        """Do nothing, because the sender keeps no connection open."""


def secret_address(url: SecretRef, context: SenderContext, *, of: str) -> str:
    """Read a secret URL, and register its parts for redaction, because a server may repeat only the path.

    Raises CannotRun if the secret cannot be read.
    """
    address = context.secrets.read(url, what=f"the URL of {of}")
    rest = address.removeprefix(host_of(address))
    for piece in (rest, rest.partition("?")[0], rest.rpartition("/")[2], rest.rpartition("sig=")[2]):
        if len(piece) >= _SHORTEST_SECRET:
            context.secrets.keep(piece)
    return address
