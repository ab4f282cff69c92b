"""Impose, measure and lift conditions, such as resource limits, on members that are local processes.

Each fault injection (layer) is first recorded as a small file in the environment's data directory, so the watchdog or
``recover`` can find and lift it without the runner. The file is deleted only after the layer is lifted, so an interrupted lift
is repeated.
"""

import asyncio
import contextlib
import hashlib
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

import msgspec
from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.files import write_durably
from meshkit_chaos.environments.actions.dispatch import ACTION_HANDLERS, MemberActions
from meshkit_chaos.environments.actions.handler import LocalMemberAccess
from meshkit_chaos.environments.commands.processes import MarkedProcess
from meshkit_chaos.environments.kinds.process.certificates import with_certificates
from meshkit_chaos.environments.kinds.process.impairments.certificates import check_served_certificate
from meshkit_chaos.environments.kinds.process.impairments.handler import MemberContext
from meshkit_chaos.environments.kinds.process.impairments.registry import CONDITION_HANDLERS
from meshkit_chaos.environments.kinds.process.impairments.stored_data import StoredDataFaults
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.faults import ConditionName, Impose, Lift, ProcessHit, Reading, condition_name
from meshkit_chaos.faults.conditions import DESTRUCTIVE_CONDITIONS
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.process.kind import available_conditions, required_setting
from meshkit_chaos.slo import CheckResult, Duration
from meshkit_chaos.slo.json_codec import decode, encode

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
    """The lasting faults (resource limits, clock shifts, certificates) and one-off actions applied to local members.

    They are recorded in the data directory ``data``, so that any process can revert them. ``running`` returns the current
    processes of each member.
    """

    def __init__(
        self, data: Path, marker: str, description: EnvironmentDescription, running: ListProcesses, *, access: LocalMemberAccess
    ) -> None:
        self._folder = data / _FOLDER
        self._marker, self._description, self._running = marker, description, running
        self._access = access
        self._actions = MemberActions(data, description, running, access)
        self.stored_data = StoredDataFaults(data / ".stored-data")
        self._changing: set[tuple[str, ConditionName]] = set()

    def prepare_spec(self, spec: MemberSpec) -> MemberSpec:
        """Return the member spec with its certificates, and the launch variables that faults such as clock shifts need.

        The result contains a private key, so it must never be saved.
        """
        names = [name for name in available_conditions(self._description) if name in CONDITION_HANDLERS and spec.is_mesh_member]
        contexts = ((CONDITION_HANDLERS[name], self._held(spec, name, ())) for name in names)
        extra = {name: value for handler, member in contexts for name, value in handler.variables(member).items()}
        return with_certificates(structs.replace(spec, env={**spec.env, **extra}), self._description, self._folder.parent)

    async def change(self, call: Impose | Lift, spec: MemberSpec) -> None:
        """Apply (``Impose``) or revert (``Lift``) one fault, such as a resource limit, on a member, and wait for it."""
        name = condition_name(call.condition) if isinstance(call, Impose) else call.condition
        if isinstance(call, Impose) and name not in available_conditions(self._description):
            message = f"environment {self._description.name} does not support {name}"
            raise EnvironmentProblem(message, hint=f"add {required_setting(name)} to the environment file")
        await self.stored_data.wait_until_idle(spec.name)
        if name in DESTRUCTIVE_CONDITIONS:
            if isinstance(call, Impose):
                await self._prepare_data_loss(spec)
            await self.stored_data.change(call, with_certificates(spec, self._description, self._folder.parent))
            return
        if name in ACTION_HANDLERS:
            async with self.lift_throttles_if_slow(spec, after_s=_signal_grace_s(call, self._description)):
                await self._actions.change(call, spec)
            return
        self._changing.add((spec.name, name))
        try:
            main = await self._main_identity(spec)
            await self._change_layer(call, spec, name)
            if main != await self._main_identity(spec):
                await self.reapply_after_start(spec, ready=True)  # the handler restarted the member
        finally:
            self._changing.discard((spec.name, name))

    async def _main_identity(self, spec: MemberSpec) -> str:
        return next((process.identity for process in (await asyncio.to_thread(self._running)).get(spec.name, ())), "")

    async def _prepare_data_loss(self, spec: MemberSpec) -> None:
        """Require that the member is down, and release its disk's throttle. The next start throttles the new device."""
        if spec.name in await asyncio.to_thread(self._running):
            raise EnvironmentProblem(f"the data of {spec.name} cannot be changed, because it is still running")
        if "limit-io" in self._used_conditions(spec.name):
            await CONDITION_HANDLERS["limit-io"].apply(self._held(spec, "limit-io"), ())

    async def _change_layer(self, call: Impose | Lift, spec: MemberSpec, name: ConditionName) -> None:
        """Record a lasting fault, such as a CPU limit, and then apply it, or revert the fault and then delete its record.

        ``name`` is the kind of fault.
        """
        file = self._state_dir(spec, name) / _LAYERS / hashlib.sha256(call.layer.encode()).hexdigest()[:32]
        if isinstance(call, Impose):
            self._save_layer(file, call)
            await self._apply(name, spec)
        elif file.exists():
            await self._apply(name, spec, without=call.layer)
            file.unlink(missing_ok=True)

    async def reapply_after_start(self, spec: MemberSpec, *, ready: bool) -> None:
        """Reapply a member's active faults, such as resource limits, after it is launched and again when it is ``ready``.

        Servers set their own limits while they start. A fault whose handler is itself restarting the member is skipped.
        """
        for name in self._used_conditions(spec.name):
            if (spec.name, name) not in self._changing and _load_layers(self._state_dir(spec, name)):
                await self._apply(name, spec, starting=not ready)

    @contextlib.asynccontextmanager
    async def lift_throttles_if_slow(self, spec: MemberSpec, *, after_s: float | None) -> AsyncIterator[None]:
        """Lift a member's CPU and I/O limits for the rest of the ``with`` block if it takes longer than ``after_s``.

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
        """Lift the members' CPU and I/O limits before teardown, so that they can exit in time.

        Errors are ignored, because ``end`` reports any leftover cgroup.
        """
        for spec in specs:
            for name in set(_THROTTLES) & set(self._used_conditions(spec.name)):
                with contextlib.suppress(EnvironmentProblem, OSError):
                    await CONDITION_HANDLERS[name].apply(self._held(spec, name), ())

    async def seen(self, spec: MemberSpec, running: tuple[MarkedProcess, ...]) -> dict[str, Reading]:
        """Measure the faults that are in force on a member, such as resource limits, and return the readings by fault id.

        This includes faults that have no record. The caller passes the member's processes as ``running``, because scanning for
        them would delay other scheduled work.
        """
        readings = await self._actions.seen(spec, frozen=bool(running) and running[0].stopped)
        await self.stored_data.wait_until_idle(spec.name)
        readings |= self.stored_data.seen(spec.name)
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

    async def check_certificate(self, spec: MemberSpec, within: Duration) -> CheckResult:
        """Check whether a member serves the certificate that is in its file."""
        return await check_served_certificate(self._held(spec, "replace-certificate", ()), within)

    def end(self, specs: Mapping[str, MemberSpec]) -> tuple[str, ...]:
        """Remove what faults created outside the data directory, such as cgroups, and describe anything that remains."""
        leftovers: list[str] = []
        for spec in specs.values():
            for name in self._used_conditions(spec.name):
                leftovers += CONDITION_HANDLERS[name].end(self._held(spec, name))
        return tuple(leftovers)

    async def _apply(
        self, name: ConditionName, spec: MemberSpec, *, without: str | None = None, starting: bool = False
    ) -> None:
        """Apply all of a member's recorded faults of the kind ``name``, such as ``limit-cpu``, to its processes.

        ``without`` is the id of a fault to leave out, because it is being reverted. This repeats while new processes appear,
        because a child may have been forked before its parent was limited.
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
        """Return the kinds of lasting fault, such as ``limit-cpu``, that have a state directory for this member.

        They need not be active any more.
        """
        folder = self._folder / member
        return tuple(name for name in CONDITION_HANDLERS if (folder / name).exists()) if folder.exists() else ()

    def _held(self, spec: MemberSpec, name: ConditionName, processes: tuple[MarkedProcess, ...] | None = None) -> MemberContext:
        """Build the member context for the handler of one kind of fault, such as ``limit-cpu``.

        The member's processes are looked up unless they are given.
        """
        return MemberContext(
            spec=spec,
            marker=self._marker,
            notes=self._state_dir(spec, name),
            processes=self._running().get(spec.name, ()) if processes is None else processes,
            description=self._description,
            access=self._access,
        )

    def _state_dir(self, spec: MemberSpec, name: ConditionName) -> Path:
        """Return the directory that holds the state of one kind of fault, such as ``limit-cpu``, on one member."""
        return self._folder / spec.name / name

    @staticmethod
    def _save_layer(file: Path, call: Impose) -> None:
        """Durably record a request to impose a fault, such as a resource limit, before it is applied.

        Raises EnvironmentProblem.
        """
        try:
            file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            write_durably(file, encode(call))
        except OSError as error:
            message = f"cannot save the rollback information for {call.member}: {error.strerror}"
            raise EnvironmentProblem(message, hint="free some disk space in the temporary directory") from error


def _signal_grace_s(call: Impose | Lift, description: EnvironmentDescription) -> float | None:
    """Return how many seconds a throttled process may take to react to the signal that a fault sends it.

    Returns None unless ``call`` kills, stops or pauses a child process.
    """
    if not isinstance(call, Impose) or not isinstance(call.condition, ProcessHit):
        return None
    return description.stop_within.seconds / 2 if call.condition.act == "stop" else SIGNAL_GRACE_S


def _load_layers(state_dir: Path) -> list[Impose]:
    """Load the recorded faults, such as resource limits, from a member's state directory, oldest first.

    An incomplete record is skipped, because its fault was never applied.
    """
    found = []
    folder = state_dir / _LAYERS
    for file in sorted(folder.iterdir(), key=lambda file: file.stat().st_mtime_ns) if folder.exists() else ():
        try:
            found.append(decode(file.read_bytes(), Impose))
        except OSError, msgspec.MsgspecError, ValueError:
            continue
    return found
