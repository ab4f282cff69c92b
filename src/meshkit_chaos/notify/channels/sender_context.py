"""The dependencies that the senders of all notification channels share."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from meshkit_chaos.clock import Clock
from meshkit_chaos.metric_collection.metrics_server_requests import SourceSecrets
from meshkit_chaos.notify.channels.timeout_and_tls_settings import ServerReach
from meshkit_chaos.notify.grouping_and_reminder_thresholds import NotifyRules, Owner
from meshkit_chaos.notify.http_client import ChannelHttpClient, open_http_client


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
