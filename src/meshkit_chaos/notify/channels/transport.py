"""The timeout and TLS settings with which a channel's server is contacted."""

from typing import Final

from msgspec import Struct

from meshkit_chaos.scenario.environment.settings import TlsFiles
from meshkit_chaos.slo import Duration

DEFAULT_TIMEOUT: Final = "10s"


class ServerReach(Struct, frozen=True, kw_only=True):
    """The timeout and TLS files for connecting to a notification channel's server."""

    timeout: Duration = Duration.parse(DEFAULT_TIMEOUT)
    tls: TlsFiles | None = None
