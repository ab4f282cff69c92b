"""Idempotent actions that kill, stop, pause, resume and start containers, with their services' hooks."""

import asyncio
import contextlib
import re
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem, ExitedAtStartUp, FailedStart
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.kinds.compose.engine.client import GONE_OR_BUSY
from meshkit_chaos.environments.kinds.compose.engine.containers import (
    HOOKS_LABEL,
    SERVICE_LABEL,
    Container,
    ProjectContainers,
    find_detached_sidecars,
)
from meshkit_chaos.environments.kinds.compose.engine.logs import fetch_engine_time, fetch_log_tail
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel
from meshkit_chaos.environments.kinds.compose.project.runner import ComposeProject
from meshkit_chaos.environments.kinds.compose.undo_records import UndoRecords
from meshkit_chaos.environments.members.membership import RunCheck
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration

# Runs a service's ``pre_stop`` and ``post_start`` hooks, as ``compose stop`` and ``compose start`` do.
#
# The Engine does not know these hooks, so they are read from the Compose files. A running project's labels name its files.

_LABEL_PREFIX: Final = "com.docker.compose.project."


class LifecycleHooks:
    """The hooks of a project's services. Every method raises EnvironmentProblem."""

    def __init__(self, containers: ProjectContainers, project: ComposeProject, folder: Path) -> None:
        self._containers, self._project = containers, project
        self._starts = UndoRecords(folder / "post-start", str)
        self._services: dict[str, ComposeModel] = {}

    async def before_stop(self, name: str, container: Container) -> None:
        if container.up and not container.paused:
            await self._run(name, container, "pre_stop")

    async def before_start(self, name: str, container: Container) -> None:
        """Record that hooks will be due, so that a rollback runs them if this process dies after the start."""
        with contextlib.suppress(EnvironmentProblem):  # nothing may prevent the start
            if (await self.service_of(container)).get("post_start"):
                self._starts.write(name, container.identity)

    async def after_start(self, name: str) -> None:
        if (earlier := self._starts.all().get(name)) is not None:
            if (container := await self._containers.require(name)).identity != earlier:
                await self._run(name, container, "post_start")
            self._starts.delete(name)

    async def service_of(self, container: Container) -> ComposeModel:
        """Return a container's service, or an empty one if its files are not on this machine or have no hooks."""
        files, name = container.labels.get(f"{_LABEL_PREFIX}config_files", ""), container.labels[SERVICE_LABEL]
        if files not in self._services:
            own = HOOKS_LABEL in container.labels
            if own and container.labels[HOOKS_LABEL] == "":
                return {}
            model = (await self._project.load_models())[0] if own else await self._read_project(container, files.split(","))
            self._services[files] = model.get("services", {})
        return dict(self._services[files].get(container.labels.get(HOOKS_LABEL, name), {}))

    async def _read_project(self, container: Container, files: list[str]) -> ComposeModel:
        try:
            text = "".join(Path(file).read_text("utf-8", "replace") for file in files)  # noqa: ASYNC240  # small files
        except OSError:
            return {}
        has_hooks = re.search(r"\b(pre_stop|post_start)\W?:", text)
        if not has_hooks and not re.search(r"\b(extends|include)\W?:", text):
            return {}
        options = (
            f"--project-name={self._containers.project}",
            f"--project-directory={container.labels.get(f'{_LABEL_PREFIX}working_dir', '')}",
            "--profile=*",
            *(f"--file={file}" for file in files),
            *(f"--env-file={file}" for file in container.labels.get(f"{_LABEL_PREFIX}environment_file", "").split(",") if file),
        )
        try:
            return await self._project.read_config(options)
        except EnvironmentProblem as error:
            if not has_hooks:
                return {}
            message = f"the hooks in {', '.join(files)} cannot be read: {error.message}"
            raise EnvironmentProblem(message, hint="export the variables with which the project was started") from error

    async def _run(self, name: str, container: Container, kind: Literal["pre_stop", "post_start"]) -> None:
        for hook in (await self.service_of(container)).get(kind) or ():
            variables = (f"{key}={text}" for key, text in (hook.get("environment") or {}).items() if text is not None)
            command = {
                "Cmd": [word.replace("$$", "$") for word in hook["command"]],
                "Env": [variable.replace("$$", "$") for variable in variables],
                "User": hook.get("user", ""),
                "Privileged": hook.get("privileged", False),
                "WorkingDir": hook.get("working_dir", ""),
            }
            if code := await self._containers.engine.execute(container.id, command, bytearray()):
                raise EnvironmentProblem(
                    f"a {kind} hook of {name} exited with code {code}", hint="run it with `docker exec` to see why"
                )


