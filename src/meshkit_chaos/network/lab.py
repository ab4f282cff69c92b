"""The client for an isolated network: start its process, change and query its links, and reach its members.

Any process that knows the control socket's directory can use it: the runner, its watchdog or a later ``recover``. A request
that is not answered within three seconds is an error. Members are observed through a socket inside their own namespace, so that
traffic never passes the switch and no link policy affects it.
"""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import PacketCounts, Shape, Unshape
from meshkit_chaos.network import enter
from meshkit_chaos.network import messages as say
from meshkit_chaos.network.addresses import hosts_file
from meshkit_chaos.network.connections import connect
from meshkit_chaos.network.stopwatch import instrument_time
from meshkit_chaos.scenario.environment import Network
from meshkit_chaos.slo.codec import encode

T = TypeVar("T")
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
_HOSTS: Final = "network.hosts"
_LOG: Final = "network.log"
_UP_WITHIN_S: Final = 60.0
_ANSWER_WITHIN_S: Final = 3.0
_ENTER_WITHIN_S: Final = 5.0
_HAS_HOSTS: Final = Path("/etc/hosts").is_file()
_MOST_DESCRIPTORS: Final = 2
_CLOSE_ON_EXEC: Final = 0x40000000  # MSG_CMSG_CLOEXEC, for which Python has no name
_ANSWERED: Final = (say.Done, say.InForce)


@dataclass(frozen=True, slots=True)
class Way:
    """The arguments to put before a command to run it in another network, and the descriptors that they need.

    The last argument names the user to run as, and is empty for the current user.
    """

    words: tuple[str, ...] = ()
    descriptors: tuple[int, ...] = ()

    def become(self, ids: str) -> tuple[str, ...]:
        """Return the prefix arguments for running the program as another user, given as ``UID:GID:GROUP,GROUP``."""
        return (*self.words[:-1], ids) if self.words else ()


