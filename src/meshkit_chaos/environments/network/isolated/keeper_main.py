"""The process that holds an isolated network's namespaces, and serves its control socket.

An environment starts it; users do not. It takes its settings as its argument, and prints one line when the network is up or
cannot be created. It ignores terminal signals, and is ended by SIGKILL with its environment. Everything that it created
disappears with it.
"""

import contextlib
import errno
import gc
import os
import select
import shutil
import signal
import socket
import struct
import sys
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal, Protocol

import msgspec

from meshkit_chaos.base.clock import Clock, SystemClock
from meshkit_chaos.environments.network.isolated import messages
from meshkit_chaos.environments.network.isolated.namespaces import (
    CLONE_NEWNET,
    OWN_NETWORK,
    OWN_USER,
    TUN,
    create_endpoints,
    enter_new_user_namespace,
    in_namespace,
    minimise_timer_slack,
    unshare_namespace,
)
from meshkit_chaos.environments.network.isolated.netem import NetemShaper, create_bridged_namespaces, has_netem
from meshkit_chaos.environments.network.isolated.switch import Switch
from meshkit_chaos.faults import PacketCounts, Shape, Unshape
from meshkit_chaos.slo.json_codec import decode, encode

# The server on an isolated network's control socket, which answers requests with replies and file descriptors.
#
# It runs in the ``keeper_main`` process. Only this user's processes are served: the socket is in a private directory, and the
# kernel reports each peer's user.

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


_NICENESS: Final = -10
_NOT_PERMITTED: Final = frozenset({errno.EPERM, errno.EACCES})


@dataclass(frozen=True, slots=True, kw_only=True)
class _RunningNetwork:
    """An isolated network that is up: its members' namespaces, and the backend that applies its faults.

    ``serve`` runs the network forever, given the control socket's descriptor and the handler for its requests.
    """

    backend: Literal["userspace", "netem"]
    namespaces: dict[str, int]
    shaper: Shaper
    serve: Callable[[int, Callable[[], None]], None]


class _UserspaceShaper:
    """Applies network faults, such as delay or loss, to the links of the userspace packet switch."""

    def __init__(self, switch: Switch, clock: Clock) -> None:
        self._switch = switch
        self._clock = clock

    def change(self, call: Shape | Unshape) -> None:
        """Add or remove one network fault's rules in the userspace packet switch."""
        self._switch.fabric.change(call, self._clock.monotonic_ns())

    def active_layers(self) -> dict[str, dict[str, PacketCounts]]:
        """Return how many packets each active network fault has seen and affected, by sending member and fault name."""
        return self._switch.fabric.active_layers(self._clock.monotonic_ns())


def _create_network(settings: messages.LabSettings, clock: Clock, *, home: int) -> _RunningNetwork:
    """Create an isolated network of member namespaces with the configured backend. Raises OSError.

    ``auto`` uses the userspace packet switch, and falls back to netem only if TUN devices are unavailable. ``home`` is the
    descriptor of this process's own network namespace.
    """
    if settings.backend != "netem":
        try:
            return _create_switch_network(settings, clock, home=home)
        except OSError as error:
            if settings.backend != "auto" or error.filename != str(TUN) or not has_netem():
                raise
    elif not has_netem():
        raise OSError(errno.ENOSYS, "this kernel has no netem (the module sch_netem)")
    return _create_netem_network(settings, clock, home=home)


def _create_switch_network(settings: messages.LabSettings, clock: Clock, *, home: int) -> _RunningNetwork:
    """Create a network namespace with a TUN device for each member, connected by the userspace packet switch."""
    endpoints = create_endpoints(settings.addresses, mtu=settings.mtu, home=home)
    tun_fds = {name: endpoint.tun_fd for name, endpoint in endpoints.items()}
    switch = Switch(settings.addresses, tun_fds, clock, ports=settings.ports)
    return _RunningNetwork(
        backend="userspace",
        namespaces={name: endpoint.namespace for name, endpoint in endpoints.items()},
        shaper=_UserspaceShaper(switch, clock),
        serve=switch.serve,
    )


