"""What members are under: written down before it is done, done, looked at, and taken back, by whoever comes.

Each layer is a small file in the environment's data folder, so a watchdog or ``recover`` knows it without the runner. It is
forgotten after it was lifted, never before: broken off between, it is lifted again.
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

from meshkit_chaos.environments.acts.act import NearHands
from meshkit_chaos.environments.acts.layers import ACTS, MemberActs
from meshkit_chaos.environments.kinds.process.certificates import with_certificates
from meshkit_chaos.environments.kinds.process.conditions.holder import Held
from meshkit_chaos.environments.kinds.process.conditions.table import HOLDERS
from meshkit_chaos.environments.processes import MarkedProcess
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import ConditionName, Impose, Lift, ProcessHit, Reading, condition_name
from meshkit_chaos.journal.durable import write_durably
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.process.offered import missing_key, offered
from meshkit_chaos.slo.codec import decode, encode

_FOLDER: Final = ".conditions"
_LAYERS: Final = "layers"
_LOOKS: Final = 5
_LOOK_EVERY_S: Final = 0.005
"""Just after its start a process does not bear its marker yet."""
_THROTTLES: Final[tuple[ConditionName, ...]] = ("limit-io", "limit-cpu")
SIGNAL_PATIENCE_S: Final = 0.05
NOBODY: Final = "a condition that no run applied"
"""The layer under which what is in force is seen when no file tells of it."""
Running = Callable[[], Mapping[str, tuple[MarkedProcess, ...]]]


class MemberConditions:
    """Of the members whose data lies in ``data``. ``running``: their processes now, by member."""

    def __init__(
        self, data: Path, marker: str, description: EnvironmentDescription, running: Running, *, hands: NearHands
    ) -> None:
        self._folder = data / _FOLDER
        self._marker, self._description, self._running = marker, description, running
        self._hands = hands
        self._acts = MemberActs(data, description, running, hands)
        self._changing: set[tuple[str, ConditionName]] = set()

    def equipped(self, spec: MemberSpec) -> MemberSpec:
        """The member with all that it needs from its first start on: its certificates, and what the document's offers need.

        Never to be written down: a private key is among its files.
        """
        names = [name for name in offered(self._description) if name in HOLDERS and spec.of_mesh]
        held = ((HOLDERS[name], self._held(spec, name, ())) for name in names)
        more = {name: value for holder, member in held for name, value in holder.variables(member).items()}
        return with_certificates(structs.replace(spec, env={**spec.env, **more}), self._description, self._folder.parent)

    async def change(self, call: Impose | Lift, spec: MemberSpec) -> None:
        """Impose a layer or lift it, and return once it is so."""
        name = condition_name(call.condition) if isinstance(call, Impose) else call.condition
        if isinstance(call, Impose) and name not in offered(self._description):
            said = f"environment {self._description.name} does not support {name}"
            raise EnvironmentProblem(said, hint=f"add {missing_key(name)} to the environment file")
        if name in ACTS:
            async with self.yielding(spec, after_s=_signal_patience(call, self._description)):
                await self._acts.change(call, spec)
            return
        self._changing.add((spec.name, name))
        try:
            main = self._running().get(spec.name, ())[:1]
            await self._change(call, spec, name)
            if [one.identity for one in main] != [one.identity for one in self._running().get(spec.name, ())[:1]]:
                await self.started(spec, ready=True)  # the holder has restarted the member
        finally:
            self._changing.discard((spec.name, name))

    async def _change(self, call: Impose | Lift, spec: MemberSpec, name: ConditionName) -> None:
        file = self._notes(spec, name) / _LAYERS / hashlib.sha256(call.layer.encode()).hexdigest()[:32]
        if isinstance(call, Impose):
            self._write(file, call)
            await self._apply(name, spec)
        elif file.exists():
            await self._apply(name, spec, without=call.layer)
            file.unlink(missing_ok=True)

    async def started(self, spec: MemberSpec, *, ready: bool) -> None:
        """Put a newly launched member under its conditions: at once, and again when it is ready.

        Servers set their own limits while they start. A holder that restarts the member goes on by itself.
        """
        for name in self._ever(spec.name):
            if (spec.name, name) not in self._changing and _layers(self._notes(spec, name)):
                await self._apply(name, spec, starting=not ready)

    @contextlib.asynccontextmanager
    async def yielding(self, spec: MemberSpec, *, after_s: float | None) -> AsyncIterator[None]:
        """Lift the member's throttles for the rest of the block if it takes longer than ``after_s``.

        A process that waits for a throttled disk obeys no signal, not even SIGKILL.
        """
        throttles = [name for name in _THROTTLES if after_s is not None and _layers(self._notes(spec, name))]
        lifted: list[ConditionName] = []

        async def lift() -> None:
            await asyncio.sleep(after_s or 0)
            for name in throttles:
                lifted.append(name)
                await HOLDERS[name].apply(self._held(spec, name), ())

        lifting = asyncio.create_task(lift())
        try:
            yield
        finally:
            lifting.cancel()
            await asyncio.gather(lifting, return_exceptions=True)
            for name in lifted:
                await self._apply(name, spec)

    async def lift_throttles(self, specs: Iterable[MemberSpec]) -> None:
        """Before a teardown, so that members can end in time. A cgroup that is left is reported by ``end``."""
        for spec in specs:
            for name in set(_THROTTLES) & set(self._ever(spec.name)):
                with contextlib.suppress(EnvironmentProblem, OSError):
                    await HOLDERS[name].apply(self._held(spec, name), ())

    async def seen(self, spec: MemberSpec, running: tuple[MarkedProcess, ...]) -> dict[str, Reading]:
        """By layer, what is truly in force now. What holds although no layer is left is told as well.

        ``running``: its processes. To search them takes long enough to hold up what is due meanwhile.
        """
        found = await self._acts.seen(spec, frozen=bool(running) and running[0].stopped)
        for name in self._ever(spec.name):
            member = self._held(spec, name, running)
            layers = [call.layer for call in _layers(member.notes)]
            figures = await HOLDERS[name].look(member)
            if figures is None and layers and not member.processes:
                figures = {}  # whatever is started next is under it
            if figures is not None:
                layers = layers or [f"{NOBODY} ({name})"]
                found |= {layer: Reading.of(name, figures) for layer in layers}
        return dict(sorted(found.items()))

    def end(self, specs: Mapping[str, MemberSpec]) -> tuple[str, ...]:
        """Remove what lies outside the data folder; what is left, in words."""
        left: list[str] = []
        for spec in specs.values():
            for name in self._ever(spec.name):
                left += HOLDERS[name].end(self._held(spec, name))
        return tuple(left)

    async def _apply(
        self, name: ConditionName, spec: MemberSpec, *, without: str | None = None, starting: bool = False
    ) -> None:
        """Again for what was started while it was done: a process may have come before its parent was held."""
        known: frozenset[str] = frozenset()
        for _ in range(_LOOKS):
            member = replace(self._held(spec, name), starting=starting)
            found = frozenset(process.identity for process in member.processes)
            if known and found <= known:
                return
            conditions = [call.condition for call in _layers(member.notes) if call.layer != without]
            await HOLDERS[name].apply(member, conditions)
            known |= found
            await asyncio.sleep(0 if found else _LOOK_EVERY_S)

    def _ever(self, member: str) -> tuple[ConditionName, ...]:
        """The conditions that the member was ever under."""
        folder = self._folder / member
        return tuple(name for name in HOLDERS if (folder / name).exists()) if folder.exists() else ()

    def _held(self, spec: MemberSpec, name: ConditionName, processes: tuple[MarkedProcess, ...] | None = None) -> Held:
        """``processes``: where they are known already."""
        return Held(
            spec=spec,
            marker=self._marker,
            notes=self._notes(spec, name),
            processes=self._running().get(spec.name, ()) if processes is None else processes,
            description=self._description,
            hands=self._hands,
        )

    def _notes(self, spec: MemberSpec, name: ConditionName) -> Path:
        return self._folder / spec.name / name

    @staticmethod
    def _write(file: Path, call: Impose) -> None:
        try:
            file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            write_durably(file, encode(call))
        except OSError as error:
            said = f"cannot save the rollback information for {call.member}: {error.strerror}"
            raise EnvironmentProblem(said, hint="free some disk space in the temporary directory") from error


def _signal_patience(call: Impose | Lift, description: EnvironmentDescription) -> float | None:
    """How long a throttled process may take to obey the call's signal; None if the call sends none."""
    if not isinstance(call, Impose) or not isinstance(call.condition, ProcessHit):
        return None
    return description.stop_within.seconds / 2 if call.condition.act == "stop" else SIGNAL_PATIENCE_S


def _layers(notes: Path) -> list[Impose]:
    """Those written down, oldest first. One that was never wholly written was never done."""
    found = []
    folder = notes / _LAYERS
    for file in sorted(folder.iterdir(), key=lambda file: file.stat().st_mtime_ns) if folder.exists() else ():
        try:
            found.append(decode(file.read_bytes(), Impose))
        except (OSError, msgspec.MsgspecError, ValueError):
            continue
    return found
