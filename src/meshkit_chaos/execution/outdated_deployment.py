"""Detection of a persistent environment that still runs the binaries of an earlier checkout."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from meshkit_chaos.durable_files import write_durably
from meshkit_chaos.environments.installed_versions import InstalledVersions
from meshkit_chaos.environments.kinds.driver import StandingEnvironment
from meshkit_chaos.environments.persistent_registry import environment_folder
from meshkit_chaos.environments.protocol import ChangesVersions
from meshkit_chaos.environments.version_overrides import at_version
from meshkit_chaos.execution.checkout_mismatch import has_other_sources
from meshkit_chaos.execution.native_builds import read_build_report
from meshkit_chaos.gate.commit_name_resolution import full_hash, tree_hash
from meshkit_chaos.git import git_output
from meshkit_chaos.logs import logger
from meshkit_chaos.native_binaries.binary_requirement_verification import NotReadable, digest_of
from meshkit_chaos.native_binaries.directory_content import hash_content, list_build
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.text_formatting import format_list

_DEPLOYED_COMMIT: Final = "deployed-commit"


def save_deployed_commit(folder: Path, description: EnvironmentDescription, built: Path | None) -> None:
    """Record in an environment's state directory which commit it is deployed from, or nothing outside a repository."""
    commit = read_build_report(built).commit if built is not None else ""
    write_durably(folder / _DEPLOYED_COMMIT, (commit or full_hash("HEAD", Path(description.path).parent)).encode())


def find_other_deployed_commit(environment: StandingEnvironment, tree: str) -> str:
    """Return the commit that ``env up`` deployed, with a warning, if its system may differ from a tree's, or else ""."""
    description, file = environment.state.description, environment_folder(environment.state.id) / _DEPLOYED_COMMIT
    deployed = file.read_text(errors="replace") if file.is_file() else ""
    if tree_hash(deployed, Path()) in ("", tree):
        return ""
    roots = {git_output(one, "rev-parse", "--show-toplevel") for one in (Path(), Path(description.path).parent)}
    versions = (description, *([at_version(description, "new")] if description.upgrade else []))
    if len(roots) == 1 and not any(has_other_sources(one, deployed, tree) for one in versions):
        return ""  # the paths of another checkout cannot be compared
    _warn(environment, f"commit {deployed[:12]}")
    return deployed


def _warn(environment: StandingEnvironment, running: str) -> None:
    logger.warning(
        f"warning: the gate will not credit a pass to the labelled commit, because the members run {running}; to test the "
        f"labelled commit, run `meshkit-chaos env down {environment.state.id}`, and then `env up` in its checkout"
    )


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
        _warn(environment, f"another version of {format_list(map(repr, outdated))}")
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
