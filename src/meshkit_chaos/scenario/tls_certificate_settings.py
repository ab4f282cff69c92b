"""Settings for the TLS certificates that each run issues to its members."""

from __future__ import annotations

from typing import Final, Literal

from msgspec import Struct, field

from meshkit_chaos.slo import Duration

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
