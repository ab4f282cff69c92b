"""Starts ``meshkit-chaos`` commands as forks of a server that has already imported the package.

Imports are most of the cost of a short command. A fork is still a process of its own, with its own session, directory, streams
and variables, so tests can kill it. ``make nightly`` starts a new interpreter for each command instead.
"""

import atexit
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import suppress
from functools import cache
from pathlib import Path

from tests.support.preloaded import launcher
from tests.support.thoroughness import thorough

_HERE = Path(__file__).parent
_ROOM_FOR_VARIABLES = {"ROOM": "-" * 32_000}
"""A fork overwrites the server's variables with its own, which must fit."""


@cache
def _server_folder():
    """Start this process's server, and return the directory with its socket and its ``bin/meshkit-chaos``."""
    folder = Path(tempfile.mkdtemp(prefix="preloaded-", dir="/tmp"))  # a socket's path must be short
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(str(folder / "socket"))
        listener.listen()
        server = subprocess.Popen(
            [sys.executable, "-P", _HERE / "server.py", str(listener.fileno())],
            cwd=folder,
            env=_ROOM_FOR_VARIABLES | {"MESHKIT_CHAOS_STATE": str(folder / "state"), "MESHKIT_CHAOS_MACHINE": "ignored"},
            stdin=subprocess.PIPE,
            pass_fds=[listener.fileno()],
        )
    atexit.register(shutil.rmtree, folder)
    atexit.register(server.wait)
    atexit.register(server.stdin.close)
    (folder / "bin").mkdir()
    program = folder / "bin/meshkit-chaos"
    program.write_text(f"#!{sys.executable} -IS\n{(_HERE / 'launcher.py').read_text()}\nmain({str(folder / 'socket')!r})\n")
    program.chmod(0o755)
    return folder


def program_path():
    """Return the path of a ``meshkit-chaos`` program. The command is not its child, so do not stop it or kill its tree."""
    needs_new_interpreter = thorough() or "PYTHONPATH" in os.environ  # that may hold a sitecustomize module
    return (Path(sys.executable).parent if needs_new_interpreter else _server_folder() / "bin") / "meshkit-chaos"


def search_path():
    """Return a PATH with that program, and with the other programs of the tests' virtual environment."""
    return os.pathsep.join((str(program_path().parent), str(Path(sys.executable).parent), os.environ["PATH"]))


class ForkedCommand:
    """A running command, with the part of ``subprocess.Popen``'s interface that tests use."""

    def __init__(self, pid, connection):
        self.pid, self.returncode, self._connection = pid, None, connection
        atexit.register(connection.close)  # closing it earlier would kill the command

    def poll(self):
        with suppress(subprocess.TimeoutExpired):
            self.wait(timeout=0)
        return self.returncode

    def wait(self, timeout=None):
        if self.returncode is None:
            if not select.select([self._connection], [], [], timeout)[0]:
                raise subprocess.TimeoutExpired("meshkit-chaos", timeout)
            self.returncode = int(self._connection.recv(16))
            self._connection.close()
        return self.returncode

    def send_signal(self, number):
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self):
        self.send_signal(signal.SIGKILL)


def start_command(arguments, *, cwd, variables, stdout, stderr, interpreter=()):
    """Start a command that leads its own session.

    ``interpreter`` is the command line of a new interpreter to use instead of a fork, such as ``unshare -m python``.
    """
    if interpreter or thorough():
        return subprocess.Popen(
            [*(interpreter or [sys.executable]), "-P", "-m", "meshkit_chaos", *arguments],
            stdin=subprocess.DEVNULL,
            stdout=stdout,
            stderr=stderr,
            cwd=cwd,
            env=variables,
            start_new_session=True,
        )
    address = str(_server_folder() / "socket")
    with Path(os.devnull).open("rb") as nothing:
        streams = [stream.fileno() for stream in (nothing, stdout, stderr)]
        words = map(os.fspath, arguments)
        return ForkedCommand(
            *launcher.connect(address, words, cwd=str(Path(cwd).absolute()), variables=variables, streams=streams)
        )
