"""Snapshots of the machine resources that faults could leave behind, for comparison before and after a run.

Other programs may be using the machine, so a leftover counts only if it is new and can be attributed to the run: by its marker,
its sandbox directory or the tool's device name. The other counts are printed but not asserted.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from meshkit_chaos.environments.network.isolated.namespaces import DEVICE

LEFTOVERS_PROPERTY = "lab leftovers"
_PROC, _CGROUPS = Path("/proc"), Path("/sys/fs/cgroup")


@dataclass(frozen=True)
class MachineSnapshot:
    """The machine's resources by kind, with one identifying line per resource."""

    things: Mapping[str, frozenset[str]]

    @classmethod
    def now(cls) -> MachineSnapshot:
        return cls(
            {
                "namespaces": frozenset(_namespaces()),
                "links": frozenset(link.name for link in Path("/sys/class/net").iterdir()),
                "queueing disciplines": frozenset(_command_output("tc", "qdisc", "show")),
                "nft tables": frozenset(_command_output("nft", "list", "tables")),
                "packet queues": frozenset(_lines(_PROC / "net" / "netfilter" / "nfnetlink_queue")),
                "mounts": frozenset(_lines(_PROC / "self" / "mountinfo")),
                "shared memory": frozenset(file.name for file in Path("/dev/shm").iterdir()),  # semaphores, too
                "loop devices": frozenset(_loops()),
                "cgroups": frozenset(path for path, _, _ in os.walk(_CGROUPS)),  # rglob fails if another test removes one
            }
        )

    def counts(self) -> dict[str, int]:
        return {kind: len(found) for kind, found in self.things.items()}

    def new_since(self, before: MachineSnapshot, *, marks: tuple[str, ...]) -> list[str]:
        """Return the resources that are new since ``before`` and contain one of ``marks`` or the tool's device name."""
        return [
            f"{kind}: {thing}"
            for kind, found in self.things.items()
            for thing in sorted(found - before.things[kind])
            if any(mark in thing for mark in (*marks, DEVICE))
        ]


def _namespaces() -> Iterator[str]:
    """Yield every other network namespace in use, with its process's environment variables to identify the owner."""
    for entry in _PROC.iterdir():
        if not entry.name.isdecimal():
            continue
        try:
            name = str((entry / "ns" / "net").readlink())
            words = (entry / "environ").read_bytes().replace(b"\0", b" ").decode(errors="replace")
        except OSError:
            continue
        if name != str((_PROC / "self" / "ns" / "net").readlink()):
            yield f"{name} {words}"


def _loops() -> Iterator[str]:
    """Yield the backing file of each loop device."""
    for file in Path("/sys/block").glob("loop*/loop/backing_file"):
        yield from _lines(file)


def _lines(path: Path) -> list[str]:
    try:
        return path.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return []


def _command_output(*words: str) -> list[str]:
    """Return a program's output lines, or an empty list if the program is not installed."""
    if shutil.which(words[0], path="/usr/sbin:/sbin:/usr/bin:/bin") is None:
        return []
    done = subprocess.run(
        words, capture_output=True, text=True, check=False, timeout=300, env={"PATH": "/usr/sbin:/sbin:/usr/bin:/bin"}
    )
    return done.stdout.splitlines()
