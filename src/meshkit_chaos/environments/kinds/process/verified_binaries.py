"""Execute exactly the copies of binaries that were verified, and determine which build a member's process runs."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.environments import process_lookup_by_marker
from meshkit_chaos.environments.installed_binaries import build_digest
from meshkit_chaos.environments.state_directory import EnvironmentState, MemberSpec
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.native_binaries.verified_copy import open_verified_copy
from meshkit_chaos.run_journal.events import MemberUp
from meshkit_chaos.run_journal.executable_info import BinaryFacts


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
    actual, program = process_lookup_by_marker.binary_digest(pid), binaries.get(spec.binary)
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
