"""Notices the callers that never reach a proxy: those that connect to its service directly, and those that are refused."""

import asyncio
from typing import Final

from meshkit_chaos.environments.network.own_traffic import OwnTraffic
from meshkit_chaos.environments.proxy.bypass import is_same_host
from meshkit_chaos.environments.proxy.control import DirectConnection, ProxyLaunch
from meshkit_chaos.environments.proxy.kernel import ClosedSocket, ClosedSocketWatch, count_sent_resets

_MAX_REPORTED: Final = 200
"""Keeps a status within the line length that its reader accepts."""


class UnseenCallers:
    """Watches the sockets that close in the proxy's network namespace while a fault is active."""

    def __init__(self, launch: ProxyLaunch, *, shares_namespace: bool) -> None:
        self.own = OwnTraffic()
        self._launch, self._shares_namespace = launch, shares_namespace
        self._watch = ClosedSocketWatch(frozenset({launch.port, launch.service_port}), self._note)
        self._direct: list[DirectConnection] = []
        self._watched_at = 0.0
        self._refused = 0
        self._resets_before: int | None = None

    def set_watching(self, *, watching: bool) -> None:
        """Start or stop the watch. Call this often: a socket that is reported later was closed after this call."""
        if watching:
            self._watch.start()
            self._watch.read()
        else:
            self._watch.stop()
        self._watched_at = asyncio.get_running_loop().time()

    def take_direct(self) -> list[DirectConnection]:
        """Return the connections to the service that were not the proxy's, and have ended since the last call."""
        direct, self._direct = self._direct, []
        return direct

    def begin_refusal(self) -> None:
        def note_resets() -> None:
            self._resets_before = count_sent_resets()

        self._refused, self._resets_before = 0, None
        asyncio.get_running_loop().call_soon(note_resets)  # after the proxy has reset its own connections

    def count_refused(self, *, expects_callers: bool) -> int:
        """Return the least number of attempts that the closed port has refused.

        The kernel reports the port only of a non-blocking attempt in this namespace. Others show only in its count of resets,
        which covers all ports, and is therefore evidence only for a proxy that ``expects_callers``.
        """
        has_refused_any = self._resets_before is not None and count_sent_resets() > self._resets_before
        return self._refused or int(expects_callers and has_refused_any)

    def _note(self, closed: ClosedSocket) -> None:
        launch = self._launch
        if not closed.carried_data:
            is_ours = any(closed.remote == (text.partition("/")[0], launch.port) for text in launch.listen)
            self._refused += is_ours
            return
        now = asyncio.get_running_loop().time()
        # Either end can come first, and an end that was aborted has lost its peer's port.
        for caller, service in ((closed.local, closed.remote), (closed.remote, closed.local)):
            if self._shares_namespace and service[1] == launch.service_port and is_same_host(service[0], launch.service_host):
                ports = (caller[1], service[1])
                if not caller[1] or self.own.may_include(ports, closed_after=self._watched_at, closed_before=now):
                    continue
                self.own.add_ports(ports)  # so that its other end is not reported too
                self._direct.append(DirectConnection(host=caller[0], ports=ports, after=self._watched_at, before=now))
                del self._direct[:-_MAX_REPORTED]
