"""Start a member's process with its marker, and describe the state of a member from its processes."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping
from pathlib import Path

from meshkit_chaos.environments import process_lookup_by_marker
from meshkit_chaos.environments.installed_binaries import copies_of, main_binary, other_binaries
from meshkit_chaos.environments.kinds.process.data_directory import make_member_folder, open_log
from meshkit_chaos.environments.kinds.process.launch_argument_store import LaunchRecords
from meshkit_chaos.environments.kinds.process.run_as_user_lookup import access_hint, account_to_switch_to
from meshkit_chaos.environments.kinds.process.verified_binaries import open_program, running_digest
from meshkit_chaos.environments.output_tail import output_tail
from meshkit_chaos.environments.process_lookup_by_marker import MarkedProcess
from meshkit_chaos.environments.secret_resolution import Secrets
from meshkit_chaos.environments.state_directory import MemberSpec
from meshkit_chaos.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.faults import Membership, MemberState, PacketCounts
from meshkit_chaos.network.namespace_control_client import LaunchPrefix
from meshkit_chaos.redaction.redactor import Redactor
from meshkit_chaos.run_journal.events import MemberUp
from meshkit_chaos.run_journal.executable_info import BinaryFacts


def marker_variables(marker: str, member: str) -> dict[str, str]:
    """Return the environment variables that tag a process with its environment and member, so it can be found later."""
    return {process_lookup_by_marker.MARKER_VARIABLE: marker, process_lookup_by_marker.MEMBER_VARIABLE: member}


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
        hint = access_hint(account, Path(spec.argv[0])) if account is not None else ""
        raise EnvironmentProblem(
            f"member {spec.name} cannot be started ({spec.argv[0]}): {error.strerror}", hint=hint
        ) from error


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
        binary_digest=running_digest(spec, main.pid, binaries) if spec else process_lookup_by_marker.binary_digest(main.pid),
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


def log_tail(spec: MemberSpec, redactor: Redactor, *, offset: int = 0) -> str:
    """Return the end of a member's log after ``offset`` for an error message, with secrets redacted."""
    try:
        output = Path(spec.log).read_bytes()
    except OSError:
        return ""
    return output_tail(redactor.data(output[offset:] if offset <= len(output) else output))  # the log may have been truncated
