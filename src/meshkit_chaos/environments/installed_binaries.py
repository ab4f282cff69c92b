"""Installs verified copies of an environment's binaries, and identifies the build that a member runs."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path

from msgspec import UNSET, UnsetType

from meshkit_chaos.environments.state_directory import EnvironmentState, MemberSpec
from meshkit_chaos.environments.template_substitution import render
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.native_binaries.binary_requirement_verification import host_platform
from meshkit_chaos.native_binaries.directory_content import combine_digests
from meshkit_chaos.native_binaries.verified_copy import copy_and_verify, require_unchanged_copy
from meshkit_chaos.run_journal.executable_info import BinaryFacts
from meshkit_chaos.scenario.binary_references import programs_in_binary


def copies_of(spec: MemberSpec) -> dict[str, Path]:
    """Return the path of the copy of each binary that a member runs or reads, by name."""
    return {name: Path(spec.values[f"binary.{name}"]) for name in (spec.binary, *spec.builds) if name}


def install_binaries(state: EnvironmentState) -> dict[str, BinaryFacts]:
    """Copy each binary that the members use to the path in their specs, and verify the copy. Raises EnvironmentProblem."""
    folder, facts = Path(state.description.path).parent, {}
    for name, spec in sorted({used: one for one in state.members for used in copies_of(one)}.items()):
        binary = state.description.binaries[name]
        facts[name] = copy_and_verify(
            folder / render(binary.path, spec.values),
            copies_of(spec)[name],
            name=name,
            requirement=binary.native,
            runtime=binary.runtime or host_platform(),
            digest=binary.digest,
            sbom=folder / binary.sbom if binary.sbom else None,
            programs=programs_in_binary(state.description, name),
            is_source=not binary.build,
            include=binary.include or (),
        )
    return facts


async def install_in_thread(state: EnvironmentState) -> dict[str, BinaryFacts]:
    """Install the binaries without blocking the runner's heartbeat, because a large directory takes many seconds."""
    copying = asyncio.get_running_loop().run_in_executor(None, install_binaries, state)
    try:
        return await asyncio.shield(copying)
    finally:
        await asyncio.wait([copying])  # after a cancellation, the teardown must not race with the copying


async def require_unchanged_binaries(spec: MemberSpec, binaries: Mapping[str, BinaryFacts], *, executed: str = "") -> None:
    """Raise EnvironmentProblem unless the copies that a member uses are still as they were verified.

    ``executed`` names a file that the caller checks itself, through the descriptor that it executes.
    """
    for name, copy in copies_of(spec).items():
        if name not in binaries:
            raise EnvironmentProblem(f"member {spec.name} was not started, because its binary {name} was never verified")
        if binaries[name].is_directory:  # on the event loop, many files would leave a gap in the samples
            await asyncio.to_thread(require_unchanged_copy, copy, binaries[name], name=name)
        elif name != executed:
            require_unchanged_copy(copy, binaries[name], name=name)


def main_binary(spec: MemberSpec, binaries: Mapping[str, BinaryFacts]) -> BinaryFacts | None:
    """Return the first binary that a member uses, if there is one."""
    return binaries.get(next(iter(spec.builds), spec.binary))


def other_binaries(spec: MemberSpec, binaries: Mapping[str, BinaryFacts]) -> tuple[BinaryFacts, ...] | UnsetType:
    """Return the binaries that a member uses besides its first one."""
    main = main_binary(spec, binaries)
    return tuple(binaries[name] for name in copies_of(spec) if binaries.get(name, main) is not main) or UNSET


def build_digest(spec: MemberSpec, binaries: Mapping[str, BinaryFacts]) -> str:
    """Return the digest of the binary that a member uses, a combined digest if it uses several, or else an empty string."""
    digests = [binaries[name].digest for name in copies_of(spec) if name in binaries]
    return combine_digests(digests)


def container_digest(spec: MemberSpec, state: EnvironmentState, image: str, image_digest: str) -> str:
    """Return the digest of a member in a container. An image that is under test counts beside the mounted binaries."""
    upgrade = state.description.upgrade
    is_tested = image.startswith("meshkit-chaos-") or bool(upgrade and (upgrade.old.image or upgrade.new.image))
    digest = build_digest(spec, state.binaries)
    return combine_digests([digest, image_digest]) if digest and is_tested and not spec.binary else digest or image_digest
