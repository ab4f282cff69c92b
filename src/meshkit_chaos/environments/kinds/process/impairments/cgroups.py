"""Create a cgroup for a member below the tool's own, move the member's processes into it, and remove it later.

Both cgroup v1 and v2 are supported. A cgroup that belongs to another program, such as a service manager or container engine, is
neither changed nor left. If the tool runs in one that was not delegated to it, the controller is reported as unavailable.

In cgroup v2, a cgroup that limits its children may hold no processes. Before the first fault, the processes of a delegated
cgroup therefore move into a leaf, beside which the members' cgroups are created. The leaf lasts as long as its parent.
"""

import contextlib
import errno
import os
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.process.impairments.handler import MemberContext

Controller = Literal["cpu", "cpuacct", "memory", "blkio", "io"]
Version = Literal[1, 2]
Limits = Mapping[Version, Mapping[str, str]]
"""The values to write to a cgroup's files, by cgroup version and file name."""
PREFIX: Final = "meshkit-chaos-"
"""The prefix of the name of every cgroup that this tool creates. The marker and the member follow."""
_LEAF: Final = "meshkit-chaos"
_PROCESSES: Final = "cgroup.procs"
_SUBTREE_CONTROL: Final = "cgroup.subtree_control"
_RUN_AS_ROOT_HINT: Final = "run as root, outside any other tool's cgroup"
_DELEGATED: Final = ("user.delegate", "trusted.delegate")
DELEGATED_SCOPE: Final = (
    'sudo -E systemd-run --scope -p Delegate=yes -p User="$USER" '
    'setpriv --reuid "$USER" --regid "$(id -g)" --init-groups env PATH="$PATH"'
)
"""The shell words that run a command as the same user in a delegated cgroup. ``--uid`` would lose the user's groups."""
_DELEGATION_HINT: Final = f"run it in a delegated cgroup: {DELEGATED_SCOPE} COMMAND"
_CONTAINER_HINT: Final = "run as root, and start a container with --privileged"
_MOVE_ATTEMPTS: Final = 5
_BUSY_ATTEMPTS: Final = 500
_POLL_INTERVAL_S: Final = 0.01


@dataclass(frozen=True, slots=True)
class CgroupLocation:
    """The ``parent`` under which a controller's cgroups can be created, and the ``home`` that processes return to."""

    parent: Path
    home: Path
    version: Version


@dataclass(frozen=True, slots=True)
class CgroupTree:
    """The cgroup hierarchy of a machine. ``own`` is the ``/proc/PID/cgroup`` file of the process that creates cgroups."""

    root: Path = Path("/sys/fs/cgroup")
    own: Path = Path("/proc/self/cgroup")

    def locate(self, controller: Controller) -> CgroupLocation:
        """Return where cgroups for a controller can be created. Raises EnvironmentProblem with the reason if nowhere."""
        paths = self._own_paths()
        if controller in paths:
            location = self._locate_v1(controller, self.root / controller, paths[controller])
        else:
            location = self._locate_v2(controller, paths.get("", "/"))
        if not os.access(location.parent, os.W_OK) or not os.access(location.parent / _PROCESSES, os.W_OK):
            hint = _DELEGATION_HINT if location.version == 2 and location.parent != self.root else _CONTAINER_HINT
            raise EnvironmentProblem(f"cgroups cannot be created in {location.parent}", hint=hint)
        return location

    def is_v1(self, controller: Controller) -> bool:
        """Return whether a controller uses cgroup v1."""
        return controller in self._own_paths()

    def _locate_v1(self, controller: Controller, root: Path, own: str) -> CgroupLocation:
        """Return where v1 cgroups can be created: below our own, in the controller's tree, so that its limits still apply."""
        if not (root / _PROCESSES).exists():
            raise EnvironmentProblem(f"the {controller} cgroup controller is not mounted at {root}")
        home = _own_cgroup_directory(root, own)
        if home != root and not _is_delegated(home):
            raise _foreign_cgroup_error(controller, own, _RUN_AS_ROOT_HINT)
        return CgroupLocation(home, home, 1)

    def _locate_v2(self, controller: Controller, own: str) -> CgroupLocation:
        """Return where v2 cgroups can be created: at the root, or in the nearest delegated cgroup, such as a container's."""
        root = self.root if (self.root / "cgroup.controllers").exists() else self.root / "unified"
        if controller not in read_words(root / "cgroup.controllers"):
            raise EnvironmentProblem(f"this kernel has no {controller} cgroup controller")
        home = _own_cgroup_directory(root, own)
        if home.name == _LEAF:
            home = home.parent
        if home == root and (root / "cgroup.type").exists():  # the machine's real root lacks this file
            return CgroupLocation(root, root / _LEAF, 2)
        if home == root and controller in read_words(root / _SUBTREE_CONTROL):
            return CgroupLocation(root, root, 2)
        for parent in (home, *home.parents):
            if parent == root:
                break
            if _is_delegated(parent) and controller in read_words(parent / "cgroup.controllers"):
                return CgroupLocation(parent, home / _LEAF if parent == home else home, 2)
        raise _foreign_cgroup_error(controller, own, _DELEGATION_HINT)

    def _own_paths(self) -> dict[str, str]:
        """Return this process's cgroup path by controller. The v2 path has the empty string as its key."""
        found: dict[str, str] = {}
        with contextlib.suppress(OSError):
            for line in self.own.read_text(encoding="utf-8").splitlines():
                _, controllers, path = line.split(":", 2)
                found |= dict.fromkeys(controllers.split(","), path)
        return found


