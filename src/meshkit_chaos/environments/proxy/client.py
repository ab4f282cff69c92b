"""Starts and controls the proxies of an environment, and turns their counters into the evidence for their faults."""

import asyncio
import contextlib
import os
import subprocess
import sys
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.helper_timeouts import helper_timeout
from meshkit_chaos.environments.commands.processes import MARKER_VARIABLE, MEMBER_VARIABLE
from meshkit_chaos.environments.network.isolated.client import LaunchPrefix
from meshkit_chaos.environments.proxy.bypass import DirectSockets, TcpSocket
from meshkit_chaos.environments.proxy.control import ControlRequest, ProxyLaunch, ProxyStatus, control_socket_path
from meshkit_chaos.faults import Impose, LeverCall, Lift, Reading, lever_name
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import decode, encode
from meshkit_chaos.verdict.journal.events import RequestsCounted

_START_TIMEOUT_S: Final = 15.0
_REPLY_TIMEOUT_S: Final = 10.0
_POLL_INTERVAL_S: Final = 0.02
_NO_PREFIX: Final = LaunchPrefix()


class ProxyGone(EnvironmentProblem):
    """A proxy's process is not running."""


def is_proxy_call(call: LeverCall) -> bool:
    return (call.condition if isinstance(call, Lift) else lever_name(call)) == "proxy-fault"


class Proxies:
    """The proxies of one environment, whose control sockets are in ``folder``. Every method raises EnvironmentProblem.

    ``find_direct`` returns the sockets that bypass the proxy of a service.
    """

    def __init__(
        self, description: EnvironmentDescription, folder: Path, find_direct: Callable[[str], Awaitable[DirectSockets]]
    ) -> None:
        self._settings, self._folder, self._find_direct = description.all_proxies, folder, find_direct
        self._ended_before: dict[tuple[str, str], tuple[set[TcpSocket], int]] = {}
        """For each fault, the direct connections that had ended before it, and the count of those that were not HTTP."""

    async def start(
        self, launch: ProxyLaunch, *, marker: str, module: str = "", prefix: LaunchPrefix = _NO_PREFIX
    ) -> subprocess.Popen[bytes]:
        """Start a proxy's process, tagged with its environment's ``marker``. ``module`` replaces its main module."""
        argv = (sys.executable, "-P", "-m", module or "meshkit_chaos.environments.proxy.server", encode(launch).decode())
        with self._log(launch.service).open("wb") as log:
            process = subprocess.Popen(  # noqa: ASYNC220  # the slow part is awaited below
                [*prefix.words, argv[0], *argv] if prefix.words else argv,
                env={**os.environ, MARKER_VARIABLE: marker, MEMBER_VARIABLE: f"proxy of {launch.service}"},
                cwd=self._folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                pass_fds=prefix.descriptors,
            )
        with contextlib.suppress(TimeoutError):
            async with helper_timeout(process.pid, _START_TIMEOUT_S):
                while process.poll() is None:
                    with contextlib.suppress(ProxyGone):
                        await self._request(launch.service)
                        return process
                    await asyncio.sleep(_POLL_INTERVAL_S)
        process.kill()
        process.wait()
        raise self._gone(launch.service)

    async def wait_for_service(self, service: str, within: Duration) -> None:
        """Wait until a proxy can connect to its service, and therefore listens."""
        deadline = asyncio.get_running_loop().time() + within.seconds
        while reason := (await self._request(service)).unreachable:
            if asyncio.get_running_loop().time() > deadline:
                port = self._settings[service].port
                raise EnvironmentProblem(
                    f"the proxy of {service} cannot connect to its port {port!r} within {within}: {reason}",
                    hint=f"check that {service} listens on that port, and the proxy's `port` and `protocol`",
                )
            await asyncio.sleep(_POLL_INTERVAL_S)

    async def change(self, call: LeverCall) -> None:
        """Inject or revert a fault. The faults of a proxy that is gone need no revert."""
        assert isinstance(call, Impose | Lift)
        if call.member not in self._settings:
            raise EnvironmentProblem(f"{call.member} has no proxy", hint="add it to `proxies` in the environment file")
        if isinstance(call, Lift):
            self._ended_before.pop((call.member, call.layer), None)
            with contextlib.suppress(ProxyGone):
                await self._request(call.member, call)
            return
        if (call.member, call.layer) in self._ended_before:  # a step of a ramp
            await self._request(call.member, call)
            return
        ended = {found for _, found in await self._find_direct(call.member) if found.has_ended}
        self._ended_before[call.member, call.layer] = (ended, (await self._request(call.member, call)).not_http)

    async def readings(self) -> dict[str, dict[str, Reading]]:
        """Return the measurements of the active faults, by service and fault. A proxy that is gone has no faults."""
        found = {}
        for service in self._settings:
            with contextlib.suppress(ProxyGone):
                status = await self._request(service)
                direct = await self._find_direct(service) if status.faults else ()
                found[service] = {layer: self._reading(service, layer, status, direct) for layer in status.faults}
        return found

    def _reading(self, service: str, layer: str, status: ProxyStatus, direct: DirectSockets) -> Reading:
        ended, not_http = self._ended_before.get((service, layer), (set(), 0))
        escape = ""
        if callers := ", ".join(sorted({caller for caller, found in direct if found not in ended})):
            escape = (
                f"{callers} connected to {service} directly; use ${{proxy.{service}.host}} and ${{proxy.{service}.port}}, or "
                f"add `direct: [{callers}]` to the proxy"
            )
        elif status.not_http > not_http or (status.not_http and not status.requests):
            escape = f"the proxy got traffic that is not {self._settings[service].protocol}; check its `protocol`"
        counts = status.faults[layer]
        figures: Mapping[Figure, float] = {Figure.REQUESTS_SEEN: counts.seen, Figure.REQUESTS_AFFECTED: counts.affected}
        return Reading.of("proxy-fault", figures, unmeasured=escape)

    async def count_requests(self) -> list[RequestsCounted]:
        statuses = {service: await self._request(service) for service in self._settings}
        return [
            RequestsCounted(service=service, at=status.at, requests=status.requests, closed_ns=status.closed_ns)
            for service, status in statuses.items()
        ]

    async def _request(self, service: str, change: Impose | Lift | None = None) -> ProxyStatus:
        try:
            async with asyncio.timeout(_REPLY_TIMEOUT_S):
                with control_socket_path(self._folder, service) as path:
                    reader, writer = await asyncio.open_unix_connection(path)
                with contextlib.closing(writer):
                    writer.write(encode(ControlRequest(change)) + b"\n")
                    return decode(await reader.readuntil(), ProxyStatus)
        except TimeoutError:
            raise EnvironmentProblem(f"the proxy of {service} did not respond within {_REPLY_TIMEOUT_S:g} s") from None
        except OSError, asyncio.IncompleteReadError:
            raise self._gone(service) from None

    def _gone(self, service: str) -> ProxyGone:
        last_line = ""
        with contextlib.suppress(OSError):
            last_line = self._log(service).read_text(encoding="utf-8", errors="replace").strip().rpartition("\n")[2]
        return ProxyGone(
            f"the proxy of {service} is not running{last_line and ': '}{last_line}", hint="deploy the environment again"
        )

    def _log(self, service: str) -> Path:
        return self._folder / f".proxy-{service}.log"
