"""Starts and controls the proxies of an environment, and turns their counters into the evidence for their faults."""

import asyncio
import contextlib
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from msgspec import UNSET

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.helper_timeouts import helper_timeout
from meshkit_chaos.environments.commands.processes import MARKER_VARIABLE, MEMBER_VARIABLE
from meshkit_chaos.environments.network.isolated.client import LaunchPrefix
from meshkit_chaos.environments.network.own_traffic import OWN_TRAFFIC
from meshkit_chaos.environments.protocol import RequestFilters
from meshkit_chaos.environments.proxy.bypass import DirectSockets, TcpSocket
from meshkit_chaos.environments.proxy.control import ControlRequest, ProxyLaunch, ProxyStatus, control_socket_path
from meshkit_chaos.faults import Impose, LeverCall, Lift, Reading, lever_name
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import decode, encode
from meshkit_chaos.verdict.journal.events import RequestsCounted, SelectedRequests

_START_TIMEOUT_S: Final = 15.0
_REPLY_TIMEOUT_S: Final = 10.0
_POLL_INTERVAL_S: Final = 0.02
_NO_PREFIX: Final = LaunchPrefix()
_STATUS: Final = ControlRequest(None)


class ProxyGone(EnvironmentProblem):
    """A proxy's process is not running."""


def is_proxy_call(call: LeverCall) -> bool:
    return (call.condition if isinstance(call, Lift) else lever_name(call)) == "proxy-fault"


@dataclass(slots=True, kw_only=True)
class _Escapes:
    """The traffic that a fault has missed: that of the ``bypassing`` callers, and connections that were not HTTP."""

    ended_before: set[TcpSocket]
    not_http_before: int
    bypassing: set[str] = field(default_factory=set)


class Proxies:
    """The proxies of one environment, whose control sockets are in ``folder``. Every method raises EnvironmentProblem.

    ``find_direct`` returns the sockets that bypass the proxy of a service. ``name_caller`` takes a service and the host of a
    direct connection that its proxy has reported, and returns the caller's name, or "" if that caller may connect directly.
    """

    def __init__(
        self,
        description: EnvironmentDescription,
        folder: Path,
        find_direct: Callable[[str], Awaitable[DirectSockets]],
        name_caller: Callable[[str, str], str] = lambda _service, _host: "",
    ) -> None:
        self._settings, self._folder = description.all_proxies, folder
        self._find_direct, self._name_caller = find_direct, name_caller
        self._escapes: dict[str, dict[str, _Escapes]] = {service: {} for service in self._settings}
        """By service and fault."""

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
        escapes, request = self._escapes[call.member], ControlRequest(call)
        if isinstance(call, Lift):
            escapes.pop(call.layer, None)
            with contextlib.suppress(ProxyGone):
                await self._request(call.member, request)
            return
        if call.layer in escapes:  # a step of a ramp
            await self._request(call.member, request)
            return
        ended = {found for _, found in await self._find_direct(call.member) if found.has_ended}
        escapes[call.layer] = _Escapes(ended_before=ended, not_http_before=(await self._request(call.member, request)).not_http)

    @contextlib.asynccontextmanager
    async def closed_for_kill(self, members: Iterable[str]) -> AsyncIterator[None]:
        """Close the ports of the members' proxies before they are killed, so that no caller is accepted and then reset."""

        async def notify(*, is_ending: bool) -> None:
            for service in services:
                with contextlib.suppress(EnvironmentProblem):  # the kill may be part of a rollback
                    await self._request(service, ControlRequest(None, service_is_ending=is_ending))

        services = [member for member in members if member in self._settings]
        await notify(is_ending=True)
        try:
            yield
        finally:
            await notify(is_ending=False)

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
        escapes, escape = self._escapes[service].get(layer) or _Escapes(ended_before=set(), not_http_before=0), ""
        owners = {caller for caller, found in direct if found not in escapes.ended_before}
        if callers := ", ".join(sorted(owners or escapes.bypassing)):
            escape = (
                f"{callers} connected to {service} directly; use ${{proxy.{service}.host}} and ${{proxy.{service}.port}}, or "
                "list the caller under the proxy's `direct` key"
            )
        elif status.not_http > escapes.not_http_before or (status.not_http and not status.requests):
            escape = f"the proxy got traffic that is not {self._settings[service].protocol}; check its `protocol`"
        counts = status.faults[layer]
        figures: Mapping[Figure, float] = {
            Figure.REQUESTS_SEEN: counts.seen,
            Figure.REQUESTS_AFFECTED: counts.affected,
            Figure.REQUESTS_HELD: counts.held,
        }
        return Reading.of("proxy-fault", figures, unmeasured=escape)

    async def count_requests(self, filters: RequestFilters | None = None) -> list[RequestsCounted]:
        counts = []
        for service in self._settings:
            selections = (filters or {}).get(service, ())
            status = await self._request(service, ControlRequest(None, count=selections))
            # A proxy of a persistent environment can be older than this program, and then counts no selections.
            selected = tuple(map(SelectedRequests, selections, status.selected, strict=False)) or UNSET
            counts.append(
                RequestsCounted(
                    service=service, at=status.at, requests=status.requests, closed_ns=status.closed_ns, selected=selected
                )
            )
        return counts

    async def _request(self, service: str, request: ControlRequest = _STATUS) -> ProxyStatus:
        status = await self._exchange(service, request)
        for direct in status.direct:
            is_own = OWN_TRAFFIC.may_include(direct.ports, closed_after=direct.after, closed_before=direct.before)
            if not is_own and (caller := self._name_caller(service, direct.host)):
                for escapes in self._escapes[service].values():
                    escapes.bypassing.add(caller)
        return status

    async def _exchange(self, service: str, request: ControlRequest) -> ProxyStatus:
        try:
            async with asyncio.timeout(_REPLY_TIMEOUT_S):
                with control_socket_path(self._folder, service) as path:
                    reader, writer = await asyncio.open_unix_connection(path)
                with contextlib.closing(writer):
                    writer.write(encode(request) + b"\n")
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
