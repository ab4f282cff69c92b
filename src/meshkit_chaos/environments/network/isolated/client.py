"""The client for an isolated network, and the check of whether this machine can create one.

Any process that knows the control socket's directory can use it: the runner, its watchdog or a later ``recover``. A request
that an idle switch does not answer is an error. Members are observed through a socket inside their own namespace, so that
traffic never passes the switch and no link policy affects it.
"""

import asyncio
import os
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.commands.helper_timeouts import helper_timeout, wait_for_exit
from meshkit_chaos.environments.network.isolated import enter, messages
from meshkit_chaos.environments.network.isolated.messages import SwitchReady, hosts_file
from meshkit_chaos.environments.network.own_traffic import OWN_TRAFFIC
from meshkit_chaos.environments.network.tcp import connect
from meshkit_chaos.environments.network.timeouts import pause_stopwatch
from meshkit_chaos.faults import PacketCounts, Shape, Unshape
from meshkit_chaos.scenario.environment.model import NetworkSettings
from meshkit_chaos.slo.json_codec import encode

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
_HOSTS: Final = "network.hosts"
_LOG: Final = "network.log"
_START_TIMEOUT_S: Final = 60.0
_REPLY_TIMEOUT_S: Final = 3.0
_ENTER_TIMEOUT_S: Final = 100.0
"""The launcher waits for nothing, so only a slow machine can delay it."""
_HAS_HOSTS: Final = Path("/etc/hosts").is_file()
_MAX_DESCRIPTORS: Final = 2
_CLOSE_ON_EXEC: Final = 0x40000000  # MSG_CMSG_CLOEXEC, for which Python has no name
_SUCCESS_REPLIES: Final = (messages.DoneReply, messages.CountsReply)


@dataclass(frozen=True, slots=True)
class LaunchPrefix:
    """The arguments to put before a command to run it in a member's network namespace, and the descriptors they need.

    The last argument names the user to run as, and is empty for the current user.
    """

    words: tuple[str, ...] = ()
    descriptors: tuple[int, ...] = ()

    def argv_for_user(self, ids: str) -> tuple[str, ...]:
        """Return the prefix arguments for running the program as another user, given as ``UID:GID:GROUP,GROUP``."""
        return (*self.words[:-1], ids) if self.words else ()


