"""The timeout and TLS settings with which a channel's server is contacted."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from meshkit_chaos.scenario.metric_sources import TlsFiles
from meshkit_chaos.slo import Duration

TIMEOUT: Final = "10s"


class ServerReach(Struct, frozen=True, kw_only=True):
    """How a server is reached, for every channel that is one."""

    timeout: Duration = Duration.parse(TIMEOUT)
    tls: TlsFiles | None = None
