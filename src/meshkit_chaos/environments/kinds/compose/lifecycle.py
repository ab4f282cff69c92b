"""Kill, stop, pause, resume and start a member's container, and wait until it is ready. Each is idempotent."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from meshkit_chaos.environments.draining import Ask
from meshkit_chaos.environments.kinds.compose.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.engine import GONE_OR_BUSY
from meshkit_chaos.environments.kinds.compose.logs import last_words
from meshkit_chaos.environments.secrets import Redactor
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration

_EVERY_S: Final = 0.05
_ASK_TIMEOUT: Final = Duration(10**9)
_COMMAND_TIMEOUT: Final = Duration(5 * 10**9)
_CLEAN_UP_S: Final = 2.0
"""The Engine calls a container ended only when it has taken its network down, which is not the member's time."""
_DIES_WITHIN_S: Final = 10.0


def timeout_of(check: Check) -> Duration:
    """For readiness and roles. A command is mostly ``docker exec``, which takes its time."""
    return _COMMAND_TIMEOUT if isinstance(check, CommandCheck) else _ASK_TIMEOUT


class ContainerLifecycle:
    """Every method raises EnvironmentProblem."""

    def __init__(self, containers: ProjectContainers, *, ask: Ask, redactor: Redactor) -> None:
        self._containers, self._engine = containers, containers.engine
        self._ask, self._redactor = ask, redactor

    async def kill(self, member: str) -> None:
        """The Engine takes this for the operator's will: no restart policy brings the container back."""
        if not await self._ended_by(member, lambda _: "SIGKILL", within_s=_DIES_WITHIN_S):
            raise EnvironmentProblem(f"{member} is still running {_DIES_WITHIN_S:g} s after it was killed")

    async def stop(self, member: str, within: Duration) -> None:
        """Not by ``docker stop``, which kills in the end."""
        if not await self._ended_by(member, _stop_signal, within_s=within.seconds + _CLEAN_UP_S):
            raise EnvironmentProblem(
                f"{member} did not exit within {within} of the stop signal",
                hint="increase `stop_within`; if the program does not handle the signal, set `init: true` in its Compose "
                "service",
            )

    async def _ended_by(self, member: str, signal: Callable[[Container], str], *, within_s: float) -> bool:
        container = await self._containers.find(member)
        if container is None or container.exit_status is not None:
            return True
        try:
            async with asyncio.timeout(within_s):
                await self._engine.call("POST", f"{container.path}/kill", allow=GONE_OR_BUSY, signal=signal(container))
                while (now := await self._containers.find(member)) and now.up and now.identity == container.identity:  # noqa: ASYNC110  # a restart policy may be quicker than the Engine's `wait`
                    await asyncio.sleep(_EVERY_S)
        except TimeoutError:
            return False
        return True

    async def pause(self, member: str) -> None:
        if (container := await self._containers.find(member)) is not None and container.up and not container.paused:
            await self._engine.call("POST", f"{container.path}/pause", allow=GONE_OR_BUSY)

    async def resume(self, member: str) -> None:
        if (container := await self._containers.find(member)) is not None and container.paused:
            await self._engine.call("POST", f"{container.path}/unpause", allow=GONE_OR_BUSY)

    async def start(self, member: str) -> None:
        if not (container := await self._containers.needed(member)).up:
            await self._engine.call("POST", f"{container.path}/start")

    async def reattach_sidecars(self, member: str) -> None:
        """Containers that share a member's network stay in its old namespace, cut off from all, until they start anew."""
        owner = await self._containers.needed(member)
        for listed in (await self._containers.listed()).values():
            if listed.up and not listed.paused and listed.shared_network in owner.network_references:
                sidecar = await self._containers.by_id(listed.id)
                if sidecar is not None and sidecar.started < owner.started:
                    await self._engine.call("POST", f"{sidecar.path}/restart", t=1)

    async def until_ready(self, name: str, check: Check | None, within: Duration, *, may_end: bool = False) -> None:
        """Until the check holds; without one, until it is healthy. ``may_end``: or has done its work and ended with 0."""
        container, last = await self._containers.needed(name), CheckResult(False, "it has not been checked yet")
        try:
            async with asyncio.timeout(within.seconds):
                while (status := container.exit_status) is None:
                    if (last := await self._readiness(name, container, check)).ok:
                        return
                    await asyncio.sleep(_EVERY_S)
                    container = await self._containers.needed(name)
        except TimeoutError:
            said = f"{name} was not ready within {within}: {last.detail}"
        except asyncio.CancelledError as error:
            error.add_note(f"{name} was not ready: {last.detail}")
            raise
        else:
            if may_end and status == 0:
                return
            said = f"{name} exited with code {status} before it was ready"
        raise EnvironmentProblem(said, hint=await last_words(self._engine, container, self._redactor))

    async def _readiness(self, name: str, container: Container, check: Check | None) -> CheckResult:
        if not container.up:
            return CheckResult(False, "it keeps being restarted")
        if check is not None:
            return await self._ask(name, check, timeout_of(check))
        return CheckResult(container.health == "healthy", f"its health check reports {container.health}")


def _stop_signal(container: Container) -> str:
    return container.facts["Config"].get("StopSignal") or "SIGTERM"
