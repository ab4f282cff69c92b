"""What all kinds of channels have in common as values: an id, how the server is reached, and what may be sent there. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from msgspec import Struct

from meshkit_chaos.deliver.channels.reach import ServerReach

if TYPE_CHECKING:
    from meshkit_chaos.deliver.channels.sender_context import SenderContext
    from meshkit_chaos.deliver.sending import Sender


class Channel(Struct, frozen=True, kw_only=True):
    """One channel of the routes file, every default filled in. Each kind adds its own keys.

    ``keeps_tickets``: it is a tracker, which has one ticket for each cause and takes only what has a cause and an end.
    ``forgets``: what goes on must be sent there at each occasion, or it counts as over.
    """

    keeps_tickets: ClassVar[bool] = False
    forgets: ClassVar[bool] = False

    id: str
    reach: ServerReach = ServerReach()

    def open(self, context: SenderContext) -> Sender:
        """Something that sends, which is the caller's to close. Only now is the code that sends imported.

        Raises CannotRun where a secret, a certificate or the repository is missing.
        """
        raise NotImplementedError
