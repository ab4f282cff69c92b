"""The frozen settings of an environment's metrics server, certificates, proxies and upgrade.

They never contain a secret's value. ``SecretRef`` names its source, which is read when a connection is made.
"""

from typing import Final, Literal

from msgspec import Struct, field

from meshkit_chaos.faults.actions import Version
from meshkit_chaos.slo import Duration

Flavour = Literal["prometheus", "thanos", "mimir", "victoriametrics"]
ProxyProtocol = Literal["tcp", "http", "https"]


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


KeyKind = Literal["ec", "rsa"]
ReloadSignal = Literal["", "hup", "usr1", "usr2"]
CERT: Final = "cert"
KEY: Final = "key"
AUTHORITY: Final = "authority"
PFX: Final = "pfx"
DEFAULT_FILES: Final = {CERT: "tls/cert.pem", KEY: "tls/key.pem", AUTHORITY: "tls/authority.pem", PFX: "tls/cert.pfx"}
"""The default paths of a member's certificate files, relative to its directory."""


class CertificateSettings(Struct, frozen=True, kw_only=True):
    """Settings for the TLS certificates that a run issues to its members.

    ``port`` is where members serve them with implicit TLS. ``names`` are added to each certificate, besides the member's name
    and address. ``files`` maps each file's purpose to its path in the member's directory. ``reload`` is the signal that makes a
    member reread the files.
    """

    port: str
    names: tuple[str, ...] = ()
    lifetime: Duration = Duration(24 * 3600 * 10**9)
    key: KeyKind = "ec"
    files: dict[str, str] = field(default_factory=lambda: dict(DEFAULT_FILES))
    reload: ReloadSignal = ""


def certificate_templates(certificates: CertificateSettings | None, folder: str) -> dict[str, str]:
    """Return the values of the ``${certificate.…}`` templates: the paths of the files in a member's directory."""
    return (
        {}
        if certificates is None
        else {f"certificate.{purpose}": f"{folder}/{path}" for purpose, path in certificates.files.items()}
    )


LAST_RELEASE: Final = "last"
RELEASE_TEMPLATES: Final = ("release.tag", "release.version")


class VersionSettings(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How one version of the members differs from the rest of the environment file.

    ``binaries`` holds paths by binary name. ``release`` is ``LAST_RELEASE`` or a pattern of git tags. Before a deployment,
    it is replaced by the tag that was found, and that tag's builds are added to ``binaries`` or ``service_images``.
    ``release_trees`` then has the git trees of any skipped releases, followed by the tree of that tag.
    ``is_same_build`` is set by ``bisect`` if a build upgrades from itself on purpose. ``warnings`` describe what an upgrade
    from the tag does not test.
    """

    binaries: dict[str, str] = {}
    vars: dict[str, str] = {}
    image: str = ""
    release: str = ""
    service_images: dict[str, str] = {}
    release_trees: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    is_same_build: bool = False


UNCHANGED: Final = VersionSettings()


class UpgradeSettings(Struct, frozen=True, kw_only=True):
    """The two versions of the ``upgrade`` fault."""

    old: VersionSettings = UNCHANGED
    new: VersionSettings = UNCHANGED

    def of(self, version: Version) -> VersionSettings:
        return self.old if version == "old" else self.new


class ProxySettings(Struct, frozen=True, kw_only=True):
    """A proxy in front of the named ``port`` of a member or dependency. The programs in ``direct`` may bypass it."""

    protocol: ProxyProtocol
    port: str
    direct: tuple[str, ...] = ()


def proxy_templates(service: str, host: str, port: int) -> dict[str, str]:
    return {f"proxy.{service}.host": host, f"proxy.{service}.port": str(port)}
