"""The network location from which members are contacted and commands are run.

That is this machine, a member's own network namespace, or a client's. A member's namespace is entered behind all its links, so
network faults on the links do not affect observations.
"""

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Final, Protocol

from meshkit_chaos.environments.network.isolated.client import IsolatedNetwork, LaunchPrefix, Streams
from meshkit_chaos.environments.network.tcp import connect


class NetworkLocation(Protocol):
    """A place in the network from which connections are opened and programs are started."""

    async def connect(self, host: str, port: int) -> Streams:
        """Open a TCP connection from this location. Raises OSError."""
        ...

    def launch_prefix(self) -> AbstractAsyncContextManager[LaunchPrefix]:
        """Return a context that provides the command prefix and descriptors to start one program in this location.

        The program must have been started before the context exits. Raises EnvironmentProblem if the location cannot be
        entered.
        """
        ...


class HostLocation:
    """The host's own network, as any program on this machine sees it."""

    async def connect(self, host: str, port: int) -> Streams:
        return await connect(host, port)

    @asynccontextmanager
    async def launch_prefix(self) -> AsyncIterator[LaunchPrefix]:
        yield LaunchPrefix()


class MemberLocation:
    """A connection origin inside a member's own network namespace, which network faults on the member do not affect."""

    def __init__(self, network: IsolatedNetwork, member: str) -> None:
        self._network = network
        self._member = member

    async def connect(self, host: str, port: int) -> Streams:
        return await self._network.connect(host, port)

    def launch_prefix(self) -> AbstractAsyncContextManager[LaunchPrefix]:
        return self._network.launch_prefix(self._member)


class ClientLocation:
    """A connection origin in a client program's network namespace, so network faults between it and members apply."""

    def __init__(self, network: IsolatedNetwork, client: str) -> None:
        self._network = network
        self._client = client

    async def connect(self, host: str, port: int) -> Streams:
        return await self._network.connect(host, port, origin=self._client)

    def launch_prefix(self) -> AbstractAsyncContextManager[LaunchPrefix]:
        return self._network.launch_prefix(self._client)


HOST_LOCATION: Final = HostLocation()
