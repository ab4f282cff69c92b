"""The messages on a proxy's control socket, which are JSON lines. Every request is answered with the proxy's status."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec import Struct

from meshkit_chaos.faults import Impose, Lift
from meshkit_chaos.faults.conditions import RequestFilter
from meshkit_chaos.scenario.environment.settings import ProxyProtocol, TlsFiles


class ControlRequest(Struct, frozen=True):
    """A fault to inject or to revert. Without one, only the status is requested.

    ``count`` has the filters whose requests are counted from now on. ``service_is_ending`` closes the port before the service
    is killed, and False opens it again as soon as the service accepts connections.
    """

    change: Impose | Lift | None
    count: tuple[RequestFilter, ...] = ()
    service_is_ending: bool | None = None


class ProxyLaunch(Struct, frozen=True, kw_only=True):
    """What a proxy process is started with.

    It listens on ``port`` of the addresses in ``listen``, each in CIDR notation, and accepts callers from those networks
    only. ``folder`` holds its control socket and its log.
    """

    service: str
    protocol: ProxyProtocol
    listen: tuple[str, ...]
    port: int
    service_host: str
    service_port: int
    folder: str
    tls: TlsFiles | None = None


class FaultCounts(Struct, frozen=True, kw_only=True):
    """How many requests, or pieces of data, have passed since a fault began, and how many of them it has ``affected``.

    A delay has first only ``held`` them. They are affected when their caller has waited it out or given up.
    """

    seen: int
    affected: int
    held: int = 0


class DirectConnection(Struct, frozen=True, kw_only=True):
    """A connection from ``host`` to the service that the proxy did not make. It ended between two monotonic times."""

    host: str
    ports: tuple[int, int]
    after: float
    before: float


class ProxyStatus(Struct, frozen=True, kw_only=True):
    """The counters of a proxy at the monotonic time ``at``. A TCP proxy counts connections as its ``requests``.

    ``closed_ns`` is the total time for which it has not listened, and ``unreachable`` the reason why it cannot connect to
    its service. ``not_http`` counts the connections on which it could not find the requests. ``selected`` has a count for
    each filter of the request, and ``direct`` the connections that have ended since the last status.
    """

    at: int
    requests: int
    closed_ns: int
    unreachable: str
    not_http: int
    faults: dict[str, FaultCounts]
    selected: tuple[int, ...] = ()
    direct: tuple[DirectConnection, ...] = ()


@contextmanager
def control_socket_path(folder: Path, service: str) -> Iterator[str]:
    """Yield the path of a proxy's control socket. It leads through a descriptor, because socket paths must be short."""
    descriptor = os.open(folder, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{descriptor}/.proxy-{service}"
    finally:
        os.close(descriptor)
