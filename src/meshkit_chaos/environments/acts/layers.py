"""Apply, measure and undo actions on members, recording each on disk first so that any process can undo it.

Each layer has its own directory, with the call that created it and the action's state. When a layer is undone, its record is
renamed, which needs no disk space. An effect that appears late can then still be recognised and undone again.
"""

from __future__ import annotations

import contextlib
import hashlib
import shutil
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import msgspec

from meshkit_chaos.environments.acts.act import Acting, Hands, MemberLayer
from meshkit_chaos.environments.acts.one_process import ProcessHits
from meshkit_chaos.environments.acts.operated import OperatorLevers
from meshkit_chaos.environments.processes import MarkedProcess
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import ConditionName, Impose, Lift, NamedLever, Reading, condition_name
from meshkit_chaos.journal.durable import write_durably
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.codec import decode, encode

ACTS: Final[dict[ConditionName, Acting[Any]]] = {"hit-process": ProcessHits(), "named-lever": OperatorLevers()}
_FOLDER: Final = ".acts"
_DONE: Final = "done"
_UNDONE: Final = "undone"
Running = Callable[[], Mapping[str, tuple[MarkedProcess, ...]]]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Layer:
    """A recorded action on a member. ``undone`` is true if it has been undone since."""

    call: Impose
    place: MemberLayer
    undone: bool

    @property
    def act(self) -> Acting[Any]:
        """The handler for this layer's kind of action."""
        return ACTS[condition_name(self.call.condition)]


class MemberActs:
    """The actions applied to an environment's members, recorded on disk so that any process can undo them.

    ``folder`` is where they are recorded. ``running`` returns the members' current processes, if the environment knows them.
    """

    def __init__(self, folder: Path, description: EnvironmentDescription, running: Running, hands: Hands) -> None:
        self._folder = folder / _FOLDER
        self._description, self._running, self._hands = description, running, hands

    async def change(self, call: Impose | Lift, spec: MemberSpec) -> None:
        """Apply or undo an action on a member, and return once that is complete. The call is idempotent."""
        place = self._place(spec, hashlib.sha256(call.layer.encode()).hexdigest()[:32])
        known = _layer(place)
        if isinstance(call, Lift):
            if known is not None or (known := await self._found(call, place)) is not None:
                await self._undo(known)
            return
        act = ACTS[condition_name(call.condition)]
        if known is None or known.undone:
            await act.refuse(place, call.condition)
            self._write(place.notes, call)
        await act.do(place, call.condition)

    async def seen(self, spec: MemberSpec, *, frozen: bool) -> dict[str, Reading]:
        """Return the current effect of each recorded layer on a member, including layers that were undone.

        ``frozen`` means that the member is paused.
        """
        found = {}
        for layer in self._layers(spec):
            figures = await layer.act.look(replace(layer.place, frozen=frozen), layer.call.condition, undone=layer.undone)
            if figures is not None:
                found[layer.call.layer] = Reading.of(condition_name(layer.call.condition), figures)
        return dict(sorted(found.items()))

    async def _found(self, call: Lift, place: MemberLayer) -> _Layer | None:
        """Return a layer for a named lever that is in effect but has no local record, or None.

        This happens when a run on another machine applied the lever. The layer is recorded if possible, so that it stays
        visible until it is undone.
        """
        if not call.named:
            return None
        done = Impose(member=call.member, condition=NamedLever(name=call.named), layer=call.layer, lasting=Duration(0))
        if await ACTS["named-lever"].look(place, done.condition, undone=True) is None:
            return None
        with contextlib.suppress(EnvironmentProblem):
            self._write(place.notes, done)
        return _Layer(call=done, place=place, undone=False)

    async def _undo(self, layer: _Layer) -> None:
        """Undo a layer, unless it was undone before and shows no effect.

        Other undone layers with the same condition are deleted, because the newest is enough to recognise a late effect.
        """
        if layer.undone and await layer.act.look(layer.place, layer.call.condition, undone=True) is None:
            return
        await layer.act.undo(layer.place, layer.call.condition)
        if not layer.undone:
            with contextlib.suppress(FileNotFoundError):
                (layer.place.notes / _DONE).rename(layer.place.notes / _UNDONE)
        for other in self._layers(layer.place.spec):
            if other.undone and other.call.condition == layer.call.condition and other.call.layer != layer.call.layer:
                shutil.rmtree(other.place.notes, ignore_errors=True)

    def _layers(self, spec: MemberSpec) -> Iterator[_Layer]:
        """Return all recorded layers of a member, including undone ones."""
        folder = self._folder / spec.name
        names = sorted(entry.name for entry in folder.iterdir()) if folder.exists() else []
        return (layer for name in names if (layer := _layer(self._place(spec, name))) is not None)

    def _place(self, spec: MemberSpec, name: str) -> MemberLayer:
        """Build the action context for the layer whose directory is called ``name``."""
        return MemberLayer(
            spec=spec,
            notes=self._folder / spec.name / name,
            running=lambda: self._running().get(spec.name, ()),
            description=self._description,
            hands=self._hands,
        )

    @staticmethod
    def _write(notes: Path, call: Impose) -> None:
        """Record a call durably in a fresh state directory, before it is applied. Raises EnvironmentProblem."""
        try:
            shutil.rmtree(notes, ignore_errors=True)
            notes.mkdir(parents=True, mode=0o700)
            write_durably(notes / _DONE, encode(call))
        except OSError as error:
            said = f"cannot save the rollback information for {call.member}: {error.strerror}"
            raise EnvironmentProblem(said, hint=f"free some disk space in {notes.parent}") from error


def _layer(place: MemberLayer) -> _Layer | None:
    """Load a layer's record, or return None if there is none. An incomplete record means that it was never applied."""
    for name in (_DONE, _UNDONE):
        try:
            call = decode((place.notes / name).read_bytes(), Impose)
        except (OSError, msgspec.MsgspecError, ValueError):
            continue
        return _Layer(call=call, place=place, undone=name == _UNDONE)
    return None
