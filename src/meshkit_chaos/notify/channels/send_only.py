"""Shared code for send-only channels, in which a message cannot be looked up, edited or replied to."""

from collections.abc import Sequence
from typing import ClassVar, Final, Literal

from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.http import host_of
from meshkit_chaos.notify.model import Delivery, LookupFailed, LookupResult, NotifyAction
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.slo import Duration

_MIN_SECRET_LENGTH: Final = 9


class SendOnlySender:
    """The base class for senders whose channel cannot be queried for delivered messages.

    If an outcome is unknown, they send again, because a duplicate does less harm than a lost message. ``NO_LOOKUP_REASON``
    explains to users why there is no lookup.
    """

    __slots__ = ()
    NO_LOOKUP_REASON: ClassVar[str]

    @property
    def ambiguity_policy(self) -> Literal["repeat"]:
        """The policy after an attempt with an unknown outcome, which is always to send again."""
        return "repeat"

    @property
    def lag(self) -> Duration:
        """The delay until a lookup can find a sent message, which is zero because there is no lookup."""
        return Duration(0)

    def look_up(self, action: NotifyAction, thread: Sequence[Delivery]) -> LookupResult:
        """Return ``LookupFailed``, because this channel cannot be queried for delivered messages."""
        del action, thread
        return LookupFailed(why=self.NO_LOOKUP_REASON)

    def close(self) -> None:
        """Do nothing, because the sender keeps no connection open."""


def read_secret_url(url: SecretRef, context: SenderContext, *, channel_id: str) -> str:
    """Read a secret URL, and register its parts for redaction, because a server may repeat only the path.

    Raises CannotRun if the secret cannot be read.
    """
    address = context.secrets.read(url, purpose=f"the URL of {channel_id}")
    rest = address.removeprefix(host_of(address))
    for piece in (rest, rest.partition("?")[0], rest.rpartition("/")[2], rest.rpartition("sig=")[2]):
        if len(piece) >= _MIN_SECRET_LENGTH:
            context.secrets.keep(piece)
    return address
