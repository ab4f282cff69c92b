"""The dependencies that the senders of all notification channels share."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.notify.channels.http import ChannelHttpClient, open_http_client
from meshkit_chaos.notify.channels.transport import ServerReach
from meshkit_chaos.notify.routes.settings import NotifyRules, Owner


@dataclass(frozen=True, slots=True, kw_only=True)
class SenderContext:
    """The dependencies for creating a channel's sender: secrets, clock, rules and owners.

    ``folder``: the directory of the routes file, which paths are relative to. ``variables``: the environment variables, in
    which a CI workflow names its repository.
    """

    secrets: SourceSecrets
    clock: Clock
    folder: Path
    rules: NotifyRules = field(default_factory=NotifyRules)
    owners: tuple[Owner, ...] = ()
    variables: Mapping[str, str] = field(default_factory=lambda: os.environ)

    def create_http_client(self, connection: ServerReach, headers: Mapping[str, str] | None = None) -> ChannelHttpClient:
        """Create an HTTP client for a channel's server. Raises CannotRun if its certificates are unusable."""
        return open_http_client(connection, secrets=self.secrets, folder=self.folder, clock=self.clock, headers=headers)
