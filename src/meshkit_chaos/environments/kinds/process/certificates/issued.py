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
from meshkit_chaos.environments.kinds.process.certificates.authority import Pair, Validity, issue, new_authority
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.environments.templates import render
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.scenario.certificates import AUTHORITY, CERT, KEY, Certificates
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.metric_sources import TlsFiles

_FOLDER: Final = ".certificates"
_OBSERVER: Final = ".observer"
_ROOT: Final = ".authority"
_NEXT: Final = ".next-authority"
_EARLIER_S: Final = 3600.0
"""How far in the past certificates become valid, because clocks differ and some faults shift them."""
Files = dict[str, str]
"""PEM texts by role: ``cert``, ``key`` and ``authority``."""


class Issued:
    """The certificates issued for the environment whose data directory is ``data``."""

    def __init__(self, data: Path, certificates: Certificates) -> None:
        self._folder = data / _FOLDER
        self._certificates = certificates

    def issue_all(self, specs: Iterable[MemberSpec]) -> None:
        """Create the authority, and issue certificates for the observer and every member before they start.

        Raises CannotRun if the files cannot be written.
        """
        kind, valid = self._certificates.key, self._from_now()
        root = new_authority(valid, kind)
        try:
            self._folder.mkdir(mode=0o700)
            write_private(self._folder / _ROOT, {CERT: root.cert, KEY: root.key})
            for name, names in ((_OBSERVER, ("observer",)), *((spec.name, self.names_of(spec)) for spec in specs)):
                pair = issue(root, names=names, valid=valid, kind=kind)
                write_private(self._folder / name, {CERT: pair.cert, KEY: pair.key, AUTHORITY: root.cert})
        except OSError as error:
            said = f"the members' certificates cannot be written to {self._folder}: {error.strerror}"
            raise CannotRun(
                said, hint="free some disk space, or choose a directory that you can write to: TMPDIR=/path"
            ) from error

    def names_of(self, spec: MemberSpec) -> tuple[str, ...]:
        """Return the host names and addresses for which a member's certificate is valid."""
        more = (render(name, spec.values) for name in self._certificates.names)
        return (spec.name, spec.values["member.host"], "localhost", *more)

    def of(self, member: str) -> Files:
        """Return the certificate, key and authority that a member was deployed with. Raises OSError."""
        return read(self._folder / member)

    def in_its_folder(self, member: str) -> dict[str, str]:
        """Return a member's original PEM files, keyed by their paths in the member's directory."""
        return {self._certificates.files[what]: text for what, text in self.of(member).items()}

    def another(
        self, *, names: Iterable[str], key: str = "", authority: Pair | None = None, ended_s: float | None = None
    ) -> Pair:
        """Issue another certificate, signed by the run's authority unless ``authority`` is given.

        ``key`` is a private key to reuse. With ``expired_s``, the certificate expired that many seconds ago.
        """
        valid = self._from_now()
        if ended_s is not None:
            shift = valid.ends - SystemClock().wall_ns() / 1e9 + ended_s
            valid = Validity(begins=valid.begins - shift, ends=valid.ends - shift)
        root = read(self._folder / _ROOT)
        return issue(authority or Pair(root[CERT], root[KEY]), names=names, valid=valid, kind=self._certificates.key, key=key)

    def next_authority(self) -> Pair:
        """Return the authority that replaces the original one, creating it on first use.

        All members get the same replacement, so that they trust each other.
        """
        place = self._folder / _NEXT
        if not (place / KEY).exists():
            root = new_authority(self._from_now(), self._certificates.key)
            write_private(place, {CERT: root.cert, KEY: root.key})
        found = read(place)
        return Pair(found[CERT], found[KEY])

    def tls(self, *, insecure: bool = False) -> TlsFiles:
        """Return the client certificate, key and trusted authority with which the tool connects to members."""
        own = self._folder / _OBSERVER
        return TlsFiles(ca=str(own / AUTHORITY), certificate=str(own / CERT), key=str(own / KEY), insecure=insecure)

    def _from_now(self) -> Validity:
        """Return a validity period from shortly before now until the configured lifetime has passed."""
        now = SystemClock().wall_ns() / 1e9
        return Validity(begins=now - _EARLIER_S, ends=now + self._certificates.lifetime.seconds)


def write_private(folder: Path, files: Files) -> None:
    """Write PEM files into a directory, readable only by this user from the moment they are created."""
    folder.mkdir(mode=0o700, exist_ok=True)
    for what, text in files.items():
        (folder / what).touch(mode=0o600)
        (folder / what).write_text(text, encoding="ascii")


def read(folder: Path) -> Files:
    """Read every file in a directory, by file name. Raises OSError."""
    return {file.name: file.read_text(encoding="ascii") for file in folder.iterdir()}


def issue_certificates(description: EnvironmentDescription, data: Path, specs: Iterable[MemberSpec]) -> None:
    """Issue certificates for all members before they start, if the environment file asks for certificates."""
    if description.certificates is not None:
        Issued(data, description.certificates).issue_all(specs)


def with_certificates(spec: MemberSpec, description: EnvironmentDescription, data: Path) -> MemberSpec:
    """Return the member spec with its certificate files added to the files written at its first start.

    The result contains a private key, so it must never be saved.
    """
    if description.certificates is None:
        return spec
    own = Issued(data, description.certificates).in_its_folder(spec.name)
    return structs.replace(spec, files={**spec.files, **own})
