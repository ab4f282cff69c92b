"""Stands in for the ``meshkit-chaos`` program: has the server run the command, passes signals on, and exits as it does."""

import marshal
import os
import signal
import socket
import sys


def connect(address, arguments, *, cwd, variables, streams):
    """Start a command. Return its pid, and the connection on which its exit code will arrive."""
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    connection.connect(address)
    socket.send_fds(connection, [marshal.dumps((list(arguments), cwd, dict(variables)))], streams)
    return int(connection.recv(16)), connection


def main(address):
    pid, connection = connect(address, sys.argv[1:], cwd=os.getcwd(), variables=os.environ, streams=[0, 1, 2])  # noqa: PTH109  # pathlib is slow to import
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: os.kill(pid, number))
    code = int(connection.recv(16))
    sys.exit(code if code >= 0 else 128 - code)
