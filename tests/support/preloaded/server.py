"""A server that imports meshkit-chaos once, and forks itself for each command. It exits when its stdin is closed.

A client sends a request with the command's three standard streams. The server answers with two messages: the command's pid, and
later its exit code. If the client disconnects first, the command is killed.
"""

import atexit
import gc
import importlib
import io
import marshal
import os
import pkgutil
import select
import signal
import socket
import sys
import tempfile
import threading
import time
from contextlib import redirect_stderr, redirect_stdout, suppress
from pathlib import Path

import meshkit_chaos
from meshkit_chaos.base import entry_points
from meshkit_chaos.cli import main, reduce_gc_frequency
from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.commands.processes import pidfd_open

MAX_REQUEST_BYTES = 1 << 17
NOT_PRELOADED = (".packs.", ".pytest_plugin", "_main")
"""The modules that no command imports."""


def preload():
    """Import the package, and run a few commands, which build the YAML grammar and compile the templates."""
    for module in pkgutil.walk_packages(meshkit_chaos.__path__, "meshkit_chaos."):
        if not any(part in module.name for part in NOT_PRELOADED):
            importlib.import_module(module.name)
    with redirect_stdout(io.StringIO()) as output, redirect_stderr(output):
        for command in ("init --simulated", "run --out=out", "history import out"):
            assert run(command.split()) == 0, output.getvalue()
    entry_points._entry_points.cache_clear()  # a command may have plug-ins on its PYTHONPATH


def serve(listener):
    """Start a command for each connection, and return the request in the command's process, or None at the end."""
    commands = {}  # pidfd → pid and connection
    abandoned = set()
    while True:
        connections = {connection: pid for pid, connection in commands.values() if connection not in abandoned}
        ready = select.select([sys.stdin, listener, *commands, *connections], [], [])[0]
        if sys.stdin in ready:
            for pid, _ in commands.values():
                os.kill(pid, signal.SIGKILL)
            return None
        for connection in connections.keys() & ready:
            os.kill(connections[connection], signal.SIGKILL)
            abandoned.add(connection)
        for pidfd in commands.keys() & ready:
            pid, connection = commands.pop(pidfd)
            code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
            with connection, suppress(OSError):
                connection.send(b"%d" % code)
            abandoned.discard(connection)
            os.close(pidfd)
        if listener not in ready:
            continue
        connection = listener.accept()[0]
        request, streams, _, _ = socket.recv_fds(connection, MAX_REQUEST_BYTES, 3)
        if (pid := os.fork()) == 0:
            for number, stream in enumerate(streams):
                os.dup2(stream, number)
            for other in (listener, connection, *(other for _, other in commands.values())):
                other.close()
            for descriptor in (*streams, *commands):
                os.close(descriptor)
            return marshal.loads(request)
        for stream in streams:
            os.close(stream)
        commands[pidfd_open(pid)] = pid, connection
        with suppress(OSError):
            connection.send(b"%d" % pid)


def replace_variables(variables):
    """Replace the environment variables, also in /proc, where the tests and the tool look for them."""
    os.environ.clear()
    os.environ.update(variables)
    start, end = map(int, Path("/proc/self/stat").read_text().rpartition(")")[2].split()[47:49])
    block = b"".join(os.fsencode(f"{name}={value}\0") for name, value in variables.items())
    assert len(block) < end - start
    with Path("/proc/self/mem").open("r+b", buffering=0) as memory:
        memory.seek(start)
        memory.write(block.ljust(end - start, b"\0"))
    sys.path[:0] = filter(None, variables.get("PYTHONPATH", "").split(os.pathsep))
    tempfile.tempdir = None
    time.tzset()


def become_command(arguments, cwd, variables):
    """Run the command as a new interpreter would, in a session of its own."""
    os.setsid()
    os.chdir(cwd)
    replace_variables(variables)
    sys.argv, sys.orig_argv = ["meshkit-chaos", *arguments], [sys.executable, "-P", "-m", "meshkit_chaos", *arguments]
    sys.stdin = sys.__stdin__ = os.fdopen(0, closefd=False)
    sys.stdout = sys.__stdout__ = os.fdopen(1, "w", closefd=False)
    sys.stderr = sys.__stderr__ = os.fdopen(2, "w", buffering=1, errors="backslashreplace", closefd=False)
    try:
        main()
    except SystemExit as ending:
        # The interpreter's own shutdown would copy every page that this process shares with the server.
        threading._shutdown()
        atexit._run_exitfuncs()
        for stream in (sys.stdout, sys.stderr):
            with suppress(OSError):
                stream.flush()
        os._exit(ending.code)


if __name__ == "__main__":
    reduce_gc_frequency()
    preload()
    gc.freeze()
    if request := serve(socket.socket(fileno=int(sys.argv[1]))):
        become_command(*request)
