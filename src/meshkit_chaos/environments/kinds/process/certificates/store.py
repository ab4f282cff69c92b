"""Store the certificates and keys that a run issues, in the environment's data directory and nowhere else.

The store provides each member's files and the observer's. The original certificates stay there, so they can be restored without
the ``cryptography`` library and without the runner.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.process.certificates.authority import (
    CertificatePair,
    Validity,
    issue_certificate,
    new_authority,
    to_pkcs12,
)
from meshkit_chaos.environments.state_directory import MemberSpec, file_bytes, file_text
from meshkit_chaos.environments.template_substitution import render
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.metrics_server_settings import TlsFiles
from meshkit_chaos.scenario.tls_certificate_settings import AUTHORITY, CERT, KEY, PFX, CertificateSettings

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
        own = self._folder / _OBSERVER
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
