"""Issue the certificates and keys of one run from its own authority, and store them.

The store provides each member's files and the observer's. The original certificates stay there, so they can be restored without
the ``cryptography`` library and without the runner.

A run never needs an operator's private key. The ``openssl`` command is not used, because it differs between machines.
"""

import ipaddress
import secrets
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import NoEncryption, load_pem_private_key, pkcs12
from cryptography.x509.oid import ExtendedKeyUsageOID
from msgspec import structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.state import MemberSpec, file_bytes, file_text
from meshkit_chaos.environments.templates import render
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment.settings import AUTHORITY, CERT, KEY, PFX, CertificateSettings, KeyKind, TlsFiles

# Create a certificate authority for one run, and issue certificates from it in PEM and PKCS#12 format.
#
# The ``cryptography`` library is imported when the first certificate is created.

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


_FOLDER: Final = ".certificates"
_OBSERVER: Final = ".observer"
_ROOT: Final = ".authority"
_NEXT: Final = ".next-authority"
_BACKDATE_S: Final = 3600.0
"""How far in the past certificates become valid, because clocks differ and some faults shift them."""
CertificateFiles = dict[str, str]
"""File contents by role: ``cert``, ``key``, ``authority`` and ``pfx``. The last is binary: see ``file_text``."""


class CertificateStore:
    """The certificates issued for the environment whose data directory is ``data``."""

    def __init__(self, data: Path, certificates: CertificateSettings) -> None:
        self._folder = data / _FOLDER
        self._certificates = certificates

    def issue_all(self, specs: Iterable[MemberSpec]) -> None:
        """Create the run's certificate authority, and issue TLS certificates for every member and for this tool.

        This happens before the members start. Raises CannotRun if the files cannot be written.
        """
        kind, valid = self._certificates.key, self._default_validity()
        root = new_authority(valid, kind)
        try:
            self._folder.mkdir(mode=0o700)
            write_private_files(self._folder / _ROOT, {CERT: root.cert, KEY: root.key})
            for name, names in ((_OBSERVER, ("observer",)), *((spec.name, self.subject_names(spec)) for spec in specs)):
                pair = issue_certificate(root, names=names, valid=valid, kind=kind)
                write_private_files(self._folder / name, member_files(pair, root.cert))
        except OSError as error:
            message = f"the members' certificates cannot be written to {self._folder}: {error.strerror}"
            raise CannotRun(
                message, hint="free some disk space, or choose a directory that you can write to: TMPDIR=/path"
            ) from error

    def subject_names(self, spec: MemberSpec) -> tuple[str, ...]:
        """Return the host names and addresses for which a member's certificate is valid."""
        extra = (render(name, spec.values) for name in self._certificates.names)
        return (spec.name, spec.values["member.host"], "localhost", *extra)

    def load_member_files(self, member: str) -> CertificateFiles:
        """Return the certificate, key and authority that a member was deployed with. Raises OSError."""
        return read_certificate_files(self._folder / member)

    def member_files_by_path(self, member: str) -> dict[str, str]:
        """Return a member's original certificate files, keyed by their paths in the member's directory."""
        return {self._certificates.files[role]: text for role, text in self.load_member_files(member).items()}

    def issue_replacement(
        self, *, names: Iterable[str], key: str = "", authority: CertificatePair | None = None, expired_s: float | None = None
    ) -> CertificatePair:
        """Issue another certificate, signed by the run's authority unless ``authority`` is given.

        ``key`` is a private key to reuse. With ``expired_s``, the certificate expired that many seconds ago.
        """
        valid = self._default_validity()
        if expired_s is not None:
            shift = valid.ends - SystemClock().wall_ns() / 1e9 + expired_s
            valid = Validity(begins=valid.begins - shift, ends=valid.ends - shift)
        root = read_certificate_files(self._folder / _ROOT)
        return issue_certificate(
            authority or CertificatePair(root[CERT], root[KEY]), names=names, valid=valid, kind=self._certificates.key, key=key
        )

    def next_authority(self) -> CertificatePair:
        """Return the certificate authority that replaces the original one in a CA rotation, creating it on first use.

        All members get the same replacement, so that they trust each other.
        """
        directory = self._folder / _NEXT
        if not (directory / KEY).exists():
            root = new_authority(self._default_validity(), self._certificates.key)
            write_private_files(directory, {CERT: root.cert, KEY: root.key})
        found = read_certificate_files(directory)
        return CertificatePair(found[CERT], found[KEY])

    def observer_tls_files(self, *, insecure: bool = False) -> TlsFiles:
        """Return the client certificate, key and trusted authority with which the tool connects to members."""
        return self.tls_files_of(_OBSERVER, insecure=insecure)

    def tls_files_of(self, name: str, *, insecure: bool = False) -> TlsFiles:
        """Return the certificate, key and authority that a program was deployed with."""
        own = self._folder / name
        return TlsFiles(ca=str(own / AUTHORITY), certificate=str(own / CERT), key=str(own / KEY), insecure=insecure)

    def _default_validity(self) -> Validity:
        """Return a validity period from shortly before now until the configured lifetime has passed."""
        now = SystemClock().wall_ns() / 1e9
        return Validity(begins=now - _BACKDATE_S, ends=now + self._certificates.lifetime.seconds)


def member_files(pair: CertificatePair, authority: str) -> CertificateFiles:
    """Return the files of a member that has the certificate ``pair`` and trusts ``authority``."""
    return {CERT: pair.cert, KEY: pair.key, AUTHORITY: authority, PFX: file_text(to_pkcs12(pair))}


def write_private_files(folder: Path, files: CertificateFiles) -> None:
    """Write files into a directory, readable only by this user from the moment they are created."""
    folder.mkdir(mode=0o700, exist_ok=True)
    for name, text in files.items():
        (folder / name).touch(mode=0o600)
        (folder / name).write_bytes(file_bytes(text))


def read_certificate_files(folder: Path) -> CertificateFiles:
    """Read every file in a directory, by file name. Raises OSError."""
    return {file.name: file_text(file.read_bytes()) for file in folder.iterdir()}


def issue_certificates(description: EnvironmentDescription, data: Path, specs: Iterable[MemberSpec]) -> None:
    """Issue certificates for all members before they start, if the environment file asks for certificates."""
    if description.certificates is not None:
        CertificateStore(data, description.certificates).issue_all(specs)


def with_certificates(spec: MemberSpec, description: EnvironmentDescription, data: Path) -> MemberSpec:
    """Return the member spec with its certificate files added to the files written at its first start.

    The result contains a private key, so it must never be saved.
    """
    if description.certificates is None:
        return spec
    own = CertificateStore(data, description.certificates).member_files_by_path(spec.name)
    return structs.replace(spec, files={**spec.files, **own})
