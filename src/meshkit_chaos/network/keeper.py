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
from meshkit_chaos.network import messages as say
from meshkit_chaos.network.namespaces import inside
from meshkit_chaos.slo.codec import encode

_BACKLOG: Final = 64
_MOST_CALLERS: Final = 256


class Shaper(Protocol):
    """A backend that enforces link policies: the userspace switch or the kernel's netem."""

    def change(self, call: Shape | Unshape) -> None:
        """Add or remove a network fault layer. Raises OSError or ValueError."""
        ...

    def in_force(self) -> dict[str, dict[str, PacketCounts]]:
        """Return the packet counts of the active layers, by sending member and layer name."""
        ...


class Keeper:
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
        at_folder = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
        try:  # via the directory's descriptor, because socket paths must be short
            self._listener.bind(f"/proc/self/fd/{at_folder}/{path.name}")
        finally:
            os.close(at_folder)
        self._listener.listen(_BACKLOG)
        self._listener.setblocking(False)
        self._callers: dict[int, socket.socket] = {}
        self._poll = select.epoll()
        self._poll.register(self._listener, select.EPOLLIN)

    def fileno(self) -> int:
        """Return a descriptor that becomes readable when a client connects or sends a request."""
        return self._poll.fileno()

    def answer_all(self) -> None:
        """Accept new connections and answer all pending requests, without ever blocking on a client."""
        for descriptor, _ in self._poll.poll(0):
            if descriptor == self._listener.fileno():
                self._let_in()
                continue
            caller = self._callers.pop(descriptor, None)
            if caller is not None:
                with caller, contextlib.suppress(OSError):  # the client may have gone
                    self._poll.unregister(descriptor)
                    self._answer(caller)

    def _let_in(self) -> None:
        """Accept all waiting connections. If too many are idle, the oldest is closed."""
        with contextlib.suppress(BlockingIOError):
            while True:
                caller, _ = self._listener.accept()
                caller.setblocking(False)
                self._callers[caller.fileno()] = caller
                self._poll.register(caller, select.EPOLLIN)
                if len(self._callers) > _MOST_CALLERS:
                    self._callers.pop(next(iter(self._callers))).close()

    def _answer(self, connection: socket.socket) -> None:
        """Read one request from a connection, and send the reply with its descriptors."""
        reply, descriptors = self._reply(connection.recv(say.LARGEST)) if _is_ours(connection) else (_FOREIGN, [])
        try:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, say.LARGEST)
            socket.send_fds(connection, [encode(reply)], descriptors)
        finally:
            for descriptor in descriptors:
                if descriptor not in self._kept:
                    os.close(descriptor)

    @property
    def _kept(self) -> set[int]:
        """The namespace descriptors, which must stay open after they are sent to a client."""
        return {*self._namespaces.values(), *(() if self._user is None else (self._user,))}

    def _reply(self, data: bytes) -> tuple[say.Reply, list[int]]:
        """Decode and execute a request, and return the reply and the descriptors to send. Errors become a rejection."""
        try:
            request = say.request_of(data)
            for name in say.members_of(request):
                if name not in self._namespaces:
                    return say.SwitchRefused(reason=f"there is no member {name!r} in this network"), []
            return self._do(request)
        except (msgspec.MsgspecError, ValueError, OSError) as error:
            return say.SwitchRefused(reason=str(error)), []

    def _do(self, request: say.Request) -> tuple[say.Reply, list[int]]:
        match request:
            case say.LookRequest():
                return say.InForce(layers=self._shaper.in_force()), []
            case say.Change(call=call):
                self._shaper.change(call)
                return say.Done(), []
            case say.OpenDoor(member=member, kind=kind):
                with inside(self._namespaces[member], home=self._home):
                    return say.Done(), [socket.socket(socket.AF_INET, _KINDS[kind]).detach()]
            case say.Enter(member=member):
                return say.Done(), [*(() if self._user is None else (self._user,)), self._namespaces[member]]


_KINDS: Final = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
_FOREIGN: Final = say.SwitchRefused(reason="this network belongs to another user")


def _is_ours(connection: socket.socket) -> bool:
    """Return whether the peer of a Unix socket runs as the same user as this process."""
    _, user, _ = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i")))
    return bool(user == os.geteuid())
