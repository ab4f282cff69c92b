"""The YAML schema of an environment's ``certificates`` key: the TLS certificates that a run issues to members."""

from __future__ import annotations

from typing import Annotated, Literal

from meshkit_chaos.scenario.certificates import FILES, Certificates
from meshkit_chaos.scenario.filling import listed
from meshkit_chaos.scenario.grammar_marks import Field
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import Identifier, Line, Span, key

MOST_NAMES = 50


class CertificateFilesText(Strict):
    """The paths of a member's PEM files, relative to its directory. Only the member's user can read them."""

    cert: Line | None = key("The path of the member's certificate, available as `${certificate.cert}`.", default=FILES["cert"])
    key_file: Line | None = key(
        "The path of the member's private key, available as `${certificate.key}`.", default=FILES["key"], alias="key"
    )
    authority: Line | None = key(
        "The path of the certificate authority that the member should trust, available as `${certificate.authority}`.",
        default=FILES["authority"],
    )


class CertificatesText(Strict):
    """TLS certificates from a temporary certificate authority. Members, clients and probes each get their own."""

    port: Identifier | None = key(
        "The port on which members serve their certificates with implicit TLS. The tool checks the served certificate there. "
        "Required if members have several ports.",
        examples=["client"],
    )
    names: Annotated[list[Line], Field(max_length=MOST_NAMES)] | None = key(
        "Additional names and addresses for each certificate, besides the member's name and address. May contain templates.",
        listed(Certificates.names),
        examples=[["${member.name}.mesh.internal"]],
    )
    lifetime: Span | None = key("How long the certificates are valid.", Certificates.lifetime)
    key_kind: Literal["ec", "rsa"] | None = key("The key type: P-256, or RSA with 2048 bits.", Certificates.key, alias="key")
    files: CertificateFilesText | None = key("The paths of a member's certificate files.")
    reload: Literal["hup", "usr1", "usr2"] | None = key(
        "The signal that makes a member reload its certificate files. Omit it if members reload the files automatically, or "
        "read them only at startup.",
        examples=["hup"],
    )
