"""The state directory of one environment: its deployment, lease, quarantine and open run.

The saved deployment has everything needed to restart a member. The directory belongs to one user, and state that another user
could have written is rejected.
"""

import contextlib
import fcntl
import os
import re
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import CannotRun, EnvironmentBusy, EnvironmentProblem
from meshkit_chaos.base.files import make_folders, write_durably
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.slo.json_codec import decode, encode_pretty
from meshkit_chaos.verdict.journal.executables import BinaryFacts

STATE: Final = "environment.json"
LEASE: Final = "lease"
QUARANTINE: Final = "quarantine.json"
OPEN_RUN: Final = "open-run"
_MARKER: Final = re.compile(r"[0-9A-HJKMNP-TV-Z]{26}")


class MemberSpec(Struct, frozen=True, kw_only=True):
    """The launch specification of one member, with all templates filled in.

    ``folder`` is its data directory, and ``values`` fill the templates of its checks. ``files`` are written below ``folder``
    before the first start, with secrets not filled in. ``binary`` names one of the environment's binaries, whose copy the
    member then executes. ``builds`` names all the binaries that it runs or reads.

    ``client`` marks a program that uses the system under test, and ``once`` a client that exits when its work is done.
    ``dependency`` marks a service that the members need.

    ``joining`` holds extra environment variables for joining an existing cluster. ``disk`` is the size in bytes of a dedicated
    file system for ``folder``. ``user`` is the user to run as, if that is not the current user.
    """

    name: str
    argv: tuple[str, ...]
    env: dict[str, str]
    folder: str
    log: str
    values: dict[str, str]
    metrics: str = ""
    binary: str = ""
    client: bool = False
    once: bool = False
    files: dict[str, str] = {}
    joining: dict[str, str] = {}
    disk: int = 0
    dependency: bool = False
    user: str = ""
    builds: tuple[str, ...] = ()

    @property
    def is_mesh_member(self) -> bool:
        """Whether this is a member of the system under test, and not a client or a dependency."""
        return not (self.client or self.dependency)


def file_text(content: bytes) -> str:
    """Return a file's content as an entry of ``MemberSpec.files``. ``file_bytes`` restores it exactly, even if it is binary."""
    return content.decode(errors="surrogateescape")


def file_bytes(text: str) -> bytes:
    """Return the bytes to write for an entry of ``MemberSpec.files``."""
    return text.encode(errors="surrogateescape")


def ports_of(spec: MemberSpec) -> dict[str, int]:
    """Return a member's port numbers by port name."""
    found = ((name.partition("member.port."), text) for name, text in spec.values.items())
    return {port: int(text) for (before, separator, port), text in found if separator and not before}


class EnvironmentState(Struct, frozen=True, kw_only=True):
    """The saved state of a deployed environment.

    ``binaries`` describes the binaries that were copied and verified at deployment, by name.
    """

    schema: int = 1
    id: str
    marker: str
    owner: int
    boot: str
    data: str
    description: EnvironmentDescription
    members: tuple[MemberSpec, ...]
    binaries: dict[str, BinaryFacts] = {}


class Quarantine(Struct, frozen=True, kw_only=True):
    """The reason why an environment was left unrestored (dirty), and must not be used until ``recover`` has run.

    ``run`` is the directory, at the time, of the run that left the environment dirty. ``id`` is that run's ULID, which
    identifies it even if it was moved.
    """

    run: str
    differences: tuple[str, ...]
    id: str = ""


class OpenRun(Struct, frozen=True, kw_only=True):
    """The run that has started in an environment and has not finished: its directory ``run`` and its ULID ``id``."""

    run: str
    id: str = ""


def save_state(folder: Path, state: EnvironmentState) -> None:
    """Write an environment's state durably. Raises CannotRun on failure, because nothing could be undone without it."""
    try:
        make_folders(folder, mode=0o700)
        write_durably(folder / STATE, encode_pretty(state))
    except OSError as error:
        raise _unwritable_state_error(folder, error) from error


def _unwritable_state_error(folder: Path, error: OSError) -> CannotRun:
    return CannotRun(
        f"cannot save the state of environment {folder.name} in {folder}: {error.strerror}",
        hint="free some disk space, or choose a directory that you can write to: MESHKIT_CHAOS_STATE=/path (for results, use "
        "--out)",
    )


def load_state(folder: Path) -> EnvironmentState | None:
    """Read an environment's saved state, or return None if nothing was deployed.

    Raises EnvironmentProblem if the state is unreadable or another user could have written it.
    """
    path = folder / STATE
    if not path.exists():
        return None
    _require_private_path(folder)
    _require_private_path(path)
    try:
        return decode(path.read_bytes(), EnvironmentState)
    except (OSError, msgspec.MsgspecError, ValueError) as error:
        raise EnvironmentProblem(f"{path} cannot be read: {error}") from error


def load_owned_state(folder: Path) -> EnvironmentState | None:
    """Load an environment's saved state, and check that this user owns it and that its unique id is well formed.

    Returns None if nothing was deployed. Raises EnvironmentProblem.
    """
    state = load_state(folder)
    if state is None:
        return None
    if state.owner != os.getuid():
        raise EnvironmentProblem(f"the environment in {folder} belongs to user {state.owner}")
    if not _MARKER.fullmatch(state.marker):
        raise EnvironmentProblem(f"the environment in {folder} has an invalid marker {state.marker[:40]!r}")
    return state


