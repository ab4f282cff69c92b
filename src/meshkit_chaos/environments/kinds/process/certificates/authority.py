"""Create a certificate authority for one run, and issue certificates from it in PEM and PKCS#12 format.

The ``cryptography`` library is imported when the first certificate is created.
"""

from __future__ import annotations

import ipaddress
import secrets
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import NoEncryption, load_pem_private_key, pkcs12
from cryptography.x509.oid import ExtendedKeyUsageOID

from meshkit_chaos.scenario.tls_certificate_settings import KeyKind

_PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey


_RSA_BITS: Final = 2048


@dataclass(frozen=True, slots=True)
class CertificatePair:
    """A PEM certificate and its private key, which is left out of the ``repr``."""

    cert: str
    key: str = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Validity:
    """The validity period of a certificate, in seconds since the epoch."""

    begins: float
    ends: float

    @property
    def datetimes(self) -> tuple[datetime, datetime]:
        """The start and end of the period as UTC datetimes."""
        return datetime.fromtimestamp(self.begins, UTC), datetime.fromtimestamp(self.ends, UTC)


def new_authority(valid: Validity, kind: KeyKind) -> CertificatePair:
    """Create a self-signed certificate authority with a unique name."""
    key = _new_key(kind)
    name = _common_name(f"meshkit-chaos run authority {secrets.token_hex(4)}")
    builder = _certificate_builder(name, name, key, valid).add_extension(
        x509.BasicConstraints(ca=True, path_length=0), critical=True
    )
    return _sign_certificate(builder.add_extension(_key_usage(is_ca=True), critical=True), signer=key, key=key)


def issue_certificate(
    authority: CertificatePair, *, names: Iterable[str], valid: Validity, kind: KeyKind, key: str = ""
) -> CertificatePair:
    """Issue a certificate for server and client authentication, signed by ``authority``.

    The first of ``names`` is the subject, and each may be a DNS name or an IP address. ``key`` is an existing private key to
    reuse.
    """
    issuer, signer = x509.load_pem_x509_certificate(authority.cert.encode()), _load_private_key(authority.key)
    private_key = _load_private_key(key) if key else _new_key(kind)
    named = list(dict.fromkeys(names))
    uses = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
    builder = (
        _certificate_builder(_common_name(named[0]), issuer.subject, private_key, valid)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(is_ca=False), critical=True)
        .add_extension(uses, critical=False)
        .add_extension(x509.SubjectAlternativeName([_alternative_name(name) for name in named]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
    )
    return _sign_certificate(builder, signer=signer, key=private_key)


def to_pkcs12(pair: CertificatePair) -> bytes:
    """Return the certificate and its private key as a PKCS#12 file without a password."""
    certificate = x509.load_pem_x509_certificate(pair.cert.encode())
    return pkcs12.serialize_key_and_certificates(None, _load_private_key(pair.key), certificate, None, NoEncryption())


def _new_key(kind: KeyKind) -> _PrivateKey:
    return ec.generate_private_key(ec.SECP256R1()) if kind == "ec" else rsa.generate_private_key(65537, _RSA_BITS)


def _load_private_key(key: str) -> _PrivateKey:
    return load_pem_private_key(  # type: ignore[return-value]  # we generated this key
        key.encode(), None, unsafe_skip_rsa_key_validation=True
    )


def _common_name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text[:64])])


def _alternative_name(name: str) -> x509.GeneralName:
    """Return a subject alternative name: an IP address if ``name`` parses as one, and a DNS name otherwise."""
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def _key_usage(*, is_ca: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=not is_ca,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        encipher_only=False,
        decipher_only=False,
    )


def _certificate_builder(subject: x509.Name, issuer: x509.Name, key: _PrivateKey, valid: Validity) -> x509.CertificateBuilder:
    begins, ends = valid.datetimes
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(begins)
        .not_valid_after(ends)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _sign_certificate(builder: x509.CertificateBuilder, *, signer: _PrivateKey, key: _PrivateKey) -> CertificatePair:
    """Sign a certificate with the key ``signer``, and return it in PEM format with its own private ``key``."""
    private = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return CertificatePair(
        builder.sign(signer, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode(), private.decode()
    )
