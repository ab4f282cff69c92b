"""What a scenario needs from the machine that runs it.

A driver lists the needs without looking at the machine. ``doctor``, ``plan`` and ``run`` then check them here, and the
generated CI jobs obtain their privileges.
"""

import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Literal

from meshkit_chaos.base.errors import CannotRun

Privilege = Literal["namespaces", "cgroup", "root", "docker"]
SUDO_PRIVILEGES: Final[frozenset[Privilege]] = frozenset(("cgroup", "root"))
"""The privileges that a job must obtain for the command itself."""
_NAMES: Final[Mapping[Privilege, str]] = {
    "namespaces": "network namespaces with /dev/net/tun",
    "cgroup": "a delegated cgroup",
    "root": "root",
    "docker": "a Docker Engine with Compose",
}


@dataclass(frozen=True, slots=True)
class Need:
    """Something that not every machine can do, such as "the fault cpu-pressure"."""

    what: str
    privileges: tuple[Privilege, ...] = ()
    find_obstacle: Callable[[], str] = str
    """Returns why this process cannot do it, with the remedy, or an empty string if it can."""


def describe_unmet(needs: Iterable[Need]) -> Iterator[str]:
    """Yield a message for each distinct need that this machine does not meet."""
    for need in {need.what: need for need in needs}.values():
        if obstacle := need.find_obstacle():
            yield f"{need.what} is not possible on this machine: {obstacle}"


def privileges_of(needs: Iterable[Need]) -> frozenset[Privilege]:
    return frozenset(privilege for need in needs for privilege in need.privileges)


def describe_privileges(privileges: Collection[Privilege]) -> str:
    return " and ".join(name for privilege, name in _NAMES.items() if privilege in privileges)


def require_linux() -> None:
    """Raise CannotRun on another system. The watchdog of a real run relies on the process calls of Linux."""
    if sys.platform != "linux":
        raise CannotRun(
            f"runs on real systems need Linux, and this machine runs {sys.platform}",
            hint="use a Linux virtual machine or CI runner; `lint`, `test` and simulated environments work here",
        )
