"""Install verified copies of an environment's binaries, in both versions of an upgrade."""

import asyncio
import hashlib
import re
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import msgspec
from msgspec import UNSET, Struct, UnsetType, structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.files import write_durably
from meshkit_chaos.environments.binaries.directories import combine_digests
from meshkit_chaos.environments.binaries.verification import host_platform
from meshkit_chaos.environments.binaries.verified_copy import copy_and_verify, require_unchanged_copy
from meshkit_chaos.environments.binaries.version_overrides import at_version, settings_of
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec
from meshkit_chaos.environments.templates import environment_values, joined_values, render
from meshkit_chaos.faults.actions import Version
from meshkit_chaos.plan import Plan
from meshkit_chaos.plan.upgrades import has_upgrade
from meshkit_chaos.scenario.environment.binaries import programs_in_binary
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, MemberDescription
from meshkit_chaos.scenario.environment.settings import UNCHANGED
from meshkit_chaos.slo.json_codec import decode, encode
from meshkit_chaos.verdict.journal.events import MemberUp
from meshkit_chaos.verdict.journal.executables import BinaryFacts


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


VERSIONS: Final[tuple[Version, ...]] = ("old", "new")
IMAGE_NAME: Final = "image.name"
IMAGE_DIGEST: Final = "image.digest"
"""Keys in the ``values`` of a member that is a container."""
BuildSpec = Callable[[MemberDescription, EnvironmentDescription, dict[str, str]], MemberSpec]


def needs_both_versions(description: EnvironmentDescription, plan: Plan | None) -> bool:
    """Return whether a deployment can be upgraded. Without a plan it is persistent, and runs the file's own version."""
    if not description.upgrade:
        return False
    return has_upgrade(plan.scenario) if plan is not None else description.upgrade.old == UNCHANGED


def resolve_version(base: EnvironmentState, version: Version, copies: Path, build_spec: BuildSpec) -> EnvironmentState:
    """Return the state of the members in a version, with the same addresses, and with their binaries under ``copies``."""
    description = at_version(base.description, version)
    changed = environment_values(description, {}) | {f"binary.{name}": str(copies / name) for name in description.binaries}
    values = {spec.name: spec.values | changed for spec in base.members}
    joined = joined_values(description, values)
    members = tuple(build_spec(one, description, values[one.name] | joined) for one in description.members)
    return structs.replace(base, description=description, members=members, binaries={})


def in_version(error: EnvironmentProblem, description: EnvironmentDescription, version: Version) -> EnvironmentProblem:
    """Return an error in preparing a version, with the key that defines that version."""
    if settings_of(description, version) == UNCHANGED:
        return error
    hint = f"check `upgrade.{'from' if version == 'old' else 'to'}` in {description.path}"
    return EnvironmentProblem(f"the {version} version cannot be prepared: {error.message}", hint=hint)


class _Saved(Struct, frozen=True, kw_only=True):
    """``kept`` holds the members whose upgrade the user has accepted. For them, both versions are the new one."""

    states: dict[Version, EnvironmentState] = {}
    upgraded: tuple[str, ...] = ()
    kept: tuple[str, ...] = ()


