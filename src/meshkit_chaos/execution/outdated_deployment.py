"""Detection of a persistent environment that still runs the binaries of an earlier checkout."""

from __future__ import annotations

import os
from pathlib import Path

from meshkit_chaos.environments.installed_versions import InstalledVersions
from meshkit_chaos.environments.kinds.driver import StandingEnvironment
from meshkit_chaos.environments.protocol import ChangesVersions
from meshkit_chaos.logs import logger
from meshkit_chaos.native_binaries.binary_requirement_verification import NotReadable, digest_of
from meshkit_chaos.native_binaries.directory_content import hash_content, list_build
from meshkit_chaos.text_formatting import format_list


def find_outdated_binaries(environment: StandingEnvironment) -> tuple[str, ...]:
    """Return the paths under ``binaries`` that differ from the copies that the members run, and warn about them."""
    state = environment.state
    outdated = tuple(
        os.path.relpath(facts.path)
        for name, facts in state.binaries.items()
        if (binary := state.description.binaries.get(name)) is not None
        and _find_running_digests(environment, name) - {_read_digest(Path(facts.path), is_source=not binary.build)}
    )
    if outdated:
        logger.warning(
            f"warning: the gate will not credit a pass to this commit, because the members run another version of "
            f"{format_list(map(repr, outdated))}; to test it, run `meshkit-chaos env down {state.id}` and `env up` again"
        )
    return outdated


def _find_running_digests(environment: StandingEnvironment, binary: str) -> set[str]:
    """Return the digests of a binary's copies that the members run. After an accepted upgrade, that is the new version."""
    versions = environment.member_versions if isinstance(environment, ChangesVersions) else None
    states = (
        versions.state_of(one.name) if isinstance(versions, InstalledVersions) else None for one in environment.state.members
    )
    found = ((state or environment.state).binaries.get(binary) for state in states)
    return {facts.digest for facts in found if facts is not None}


def _read_digest(path: Path, *, is_source: bool) -> str:
    """Return the digest of a file or directory build, or an empty string if it cannot be read."""
    try:
        return hash_content(list_build(path, is_source=is_source)) if path.is_dir() else digest_of(path)
    except (OSError, NotReadable):
        return ""
