"""Start a job's command again with the privileges that its scenarios need, which ``--sudo`` permits."""

import json
import os
import pwd
import shutil
import signal
import subprocess
import sys
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.jobs import sudo_main
from meshkit_chaos.environments.needs import SUDO_PRIVILEGES, Need, Privilege, describe_privileges, privileges_of

_STARTED: Final = "MESHKIT_CHAOS_PRIVILEGED"
"""Set for the restarted command, so that it does not restart again."""


def missing_privileges(needs: Iterable[Need]) -> frozenset[Privilege]:
    """Return the privileges that sudo must provide, or nothing if this process can already meet the needs."""
    privileged = [need for need in needs if SUDO_PRIVILEGES.intersection(need.privileges)]
    is_unmet = any(need.find_obstacle() for need in {need.what: need for need in privileged}.values())
    return privileges_of(privileged) & SUDO_PRIVILEGES if is_unmet else frozenset()


def restart_with(privileges: Collection[Privilege]) -> int | None:
    """Run this process's command with the privileges, and return its exit code. Return None if this process must do the work.

    That is also so if they are unavailable: the scenarios that need none still run, and the others report what they lack.
    """
    in_scope = "cgroup" in privileges and _can_delegate()
    as_root = "root" in privileges
    is_root = os.geteuid() == 0
    if not privileges or os.environ.get(_STARTED) or (is_root and not in_scope):
        return None
    if not as_root and not in_scope:
        logger.warning(
            "warning: the scenarios need a delegated cgroup, and this machine has no systemd with cgroup v2 to provide one. "
            "Root could create cgroups, but the members would then run as root. Use another runner, or run the job as root "
            "and set `user` in the environment file"
        )
        return None
    wanted = describe_privileges(privileges) if in_scope else "root"
    sudo = () if is_root else ("sudo", "--non-interactive")
    if sudo and not (shutil.which("sudo") and subprocess.run((*sudo, "true"), check=False).returncode == 0):
        logger.warning(f"warning: the scenarios need {wanted}, but this user cannot use sudo without a password")
        return None
    logger.info(f"the scenarios need {wanted}, so the job continues with that")
    scope = ("systemd-run", "--quiet", "--scope", "--collect", "--property=Delegate=yes") if in_scope else ()
    variables = {**os.environ, _STARTED: "1"}
    if as_root and not is_root:  # saved state must belong to the user who acts on it
        variables["MESHKIT_CHAOS_STATE"] = f"{pwd.getpwuid(0).pw_dir}/.local/state/meshkit-chaos"
        variables["PYTHONDONTWRITEBYTECODE"] = "1"
    order = sudo_main.Order(
        argv=[sys.executable, *sys.orig_argv[1:]],
        variables=variables,
        folder=str(Path.cwd()),
        started=SystemClock().wall_ns() // 10**9 - 1,
        user=os.getuid(),
        groups=[os.getgid(), *os.getgroups()],
        as_root=as_root,
        in_scope=in_scope,
    )
    library_path = f"LD_LIBRARY_PATH={os.environ.get('LD_LIBRARY_PATH', '')}"  # Python may need it, and sudo removes it
    return _supervise((*sudo, *scope, "env", library_path, sys.executable, "-IB", sudo_main.__file__), order)


def _can_delegate() -> bool:
    """Return whether systemd manages this machine with cgroup v2. Elsewhere, only root can create cgroups."""
    return Path("/run/systemd/system").is_dir() and Path("/sys/fs/cgroup/cgroup.controllers").exists()


def _supervise(argv: tuple[str, ...], order: sudo_main.Order) -> int:
    """Start the privileged process, and pass it the order and then each signal, which this user may not send to root."""
    # In its own session, it gets a terminal's Ctrl-C only once, from here.
    with subprocess.Popen(argv, stdin=subprocess.PIPE, bufsize=0, start_new_session=True) as process:

        def send(value: object) -> None:
            assert process.stdin is not None
            with suppress(BrokenPipeError, ValueError):
                process.stdin.write(f"{json.dumps(value)}\n".encode())

        send(order)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, lambda received, _: send(received))
        code = process.wait()
    return code if code in range(6) else CannotRun.exit_code
