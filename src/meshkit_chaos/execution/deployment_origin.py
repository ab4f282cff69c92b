"""The checkout from which ``env up`` deployed an environment, recorded so that later runs know what its members run."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct, structs

from meshkit_chaos.campaign.ci_run_url import is_ci_job
from meshkit_chaos.durable_files import write_durably
from meshkit_chaos.environments.version_overrides import at_version
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.execution.checkout_mismatch import find_edited_sources, find_old_commit, list_files_read_in_place
from meshkit_chaos.execution.edited_settings import find_edited_environment_files
from meshkit_chaos.execution.native_builds import read_build_report
from meshkit_chaos.gate.commit_name_resolution import full_hash, tree_hash
from meshkit_chaos.git import git_output
from meshkit_chaos.json_codec import decode, encode
from meshkit_chaos.native_binaries.binary_requirement_verification import NotReadable, digest_of
from meshkit_chaos.native_binaries.directory_content import hash_content, list_build
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription

_ORIGIN: Final = "origin.json"
_COMMIT_ONLY: Final = "deployed-commit"
"""The file in which some releases recorded only the commit."""


class DeploymentOrigin(Struct, frozen=True, kw_only=True):
    """The state of a checkout at ``env up``. Empty if that is unknown. File names start at ``root``."""

    root: str = ""
    commit: str = ""
    tree: str = ""
    old_commit: str = ""
    """The commit of an upgrade's old version, if that came from another checkout."""
    edited: dict[str, str] = {}
    """The git hash of each file with uncommitted source or settings, or "" if it was deleted."""
    read_in_place: dict[str, str] = {}
    """The digest of each file that the members read from the checkout whenever they start."""
    changed_in_place: tuple[str, ...] = ()
    """Those of these files that had other content during a run. A restarted member may still run that content."""


def list_versions(description: EnvironmentDescription) -> tuple[EnvironmentDescription, ...]:
    """Return the environment as ``env up`` starts it and, if it can be upgraded, in the new version."""
    return (description, at_version(description, "new")) if description.upgrade else (description,)


def save_origin(folder: Path, description: EnvironmentDescription, built: Path | None) -> None:
    """Record an environment's origin in its state directory."""
    description = structs.replace(description, path=str(Path(description.path).absolute()))
    root = git_output(Path(description.path).parent, "rev-parse", "--show-toplevel")
    commit = read_build_report(built).commit if built is not None else ""
    origin = DeploymentOrigin(commit=commit)
    if root and (head := full_hash("HEAD", Path(root))):
        with_settings = not is_ci_job(os.environ)
        with contextlib.chdir(root):
            versions = list_versions(description)
            edited = {file for one in versions for file in find_edited_sources(one, head, with_settings=with_settings)}
            edited.update(find_edited_environment_files(description, head) if with_settings else ())
            origin = DeploymentOrigin(
                root=root,
                commit=commit or head,
                tree=tree_hash(commit or head, Path()),
                old_commit=find_old_commit(description),
                edited={file: git_output(Path(), "hash-object", "--", file) for file in sorted(edited)},
                read_in_place={
                    file: read_digest(Path(file)) for one in versions for file in list_files_read_in_place(one, head)
                },
            )
    write_durably(folder / _ORIGIN, encode(origin))


def update_origin(folder: Path) -> DeploymentOrigin:
    """Return an environment's origin before a run, and add the files that the run's restarts would read in another version.

    The caller must hold the environment's lock. Raises EnvironmentProblem.
    """
    file = folder / _ORIGIN
    try:
        if not file.exists():
            commit = (folder / _COMMIT_ONLY).read_text(errors="replace") if (folder / _COMMIT_ONLY).exists() else ""
            return DeploymentOrigin(commit=commit, tree=tree_hash(commit, Path()))
        origin = decode(file.read_bytes(), DeploymentOrigin)
        changed = {name for name, digest in origin.read_in_place.items() if read_digest(Path(origin.root, name)) != digest}
        if not changed.issubset(origin.changed_in_place):
            origin = structs.replace(origin, changed_in_place=tuple(sorted(changed.union(origin.changed_in_place))))
            write_durably(file, encode(origin))
    except (OSError, msgspec.MsgspecError) as error:
        raise EnvironmentProblem(f"{file} cannot be updated: {error}", hint="start the environment again") from error
    return origin


def read_digest(path: Path, *, is_source: bool = True, include: Sequence[str] = ()) -> str:
    """Return the digest of a file or directory build, or an empty string if it cannot be read."""
    try:
        return hash_content(list_build(path, is_source=is_source, include=include)) if path.is_dir() else digest_of(path)
    except (OSError, NotReadable):
        return ""
