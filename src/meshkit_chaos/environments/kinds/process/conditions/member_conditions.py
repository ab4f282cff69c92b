"""Impose, measure and lift conditions on members, recording each on disk first so that any process can lift it.

Each layer is a small file in the environment's data directory, so the watchdog or ``recover`` can find it without the runner.
The file is deleted only after the layer is lifted, so an interrupted lift is repeated.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

import msgspec
from msgspec import structs

from meshkit_chaos.durable_files import write_durably
from meshkit_chaos.environments.actions.interface import LocalMemberAccess
from meshkit_chaos.environments.actions.member_actions import ACTION_HANDLERS, MemberActions
from meshkit_chaos.environments.kinds.process.certificates import with_certificates
from meshkit_chaos.environments.kinds.process.conditions.handler_interface import MemberContext
from meshkit_chaos.environments.kinds.process.conditions.handler_registry import CONDITION_HANDLERS
from meshkit_chaos.environments.marked_processes import MarkedProcess
from meshkit_chaos.environments.state_directory import MemberSpec
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import ConditionName, Impose, Lift, ProcessHit, Reading, condition_name
from meshkit_chaos.json_codec import decode, encode
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.process.condition_requirements import available_conditions, required_setting

_FOLDER: Final = ".conditions"
_LAYERS: Final = "layers"
_MAX_APPLY_PASSES: Final = 5
_POLL_INTERVAL_S: Final = 0.005
"""A process does not have its marker immediately after it starts."""
_THROTTLES: Final[tuple[ConditionName, ...]] = ("limit-io", "limit-cpu")
SIGNAL_GRACE_S: Final = 0.05
UNRECORDED_LAYER: Final = "a condition that no run applied"
"""The layer name reported for a condition that is in force but has no record."""
ListProcesses = Callable[[], Mapping[str, tuple[MarkedProcess, ...]]]


class MemberConditions:
    """The conditions and actions imposed on the local members whose data directory is ``data``.

    ``running`` returns the current processes of each member.
    """

    def __init__(
        self, data: Path, marker: str, description: EnvironmentDescription, running: ListProcesses, *, access: LocalMemberAccess
    ) -> None:
        self._folder = data / _FOLDER
        self._marker, self._description, self._running = marker, description, running
        self._access = access
        self._actions = MemberActions(data, description, running, access)
        self._changing: set[tuple[str, ConditionName]] = set()

    def prepare_spec(self, spec: MemberSpec) -> MemberSpec:
        """Return the member spec with its certificates, and the variables that the environment's conditions need at launch.

        The result contains a private key, so it must never be saved.
        """
        names = [name for name in available_conditions(self._description) if name in CONDITION_HANDLERS and spec.is_mesh_member]
        contexts = ((CONDITION_HANDLERS[name], self._held(spec, name, ())) for name in names)
        extra = {name: value for handler, member in contexts for name, value in handler.variables(member).items()}
        return with_certificates(structs.replace(spec, env={**spec.env, **extra}), self._description, self._folder.parent)

    async def change(self, call: Impose | Lift, spec: MemberSpec) -> None:
        """Impose or lift one layer on a member, and return once that is complete."""
        name = condition_name(call.condition) if isinstance(call, Impose) else call.condition
        if isinstance(call, Impose) and name not in available_conditions(self._description):
            message = f"environment {self._description.name} does not support {name}"
            raise EnvironmentProblem(message, hint=f"add {required_setting(name)} to the environment file")
        if name in ACTION_HANDLERS:
            async with self.lift_throttles_if_slow(spec, after_s=_signal_grace_s(call, self._description)):
                await self._actions.change(call, spec)
            return
        self._changing.add((spec.name, name))
        try:
            main = self._running().get(spec.name, ())[:1]
            await self._change_layer(call, spec, name)
            if [process.identity for process in main] != [
                process.identity for process in self._running().get(spec.name, ())[:1]
            ]:
                await self.reapply_after_start(spec, ready=True)  # the handler restarted the member
        finally:
            self._changing.discard((spec.name, name))

    async def _change_layer(self, call: Impose | Lift, spec: MemberSpec, name: ConditionName) -> None:
        """Record a layer and then apply it, or lift a layer and then delete its record."""
        file = self._state_dir(spec, name) / _LAYERS / hashlib.sha256(call.layer.encode()).hexdigest()[:32]
        if isinstance(call, Impose):
            self._save_layer(file, call)
            await self._apply(name, spec)
        elif file.exists():
            await self._apply(name, spec, without=call.layer)
            file.unlink(missing_ok=True)

    async def reapply_after_start(self, spec: MemberSpec, *, ready: bool) -> None:
        """Reapply a member's conditions after it is launched. Called at once, and again when it is ready.

        Servers set their own limits while they start. A handler that is itself restarting the member is skipped.
        """
        for name in self._used_conditions(spec.name):
            if (spec.name, name) not in self._changing and _load_layers(self._state_dir(spec, name)):
                await self._apply(name, spec, starting=not ready)

    @contextlib.asynccontextmanager
    async def lift_throttles_if_slow(self, spec: MemberSpec, *, after_s: float | None) -> AsyncIterator[None]:
        """Lift the member's throttles for the rest of the ``with`` block if it takes longer than ``after_s``.

        A process that waits for a throttled disk reacts to no signal, not even SIGKILL.
        """
        throttles = [name for name in _THROTTLES if after_s is not None and _load_layers(self._state_dir(spec, name))]
        lifted: list[ConditionName] = []

        async def lift() -> None:
            await asyncio.sleep(after_s or 0)
            for name in throttles:
                lifted.append(name)
                await CONDITION_HANDLERS[name].apply(self._held(spec, name), ())

        lifting = asyncio.create_task(lift())
        try:
            yield
        finally:
            lifting.cancel()
            await asyncio.gather(lifting, return_exceptions=True)
            for name in lifted:
                await self._apply(name, spec)

    async def lift_throttles(self, specs: Iterable[MemberSpec]) -> None:
        """Lift CPU and I/O throttles before teardown, so that members can exit in time.

        Errors are ignored, because ``clean_up`` reports any leftover cgroup.
        """
        for spec in specs:
            for name in set(_THROTTLES) & set(self._used_conditions(spec.name)):
                with contextlib.suppress(EnvironmentProblem, OSError):
                    await CONDITION_HANDLERS[name].apply(self._held(spec, name), ())

    async def seen(self, spec: MemberSpec, running: tuple[MarkedProcess, ...]) -> dict[str, Reading]:
        """Return measurements of what is in force on a member, by layer, including conditions that have no record.

        The caller passes the member's processes as ``running``, because scanning for them would delay other scheduled work.
        """
        readings = await self._actions.seen(spec, frozen=bool(running) and running[0].stopped)
        for name in self._used_conditions(spec.name):
            member = self._held(spec, name, running)
            layers = [call.layer for call in _load_layers(member.notes)]
            figures = await CONDITION_HANDLERS[name].measure(member)
            if figures is None and layers and not member.processes:
                figures = {}  # it applies to the next process that starts
            if figures is not None:
                layers = layers or [f"{UNRECORDED_LAYER} ({name})"]
                readings |= {layer: Reading.of(name, figures) for layer in layers}
        return dict(sorted(readings.items()))

    def end(self, specs: Mapping[str, MemberSpec]) -> tuple[str, ...]:
        """Remove the conditions' resources outside the data directory, and return a description of each leftover."""
        leftovers: list[str] = []
        for spec in specs.values():
            for name in self._used_conditions(spec.name):
                leftovers += CONDITION_HANDLERS[name].end(self._held(spec, name))
        return tuple(leftovers)

    async def _apply(
        self, name: ConditionName, spec: MemberSpec, *, without: str | None = None, starting: bool = False
    ) -> None:
        """Apply a member's recorded conditions of one kind, except the layer ``without``.

        This repeats while new processes appear, because a child may have been forked before its parent was limited.
        """
        known: frozenset[str] = frozenset()
        for _ in range(_MAX_APPLY_PASSES):
            member = replace(self._held(spec, name), starting=starting)
            found = frozenset(process.identity for process in member.processes)
            if known and found <= known:
                return
            conditions = [call.condition for call in _load_layers(member.notes) if call.layer != without]
            await CONDITION_HANDLERS[name].apply(member, conditions)
            known |= found
            await asyncio.sleep(0 if found else _POLL_INTERVAL_S)

    def _used_conditions(self, member: str) -> tuple[ConditionName, ...]:
        """Return the kinds of condition that have a state directory for this member, whether or not they are active."""
        folder = self._folder / member
        return tuple(name for name in CONDITION_HANDLERS if (folder / name).exists()) if folder.exists() else ()

    def _held(self, spec: MemberSpec, name: ConditionName, processes: tuple[MarkedProcess, ...] | None = None) -> MemberContext:
        """Build the context for a condition handler. The member's processes are looked up unless they are given."""
        return MemberContext(
            spec=spec,
            marker=self._marker,
            notes=self._state_dir(spec, name),
            processes=self._running().get(spec.name, ()) if processes is None else processes,
            description=self._description,
            access=self._access,
        )

    def _state_dir(self, spec: MemberSpec, name: ConditionName) -> Path:
        """Return the state directory for one kind of condition on one member."""
        return self._folder / spec.name / name

    @staticmethod
    def _save_layer(file: Path, call: Impose) -> None:
        """Record a layer durably, before it is applied. Raises EnvironmentProblem."""
        try:
            file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            write_durably(file, encode(call))
        except OSError as error:
            message = f"cannot save the rollback information for {call.member}: {error.strerror}"
            raise EnvironmentProblem(message, hint="free some disk space in the temporary directory") from error


def _signal_grace_s(call: Impose | Lift, description: EnvironmentDescription) -> float | None:
    """Return how many seconds a throttled process may take to react to the call's signal, or None if it sends none."""
    if not isinstance(call, Impose) or not isinstance(call.condition, ProcessHit):
        return None
    return description.stop_within.seconds / 2 if call.condition.act == "stop" else SIGNAL_GRACE_S


def _load_layers(state_dir: Path) -> list[Impose]:
    """Return the recorded layers, oldest first. An incomplete record is skipped, because it was never applied."""
    found = []
    folder = state_dir / _LAYERS
    for file in sorted(folder.iterdir(), key=lambda file: file.stat().st_mtime_ns) if folder.exists() else ():
        try:
            found.append(decode(file.read_bytes(), Impose))
        except (OSError, msgspec.MsgspecError, ValueError):
            continue
    return found
