"""Detection of a persistent environment whose members run something else than the commit in a run's label."""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from msgspec import structs

from meshkit_chaos.campaign.scenario_loop import Campaign
from meshkit_chaos.environments.installed_versions import InstalledVersions
from meshkit_chaos.environments.kinds.driver import StandingEnvironment
from meshkit_chaos.environments.protocol import ChangesVersions
from meshkit_chaos.execution.checkout_mismatch import find_edited_sources, find_other_sources
from meshkit_chaos.execution.deployment_origin import DeploymentOrigin, list_versions, read_digest
from meshkit_chaos.execution.persistent_environment_runs import PersistentRunTarget
from meshkit_chaos.faults.member_action_types import Version
from meshkit_chaos.gate.commit_name_resolution import tree_hash
from meshkit_chaos.git import git_output
from meshkit_chaos.logs import logger
from meshkit_chaos.plan.upgrade_steps import has_upgrade
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.text_formatting import format_list


def as_in_this_checkout(target: PersistentRunTarget) -> EnvironmentDescription:
    """Return the environment with the path that its file has in this checkout, because ``env up`` may have used another."""
    return structs.replace(target.description, path=str(_move_here(Path(target.description.path), target.origin)))


def has_known_copies(target: PersistentRunTarget) -> bool:
    """Return whether the origin describes the source that the members got as copies, so that the checkout's is irrelevant."""
    description = as_in_this_checkout(target)
    is_built = any(one.build for one in description.binaries.values())
    return bool(target.origin.root) and not is_built and _is_in_this_repository(description)


def mark_if_outdated(campaign: Campaign, target: PersistentRunTarget) -> Campaign:
    """Record in a campaign that the members run another commit or other files than its label names, and warn about that."""
    origin, description = target.origin, as_in_this_checkout(target)
    is_same_project = _is_in_this_repository(description)
    if _is_other_commit(origin, description, campaign.tree):
        if origin.commit == campaign.checkout:  # as a new deployment would be, and already reported
            return campaign
        _warn(target, f"what was deployed from commit {origin.commit[:12]}")
        return replace(campaign, checkout=origin.commit, uncommitted=False, outdated=True)
    files = list(_find_other_files(origin, campaign.tree) if is_same_project else ())
    for is_upgrade in sorted(set(map(has_upgrade, campaign.scenarios))):
        files += find_outdated_binaries(
            target.environment, origin, is_upgrade=is_upgrade, skip_tracked=has_known_copies(target)
        )
    if campaign.edited or campaign.checkout or (files and set(files).issubset(campaign.edited_settings)):
        return campaign
    if not files:
        if unused := sorted({file for one in list_versions(description) for file in find_edited_sources(one, campaign.tree)}):
            names = format_list(map(repr, unused))
            logger.warning(f"warning: the members do not run your edits of {names}; to test them, start the environment again")
        return campaign
    _warn(target, f"another version of {format_list(map(repr, dict.fromkeys(files)))}")
    return replace(campaign, edited=tuple(dict.fromkeys(files)), outdated=True)


def _warn(target: PersistentRunTarget, running: str) -> None:
    logger.warning(
        f"warning: the gate will not credit a pass to the labelled commit, because the members run {running}; to test the "
        f"labelled commit, run `meshkit-chaos env down {target.environment.state.id}`, and then `env up` in its checkout"
    )


def _is_other_commit(origin: DeploymentOrigin, description: EnvironmentDescription, tree: str) -> bool:
    """Return whether the deployed commit may have another system than a tree. Files that were edited then do not count."""
    if origin.tree in ("", tree):
        return False
    is_known = bool(tree_hash(origin.commit, Path()))
    if not _is_in_this_repository(description):  # its paths cannot be compared, and an unknown commit is another project's
        return is_known
    if not is_known:
        return True
    return any(find_other_sources(one, origin.commit, tree).difference(origin.edited) for one in list_versions(description))


def _find_other_files(origin: DeploymentOrigin, tree: str) -> Iterator[str]:
    """Yield the files whose edits at ``env up`` are not in a tree, and those that changed beneath the members since."""
    for file, blob in origin.edited.items():
        if blob != git_output(Path(), "rev-parse", "--verify", "--quiet", f"{tree}:{file}"):
            yield file
    yield from origin.changed_in_place


def find_outdated_binaries(
    environment: StandingEnvironment, origin: DeploymentOrigin, *, is_upgrade: bool = False, skip_tracked: bool = False
) -> Iterator[str]:
    """Yield the paths under ``binaries`` that differ from the members' copies, as after a rebuild or an accepted upgrade.

    For an upgrade, the new version is compared. ``skip_tracked`` leaves out tracked source that runs as it was deployed.
    """
    versions = environment.member_versions if isinstance(environment, ChangesVersions) else None
    version: Version | None = "new" if is_upgrade else None
    members = environment.state.members
    states = (versions.state_of(one.name, version) if isinstance(versions, InstalledVersions) else None for one in members)
    copies = [state or environment.state for state in states]
    named = copies[0] if is_upgrade and copies else environment.state
    for name, facts in named.binaries.items():
        path, binary = _move_here(Path(facts.path), origin), named.description.binaries.get(name)
        running = {one.binaries[name].digest for one in copies if name in one.binaries}
        if binary is None or (skip_tracked and running == {facts.digest} and _is_tracked(path)):
            continue
        if running - {read_digest(path, is_source=not binary.build, include=binary.include or ())}:
            yield os.path.relpath(path)


def _is_tracked(path: Path) -> bool:
    return bool(git_output(Path(), "ls-files", "--", f":(literal){path.resolve()}"))


def _move_here(path: Path, origin: DeploymentOrigin) -> Path:
    """Return the path in this checkout that corresponds to one in the origin's, or the same path if there is none."""
    real = path.parent.resolve() / path.name
    if not origin.root or not real.is_relative_to(origin.root) or (root := _find_root(Path())) in ("", origin.root):
        return path
    moved = Path(root, real.relative_to(origin.root))
    return moved if moved.exists() else path


def _is_in_this_repository(description: EnvironmentDescription) -> bool:
    return _find_root(Path(description.path).parent) == _find_root(Path())


def _find_root(directory: Path) -> str:
    return git_output(directory, "rev-parse", "--show-toplevel")