class InstalledVersions:
    """Tracks the members' versions in a file. A selection is saved only when it takes effect, at the member's start."""

    def __init__(self, folder: Path) -> None:
        self._file, self._saved = folder / ".versions.json", _Saved()
        self._selected: dict[str, Version] = {}
        self._program_digests: dict[str, str] = {}

    @property
    def accepted(self) -> tuple[str, ...]:
        """The members whose upgrade the user has accepted."""
        return self._saved.kept

    def load(self) -> None:
        """Read what an earlier process saved, if anything."""
        try:
            self._saved = decode(self._file.read_bytes(), _Saved) if self._file.exists() else _Saved()
        except (OSError, msgspec.MsgspecError) as error:
            raise EnvironmentProblem(f"{self._file} cannot be read: {error}") from error

    def install(self, states: Mapping[Version, EnvironmentState]) -> None:
        """Save both versions. Every member begins with the old one."""
        self._save(_Saved(states=dict(states)))

    def state_of(self, member: str, version: Version | None = None) -> EnvironmentState | None:
        """Return the state of a version, by default the member's current one, or None if it has only one version."""
        version = "new" if member in self._saved.kept else version or ("new" if member in self._saved.upgraded else "old")
        state = self._saved.states.get(version)
        return state if state is not None and any(spec.name == member for spec in state.members) else None

    def spec_of(self, member: str, version: Version | None = None) -> MemberSpec | None:
        state = self.state_of(member, version)
        return next(spec for spec in state.members if spec.name == member) if state is not None else None

    def select(self, member: str, version: Version) -> None:
        if self.state_of(member) is None:
            raise EnvironmentProblem(f"{member} was deployed without a second version")
        self._selected[member] = version

    def selected_for(self, member: str) -> Version | None:
        """Return the version that a member must be switched to before its next start, if any."""
        return self._selected.get(member)

    def note_switch(self, member: str, version: Version) -> None:
        others = tuple(name for name in self._saved.upgraded if name != member)
        self._save(structs.replace(self._saved, upgraded=(member, *others) if version == "new" else others))
        self._selected.pop(member, None)

    async def describe_new_version(self, old: MemberUp) -> MemberUp:
        state, spec = self.state_of(old.name, "new"), self.spec_of(old.name, "new")
        if state is None or spec is None:
            return old
        new = structs.replace(
            old, pid=0, executable=main_binary(spec, state.binaries), other_executables=other_binaries(spec, state.binaries)
        )
        if image := spec.values.get(IMAGE_NAME):
            digest = container_digest(spec, state, image, spec.values[IMAGE_DIGEST])
            return structs.replace(new, binary=old.binary if spec.builds else image, binary_digest=digest)
        if spec.builds:
            return structs.replace(new, binary_digest=build_digest(spec, state.binaries))
        # A wrapper such as `env` comes first, so the program is wherever the old command names the one that is running.
        for first, program in zip(_programs_in(self.spec_of(old.name, "old") or spec), _programs_in(spec), strict=False):
            if await self._digest_of(first) == old.binary_digest:
                return structs.replace(old, pid=0, binary=Path(program).name, binary_digest=await self._digest_of(program))
        raise EnvironmentProblem(
            f"the new version of {old.name} cannot be identified, because its command starts the program indirectly",
            hint="list the program or its directory under `binaries`, and name the other version's path under `upgrade`",
        )

    async def _digest_of(self, program: str) -> str:
        if program not in self._program_digests:
            self._program_digests[program] = await asyncio.to_thread(_hash_program, Path(program))
        return self._program_digests[program]

    async def find_upgraded_members(self) -> tuple[str, ...]:
        return self._saved.upgraded

    async def finish(self) -> None:
        self._selected.clear()
        if self._saved.upgraded:
            self._save(structs.replace(self._saved, upgraded=(), kept=(*self._saved.kept, *self._saved.upgraded)))

    def _save(self, saved: _Saved) -> None:
        try:
            write_durably(self._file, encode(saved))
        except OSError as error:
            raise EnvironmentProblem(f"{self._file} cannot be written: {error.strerror}") from error
        self._saved = saved


def _programs_in(spec: MemberSpec) -> list[str]:
    """Return the executables that a member's command names, also inside a shell command."""
    words = (word for text in spec.argv for word in ([text] if shutil.which(text) else re.split(r"""[\s;'"]+""", text)))
    return [path for word in words if (path := shutil.which(word, path=spec.env.get("PATH")))]


def _hash_program(path: Path) -> str:
    try:
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except OSError as error:
        raise EnvironmentProblem(f"{path} cannot be read: {error.strerror}") from error