class Lab:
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
        self, network: Network, *, variables: Mapping[str, str], tied: bool = False
    ) -> tuple[subprocess.Popen[bytes], say.SwitchReady]:
        """Start the network's process and return it once the network is up. Raises EnvironmentProblem.

        ``variables`` are the environment variables with its marker. If ``tied`` is true, it exits when this process ends for
        any reason, and removes its directory.
        """
        settings = say.LabSettings(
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
                [sys.executable, "-P", "-m", "meshkit_chaos.network.keeper_main", encode(settings).decode()],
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
                reply = _read_reply(await _readable(out.fileno(), out.readline, _UP_WITHIN_S) or b"")
        finally:
            if not isinstance(reply, say.SwitchReady):
                process.kill()
                process.wait()
                if process.stdin is not None:
                    process.stdin.close()
        if isinstance(reply, say.SwitchReady):
            return process, reply
        if isinstance(reply, say.SwitchRefused):
            raise EnvironmentProblem(f"the isolated network cannot be created: {reply.reason}", hint=reply.hint)
        words = log.read_text(encoding="utf-8", errors="replace").strip()[-300:] or f"it was not up within {_UP_WITHIN_S:g} s"
        raise EnvironmentProblem(f"the isolated network could not be created: {words}")

    @property
    def control(self) -> Path:
        """The path of the network's control socket."""
        return self._folder / say.SOCKET

    async def change(self, call: Shape | Unshape) -> None:
        """Add or remove a network fault layer on a member's links. Raises EnvironmentProblem."""
        await self._ask(say.Change(call=call))

    async def in_force(self) -> dict[str, dict[str, PacketCounts]]:
        """Return the packet counts of the active layers, by sending member and layer name. Raises EnvironmentProblem."""
        reply, _ = await self._ask(say.LookRequest())
        assert isinstance(reply, say.InForce)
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
            with instrument_time("the isolated network"):
                door = await self.door(origin or name)
        except EnvironmentProblem as error:
            raise ConnectionError(error.message) from None
        try:
            await asyncio.get_running_loop().sock_connect(door, (self.addresses[name], port))
            return await asyncio.open_connection(sock=door)
        except BaseException:
            door.close()
            raise

    async def door(self, member: str, kind: say.Transport = "tcp") -> socket.socket:
        """Return an unconnected socket inside a member's namespace. Raises EnvironmentProblem."""
        _, (descriptor,) = await self._ask(say.OpenDoor(member=member, kind=kind))
        door = socket.socket(fileno=descriptor)
        door.setblocking(False)
        return door

    @asynccontextmanager
    async def way_in(self, member: str) -> AsyncIterator[Way]:
        """Yield the command prefix that starts one program inside a member's network namespace.

        On exit, this waits until the launcher has exec'd the program, and raises EnvironmentProblem if it could not.
        """
        _, namespaces = await self._ask(say.Enter(member=member))
        read, write = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        try:
            hosts = str(self._folder / _HOSTS) if _HAS_HOSTS else ""
            words = (sys.executable, "-I", "-S", str(enter.__file__), str(write), ",".join(map(str, namespaces)), hosts, "")
            yield Way(words, (*namespaces, write))
        except BaseException:
            os.close(read)
            raise
        finally:
            for descriptor in (*namespaces, write):
                os.close(descriptor)
        try:
            said = await _readable(read, lambda: os.read(read, 4096), _ENTER_WITHIN_S)
        finally:
            os.close(read)
        if said != b"":
            why = said.decode(errors="replace") if said else f"it took longer than {_ENTER_WITHIN_S:g} s"
            raise EnvironmentProblem(f"cannot start a program in the network of {member}: {why}")

    async def _ask(self, request: say.Request) -> tuple[say.Reply, list[int]]:
        """Send a request on the control socket and return the reply with its descriptors.

        Raises EnvironmentProblem if the request is rejected or not answered.
        """
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
            connection.setblocking(False)
            try:
                self._connect_to_switch(connection)
                connection.send(encode(request))
                received = await _readable(
                    connection.fileno(),
                    lambda: socket.recv_fds(connection, say.LARGEST, _MOST_DESCRIPTORS, _CLOSE_ON_EXEC),
                    _ANSWER_WITHIN_S,
                )
            except OSError as error:
                raise EnvironmentProblem(
                    f"the isolated network's switch does not respond: {error.strerror or error}"
                ) from error
        if received is None:
            raise EnvironmentProblem(f"the isolated network's switch did not respond within {_ANSWER_WITHIN_S:g} s")
        data, descriptors, _, _ = received
        reply = _read_reply(data)
        if isinstance(reply, _ANSWERED):
            return reply, list(descriptors)
        raise EnvironmentProblem(
            reply.reason if isinstance(reply, say.SwitchRefused) else "the isolated network's switch did not respond"
        )

    def _connect_to_switch(self, connection: socket.socket) -> None:
        at_folder = os.open(self._folder, os.O_PATH | os.O_DIRECTORY)
        try:
            connection.connect(f"/proc/self/fd/{at_folder}/{say.SOCKET}")
        finally:
            os.close(at_folder)


def _read_reply(data: bytes) -> say.Reply | None:
    """Decode a reply from the network's process, or return None if it is malformed."""
    try:
        return say.reply_of(data)
    except (msgspec.MsgspecError, ValueError):
        return None


def _settle(there: asyncio.Future[None]) -> None:
    if not there.done():
        there.set_result(None)


async def _readable(descriptor: int, read: Callable[[], T], within_s: float) -> T | None:
    """Wait until a descriptor is readable and return the result of ``read``, or None on timeout."""
    loop = asyncio.get_running_loop()
    there: asyncio.Future[None] = loop.create_future()
    loop.add_reader(descriptor, _settle, there)
    try:
        async with asyncio.timeout(within_s):
            await there
    except TimeoutError:
        return None
    finally:
        loop.remove_reader(descriptor)
    return read()