@dataclass(frozen=True, slots=True)
class _Cgroup:
    """A member's cgroup directory, the cgroup that its processes return to, and the cgroup version."""

    folder: Path
    home: Path
    version: Version


class MemberCgroup:
    """One member's cgroup for one controller. Its path is saved in the state directory, so any process can find it."""

    def __init__(self, member: MemberContext, controller: Controller) -> None:
        self._member = member
        self._controller: Controller = controller
        self._record = member.notes / f"group-{controller}"

    @property
    def folder(self) -> Path | None:
        """The directory of the cgroup, or None if it does not exist."""
        found = self._load()
        return found.folder if found is not None else None

    def enter(self, tree: CgroupTree, limits: Limits) -> Path:
        """Create the cgroup if necessary, set its limits, and move all the member's processes into it."""
        member = self._member.spec.name
        try:
            group = self._load() or self._create(tree)
            folder = group.folder
            for name, text in limits[group.version].items():
                (folder / name).write_text(text, encoding="ascii")
            for process in self._member.processes:
                _move_to_cgroup(process.pid, folder)
        except OSError as error:
            message = f"the {self._controller} of {member} cannot be limited: {error.strerror} ({error.filename})"
            raise EnvironmentProblem(message) from error
        return folder

    def leave(self, limits: Limits) -> None:
        """Lift the cgroup's limits by writing ``limits``, which holds the values that mean "unlimited".

        If nothing else is limited, the processes are moved out and the cgroup is removed.
        """
        group = self._load()
        if group is None:
            return
        folder = group.folder
        try:
            for name, text in limits[group.version].items():
                (folder / name).write_text(text, encoding="ascii")
        except OSError as error:
            message = (
                f"the {self._controller} of {self._member.spec.name} is still limited: {error.strerror} ({error.filename})"
            )
            raise EnvironmentProblem(message) from error
        if not _is_limited(folder):
            for _ in range(_MOVE_ATTEMPTS):
                pids = cgroup_pids(folder)
                for pid in pids:
                    with contextlib.suppress(OSError):  # its home cgroup is gone; staying is harmless
                        _move_to_cgroup(pid, group.home)
                if not pids:
                    break
            with contextlib.suppress(OSError):
                folder.rmdir()

    def remove(self) -> str:
        """Remove the cgroup after the member's processes have exited. Returns an error message, or an empty string."""
        folder = self.folder
        for _ in range(_BUSY_ATTEMPTS if folder else 0):
            assert folder is not None
            try:
                folder.rmdir()
            except FileNotFoundError:
                return ""
            except OSError:
                time.sleep(_POLL_INTERVAL_S)  # its last process is still exiting
                continue
            return ""
        return f"the cgroup {folder} still exists" if folder else ""

    def _create(self, tree: CgroupTree) -> _Cgroup:
        """Record the cgroup's path in the state directory, then create the cgroup."""
        location = tree.locate(self._controller)
        group = _Cgroup(location.parent / self._name, location.home, location.version)
        self._record.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._record.write_text(f"{group.folder}\n{group.home}\n{group.version}\n", encoding="utf-8")
        if location.version == 2 and self._controller not in read_words(location.parent / _SUBTREE_CONTROL):
            _enable_controller(location, self._controller)
        group.folder.mkdir(exist_ok=True)
        return group

    def _load(self) -> _Cgroup | None:
        """Return the recorded cgroup if it exists. A recorded path is trusted only if it has this member's cgroup name."""
        try:
            folder, home, version = self._record.read_text(encoding="utf-8").splitlines()
        except OSError, ValueError:
            return None
        group = _Cgroup(Path(folder), Path(home), 2 if version == "2" else 1)
        return group if group.folder.name == self._name and group.folder.is_dir() else None

    @property
    def _name(self) -> str:
        """The name of the cgroup's directory, which includes the environment's unique id and the member's name."""
        return f"{PREFIX}{self._member.marker}-{self._member.spec.name}"


