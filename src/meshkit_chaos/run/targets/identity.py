"""What identifies a registered environment: its id, and the checkout from which it was deployed.

The first system gets the name as its id. Every other one gets the name and a digest of its driver's ``identify_system``.
"""

import contextlib
import fcntl
import hashlib
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct, structs

from meshkit_chaos.base.errors import ChaosError, EnvironmentProblem
from meshkit_chaos.base.files import make_folders, write_durably
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.registry import environment_folder, list_environment_ids, state_root
from meshkit_chaos.environments.state import load_owned_state
from meshkit_chaos.environments.templates import with_variables
from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from meshkit_chaos.run.builds.native import read_build_report
from meshkit_chaos.run.targets.prebuilt import list_images
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed
from meshkit_chaos.slo.json_codec import decode, encode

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
    images: dict[str, str] = {}
    """The images that were not built, with the revisions that they reported."""
    changed_in_place: tuple[str, ...] = ()
    """The files that had other content during a run. A member that restarted then may still run that content."""


def save_origin(folder: Path, description: EnvironmentDescription, built: Path | None, variables: Mapping[str, str]) -> None:
    origin = DeploymentOrigin(built=read_build_report(built).commit if built is not None else "")
    if (checkout := Checkout.containing(Path(description.path))) and (head := checkout.resolve("HEAD")):
        files = FilesOfCommit(checkout, head, description, (), "")
        origin = structs.replace(
            origin,
            root=str(checkout.root),
            commit=head,
            edited=files.find_edits(),
            settings=files.read_settings(),
            images=list_images(with_variables(description, variables)),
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


_MAX_PREFIX: Final = 55
"""An id has at most 64 characters, of which the suffix takes nine."""


def identify_system(description: EnvironmentDescription, variables: Mapping[str, str]) -> str:
    """Return which existing system an environment file refers to, or an empty string if only its name shows that."""
    return "" if is_deployed(description) else load_driver(description).identify_system(with_variables(description, variables))


def registered_system(environment_id: str) -> str:
    """Return which existing system is registered under an id, or an empty string. Raises EnvironmentProblem."""
    state = load_owned_state(environment_folder(environment_id))
    if state is None or is_deployed(state.description):
        return ""
    return load_driver(state.description).identify_registered_system(state)


def choose_environment_id(name: str, system: str) -> str:
    """Return the id under which a system is registered, or else the one under which to register it."""
    if not system:
        return name
    own = _id_with_digest(name, system)
    return own if own in list_environment_ids() or registered_system(name) not in ("", system) else name


def find_namesakes(name: str) -> Iterator[str]:
    """Yield the ids of the systems that were registered while another one had their ``name`` as its id."""
    for other in list_environment_ids():
        if re.fullmatch(re.escape(name[:_MAX_PREFIX]) + "-[0-9a-f]{8}", other):
            with contextlib.suppress(EnvironmentProblem):  # recovery reports unreadable state
                if other != _id_with_digest(name, registered_system(other)):
                    continue
            yield other


def have_common_members(first_id: str, second_id: str) -> bool:
    """Return whether two registered environments share a member, such as a service of one Compose project."""
    with contextlib.suppress(ChaosError):  # recovery reports unreadable state
        first, second = (load_owned_state(environment_folder(name)) for name in (first_id, second_id))
        if first is not None and second is not None and first.description.kind == second.description.kind:
            driver = load_driver(first.description)
            return bool(driver.identify_members(first) & driver.identify_members(second))
    return False


@contextlib.contextmanager
def lock_registry() -> Iterator[None]:
    """Keep other processes from registering, so that two systems cannot both choose an id that is still free."""
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):  # taking the environment's own lock reports an unwritable directory
            make_folders(state_root(), mode=0o700)
            descriptor = os.open(state_root(), os.O_RDONLY)
            stack.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield


def _id_with_digest(name: str, system: str) -> str:
    digest = hashlib.sha256(f"{name}/{system}".encode()).hexdigest()
    return f"{name[:_MAX_PREFIX]}-{digest[:8]}"
