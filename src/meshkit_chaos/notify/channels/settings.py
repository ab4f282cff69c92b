"""The base class for the settings of all notification channels, and their connection settings."""

from typing import TYPE_CHECKING, ClassVar

from msgspec import Struct

from meshkit_chaos.notify.channels.transport import ServerReach

if TYPE_CHECKING:
    from meshkit_chaos.notify.channels.context import SenderContext
    from meshkit_chaos.notify.channels.protocol import Sender


class Channel(Struct, frozen=True, kw_only=True):
    """The base class for the settings of a notification channel, with defaults filled in.

    ``keeps_tickets``: the channel is an issue tracker, which has one ticket for each recurring failure and accepts only events
    about a failure that can later recover. ``forgets``: the channel treats a failure as over unless it is sent again each time
    that it occurs.
    """

    keeps_tickets: ClassVar[bool] = False
    forgets: ClassVar[bool] = False

    id: str
    reach: ServerReach = ServerReach()

    def open(self, context: SenderContext) -> Sender:
        """Import and create the channel's sender, which the caller must close.

        Raises CannotRun if a secret, a certificate or the repository is missing.
        """
        raise NotImplementedError  # every channel overrides this; a msgspec Struct cannot be an abstract base class