def _create_netem_network(settings: messages.LabSettings, clock: Clock, *, home: int) -> _RunningNetwork:
    """Create a network namespace for each member, connected by a kernel bridge whose faults use netem."""
    namespaces = create_bridged_namespaces(settings.addresses, mtu=settings.mtu, home=home)
    shaper = NetemShaper(settings.addresses, clock)

    def serve(control: int, on_control: Callable[[], None]) -> None:
        """Handle control requests forever, and remove network faults when they expire."""
        while True:
            at = shaper.next_expiry()
            timeout = None if at is None else max(0, at - clock.monotonic_ns()) / 1e9
            readable, _, _ = select.select([control], [], [], timeout)
            shaper.expire()
            if readable:
                on_control()

    return _RunningNetwork(backend="netem", namespaces=namespaces, shaper=shaper, serve=serve)


def unshare_network() -> bool:
    """Move this process into a new network namespace, and return whether that required a user namespace.

    Raises OSError if the kernel allows neither way.
    """
    try:
        unshare_namespace(CLONE_NEWNET)
    except OSError as error:
        if error.errno not in _NOT_PERMITTED:
            raise
        enter_new_user_namespace()
        unshare_namespace(CLONE_NEWNET)
        return True
    return False


def hint_for(error: OSError | ImportError) -> str:
    """Return advice for an error in setting up the network, or an empty string if there is none."""
    if isinstance(error, ImportError):
        return "install the extra meshkit-chaos[network]"
    if error.filename == str(TUN):
        return f"the device {TUN} must exist (`modprobe tun`), and this user must be able to open it (`chmod 666 {TUN}`)"
    if error.errno in {errno.EPERM, errno.EACCES, errno.ENOSPC}:
        return (
            "run as root, or allow this user to create user namespaces with `sysctl user.max_user_namespaces=10000` and, "
            "where these settings exist, `sysctl kernel.unprivileged_userns_clone=1` and `sysctl "
            "kernel.apparmor_restrict_unprivileged_userns=0`; in a container, add the capabilities SYS_ADMIN and NET_ADMIN"
        )
    return ""


def main() -> int:
    """Set up the network, report that it is ready, and serve forever. On failure, print the reason and return 1."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    gc.freeze()  # the collector need not scan imported modules
    settings = decode(sys.argv[1], messages.LabSettings)
    clock = SystemClock()
    try:
        user = unshare_network()
        home = os.open(OWN_NETWORK, os.O_RDONLY | os.O_CLOEXEC)
        built = _create_network(settings, clock, home=home)
        keeper = ControlServer(
            Path(settings.folder) / messages.SOCKET,
            namespaces=built.namespaces,
            home=home,
            user=os.open(OWN_USER, os.O_RDONLY | os.O_CLOEXEC) if user else None,
            shaper=built.shaper,
        )
    except (OSError, ImportError) as error:
        _print_reply(messages.ErrorReply(reason=str(error), hint=hint_for(error)))
        return 1
    if settings.tied:
        _exit_when_stdin_closes(Path(settings.folder))
    minimise_timer_slack()
    with contextlib.suppress(PermissionError):  # best effort: a busy CPU would delay packets
        os.setpriority(os.PRIO_PROCESS, 0, _NICENESS)
    if built.backend == "userspace":
        gc.collect()
        gc.freeze()
        gc.disable()  # the switch creates no cycles, and collections would delay packets
    _print_reply(messages.SwitchReady(backend=built.backend, user=user))
    built.serve(keeper.fileno(), keeper.handle_pending)
    return 0


def _exit_when_stdin_closes(folder: Path) -> None:
    """Start a thread that removes ``folder`` and exits this process when stdin is closed.

    Only the parent knows of this network, and it holds the other end of stdin, so nothing is left behind when it dies.
    """

    def wait() -> None:
        """Block until stdin is closed, then remove the network's directory and exit the process."""
        with contextlib.suppress(OSError):
            while os.read(sys.stdin.fileno(), 1):
                pass
        shutil.rmtree(folder, ignore_errors=True)
        os._exit(0)

    threading.Thread(target=wait, daemon=True).start()


def _print_reply(reply: messages.Reply) -> None:
    """Write the network's startup result to stdout as one line of JSON, for the parent process."""
    sys.stdout.buffer.write(encode(reply) + b"\n")
    sys.stdout.buffer.flush()


if __name__ == "__main__":
    sys.exit(main())
