"""Start a member's process from a verified binary with its marker, and record the arguments of the launch."""

import contextlib
import hashlib
import os
import subprocess
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.binaries.installed import build_digest, copies_of, main_binary, other_binaries
from meshkit_chaos.environments.binaries.verified_copy import open_verified_copy
from meshkit_chaos.environments.commands import processes
from meshkit_chaos.environments.commands.processes import MarkedProcess
from meshkit_chaos.environments.commands.tools import output_tail
from meshkit_chaos.environments.kinds.process.directory import make_member_folder, open_log
from meshkit_chaos.environments.kinds.process.procfs import stat_field
from meshkit_chaos.environments.kinds.process.users import account_to_switch_to
from meshkit_chaos.environments.network.isolated.client import LaunchPrefix
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec
from meshkit_chaos.faults import Membership, MemberState, PacketCounts
from meshkit_chaos.verdict.journal.events import MemberUp
from meshkit_chaos.verdict.journal.executables import BinaryFacts
lazy from meshkit_chaos.environments.kinds.process.executables import require_startable  # too heavy for the watchdog

# Record the arguments that each member was last launched with, for the configuration digest of its fingerprint.
#
# A process's arguments in ``/proc`` are unreliable: servers overwrite them with a title, wrappers exec other programs, and an
# interpreter puts its own arguments first. They are used only for a process that something else started in the member's place.

_FOLDER: Final = ".launches"
_SESSION_FIELD: Final = 6
_RECORD_BYTES: Final = 512
"""A record is overwritten in place at a fixed size, so that a restart needs no free disk space."""


