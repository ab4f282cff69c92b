"""Open a TCP connection to a member from this machine, without counting the DNS lookup as the member's time."""

import asyncio
import errno
import ipaddress
import socket
from typing import Final

from meshkit_chaos.environments.network.own_traffic import OWN_TRAFFIC
from meshkit_chaos.environments.network.timeouts import pause_stopwatch, report_tool_failure

_Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
_NEXT_ADDRESS_AFTER_S: Final = 0.25
_LOCAL_RESOURCE_ERRORS: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})


async def connect(host: str, port: int) -> _Streams:
    """Open a TCP connection to a host. Raises OSError. A name that does not exist counts as the member's failure."""
    addresses = await _resolve_host(host, port)
    return await (_open_connection(addresses[0], port) if len(addresses) == 1 else connect_to_first(addresses, port))


async def connect_to_first(addresses: list[str], port: int) -> _Streams:
    """Connect to the first address that accepts, trying the next when one fails or is slow (RFC 8305)."""
    attempts: list[asyncio.Task[_Streams]] = []
    winner = None
    try:
        while winner is None:
            if len(attempts) < len(addresses):
                attempts.append(asyncio.create_task(_open_connection(addresses[len(attempts)], port)))
            if not (pending := [attempt for attempt in attempts if not attempt.done()]):
                return attempts[0].result()  # all have failed, so this raises
            await asyncio.wait(pending, timeout=_NEXT_ADDRESS_AFTER_S, return_when=asyncio.FIRST_COMPLETED)
            winner = next((attempt for attempt in attempts if attempt.done() and attempt.exception() is None), None)
        return winner.result()
    finally:
        for attempt in attempts:
            if not attempt.cancel() and attempt is not winner and attempt.exception() is None:
                attempt.result()[1].close()


async def _resolve_host(host: str, port: int) -> list[str]:
    """Resolve a host name to IP addresses, with the request's stopwatch paused during the lookup."""
    try:
        return [str(ipaddress.ip_address(host))]
    except ValueError:
        pass
    try:
        with pause_stopwatch(f"the DNS lookup of {host}"):
            found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except socket.gaierror as error:
        if error.errno in {socket.EAI_AGAIN, socket.EAI_FAIL}:
            report_tool_failure(f"the DNS lookup of {host} failed: {error.strerror}")
        raise
    return list(dict.fromkeys(str(address[0]) for *_, address in found))


async def _open_connection(address: str, port: int) -> _Streams:
    """Open a TCP connection to an IP address, and attribute a local resource shortage to the runner."""
    try:
        reader, writer = await asyncio.open_connection(address, port)
    except OverflowError as error:  # the port is out of range
        raise OSError(str(error)) from None
    except OSError as error:
        if error.errno in _LOCAL_RESOURCE_ERRORS:
            report_tool_failure(f"the runner could not open a connection: {error.strerror}")
        raise
    OWN_TRAFFIC.add(writer.transport)
    return reader, writer