class IsolatedNetwork:
    """A handle for starting and controlling an isolated network, and for connecting to its members.

    ``folder`` holds its control socket. ``addresses`` maps each name to its IP address, and ``ports`` to its named ports.
    """

    def __init__(
        self, folder: Path, addresses: Mapping[str, str], ports: Mapping[str, Mapping[str, int]] | None = None
    ) -> None:
        self._folder = folder
        self.addresses = dict(addresses)
        self._ports = {name: dict(numbers) for name, numbers in (ports or {}).items()}
        self._names = {address: name for name, address in addresses.items()}

    async def start(
        self, network: NetworkSettings, *, variables: Mapping[str, str], tied: bool = False
    ) -> tuple[subprocess.Popen[bytes], messages.SwitchReady]:
        """Start the process that hosts the isolated network, and return it once the network is up.

        ``variables`` are extra environment variables, which tag the process as part of its test environment. If ``tied`` is
        true, it exits when this process ends for any reason, and removes its directory. Raises EnvironmentProblem.
        """
        settings = messages.LabSettings(
            folder=str(self._folder),
            addresses=self.addresses,
            mtu=network.mtu,
            backend=network.backend,
            tied=tied,
            ports=self._ports,
        )
        (self._folder / _HOSTS).write_text(hosts_file(self.addresses), encoding="ascii")
        log = self._folder / _LOG
        with log.open("wb") as errors:
            process = subprocess.Popen(  # noqa: ASYNC220  # the slow part is awaited below
                [
                    sys.executable,
                    "-P",
                    "-m",
                    "meshkit_chaos.environments.network.isolated.keeper_main",
                    encode(settings).decode(),
                ],
                env={**os.environ, **variables},
                cwd=self._folder,
                stdin=subprocess.PIPE if tied else subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=errors,
                start_new_session=True,
            )
        reply = None
        try:
            assert process.stdout is not None
            with process.stdout as out:
                line = await _read_when_ready(out.fileno(), out.readline, helper_timeout(process.pid, _START_TIMEOUT_S))
                reply = _try_decode_reply(line or b"")
        finally:
            if not isinstance(reply, messages.SwitchReady):
                process.kill()
                process.wait()
                if process.stdin is not None:
                    process.stdin.close()
        if isinstance(reply, messages.SwitchReady):
            return process, reply
        if isinstance(reply, messages.ErrorReply):
            raise EnvironmentProblem(f"the isolated network cannot be created: {reply.reason}", hint=reply.hint)
        reason = (
            log.read_text(encoding="utf-8", errors="replace").strip()[-300:] or f"it was not up within {_START_TIMEOUT_S:g} s"
        )
        raise EnvironmentProblem(f"the isolated network could not be created: {reason}")

    @property
    def control(self) -> Path:
        """The path of the network's control socket."""
        return self._folder / messages.SOCKET

    async def change(self, call: Shape | Unshape) -> None:
        """Add or remove one network fault's rules, such as delay or loss, on a member's links. Raises EnvironmentProblem."""
        await self._request(messages.ChangeRequest(call=call))

    async def active_layers(self) -> dict[str, dict[str, PacketCounts]]:
        """Return how many packets each active network fault has seen and affected, by sending member and fault name.

        Raises EnvironmentProblem.
        """
        reply, _ = await self._request(messages.CountsRequest())
        assert isinstance(reply, messages.CountsReply)
        return reply.layers

    async def connect(self, host: str, port: int, *, origin: str = "") -> Streams:
        """Open a TCP connection to a member, by address or name, from inside its own namespace. Raises OSError.

        Other hosts are reached directly. With ``origin``, the connection starts in that member's namespace instead, from which
        only members can be reached.
        """
        name = self._names.get(host, host)
        if name not in self.addresses:
            if origin:
                raise ConnectionError(f"{origin} cannot reach {host}: its network contains only {', '.join(self.addresses)}")
            return await connect(host, port)
        try:
            with pause_stopwatch("the isolated network"):
                sock = await self.open_socket(origin or name)
        except EnvironmentProblem as error:
            raise ConnectionError(error.message) from None
        try:
            await asyncio.get_running_loop().sock_connect(sock, (self.addresses[name], port))
            reader, writer = await asyncio.open_connection(sock=sock)
        except BaseException:
            sock.close()
            raise
        OWN_TRAFFIC.add(writer.transport)
        return reader, writer

    async def open_socket(self, member: str, kind: messages.Transport = "tcp") -> socket.socket:
        """Return an unconnected socket inside a member's namespace. Raises EnvironmentProblem."""
        _, (descriptor,) = await self._request(messages.SocketRequest(member=member, kind=kind))
        sock = socket.socket(fileno=descriptor)
        sock.setblocking(False)
        return sock

    @asynccontextmanager
    async def launch_prefix(self, member: str) -> AsyncIterator[LaunchPrefix]:
        """Yield the command prefix that starts one program inside a member's network namespace.

        On exit, this waits until the launcher has exec'd the program, and raises EnvironmentProblem if it could not.
        """
        _, namespaces = await self._request(messages.NamespaceRequest(member=member))
        read, write = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        try:
            hosts = str(self._folder / _HOSTS) if _HAS_HOSTS else ""
            argv = (sys.executable, "-I", "-S", str(enter.__file__), str(write), ",".join(map(str, namespaces)), hosts, "")
            yield LaunchPrefix(argv, (*namespaces, write))
        except BaseException:
            os.close(read)
            raise
        finally:
            for descriptor in (*namespaces, write):
                os.close(descriptor)
        try:
            error_text = await _read_when_ready(read, lambda: os.read(read, 4096), asyncio.timeout(_ENTER_TIMEOUT_S))
        finally:
            os.close(read)
        if error_text != b"":
            reason = error_text.decode(errors="replace") if error_text else f"it took longer than {_ENTER_TIMEOUT_S:g} s"
            raise EnvironmentProblem(f"cannot start a program in the network of {member}: {reason}")

    async def _request(self, request: messages.Request) -> tuple[messages.Reply, list[int]]:
        """Send a request on the control socket and return the reply with its descriptors.

        Raises EnvironmentProblem if the request is rejected or not answered.
        """
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
            connection.setblocking(False)
            try:
                self._connect_to_switch(connection)
                connection.send(encode(request))
                received = await _read_when_ready(
                    connection.fileno(),
                    lambda: socket.recv_fds(connection, messages.MAX_MESSAGE_BYTES, _MAX_DESCRIPTORS, _CLOSE_ON_EXEC),
                    helper_timeout(_peer_pid(connection), _REPLY_TIMEOUT_S),
                )
            except OSError as error:
                raise EnvironmentProblem(
                    f"the isolated network's switch does not respond: {error.strerror or error}"
                ) from error
        if received is None:
            raise EnvironmentProblem(f"the isolated network's switch did not respond within {_REPLY_TIMEOUT_S:g} s")
        data, descriptors, _, _ = received
        reply = _try_decode_reply(data)
        if isinstance(reply, _SUCCESS_REPLIES):
            return reply, list(descriptors)
        raise EnvironmentProblem(
            reply.reason if isinstance(reply, messages.ErrorReply) else "the isolated network's switch did not respond"
        )

    def _connect_to_switch(self, connection: socket.socket) -> None:
        """Connect a Unix socket to the control socket of the process that hosts the isolated network."""
        folder_fd = os.open(self._folder, os.O_PATH | os.O_DIRECTORY)
        try:
            connection.connect(f"/proc/self/fd/{folder_fd}/{messages.SOCKET}")
        finally:
            os.close(folder_fd)