def cgroup_unavailable_reason(tree: CgroupTree, *controllers: Controller) -> str:
    """Return why cgroups cannot be created for one of the controllers, or an empty string if they can for all."""
    for controller in controllers:
        try:
            tree.locate(controller)
        except EnvironmentProblem as error:
            return f"{error.message}; {error.hint}" if error.hint else error.message
    return ""


def cgroup_pids(folder: Path) -> frozenset[int]:
    """Return the pids in a cgroup, or an empty set if the cgroup is gone."""
    return frozenset(int(word) for word in read_words(folder / _PROCESSES) if word != "0")


def read_counters(path: Path) -> dict[str, int]:
    """Parse a file with one ``name number`` pair per line, such as ``cpu.stat``."""
    return dict(_parse_counters(_read_lines(path)))


def read_number(path: Path) -> int:
    """Return the integer at the start of a file, or 0 if there is none or the file is unreadable."""
    words = read_words(path)
    return int(words[0]) if words and words[0].lstrip("-").isdecimal() else 0


def _enable_controller(location: CgroupLocation, controller: Controller) -> None:
    """Move the parent's own processes to the home cgroup, and enable a controller. Other runs may do so at the same time."""
    location.home.mkdir(exist_ok=True)
    for attempts_left in reversed(range(_BUSY_ATTEMPTS)):
        for pid in cgroup_pids(location.parent):
            _move_to_cgroup(pid, location.home)
        try:
            (location.parent / _SUBTREE_CONTROL).write_text(f"+{controller}", encoding="ascii")
        except OSError as error:
            if error.errno != errno.EBUSY or not attempts_left:
                raise
            time.sleep(_POLL_INTERVAL_S)  # a process was forking or exiting
        else:
            return


def _move_to_cgroup(pid: int, group: Path) -> None:
    with contextlib.suppress(ProcessLookupError):
        (group / _PROCESSES).write_text(str(pid), encoding="ascii")


def _is_limited(folder: Path) -> bool:
    """Return whether a cgroup still has a CPU, memory or I/O limit. In cgroup v2, these limits share one cgroup."""
    limits = (folder / name for name in ("cpu.max", "memory.max", "io.max"))
    return any(words and words[0] != "max" for words in map(read_words, limits))


def _own_cgroup_directory(root: Path, own: str) -> Path:
    """Return the directory of the cgroup ``own``, or ``root`` if, as in a container, only that subtree is visible."""
    folder = root / own.strip("/")
    return folder if folder.is_dir() else root


def _is_delegated(folder: Path) -> bool:
    """Return whether a cgroup was handed to this user or marked as delegated by systemd, which allows child cgroups."""
    if folder.stat().st_uid == os.geteuid() != folder.parent.stat().st_uid:
        return True
    for name in _DELEGATED:
        with contextlib.suppress(OSError):
            if os.getxattr(folder, name) == b"1":
                return True
    return False


def _foreign_cgroup_error(controller: str, own: str, hint: str) -> EnvironmentProblem:
    """Build the error for running inside a cgroup that belongs to another program."""
    message = (
        f"this command runs in a {controller} cgroup that belongs to another program ({own}), so it cannot create child cgroups"
    )
    return EnvironmentProblem(message, hint=hint)


def read_words(path: Path) -> list[str]:
    """Return the whitespace-separated words of a file, or an empty list if it is unreadable."""
    return " ".join(_read_lines(path)).split()


def _read_lines(path: Path) -> list[str]:
    """Return the lines of a file, or an empty list if it is unreadable."""
    try:
        return path.read_text(encoding="utf-8").splitlines()
    except OSError:
        return []


def _parse_counters(lines: Iterable[str]) -> Iterator[tuple[str, int]]:
    """Yield the name and value of each ``name number`` line, skipping other lines."""
    for line in lines:
        name, _, number = line.partition(" ")
        if number.strip().isdecimal():
            yield name, int(number)
