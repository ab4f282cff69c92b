"""Remembers which connections this process has made, so that its checks are not taken for callers that bypass a proxy."""

import asyncio
import contextlib
import math
from collections import deque
from collections.abc import Iterator
from typing import Final

_MEMORY_S: Final = 5.0
"""The least time for which a closed connection is remembered. Much later, another program may use its port."""
_CLOSING_S: Final = 0.1
"""How long after its close the kernel may report a socket: it waits for an acknowledgement, which can be delayed."""
_REMEMBERED_COMMANDS: Final = 1000

Ports = tuple[int, int]
"""The ports of a connection: the caller's, then the service's."""


class OwnTraffic:
    """Recent connections by their ports, and the times at which commands ran, whose ports are unknown.

    It iterates over copies, because runs in several threads can share it.
    """

    def __init__(self) -> None:
        self._open: dict[Ports, asyncio.BaseTransport | None] = {}
        self._closed: set[Ports] = set()
        self._swept_at = -math.inf
        self._commands: deque[list[float]] = deque(maxlen=_REMEMBERED_COMMANDS)

    def add(self, transport: asyncio.BaseTransport) -> None:
        if peer := transport.get_extra_info("peername"):  # a connection that was reset at once has none
            self.add_ports((transport.get_extra_info("sockname")[1], peer[1]), transport)

    def add_ports(self, ports: Ports, transport: asyncio.BaseTransport | None = None) -> None:
        if (now := asyncio.get_running_loop().time()) > self._swept_at + _MEMORY_S or now < self._swept_at:
            self._closed = {key for key, known in self._open.copy().items() if known is None or known.is_closing()}
            self._open = {key: known for key, known in self._open.copy().items() if key not in self._closed}
            self._swept_at = now
        self._open[ports] = transport

    @contextlib.contextmanager
    def running_command(self) -> Iterator[None]:
        now = asyncio.get_running_loop().time
        self._commands.append(period := [now(), math.inf])
        try:
            yield
        finally:
            period[1] = now() + _CLOSING_S

    def may_include(self, ports: Ports, *, closed_after: float, closed_before: float) -> bool:
        """Return whether this process, or one of its commands, can have made a connection. The times are the event loop's."""
        ran_command = any(start <= closed_before and closed_after <= end for start, end in self._commands.copy())
        return ran_command or ports in self._open or ports in self._closed


OWN_TRAFFIC: Final = OwnTraffic()