class LaunchRecords:
    """Files in the environment's data directory with the argument digest and session ids of each member's last launch."""

    def __init__(self, data: Path) -> None:
        self._folder = data / _FOLDER

    def record(self, member: str, argv: Sequence[str], *, pid: int) -> None:
        """Record the arguments of a member that was launched as the leader of a new session."""
        digest = hashlib.sha256(b"".join(os.fsencode(word) + b"\0" for word in argv)).hexdigest()
        self._write_record(member, [digest, str(pid)])

    def add_sessions(self, member: str, running: Iterable[MarkedProcess]) -> None:
        """Add the Unix session ids of a member's ``running`` processes to the record of its last launch.

        A daemon may have left the session that it was launched in, and must still be recognised as part of that launch.
        """
        if known := self._read_record(member):
            self._write_record(member, [*known, *(str(stat_field(process.pid, _SESSION_FIELD)) for process in running)])

    def configuration_digest(self, main: MarkedProcess) -> str:
        """Return the hash of the command line that a member was launched with, to detect configuration changes.

        If the ``main`` process does not come from the recorded launch, its own command line is hashed instead.
        """
        known = self._read_record(main.member)
        return known[0] if str(stat_field(main.pid, _SESSION_FIELD)) in known[1:] else processes.configuration_digest(main.pid)

    def _read_record(self, member: str) -> list[str]:
        """Return a member's launch digest followed by its session ids, or an empty list if there is no record."""
        try:
            return processes.read_small_file(f"{self._folder}/{member}").decode("ascii").split()
        except OSError:
            return []

    def _write_record(self, member: str, fields: Iterable[str]) -> None:
        """Overwrite the record of a member's last launch (argument digest and session ids), ignoring errors.

        Without a record, the process's own arguments are compared, which errs on the side of reporting the member as changed.
        """
        with contextlib.suppress(OSError):
            self._folder.mkdir(exist_ok=True, mode=0o700)
            descriptor = os.open(self._folder / member, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                os.pwrite(descriptor, " ".join(dict.fromkeys(fields)).ljust(_RECORD_BYTES)[:_RECORD_BYTES].encode(), 0)
            finally:
                os.close(descriptor)


@dataclass(frozen=True, slots=True)
class ExecutedProgram:
    """The file to execute for a member: a ``path`` if it differs from ``argv[0]``, and the descriptors that must stay open."""

    path: str | None = None
    descriptors: tuple[int, ...] = ()


_USE_ARGV0: Final = ExecutedProgram()


@contextlib.contextmanager
def open_program(spec: MemberSpec, binaries: Mapping[str, BinaryFacts]) -> Iterator[ExecutedProgram]:
    """Yield the program to execute for a member. Raises EnvironmentProblem.

    A verified binary is executed through the same descriptor that was hashed.
    """
    facts = binaries.get(spec.binary)
    if facts is None or facts.is_directory:  # a program in a directory finds the other files by its own path
        yield _USE_ARGV0
        return
    descriptor = open_verified_copy(Path(spec.argv[0]), facts, name=spec.binary)
    try:
        yield ExecutedProgram(f"/proc/self/fd/{descriptor}", (descriptor,))
    finally:
        os.close(descriptor)


def running_digest(spec: MemberSpec, pid: int, binaries: Mapping[str, BinaryFacts]) -> str:
    """Return the digest of a member's build, or of its process's executable if it has no build or runs another program."""
    actual, program = processes.binary_digest(pid), binaries.get(spec.binary)
    is_executable = program is not None and not program.is_directory and program.binary_class != "script"
    if not spec.builds or (is_executable and actual != binaries[spec.binary].digest):
        return actual
    return build_digest(spec, binaries)


def verify_running_binaries(members: Iterable[MemberUp], state: EnvironmentState) -> None:
    """Raise EnvironmentProblem if a member's process runs a binary other than the verified one."""
    expected = {spec.name: build_digest(spec, state.binaries) for spec in state.members}
    for member in members:
        if member.executable is not None and member.pid and member.binary_digest != expected[member.name]:
            raise EnvironmentProblem(
                f"member {member.name} runs a binary with SHA-256 {member.binary_digest or 'unknown'}, but the verified "
                f"binary has {member.executable.digest}"
            )


def marker_variables(marker: str, member: str) -> dict[str, str]:
    """Return the environment variables that tag a process with its environment and member, so it can be found later."""
    return {processes.MARKER_VARIABLE: marker, processes.MEMBER_VARIABLE: member}


def spawn(
    spec: MemberSpec, *, marker: str, secrets: Secrets, binaries: Mapping[str, BinaryFacts], prefix: LaunchPrefix
) -> subprocess.Popen[bytes]:
    """Start a member's process in its own directory and session, with its output going to its log.

    The process is tagged with ``marker``, the environment's unique id. ``prefix`` is the launcher that enters the member's
    network, if any. Raises EnvironmentProblem if the member cannot be started, and CannotRun if its directory cannot be
    created.
    """
    folder, account = Path(spec.folder), account_to_switch_to(spec.user)
    owner = account.owner if account is not None else None
    files = {name: secrets.reveal(text) for name, text in spec.files.items()}
    try:
        make_member_folder(folder, files, disk=spec.disk, owner=owner)
    except OSError as error:
        hint = "free some disk space, or choose a directory that you can write to: TMPDIR=/path"
        raise CannotRun(
            f"the directory of member {spec.name}, {folder}, cannot be created: {error.strerror}", hint=hint
        ) from error
    try:
        with open_log(Path(spec.log), owner=owner) as log, open_program(spec, binaries) as program:
            argv = [secrets.reveal(text) for text in spec.argv]
            if account is not None:
                for copy in copies_of(spec).values():
                    copy.parent.chmod(0o711)
                    copy.chmod(copy.stat().st_mode | 0o555)
            launcher = prefix.argv_for_user(account.ids) if account is not None else prefix.words
            switched = account if not prefix.words else None
            return subprocess.Popen(
                [*launcher, program.path or argv[0], *argv] if prefix.words else argv,
                env={**{name: secrets.reveal(text) for name, text in spec.env.items()}, **marker_variables(marker, spec.name)},
                cwd=folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                executable=None if prefix.words else program.path,
                pass_fds=(*program.descriptors, *prefix.descriptors),
                user=switched.uid if switched is not None else None,
                group=switched.gid if switched is not None else None,
                extra_groups=switched.groups if switched is not None else None,
            )
    except OSError as error:
        if Path(spec.argv[0]).is_file():  # explains the failure of a program that could not be checked beforehand
            require_startable(Path(spec.argv[0]), account=account)
        raise EnvironmentProblem(f"member {spec.name} cannot be started ({spec.argv[0]}): {error.strerror}") from error


def build_member_state(
    spec: MemberSpec | None,
    running: tuple[MarkedProcess, ...] | None,
    launches: LaunchRecords,
    binaries: Mapping[str, BinaryFacts],
    layers: Mapping[str, PacketCounts],
    membership: Membership = "",
) -> MemberState:
    """Build a member's observed state from its running processes.

    ``layers`` are the network faults active on its outgoing links, which a dead member has too. The switch has no ``spec``.
    """
    names, counts = tuple(sorted(layers)), dict(layers)
    if not running:
        return MemberState(up=False, paused=False, layers=names, counts=counts, membership=membership)
    main = running[0]
    return MemberState(
        up=True,
        paused=main.stopped,
        identity=main.identity,
        binary_digest=running_digest(spec, main.pid, binaries) if spec else processes.binary_digest(main.pid),
        configuration_digest=launches.configuration_digest(main),
        layers=names,
        counts=counts,
        membership=membership,
    )


def build_member_up(
    spec: MemberSpec, running: tuple[MarkedProcess, ...] | None, launches: LaunchRecords, binaries: Mapping[str, BinaryFacts]
) -> MemberUp:
    """Build the journal event that describes a member after deployment."""
    return MemberUp(
        name=spec.name,
        pid=running[0].pid if running else 0,
        binary=next(iter(spec.builds), Path(spec.argv[0]).name),
        binary_digest=running_digest(spec, running[0].pid, binaries) if running else "",
        configuration_digest=launches.configuration_digest(running[0]) if running else "",
        metrics=spec.metrics,
        executable=main_binary(spec, binaries),
        other_executables=other_binaries(spec, binaries),
        dependency=spec.dependency,
    )


def log_size(spec: MemberSpec) -> int:
    """Return the length of a member's log in bytes, or 0 if it has none yet."""
    try:
        return Path(spec.log).stat().st_size
    except OSError:
        return 0


def log_tail(spec: MemberSpec, redactor: Redactor, *, offset: int = 0, is_start: bool = True) -> str:
    """Return the end of a member's log after ``offset`` for an error message, with secrets redacted."""
    try:
        output = Path(spec.log).read_bytes()
    except OSError:
        return ""
    tail = output_tail(redactor.data(output[offset:] if offset <= len(output) else output))  # the log may have been truncated
    return _describe_relative_argument(spec) + tail if is_start else tail


def _describe_relative_argument(spec: MemberSpec) -> str:
    """Return the start of a hint if an argument names a file beside the environment file, which the member does not see."""
    for word in spec.argv[1:]:
        beside, own = (os.path.join(folder, word) for folder in (spec.values.get("environment.dir", spec.folder), spec.folder))  # noqa: PTH118  # as below
        if os.path.isfile(beside) and not os.path.exists(own):  # noqa: PTH110, PTH113  # Path raises an error for a long word
            return f"a member starts in its own directory, so write {word} as ${{environment.dir}}/{os.path.normpath(word)}; "
    return ""
