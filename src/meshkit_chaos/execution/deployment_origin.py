"""The checkout from which ``env up`` deployed an environment, recorded so that later runs know what its members run."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct, structs

from meshkit_chaos.durable_files import write_durably
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.execution.native_builds import read_build_report
from meshkit_chaos.json_codec import decode, encode
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.tested_files.checkout import Checkout
from meshkit_chaos.tested_files.recording import FilesOfCommit

_ORIGIN: Final = "origin.json"
_COMMIT_ONLY: Final = "deployed-commit"
"""The file in which some releases recorded only the commit."""


class DeploymentOrigin(Struct, frozen=True, kw_only=True):
    """The state of a checkout at ``env up``. Empty if that is unknown. File names start at ``root``."""

    root: str = ""
    commit: str = ""
    edited: dict[str, str] = {}
    """The hash of each file that differed from the commit."""
    settings: str = ""
    built: str = ""
    """The commit that ``--built`` came from."""
    changed_in_place: tuple[str, ...] = ()
    """The files that had other content during a run. A member that restarted then may still run that content."""


def save_origin(folder: Path, description: EnvironmentDescription, built: Path | None) -> None:
    origin = DeploymentOrigin(built=read_build_report(built).commit if built is not None else "")
    if (checkout := Checkout.containing(Path(description.path))) and (head := checkout.resolve("HEAD")):
        files = FilesOfCommit(checkout, head, description, (), "")
        origin = structs.replace(
            origin, root=str(checkout.root), commit=head, edited=files.find_edits(), settings=files.read_settings()
        )
    write_durably(folder / _ORIGIN, encode(origin))


def update_origin(folder: Path) -> DeploymentOrigin:
    """Return an environment's origin before a run, and add the files that the run's restarts would read in another version.

    The caller must hold the environment's lock. Raises EnvironmentProblem.
    """
    file = folder / _ORIGIN
    try:
        if not file.exists():
            old = folder / _COMMIT_ONLY
            return DeploymentOrigin(commit=old.read_text(errors="replace") if old.exists() else "")
        origin = decode(file.read_bytes(), DeploymentOrigin)
        edits = Checkout(Path(origin.root)).list_edits(origin.commit) if origin.root else {}
        changed = {path for path, digest in edits.items() if origin.edited.get(path) != digest}
        if not changed.issubset(origin.changed_in_place):
            origin = structs.replace(origin, changed_in_place=tuple(sorted(changed.union(origin.changed_in_place))))
            write_durably(file, encode(origin))
    except (OSError, msgspec.MsgspecError) as error:
        raise EnvironmentProblem(f"{file} cannot be updated: {error}", hint="start the environment again") from error
    return origin