_CRASH_LOOP_RESTARTS: Final = 3
_POLL_INTERVAL_S: Final = 0.05
_REQUEST_TIMEOUT: Final = Duration(10**9)
_COMMAND_TIMEOUT: Final = Duration(5 * 10**9)
_NETWORK_CLEANUP_S: Final = 2.0
"""Added to the stop timeout, because the Engine reports an exit only after it has removed the container's network."""
_KILL_TIMEOUT_S: Final = 10.0


def timeout_for_check(check: Check) -> Duration:
    """Return the timeout for a readiness or role check. Commands get longer, because ``docker exec`` is slow."""
    return _COMMAND_TIMEOUT if isinstance(check, CommandCheck) else _REQUEST_TIMEOUT


class _StopSignal(Struct, frozen=True):
    """A stop signal that was sent to one start of a container, and the end of its grace period in wall-clock nanoseconds."""

    identity: str
    until: int


class ContainerLifecycle:
    """Kills, stops, pauses, resumes and starts containers. Every method raises EnvironmentProblem."""

    def __init__(
        self, containers: ProjectContainers, hooks: LifecycleHooks, folder: Path, *, run_check: RunCheck, redactor: Redactor
    ) -> None:
        self._hooks = hooks
        self._signals = UndoRecords(folder / "stop-signals", _StopSignal)
        self._containers, self._engine = containers, containers.engine
        self._run_check, self._redactor = run_check, redactor

    async def kill(self, member: str) -> None:
        """Kill a member's container. The Docker Engine treats this as a manual stop, so no restart policy applies."""
        if not await self._signal_and_wait(member, lambda _: "SIGKILL", within_s=_KILL_TIMEOUT_S):
            raise EnvironmentProblem(f"{member} is still running {_KILL_TIMEOUT_S:g} s after it was killed")

    async def stop(self, member: str, within: Duration | None) -> None:
        """Send a member's container its stop signal, and raise if it does not exit ``within`` the limit or its grace period.

        This avoids ``docker stop``, which eventually kills the container.
        """
        if (container := await self._containers.find(member)) is None or container.exit_status is not None:
            return
        await self._hooks.before_stop(member, container)
        key, within = ("stop_grace_period", container.stop_timeout) if within is None else ("stop_within", within)
        until = SystemClock().wall_ns() + max(within, container.stop_timeout).ns
        self._signals.write(member, _StopSignal(container.identity, until))
        if not await self._signal_and_wait(member, _stop_signal, within_s=within.seconds + _NETWORK_CLEANUP_S):
            raise EnvironmentProblem(
                f"{member} did not exit within {within} of the stop signal",
                hint=f"increase `{key}`; if the program does not handle the signal, set `init: true` in its Compose service",
            )
        self._signals.delete(member)

    async def stop_or_kill(self, member: str) -> None:
        """Stop a container as ``docker stop`` does."""
        with contextlib.suppress(EnvironmentProblem):  # a container that does not exit is killed below
            await self.stop(member, None)
        await self.finish_stopping(member)

    def is_stopping(self, member: str, container: Container) -> bool:
        """Return whether a container got its stop signal and still runs. Docker has then disabled its restart policy."""
        sent = self._signals.all().get(member)
        return sent is not None and container.up and sent.identity == container.identity

    async def was_stopped_since(self, member: str, since: int, *, last_fault: int) -> bool:
        """Return whether a container exited or was created after a monotonic time, and not because of our stop signal."""
        # The container is read last, so that it has no time to stop before the caller acts.
        offset_s = float(await fetch_engine_time(self._engine)) - SystemClock().monotonic_ns() / 1e9
        container, sent = await self._containers.find(member), self._signals.all().get(member)
        if container is None or container.exit_status is None or (sent is not None and sent.identity == container.identity):
            return False
        if container.restarts and container.started_at.timestamp() > last_fault / 1e9 + offset_s:
            return True  # Docker records no time when a container is stopped between two restarts of a crash loop
        times = (container.facts["Created"], container.facts["State"]["FinishedAt"])
        return max(map(datetime.fromisoformat, times)).timestamp() > since / 1e9 + offset_s

    async def finish_stopping(self, member: str) -> None:
        """Wait until a container that got its stop signal has exited. As Docker does, kill it after its grace period."""
        if (sent := self._signals.all().get(member)) is None:
            return
        try:
            while self.is_stopping(member, await self._containers.require(member)):
                await (self.kill(member) if SystemClock().wall_ns() >= sent.until else asyncio.sleep(_POLL_INTERVAL_S))
        except asyncio.CancelledError as error:
            error.add_note(f"{member} is still shutting down, and can only be started after that")
            raise
        self._signals.delete(member)

    async def _signal_and_wait(self, member: str, signal: Callable[[Container], str], *, within_s: float) -> bool:
        """Send a signal to a member's container, and return whether the container exited in time."""
        container = await self._containers.find(member)
        if container is None or container.exit_status is not None:
            return True
        try:
            async with asyncio.timeout(within_s):
                await self._engine.request("POST", f"{container.path}/kill", allow=GONE_OR_BUSY, signal=signal(container))
                while (  # noqa: ASYNC110  # the state is polled
                    (current := await self._containers.find(member)) and current.up and current.identity == container.identity
                ):  # a restart policy may be faster than the Engine's `wait`
                    await asyncio.sleep(_POLL_INTERVAL_S)
        except TimeoutError:
            return False
        self._containers.forget_listing()
        return True

    async def pause(self, member: str, announce: Callable[[str, str], None]) -> None:
        if (container := await self._containers.find(member)) is not None and container.up and not container.paused:
            announce(member, "pause")
            await self._engine.request("POST", f"{container.path}/pause", allow=GONE_OR_BUSY)

    async def resume(self, member: str, announce: Callable[[str, str], None]) -> None:
        if (container := await self._containers.find(member)) is not None and container.paused:
            announce(member, "unpause")
            await self._engine.request("POST", f"{container.path}/unpause", allow=GONE_OR_BUSY)

    async def start(self, member: str) -> None:
        if not (container := await self._containers.require(member)).up:
            await self._hooks.before_start(member, container)
            await self._engine.request("POST", f"{container.path}/start")

    async def find_detached_sidecars(self, member: str) -> dict[str, Container]:
        """Return the containers that lost a namespace of this member, except those that may have a fault of their own."""
        found = await self._containers.all()
        detached = {name: found[name] for name in (find_detached_sidecars(found[member], found) if member in found else ())}
        return {
            name: one for name, one in detached.items() if not one.paused and (one.up or name not in self._containers.members)
        }

    async def restart(self, name: str, container: Container, *, gracefully: bool) -> None:
        """Restart a container. The Engine completes this even if the caller dies."""
        grace_s = round(container.stop_timeout.seconds) if gracefully or container.facts["Config"].get("StopTimeout") else 1
        with contextlib.suppress(EnvironmentProblem):  # the hook may need the network that the container has lost
            await self._hooks.before_stop(name, container)
        await self._hooks.before_start(name, container)
        async with self._engine.stream("POST", f"{container.path}/restart", t=grace_s):
            pass
        await self._hooks.after_start(name)

    async def wait_until_ready(self, name: str, check: Check | None, within: Duration, *, may_exit: bool = False) -> None:
        """Wait until the check passes or, without a check, until the container is healthy.

        With ``may_exit``, a container that exits with code 0 also counts as ready. If the wait is cancelled after repeated
        exits, the cancellation has a FailedStart as its cause.
        """
        container, last = await self._containers.require(name), CheckResult(False, "it has not been checked yet")
        restarts, crash_loop = container.restarts, None
        try:
            async with asyncio.timeout(within.seconds):
                while (status := container.exit_status) is None:
                    if (last := await self._check_readiness(name, container, check)).ok:
                        return
                    await asyncio.sleep(_POLL_INTERVAL_S)
                    container = await self._containers.require(name)
                    if crash_loop is None and container.restarts >= restarts + _CRASH_LOOP_RESTARTS:
                        message = f"{name} kept exiting before it was ready"
                        crash_loop = FailedStart(message, hint=await self.last_output(name), member=name)
        except TimeoutError:
            if crash_loop is not None:
                raise crash_loop from None
            message = f"{name} was not ready within {within}{'' if check else ' (`compose.within`)'}: {last.detail}"
        except asyncio.CancelledError as error:
            error.add_note(f"{name} was not ready: {last.detail}")
            raise error from crash_loop
        else:
            if may_exit and status == 0:
                return
            message = f"{name} exited with code {status} before it was ready"
            raise ExitedAtStartUp(message, hint=await fetch_log_tail(self._engine, container, self._redactor), member=name)
        raise FailedStart(message, hint=await fetch_log_tail(self._engine, container, self._redactor), member=name)

    async def last_output(self, name: str) -> str:
        """Return the end of a container's log, or an empty string if it cannot be read."""
        with contextlib.suppress(EnvironmentProblem):
            return await fetch_log_tail(self._engine, await self._containers.require(name), self._redactor)
        return ""

    async def _check_readiness(self, name: str, container: Container, check: Check | None) -> CheckResult:
        if not container.up:
            return CheckResult(False, "it keeps being restarted")
        if check is not None:
            return await self._run_check(name, check, timeout_for_check(check))
        advice = "; if its `interval` is long, add a `ready` check to the environment" if container.health == "starting" else ""
        return CheckResult(container.health == "healthy", f"its health check reports {container.health}{advice}")


def _stop_signal(container: Container) -> str:
    return container.facts["Config"].get("StopSignal") or "SIGTERM"
