"""Connection settings for an external metrics server: Prometheus or a compatible one, directly or through Grafana.

They never contain a secret's value. ``SecretRef`` names its source, which is read when a connection is made.
"""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from meshkit_chaos.slo import Duration

Flavour = Literal["prometheus", "thanos", "mimir", "victoriametrics"]


class SecretRef(Struct, frozen=True, kw_only=True):
    """A reference to a secret: an environment variable, or a file relative to the environment file.

    One trailing newline in the file is ignored.
    """

    env: str = ""
    file: str = ""

    def __str__(self) -> str:
        """Describe where the secret is read from, without its value."""
        return f"the variable {self.env}" if self.env else f"the file {self.file}"


class BasicAuth(Struct, frozen=True, kw_only=True):
    """The user name and a reference to the password for HTTP basic authentication."""

    user: str
    password: SecretRef


class TlsFiles(Struct, frozen=True, kw_only=True):
    """TLS settings: PEM files relative to the environment file. ``insecure`` skips certificate verification."""

    ca: str = ""
    certificate: str = ""
    key: str = ""
    insecure: bool = False


class ServerAccess(Struct, frozen=True, kw_only=True):
    """The URL and credentials of a metrics server. ``url`` may contain ``${var.NAME}``; ``timeout`` is per request."""

    url: str
    headers: dict[str, SecretRef] = {}
    basic: BasicAuth | None = None
    bearer: SecretRef | None = None
    tls: TlsFiles | None = None
    timeout: Duration = Duration(5 * 10**9)

    @property
    def secrets(self) -> dict[str, SecretRef]:
        """All references to secrets (headers, password, token) for the metrics server, by the name of their setting."""
        found = {f"metrics.headers.{name}": reference for name, reference in self.headers.items()}
        if self.basic is not None:
            found["metrics.password"] = self.basic.password
        if self.bearer is not None:
            found["metrics.token"] = self.bearer
        return found


class GrafanaSettings(Struct, frozen=True, kw_only=True):
    """The Grafana data source to query, selected by ``uid`` or ``name``.

    ``via`` selects the data source proxy or Grafana's query API. ``annotations`` marks the time in which each fault was active
    as a region.
    """

    uid: str = ""
    name: str = ""
    via: Literal["proxy", "query"] = "proxy"
    annotations: bool = False


class ExternalMetrics(Struct, frozen=True, kw_only=True):
    """Settings for an external server that scrapes the members, at the interval ``every``.

    ``lag`` is how late a sample may become visible. ``member_label`` identifies members, and ``member_value`` is the template
    for its value. ``select`` holds label matchers that are added to every query, for a server that also scrapes other systems.
    ``tenant`` is the Mimir tenant.
    """

    access: ServerAccess
    every: Duration
    lag: Duration
    member_label: str = "instance"
    member_value: str = "${member.name}"
    flavour: Flavour = "prometheus"
    tenant: str = ""
    select: str = ""
    grafana: GrafanaSettings | None = None

    @property
    def slow_response_allowance(self) -> Duration:
        """The extra time to wait for a server that responds slowly."""
        return self.access.timeout * 3

    @property
    def sample_lag(self) -> Duration:
        """The longest time until a sample can be read from the external metrics server.

        It is one scrape interval, the server's ``lag``, and one more poll.
        """
        return self.every * 2 + self.lag
