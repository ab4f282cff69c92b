"""The server on an isolated network's control socket, which answers requests with replies and file descriptors.

It runs in the ``keeper_main`` process. Only this user's processes are served: the socket is in a private directory, and the
kernel reports each peer's user.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import struct
from collections.abc import Mapping
from pathlib import Path
from typing import Final, Protocol

import msgspec

from meshkit_chaos.faults import PacketCounts, Shape, Unshape
from meshkit_chaos.json_codec import encode
from meshkit_chaos.network import control_socket_messages as messages
from meshkit_chaos.network.namespaces import in_namespace

_BACKLOG: Final = 64
_MAX_CONNECTIONS: Final = 256


class Shaper(Protocol):
    """A backend that applies network faults to the links between members: a userspace packet switch or kernel netem."""

    def change(self, call: Shape | Unshape) -> None:
        """Add or remove one network fault's rules on a member's outgoing links. Raises OSError or ValueError."""
        ...

    def active_layers(self) -> dict[str, dict[str, PacketCounts]]:
        """Return how many packets each active network fault has seen and affected, by sending member and fault name."""
        ...


class ControlServer:
    """The server that handles requests on an isolated network's control socket.

    ``namespaces`` holds each member's network namespace descriptor. ``user`` is the user namespace that owns them, unless that
    is the machine's.
    """

    def __init__(self, path: Path, *, namespaces: Mapping[str, int], home: int, user: int | None, shaper: Shaper) -> None:
        self._namespaces = dict(namespaces)
        self._home = home
        self._user = user
        self._shaper = shaper
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        folder_fd = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
        try:  # via the directory's descriptor, because socket paths must be short
            self._listener.bind(f"/proc/self/fd/{folder_fd}/{path.name}")
        finally:
            os.close(folder_fd)
        self._listener.listen(_BACKLOG)
        self._listener.setblocking(False)
        self._connections: dict[int, socket.socket] = {}
        self._poll = select.epoll()
        self._poll.register(self._listener, select.EPOLLIN)

    def fileno(self) -> int:
        """Return a descriptor that becomes readable when a client connects or sends a request."""
        return self._poll.fileno()

    def handle_pending(self) -> None:
        """Accept new connections and answer all pending requests, without ever blocking on a client."""
        for descriptor, _ in self._poll.poll(0):
            if descriptor == self._listener.fileno():
                self._accept_pending()
                continue
            connection = self._connections.pop(descriptor, None)
            if connection is not None:
                with connection, contextlib.suppress(OSError):  # the client may have gone
                    self._poll.unregister(descriptor)
                    self._handle_connection(connection)

    def _accept_pending(self) -> None:
        """Accept all waiting connections. If too many are idle, the oldest is closed."""
        with contextlib.suppress(BlockingIOError):
            while True:
                connection, _ = self._listener.accept()
                connection.setblocking(False)
                self._connections[connection.fileno()] = connection
                self._poll.register(connection, select.EPOLLIN)
                if len(self._connections) > _MAX_CONNECTIONS:
                    self._connections.pop(next(iter(self._connections))).close()

    def _handle_connection(self, connection: socket.socket) -> None:
        """Read one request from a connection, and send the reply with its descriptors."""
        reply, descriptors = (
            self._build_reply(connection.recv(messages.MAX_MESSAGE_BYTES))
            if _is_same_user(connection)
            else (_WRONG_USER_REPLY, [])
        )
        try:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, messages.MAX_MESSAGE_BYTES)
            socket.send_fds(connection, [encode(reply)], descriptors)
        finally:
            for descriptor in descriptors:
                if descriptor not in self._namespace_fds:
                    os.close(descriptor)

    @property
    def _namespace_fds(self) -> set[int]:
        """The namespace descriptors, which must stay open after they are sent to a client."""
        return {*self._namespaces.values(), *(() if self._user is None else (self._user,))}

    def _build_reply(self, data: bytes) -> tuple[messages.Reply, list[int]]:
        """Decode and execute a request, and return the reply and the descriptors to send. Errors become a rejection."""
        try:
            request = messages.decode_request(data)
            for name in messages.members_of(request):
                if name not in self._namespaces:
                    return messages.ErrorReply(reason=f"there is no member {name!r} in this network"), []
            return self._execute(request)
        except (msgspec.MsgspecError, ValueError, OSError) as error:
            return messages.ErrorReply(reason=str(error)), []

    def _execute(self, request: messages.Request) -> tuple[messages.Reply, list[int]]:
        """Execute a control request for the isolated network, and return the reply and the file descriptors to send."""
        match request:
            case messages.CountsRequest():
                return messages.CountsReply(layers=self._shaper.active_layers()), []
            case messages.ChangeRequest(call=call):
                self._shaper.change(call)
                return messages.DoneReply(), []
            case messages.SocketRequest(member=member, kind=kind):
                with in_namespace(self._namespaces[member], home=self._home):
                    return messages.DoneReply(), [socket.socket(socket.AF_INET, _SOCKET_TYPES[kind]).detach()]
            case messages.NamespaceRequest(member=member):
                return messages.DoneReply(), [*(() if self._user is None else (self._user,)), self._namespaces[member]]


_SOCKET_TYPES: Final = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
_WRONG_USER_REPLY: Final = messages.ErrorReply(reason="this network belongs to another user")


def _is_same_user(connection: socket.socket) -> bool:
    """Return whether the peer of a Unix socket runs as the same user as this process."""
    _, user, _ = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i")))
    return bool(user == os.geteuid())
