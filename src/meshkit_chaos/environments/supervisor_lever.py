"""A program that runs one action or state query on a member managed by supervisord: ``… ACTION PROGRAM SERVER``.

``SERVER`` is supervisord's address, such as ``unix:///run/supervisor.sock`` or ``http://127.0.0.1:9001``. The program exits
with code 0, or prints why it failed. Stored environments and records name this module in their commands, so it cannot move to
``kinds/attached``.
"""

import contextlib
import http.client
import socket
import sys
import xmlrpc.client
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

_NOT_RUNNING: Final = 70
_ALREADY_STARTED: Final = 60
_TIMEOUT_S: Final = 10.0


class _UnixSocketConnection(http.client.HTTPConnection):
    """An HTTP connection over a Unix domain socket."""

    def __init__(self, path: str) -> None:
        super().__init__("localhost", timeout=_TIMEOUT_S)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(_TIMEOUT_S)
        self.sock.connect(self._path)


class _UnixSocketTransport(xmlrpc.client.Transport):
    """An XML-RPC transport over a Unix domain socket."""

    def __init__(self, path: str) -> None:
        super().__init__()
        self._path = path

    def make_connection(self, host: Any) -> http.client.HTTPConnection:
        connection = _UnixSocketConnection(self._path)
        self._connection = host, connection  # Transport.close() closes this
        return connection


def connect_supervisord(server: str) -> xmlrpc.client.ServerProxy:
    """Return an XML-RPC client for supervisord at a ``unix://`` or HTTP address. The caller must close it."""
    path = server.removeprefix("unix://")
    if path != server:
        return xmlrpc.client.ServerProxy("http://localhost/RPC2", transport=_UnixSocketTransport(path))
    return xmlrpc.client.ServerProxy(f"{server.rstrip('/')}/RPC2")


def run_action(action: str, program: str, supervisor: Any) -> None:
    """Kill, stop, start, pause or resume a program through supervisord.

    supervisord must not restart a killed program. The program is therefore frozen, marked as stopping, and only then killed.
    """
    match action:
        case "kill":
            with _ignore_not_running():
                supervisor.signalProcess(program, "STOP")
            supervisor.stopProcess(program, False)  # also cancels the pending restart of a dead program
            with _ignore_not_running():
                supervisor.signalProcess(program, "KILL")
        case "stop":
            supervisor.stopProcess(program)
        case "start":
            supervisor.startProcess(program)
        case "pause":
            supervisor.signalProcess(program, "STOP")
        case "resume":
            supervisor.signalProcess(program, "CONT")
        case _:
            raise SystemExit(f"supervisord does not support the action {action}")


@contextlib.contextmanager
def _ignore_not_running() -> Iterator[None]:
    """Suppress supervisord's error for a program that is not running."""
    try:
        yield
    except xmlrpc.client.Fault as fault:
        if fault.faultCode != _NOT_RUNNING:
            raise


def query_state(query: str, program: str, supervisor: Any) -> str:
    """Query supervisord about a program: "yes" or "no" for ``up`` and ``paused``, pid and start time for ``identity``."""
    info = supervisor.getProcessInfo(program)
    pid = info["pid"]
    match query:
        case "up":
            return "yes" if info["statename"] == "RUNNING" else "no"
        case "identity":
            return f"{pid}@{info['start']}"
        case _:
            try:
                stat = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8", errors="replace")
            except OSError:
                return "no"
            return "yes" if stat.rpartition(")")[2].split()[0] in "Tt" else "no"


def main() -> None:
    action, program, server = sys.argv[1:4]
    try:
        with connect_supervisord(server) as supervisord:
            if action in {"up", "paused", "identity"}:
                sys.stdout.write(f"{query_state(action, program, supervisord.supervisor)}\n")
            else:
                run_action(action, program, supervisord.supervisor)
    except xmlrpc.client.Fault as fault:
        if fault.faultCode not in {_NOT_RUNNING, _ALREADY_STARTED}:
            raise SystemExit(f"supervisord could not {action} {program}: {fault.faultString}") from None
    except (OSError, http.client.HTTPException, xmlrpc.client.ProtocolError) as error:
        raise SystemExit(f"supervisord does not respond at {server}: {error}") from None


if __name__ == "__main__":
    main()