def _require_private_path(path: Path) -> None:
    """Raise EnvironmentProblem if a path is a symbolic link, belongs to another user, or is writable by others."""
    info = path.lstat()
    if info.st_uid != os.getuid() or stat.S_ISLNK(info.st_mode) or info.st_mode & 0o022:
        raise EnvironmentProblem(
            f"{path} can be written by another user (owner {info.st_uid}, mode {stat.filemode(info.st_mode)})",
            hint="for safety, the path must belong to you, must not be a symbolic link, and must be writable only by you "
            "(chmod go-w)",
        )


def take_lease(folder: Path, *, holder: str) -> int:
    """Lock an environment and return the lock's descriptor. Raises EnvironmentBusy.

    The lock lasts as long as any process keeps the descriptor open.
    """
    while True:
        descriptor = _lock_lease_file(folder)
        if _is_same_file(descriptor, folder / LEASE):
            break
        os.close(descriptor)  # `env down` removed the file between open and lock
    with contextlib.suppress(OSError):  # the holder's name is optional; only the lock matters
        os.ftruncate(descriptor, 0)
        os.write(descriptor, holder.encode())
    return descriptor


def _lock_lease_file(folder: Path) -> int:
    """Open and lock the lease file without blocking, and return its descriptor. Raises EnvironmentBusy."""
    try:
        make_folders(folder, mode=0o700)
        descriptor = os.open(folder / LEASE, os.O_RDWR | os.O_CREAT, 0o600)
    except OSError as error:
        raise _unwritable_state_error(folder, error) from error
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        holder = os.read(descriptor, 4096).decode(errors="replace").strip()
        os.close(descriptor)
        raise EnvironmentBusy(
            f"environment {folder.name} is in use by {holder or 'another run'}",
            hint="try again when it has finished; `run` can wait for that with `--wait 10m`",
        ) from None
    return descriptor


def _is_same_file(descriptor: int, path: Path) -> bool:
    """Return whether ``path`` still refers to the file that is open as ``descriptor``."""
    try:
        return os.path.samestat(os.fstat(descriptor), path.stat())
    except FileNotFoundError:
        return False


@contextlib.contextmanager
def hold_lease(folder: Path, *, holder: str) -> Iterator[None]:
    """Lock an environment for the duration of a ``with`` block. Raises EnvironmentBusy."""
    descriptor = take_lease(folder, holder=holder)
    try:
        yield
    finally:
        os.close(descriptor)


def is_held(folder: Path, *, by: str) -> bool:
    """Return whether a run or its watchdog currently holds the lock on the environment whose state is in ``folder``.

    An unfinished run whose lock is free has crashed. ``by`` names the caller, which takes the lock briefly to test it.
    """
    try:
        with hold_lease(folder, holder=by):
            return False
    except EnvironmentBusy:
        return True


def save_quarantine(folder: Path, reason: Quarantine) -> None:
    """Mark an environment as dirty, so that no run can use it until it is recovered."""
    make_folders(folder, mode=0o700)
    write_durably(folder / QUARANTINE, encode_pretty(reason))


def load_quarantine(folder: Path) -> Quarantine | None:
    """Return why an environment was left unrestored (dirty) by a run, or None if it is clean.

    An unreadable quarantine file counts as dirty.
    """
    unreadable = Quarantine(run="", differences=(f"{folder / QUARANTINE} cannot be read",))
    return _load_marker_file(folder / QUARANTINE, Quarantine, fallback=lambda _: unreadable)


def lift_quarantine(folder: Path) -> None:
    """Mark an environment as clean again, so that runs can use it."""
    (folder / QUARANTINE).unlink(missing_ok=True)


def save_open_run(folder: Path, run: OpenRun) -> None:
    """Record on disk that a run is in progress in an environment.

    Raises CannotRun if the record cannot be written, in which case the run must not start.
    """
    try:
        write_durably(folder / OPEN_RUN, encode_pretty(run))
    except OSError as error:
        raise CannotRun(
            f"cannot write the run marker for environment {folder.name} to {folder}: {error.strerror}",
            hint="free some disk space and retry; crash recovery needs this file, so the run was not started",
        ) from error


def load_open_run(folder: Path) -> OpenRun | None:
    """Return the run that is in progress or has crashed in an environment, or None.

    A file with plain text instead of JSON holds only the run's directory.
    """
    return _load_marker_file(folder / OPEN_RUN, OpenRun, fallback=lambda text: OpenRun(run=text))


def clear_open_run(folder: Path) -> None:
    """Remove the record that a run is in progress in an environment."""
    (folder / OPEN_RUN).unlink(missing_ok=True)


def _load_marker_file[T: Struct](path: Path, kind: type[T], *, fallback: Callable[[str], T]) -> T | None:
    """Decode a JSON file whose presence signals a state, such as a dirty environment. None if it does not exist.

    A file that cannot be decoded still counts: ``fallback`` builds the result from its text.
    """
    if not path.exists():
        return None
    try:
        data = path.read_bytes()
    except OSError:
        return fallback("")
    try:
        return decode(data, kind)
    except msgspec.MsgspecError, ValueError:
        return fallback(data.decode(errors="replace").strip())
