"""The YAML schema of an environment's ``certificates`` key: the TLS certificates that a run issues to members."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from meshkit_chaos.scenario.tls_certificate_settings import DEFAULT_FILES, CertificateSettings
from meshkit_chaos.yaml_loading.field_types import Identifier, Line, PositiveDuration, optional_key
from meshkit_chaos.yaml_loading.key_to_field_bindings import as_list_field
from meshkit_chaos.yaml_loading.strict_model import StrictModel

MAX_NAMES = 50


class CertificateFilesText(StrictModel):
    """The paths of a member's certificate files, relative to its directory. Only the member's user can read them."""

    cert: Line | None = optional_key(
        "The path of the member's certificate, available as `${certificate.cert}`.", default=DEFAULT_FILES["cert"]
    )
    key_file: Line | None = optional_key(
        "The path of the member's private key, available as `${certificate.key}`.", default=DEFAULT_FILES["key"], alias="key"
    )
    authority: Line | None = optional_key(
        "The path of the certificate authority that the member should trust, available as `${certificate.authority}`.",
        default=DEFAULT_FILES["authority"],
    )
    pfx: Line | None = optional_key(
        "The path of the member's certificate and private key in PKCS#12 format, without a password, available as "
        "`${certificate.pfx}`.",
        default=DEFAULT_FILES["pfx"],
    )


class CertificatesText(StrictModel):
    """TLS certificates from a temporary certificate authority. Members, clients and probes each get their own."""

    port: Identifier | None = optional_key(
        "The port on which members serve their certificates with implicit TLS. The tool checks the served certificate there. "
        "Required if members have several ports.",
        examples=["client"],
    )
    names: Annotated[list[Line], Field(max_length=MAX_NAMES)] | None = optional_key(
        "Additional names and addresses for each certificate, besides the member's name and address. May contain templates.",
        as_list_field(CertificateSettings.names),
        examples=[["${member.name}.mesh.internal"]],
    )
    lifetime: PositiveDuration | None = optional_key("How long the certificates are valid.", CertificateSettings.lifetime)
    key_kind: Literal["ec", "rsa"] | None = optional_key(
        "The key type: P-256, or RSA with 2048 bits.", CertificateSettings.key, alias="key"
    )
    files: CertificateFilesText | None = optional_key("The paths of a member's certificate files.")
    reload: Literal["hup", "usr1", "usr2"] | None = optional_key(
        "The signal that makes a member reload its certificate files. Omit it if members reload the files automatically, or "
        "read them only at startup.",
        examples=["hup"],
    )