def _try_decode_reply(data: bytes) -> messages.Reply | None:
    """Decode a reply from the network's process, or return None if it is malformed."""
    try:
        return messages.decode_reply(data)
    except msgspec.MsgspecError, ValueError:
        return None


def _peer_pid(connection: socket.socket) -> int:
    credentials = struct.Struct("3i")
    return int(credentials.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, credentials.size))[0])


def _resolve_future(future: asyncio.Future[None]) -> None:
    """Complete a future with None, unless it is already done."""
    if not future.done():
        future.set_result(None)


async def _read_when_ready[T](descriptor: int, read: Callable[[], T], limit: AbstractAsyncContextManager[object]) -> T | None:
    """Wait until a descriptor is readable and return the result of ``read``, or None on timeout."""
    loop = asyncio.get_running_loop()
    ready: asyncio.Future[None] = loop.create_future()
    loop.add_reader(descriptor, _resolve_future, ready)
    try:
        async with limit:
            await ready
    except TimeoutError:
        return None
    finally:
        loop.remove_reader(descriptor)
    return read()


_TRIAL: Final = {"trial": "10.0.0.1"}
_EXIT_TIMEOUT_S: Final = 5.0


def require_network_support(network: NetworkSettings) -> SwitchReady:
    """Create and remove an isolated network with one member. Raises CannotRun with the reason and a hint on failure."""
    return asyncio.run(_create_trial_network(network))


async def _create_trial_network(network: NetworkSettings) -> SwitchReady:
    """Start and stop a throwaway isolated network, to test that this machine supports one. Raises CannotRun on failure.

    Its process removes its own directory, so that none is left if this process is killed meanwhile.
    """
    folder = tempfile.mkdtemp(prefix="meshkit-chaos-trial-")
    try:
        process, ready = await IsolatedNetwork(Path(folder), _TRIAL).start(network, variables={}, tied=True)
        _stop_trial_process(process)
    except EnvironmentProblem as error:
        raise CannotRun(f"{error.message}; {error.hint}" if error.hint else error.message) from None
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    return ready


def _stop_trial_process(process: subprocess.Popen[bytes]) -> None:
    """Stop the process of a throwaway test network by closing its stdin, and kill it if it does not exit."""
    assert process.stdin is not None
    process.stdin.close()
    if not wait_for_exit(process, _EXIT_TIMEOUT_S):
        process.kill()
        process.wait()
