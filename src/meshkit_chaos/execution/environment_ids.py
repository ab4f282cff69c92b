"""The ids of registered environments, which keep different systems with the same ``name`` apart.

The first system gets the name as its id. Every other one gets the name and a digest of its driver's ``identify_system``.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import re
from collections.abc import Iterator, Mapping
from typing import Final

from meshkit_chaos.durable_files import make_folders
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.persistent_registry import environment_folder, list_environment_ids, state_root
from meshkit_chaos.environments.shared_template_variables import with_variables
from meshkit_chaos.environments.state_directory import load_owned_state
from meshkit_chaos.errors import ChaosError, EnvironmentProblem
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed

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
