"""Finds the ports on which the cluster blocks the API server's proxy, so that ``reach: auto`` can use a port-forward.

The choice is made before anything is measured. A member that fails later is never retried by another route.
"""

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable, Collection, Iterable
from pathlib import Path
from typing import Final

import httpx2

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.files import write_durably

Send = Callable[[httpx2.Request], Awaitable[httpx2.Response]]
_FILE: Final = "forwarded-ports.json"
_TRIAL_TIMEOUT_S: Final = 3


class ForwardedPorts:
    """The ports whose HTTP requests use a port-forward. They are saved in ``folder`` for the watchdog and ``recover``."""

    def __init__(self, folder: Path) -> None:
        self._file, self._turn = folder / _FILE, asyncio.Lock()
        self._ports: set[int] = set()
        self._proxied: set[int] = set()
        with contextlib.suppress(OSError, ValueError):
            self._ports = set(json.loads(self._file.read_bytes()))

    def __contains__(self, port: object) -> bool:
        return port in self._ports

    def forget(self) -> None:
        self._ports, self._proxied = set(), set()
        self._file.unlink(missing_ok=True)

    async def choose(self, port: int, hosts: Collection[str], *, by_proxy: Send, by_tunnel: Send) -> str:
        """Choose a port's route from the ready ``hosts``. Return a sentence for the user if the proxy is blocked.

        The proxy stays if it reaches any host, because the others then have a problem of their own. It also stays if a pod
        refuses the connection: a port-forward would reach a server that listens only on the loopback address.
        """
        async with self._turn:
            if not hosts or port in self._ports | self._proxied:
                return ""
            requests = [httpx2.Request("GET", f"http://{host}:{port}/") for host in hosts]
            if not (failures := await _find_failures(by_proxy, requests)):
                self._proxied.add(port)
            if not _is_blocked(failures):
                return ""
            problem = f"the API server's proxy cannot reach port {port} of any ready pod ({failures[0]})"
            if tunnel_failures := await _find_failures(by_tunnel, requests):
                return f"{problem}, and neither can a port-forward ({tunnel_failures[0]})"
            if not _is_blocked(await _find_failures(by_proxy, requests)):  # the pods may only just have begun to respond
                return ""
            self._ports.add(port)
            with contextlib.suppress(OSError):  # a rollback must work on a full disk
                write_durably(self._file, json.dumps(sorted(self._ports)).encode())
            return f"{problem}, so requests use a port-forward, which does not test the pods' network"


def _is_blocked(failures: Collection[str]) -> bool:
    return bool(failures) and not any("connection refused" in failure for failure in failures)


async def _find_failures(send: Send, requests: Iterable[httpx2.Request]) -> list[str]:
    """Return why each request failed, or an empty list as soon as one gets a response of any status."""

    async def attempt(request: httpx2.Request) -> str:
        try:
            async with asyncio.timeout(_TRIAL_TIMEOUT_S):
                await (await send(request)).aclose()
        except TimeoutError:
            return f"no response within {_TRIAL_TIMEOUT_S} s"
        except (OSError, httpx2.HTTPError, EnvironmentProblem) as error:
            return str(error) or type(error).__name__
        return ""

    attempts = [asyncio.create_task(attempt(request)) for request in requests]
    try:
        for finished in asyncio.as_completed(attempts):
            if not await finished:
                return []
        return [task.result() for task in attempts]
    finally:
        for task in attempts:
            task.cancel()
        await asyncio.gather(*attempts, return_exceptions=True)
