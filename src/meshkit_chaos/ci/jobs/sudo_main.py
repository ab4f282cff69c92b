"""The program that ``sudo.py`` runs as root. It starts the job's command, and afterwards returns its files to the job's user.

The first line of stdin is an ``Order``, so that no secret appears in a command line or in sudo's log. Each further line is a
signal for the command. If stdin ends, the job was killed, and so is the command. This file uses only the standard library.
"""

import json
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path
from typing import TypedDict


class Order(TypedDict):
    """A command, and the user who requests it. The first of the ``groups`` is the user's own."""

    argv: list[str]
    variables: dict[str, str]
    folder: str
    started: int
    user: int
    groups: list[int]
    as_root: bool
    in_scope: bool


def main() -> int:
    """Run the order on stdin, and return its exit code."""
    pipe = open(os.dup(0), encoding="utf-8")  # noqa: PTH123, SIM115  # a thread that reads sys.stdin would block the exit
    order: Order = json.loads(pipe.readline())
    user, as_root = order["user"], order["as_root"]
    if order["in_scope"] and not as_root:
        _delegate_cgroup(user)
    command = subprocess.Popen(
        order["argv"],
        cwd=order["folder"],
        env={**order["variables"], "SUDO_UID": str(user)},  # git then accepts the user's repository
        stdin=subprocess.DEVNULL,
        user=0 if as_root else user,
        group=0 if as_root else order["groups"][0],
        extra_groups=None if as_root else order["groups"],
    )

    def relay_signals() -> None:
        for line in pipe:
            command.send_signal(int(line))
        command.send_signal(signal.SIGKILL)

    threading.Thread(target=relay_signals, daemon=True).start()
    code = command.wait()
    if as_root and user:
        _return_files(order)
    return code


def _delegate_cgroup(user: int) -> None:
    """Give this process's cgroup to a user, as the kernel's "Model of Delegation" describes."""
    unified = next(line[3:] for line in Path("/proc/self/cgroup").read_text(encoding="utf-8").splitlines() if line[:3] == "0::")
    for name in ("", "cgroup.procs", "cgroup.threads", "cgroup.subtree_control"):
        os.chown(f"/sys/fs/cgroup{unified}/{name}", user, -1)


def _return_files(order: Order) -> None:
    """Give the user what root has written to the workspace and the home directory, such as results and build caches.

    Results with an unfinished rollback remain root's, because only their owner may recover them.
    """
    results = Path(order["folder"], "chaos-results")
    chown = ("-uid", "0", "-execdir", "chown", "--no-dereference", f"{order['user']}:{order['groups'][0]}", "{}", "+")
    places = filter(os.path.isdir, {order["folder"], order["variables"].get("HOME", "")})
    searches = [(*places, "-xdev", "-path", str(results), "-prune", "-o", "-newerct", f"@{order['started']}")]
    if results.is_dir() and not any(results.glob("*.unfinished")):
        searches.append((str(results), "-xdev"))
    for search in searches:
        subprocess.run(("/usr/bin/find", *search, *chown), env={"PATH": "/usr/bin:/bin"}, check=False)


if __name__ == "__main__":
    sys.exit(main())
