"""Freezes or kills the processes of the container whose id is the first argument. This runs in an ephemeral container.

A container's first process ignores SIGSTOP and SIGKILL from its own namespace, so this uses ptrace. The kernel resumes traced
processes when their tracer exits, for any reason.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import resource
import signal
import sys
import threading
import time
from pathlib import Path

SETOPTIONS, SEIZE, INTERRUPT, EXITKILL = 0x4200, 0x4206, 0x4207, 1 << 20
WAIT_FOR_THREADS = 0x40000000


def ptrace(request: int, thread: Path, data: int = 0) -> bool:
    return not ctypes.CDLL(None).ptrace(*map(ctypes.c_long, (request, int(thread.name), 0, data)))


def read(path: Path) -> str:
    try:
        return path.read_text(errors="replace")
    except OSError:
        return ""


def status(path: Path, key: str) -> str:
    return [*read(path / "status").partition(f"\n{key}:")[2].split(), ""][0]


def processes() -> list[Path]:
    """Return the container's processes, oldest first, without exec probes and their children, which outlast a real hang."""
    found = []
    for path in Path("/proc").glob("[0-9]*"):
        if sys.argv[1] in read(path / "cgroup") and (stat := read(path / "stat").rpartition(")")[2].split()):
            found.append((int(stat[19]), int(path.name), int(stat[1])))
    found.sort()
    entered = {0}  # a parent outside the process namespace appears as 0
    for _, pid, parent in found[1:]:
        if parent in entered:
            entered.add(pid)
    return [Path(f"/proc/{pid}") for _, pid, _ in found if pid not in entered]


def threads() -> set[Path]:
    found: set[Path] = set()
    for process in processes():
        with contextlib.suppress(OSError):
            found.update((process / "task").iterdir())
    return {thread for thread in found if status(thread, "State") not in "ZX"}


class Tracer(threading.Thread):
    """Keeps all threads of the container stopped until it ends."""

    def __init__(self, seconds: float) -> None:
        super().__init__(daemon=True)
        self.until, self.kills = os.times().elapsed + seconds, False
        self.stopped, self.ending = threading.Event(), threading.Event()
        self.seized: set[Path] = set()

    def frozen(self) -> bool:
        states = {status(thread, "State") for thread in self.seized}
        return "t" in states and not states & {"R", "S"}

    def run(self) -> None:
        for _ in range(200):  # a thread may start another one before it stops
            was_frozen, new = self.frozen(), threads() - self.seized
            if was_frozen and not new:
                self.stopped.set()
                break
            self.seized |= {thread for thread in new if ptrace(SEIZE, thread) and ptrace(INTERRUPT, thread)}
            time.sleep(0.005)
        while self.stopped.is_set() and os.times().elapsed < self.until and not self.ending.wait(0.25) and self.frozen():
            self.release_killed()
        for thread in self.seized if self.kills else ():
            ptrace(SETOPTIONS, thread, EXITKILL)

    def release_killed(self) -> None:
        """Collect the exits of killed threads. Until then, their parent and the kubelet do not see those exits."""
        for thread in (thread for thread in self.seized if status(thread, "State") == "Z"):
            with contextlib.suppress(ChildProcessError):
                os.waitpid(int(thread.name), os.WNOHANG | WAIT_FOR_THREADS)

    def end(self) -> None:
        self.ending.set()
        if self.is_alive():
            self.join()


def check() -> str:
    """Return what this helper can do to the container, and the user and group of its first process."""
    found = processes()
    for process in found:
        try:
            (process / "mem").open("rb").close()  # this needs the same permission as ptrace
        except PermissionError:
            user = (int(status(found[0], "Uid")), int(status(found[0], "Gid")))
            return f"{'kill' if user == (os.getuid(), os.getgid()) else 'nothing'} {user[0]} {user[1]}"
        except OSError:
            continue
    return "freeze" if found else "nothing"


def kill_without_tracing() -> None:
    for process in reversed(processes()):
        with contextlib.suppress(OSError):
            resource.prlimit(int(process.name), resource.RLIMIT_CPU, (0, 0))  # the kernel kills it when it next uses the CPU
            os.kill(int(process.name), signal.SIGKILL)


def main() -> None:
    """Serve requests such as ``ID freeze SECONDS`` from stdin, until the time from the last ``end_in`` has passed."""
    signal.alarm(int(sys.argv[2]))
    tracer = Tracer(0)
    for line in sys.stdin:
        request, command, *arguments = line.split()
        if command == "end_in":
            signal.alarm(int(arguments[0]))
        elif command == "thaw":
            tracer.end()
        elif command == "freeze" and not tracer.is_alive():
            tracer = Tracer(int(arguments[0]))
            tracer.start()
            while tracer.is_alive() and not tracer.stopped.wait(0.1):
                pass
        reply = check() if command == "check" else "frozen" if tracer.is_alive() and tracer.frozen() else "running"
        os.write(1, f"{request} begins\n{reply}\n{request} ends with 0\n".encode())
        if command == "kill" and reply == "frozen":  # after the reply, because this helper dies with the container
            tracer.kills = True
            tracer.end()
        elif command == "kill":
            kill_without_tracing()


if __name__ == "__main__":
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(0))
    main()
