"""Copy and verify an environment's binaries at deployment, and execute exactly the copies that were verified.

A binary that does not meet the environment's requirements is rejected, as is a copy that changed after verification.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.state_directory import EnvironmentState, MemberSpec
from meshkit_chaos.environments.template_substitution import render
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.native_binaries.binary_requirement_verification import host_platform
from meshkit_chaos.native_binaries.verified_copy import binary_copy_path, copy_and_verify, open_verified_copy
from meshkit_chaos.run_journal.events import MemberUp
from meshkit_chaos.run_journal.executable_info import BinaryFacts


@dataclass(frozen=True, slots=True)
class ExecutedProgram:
    """The file to execute for a member: a ``path`` if it differs from ``argv[0]``, and the descriptors that must stay open."""

    path: str | None = None
    descriptors: tuple[int, ...] = ()


_USE_ARGV0: Final = ExecutedProgram()


def install_binary(state: EnvironmentState, name: str) -> BinaryFacts:
    """Copy one binary into the data directory and verify the copy. Raises EnvironmentProblem."""
    binary = state.description.binaries[name]
    folder = Path(state.description.path).parent
    values = next(spec.values for spec in state.members if spec.binary == name)
    return copy_and_verify(
        folder / render(binary.path, values),
        binary_copy_path(state.data, name),
        name=name,
        requirement=binary.native,
        runtime=binary.runtime or host_platform(),
        digest=binary.digest,
        sbom=folder / binary.sbom if binary.sbom else None,
    )


@contextlib.contextmanager
def open_program(spec: MemberSpec, binaries: Mapping[str, BinaryFacts]) -> Iterator[ExecutedProgram]:
    """Yield the program to execute for a member. Raises EnvironmentProblem.

    A verified binary is executed through the same descriptor that was hashed.
    """
    if not spec.binary:
        yield _USE_ARGV0
        return
    facts = binaries.get(spec.binary)
    if facts is None:
        raise EnvironmentProblem(f"member {spec.name} was not started, because its binary {spec.binary} was never verified")
    descriptor = open_verified_copy(Path(spec.argv[0]), facts, name=spec.binary)
    try:
        yield ExecutedProgram(f"/proc/self/fd/{descriptor}", (descriptor,))
    finally:
        os.close(descriptor)


def verify_running_binaries(members: Iterable[MemberUp]) -> None:
    """Raise EnvironmentProblem if a member's process runs a binary other than the verified one."""
    for member in members:
        if member.executable is None or member.executable.binary_class == "script":
            continue  # its process is the interpreter, which read the hashed descriptor
        if member.pid and member.binary_digest != member.executable.digest:
            raise EnvironmentProblem(
                f"member {member.name} runs a binary with SHA-256 {member.binary_digest or 'unknown'}, but the verified "
                f"binary has {member.executable.digest}"
            )
