"""Runs ``meshkit-chaos`` in a fork of the test's process. Imports take most of the CPU time of a short run."""

import faulthandler
import functools
import importlib
import io
import logging
import os
import pkgutil
import select
import signal
import subprocess
import sys
import tempfile
import traceback
import warnings
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NoReturn

from meshkit_chaos.cli import main
from meshkit_chaos.environments.commands.processes import pidfd_open

_PACKAGES = ("cli.running", "run.engine", "run.rollback", "run.targets", "report")
_MODULES = ("cli.write.plan", "cli.start.init", "run.execute")


@functools.cache
def _import_commands() -> None:
    names = [f"meshkit_chaos.{name}" for name in _MODULES]
    for package in (importlib.import_module(f"meshkit_chaos.{name}") for name in _PACKAGES):
        names += (module.name for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."))
    for name in names:
        importlib.import_module(name)


class ForkedCommand:
    """A command in a session of its own, with the methods of ``subprocess.Popen`` that tests need.

    Its entry in /proc shows the test's command line and environment. No other thread may be using TLS when it starts.
    """

    def __init__(self, words: Sequence[str], *, cwd: Path, env: Mapping[str, str], stdout: Path, stderr: Path) -> None:
        _import_commands()
        self.args, self.returncode = words, None
        for path in (stdout, stderr):
            path.write_bytes(b"")
        self.pid = os.fork()
        if not self.pid:
            _run_and_exit(words, cwd, dict(env), stdout, stderr)

    def poll(self) -> int | None:
        if self.returncode is None and (ended := os.waitpid(self.pid, os.WNOHANG))[0]:
            self.returncode = os.waitstatus_to_exitcode(ended[1])
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        if self.poll() is None:
            with os.fdopen(pidfd_open(self.pid)) as process:
                select.select([process], [], [], timeout)
        if self.poll() is None:
            raise subprocess.TimeoutExpired(self.args, timeout)
        return self.returncode

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def _run_and_exit(words: Sequence[str], cwd: Path, env: dict[str, str], stdout: Path, stderr: Path) -> NoReturn:
    code = 70
    try:
        os.setsid()
        os.chdir(cwd)
        os.environ.clear()
        os.environ.update(env)
        for descriptor, path in enumerate((os.devnull, stdout, stderr)):
            os.dup2(os.open(path, os.O_RDWR | os.O_APPEND), descriptor)
        _forget_pytest()
        sys.argv = ["meshkit-chaos", *words]
        main()
    except SystemExit as ending:
        code = ending.code
    except BaseException:  # noqa: BLE001  # the child must not return into pytest
        traceback.print_exc()
    finally:
        try:
            sys.stdout.flush()
            sys.stderr.flush()
        finally:
            os._exit(code)


def _forget_pytest() -> None:
    """Drop the files, locks, streams and handlers that a new interpreter would not have."""
    faulthandler.disable()
    os.closerange(3, os.sysconf("SC_OPEN_MAX"))
    sys.stdin = sys.__stdin__ = io.TextIOWrapper(io.FileIO(0, closefd=False))
    sys.stdout = sys.__stdout__ = os.fdopen(1, "w", encoding="utf-8", closefd=False)
    sys.stderr = sys.__stderr__ = os.fdopen(2, "w", buffering=1, encoding="utf-8", closefd=False)
    sys.unraisablehook = sys.__unraisablehook__
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    logging.getLogger().handlers.clear()
    warnings.simplefilter("ignore")
    tempfile.tempdir = None
