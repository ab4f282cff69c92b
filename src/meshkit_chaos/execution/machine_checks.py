"""Checks of the environments and faults that this machine supports."""

from __future__ import annotations

import os
import platform
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.driver import driver_of
from meshkit_chaos.environments.kinds.process.conditions import lacking
from meshkit_chaos.environments.kinds.process.resolving import lab_folder
from meshkit_chaos.environments.registry import registered, state_root
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import is_held, open_run, owned_state, quarantined
from meshkit_chaos.environments.syscalls import pidfd_open
from meshkit_chaos.errors import CannotRun, ChaosError
from meshkit_chaos.faults import CATALOGUE, CONDITION_NAMES
from meshkit_chaos.measure.carrying import carries
from meshkit_chaos.scenario.environment import Network
from meshkit_chaos.scenario.kinds.table import is_deployed

Finding = tuple[str, bool, str]
NOT_HERE: Final = "not possible here"
"""Of what only some documents need: it is no failure of the machine."""


def check_machine() -> list[Finding]:
    """Run every check. Each result is the check's name, whether it passed, and a detail or a hint."""
    checks = (_python, _processes, _folders, _lab, _network, _users, _conditions, _members, _environments)
    return [finding for check in checks for finding in check()]


def _python() -> Iterator[Finding]:
    yield "Python", sys.version_info >= (3, 11), f"{platform.python_version()} ({sys.platform}, {platform.machine()})"


def _processes() -> Iterator[Finding]:
    """Levers on local processes need pidfds and readable ``/proc/*/environ``."""
    has_pidfd = _works(lambda: os.close(pidfd_open(os.getpid())))
    yield "pidfd", has_pidfd, "signals cannot reach the wrong process" if has_pidfd else "needs Linux 5.3 or later"
    has_proc = _works(lambda: Path("/proc/self/environ").read_bytes())
    yield (
        "/proc",
        has_proc,
        "member processes can be found" if has_proc else "mount procfs, which is needed to find member processes",
    )


def _works(what: Callable[[], object]) -> bool:
    try:
        what()
    except (OSError, AttributeError):
        return False
    return True


def _folders() -> Iterator[Finding]:
    # programs find a check by its name in the JSON output
    for name, folder in (("temporary folder", Path(tempfile.gettempdir())), ("state folder", state_root())):
        existing = next(parent for parent in (folder, *folder.parents) if parent.exists())
        writable = os.access(existing, os.W_OK)
        yield name, writable, str(folder) if writable else f"{existing} is not writable; set TMPDIR or MESHKIT_CHAOS_STATE"


def _lab() -> Iterator[Finding]:
    folder = lab_folder()
    yield (
        "lab (real etcd)",
        True,
        folder or "not installed, so the demo uses a simulated cluster; install the extra meshkit-chaos[lab]",
    )


def _network() -> Iterator[Finding]:
    """Only environments with ``network:`` need it, so that it is missing is no failure of the machine."""
    from meshkit_chaos.network.needs import refuse_where_impossible  # noqa: PLC0415  # start-up time

    try:
        ready = refuse_where_impossible(Network())
    except CannotRun as error:
        yield "network of members", True, f"{NOT_HERE}: {error.message}"
        return
    where = "a separate user namespace" if ready.user else "namespaces created as root"
    yield "network of members", True, f"network faults are supported ({ready.backend}), in {where}"


def _users() -> Iterator[Finding]:
    """Only environments with `user:` need it."""
    from meshkit_chaos.environments.kinds.process.users import lacking_to_switch  # noqa: PLC0415  # start-up time

    lack = lacking_to_switch()
    yield (
        "members as other users",
        True,
        f"all members run as your user: {lack}" if lack else "supported, for example with `user: postgres`",
    )


def _conditions() -> Iterator[Finding]:
    """Only scenarios with such faults need them, so that one is missing is no failure of the machine."""
    for kind, fault in CATALOGUE.items():
        for name in CONDITION_NAMES:
            if name in fault.pulls:
                reason = lacking(name)
                yield f"fault {kind}", True, f"{NOT_HERE}: {reason}" if reason else "supported"


def _members() -> Iterator[Finding]:
    yield "members", True, f"this machine can handle {carries()}; with more, responses may be delayed"


def _environments() -> Iterator[Finding]:
    for name in registered():
        folder = state_root() / name
        why = quarantined(folder)
        is_open = open_run(folder) is not None
        if is_open and is_held(folder, by="`doctor`"):
            yield f"environment {name}", True, "a run is using it"
        elif why is not None or is_open:
            detail = "; ".join(why.differences) if why else "a run on it crashed"
            yield f"environment {name}", False, f"{detail}: meshkit-chaos recover {name}"
        yield from _attached(name)


def _attached(name: str) -> Iterator[Finding]:
    """Whether a mesh that is attached could be handled, and faults on it undone, from here and now."""
    try:
        state = owned_state(state_root() / name)
        if state is None or is_deployed(state.description):
            return
        missing = driver_of(state.description).missing_programs(state)
        Secrets.of(state.description).refuse_missing()
    except ChaosError as error:
        yield f"environment {name}", False, f"{error.message} ({error.hint})" if error.hint else error.message
        return
    told = "; ".join(missing) or "attached; its commands and secrets are available"
    yield f"environment {name}", not missing, told
