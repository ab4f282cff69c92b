"""Detection of what an isolated network could leave on the machine, ignoring other networks that run there."""

import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from meshkit_chaos.environments.commands.processes import find_marked, read_process_stat
from meshkit_chaos.environments.network.isolated.namespaces import DEVICE

WITHIN_S = 5.0
_POLL_INTERVAL_S = 0.02


@dataclass(frozen=True)
class NetworkTraces:
    """The namespaces that one marker's processes use or hold, plus the machine's links and mounts at that time."""

    marker: str
    namespaces: frozenset[str]
    newest: int
    """The start time of its newest process. A later process in a namespace with the same number belongs to another network."""
    links: frozenset[str]
    mounts: tuple[str, ...]
    settings: tuple[str, ...]

    @classmethod
    def of(cls, marker: str) -> NetworkTraces:
        """Take a snapshot while the network is up. It must have at least one namespace, whose removal can be checked."""
        own = {name for process in find_marked(marker) for name in _namespaces(process.pid)} - {
            str(Path("/proc/self/ns/net").readlink())
        }
        assert own, "the lab has no namespace"
        return cls(marker, frozenset(own), max(process.started for process in find_marked(marker)), *_machine())

    def assert_gone(self) -> None:
        """Assert that no process has the marker or uses the network's namespaces, and that the machine is unchanged."""
        until = time.monotonic() + WITHIN_S
        while (left := self._left()) and time.monotonic() < until:
            time.sleep(_POLL_INTERVAL_S)
        assert not left, f"left: {left}"
        assert _machine() == (self.links, self.mounts, self.settings)
        assert [point for point in _mounts() if self.marker in point] == []
        assert self.settings == SETTINGS, "a setting of the machine was changed"
        assert DEVICE not in self.links

    def _left(self) -> list[str]:
        processes = [f"process {process.pid} ({process.member})" for process in find_marked(self.marker)]
        everyone = (int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdecimal())
        older = [pid for pid in everyone if (stat := read_process_stat(pid)) is not None and stat[1] <= self.newest]
        return processes + [f"{name} in {pid}" for pid in older for name in _namespaces(pid) if name in self.namespaces]


def _settings() -> tuple[str, ...]:
    names = ("ip_unprivileged_port_start", "ip_forward", "tcp_congestion_control")
    return tuple((Path("/proc/sys/net/ipv4") / name).read_text(encoding="ascii").strip() for name in names)


SETTINGS = _settings()
"""The machine's network settings before this session created any network."""


def _machine() -> tuple[frozenset[str], tuple[str, ...], tuple[str, ...]]:
    """Return the machine's links, the mounts that a network could create by mistake, and its settings."""
    links = frozenset(link.name for link in Path("/sys/class/net").iterdir())
    return links, tuple(point for point in _mounts() if point == "/etc/hosts"), _settings()


def _mounts() -> list[str]:
    """Return all mount points. Members of other tests may have their own disks mounted at the same time."""
    return [line.split()[4] for line in Path("/proc/self/mountinfo").read_text(encoding="utf-8").splitlines()]


def _namespaces(pid: int) -> Iterator[str]:
    """Yield the network namespaces that a process is in or holds open."""
    links = [Path(f"/proc/{pid}/ns/net")]
    try:
        links += Path(f"/proc/{pid}/fd").iterdir()
    except OSError:
        return
    for link in links:
        try:
            name = str(link.readlink())
        except OSError:
            continue
        if name.startswith("net:["):
            yield name
