"""Installs both versions of local processes, and switches a stopped member from one to the other."""

import os
from functools import partial
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.binaries.installed import (
    VERSIONS,
    InstalledVersions,
    in_version,
    install_in_thread,
    resolve_version,
)
from meshkit_chaos.environments.binaries.verified_copy import COPIES_DIR
from meshkit_chaos.environments.binaries.version_overrides import settings_of
from meshkit_chaos.environments.kinds.process.impairments.files import MemberFolder
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec
from meshkit_chaos.scenario.environment.settings import UNCHANGED
lazy from meshkit_chaos.environments.kinds.process.specs import build_member_spec  # the watchdog never needs it


async def install_versions(base: EnvironmentState, versions: InstalledVersions) -> None:
    """Resolve and verify the versions that differ from the environment file's own. Raises EnvironmentProblem."""
    states = dict.fromkeys(VERSIONS, structs.replace(base, members=tuple(one for one in base.members if one.is_mesh_member)))
    for version in (one for one in VERSIONS if settings_of(base.description, one) != UNCHANGED):
        try:
            copies = Path(base.data, f"{COPIES_DIR}-{version}")
            state = resolve_version(base, version, copies, partial(build_member_spec, environ=os.environ))
            states[version] = structs.replace(state, binaries=await install_in_thread(state))
        except EnvironmentProblem as error:
            raise in_version(error, base.description, version) from error
    versions.install(states)


def switch_to_selected_version(current: MemberSpec, versions: InstalledVersions, secrets: Secrets) -> MemberSpec:
    """Return the spec with which a member starts next, after replacing those of its ``files`` that differ in that version."""
    version = versions.selected_for(current.name)
    if version is None or (spec := versions.spec_of(current.name, version)) is None:
        return current
    if version == "new":  # a member counts as upgraded while any of its files may be
        versions.note_switch(spec.name, version)
    try:
        for path in (path for path, text in spec.files.items() if current.files[path] != text):
            MemberFolder(Path(spec.folder)).replace(path, secrets.reveal(spec.files[path]))
    except OSError as error:
        raise EnvironmentProblem(f"the files of {spec.name} cannot be replaced: {error}") from error
    versions.note_switch(spec.name, version)
    return spec
