"""Apply, measure and undo actions on members, recording each on disk first so that any process can undo it.

Each application of an action (a layer) has its own directory, with the call that created it and the action's state. When a
layer is undone, its record is renamed, which needs no disk space. An effect that appears late can then still be recognised and
undone again.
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

from meshkit_chaos.durable_files import write_durably
from meshkit_chaos.environments.actions.child_process_signals import ProcessHitHandler
from meshkit_chaos.environments.actions.custom_action_handler import NamedLeverHandler
from meshkit_chaos.environments.actions.one_off_handler_interface import ActionContext, ActionHandler, MemberAccess
from meshkit_chaos.environments.actions.process_table import LocalProcessTable, ProcessTable
from meshkit_chaos.environments.process_lookup_by_marker import MarkedProcess
from meshkit_chaos.environments.state_directory import MemberSpec
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import ConditionName, Impose, Lift, NamedLever, Reading, condition_name
from meshkit_chaos.json_codec import decode, encode
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.slo import Duration

ACTION_HANDLERS: Final[dict[ConditionName, ActionHandler[Any]]] = {
    "hit-process": ProcessHitHandler(),
    "named-lever": NamedLeverHandler(),
}
_FOLDER: Final = ".acts"
_DONE: Final = "done"
_UNDONE: Final = "undone"
ListProcesses = Callable[[], Mapping[str, tuple[MarkedProcess, ...]]]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Layer:
    """The on-disk record of one fault action that was applied to a member. ``undone`` is true if it was undone since."""

    call: Impose
    context: ActionContext
    undone: bool

    @property
    def handler(self) -> ActionHandler[Any]:
        """The handler that applies, undoes and measures the recorded kind of fault action."""
        return ACTION_HANDLERS[condition_name(self.call.condition)]


class MemberActions:
    """The one-off fault actions on an environment's members, recorded on disk so that any process can undo them.

    ``folder`` is where they are recorded. ``running`` returns the members' current processes, if they run on this machine.
    Otherwise ``process_table`` may return those of one member.
    """

    def __init__(
        self,
        folder: Path,
        description: EnvironmentDescription,
        running: ListProcesses,
        access: MemberAccess,
        *,
        process_table: Callable[[str], ProcessTable] | None = None,
    ) -> None:
        self._folder = folder / _FOLDER
        self._description, self._access = description, access
        self._process_table = process_table or (lambda member: LocalProcessTable(lambda: running().get(member, ())))

    async def change(self, call: Impose | Lift, spec: MemberSpec) -> None:
        """Apply (``Impose``) or undo (``Lift``) a fault action on a member, and wait for it. The call is idempotent."""
        context = self._build_context(spec, _folder_name(call.layer))
        known = _load_layer(context)
        if isinstance(call, Lift):
            if known is not None or (known := await self._adopt_unrecorded_layer(call, context)) is not None:
                await self._undo(known)
            return
        handler = ACTION_HANDLERS[condition_name(call.condition)]
        if known is None or known.undone:
            await handler.validate(context, call.condition)
            self._save_call(context.notes, call)
        await handler.do(context, call.condition)

    def forget(self, call: Lift) -> None:
        """Delete the record of an undone action, so that its effect is no longer measured."""
        shutil.rmtree(self._folder / call.member / _folder_name(call.layer), ignore_errors=True)

    async def seen(self, spec: MemberSpec, *, frozen: bool) -> dict[str, Reading]:
        """Measure the current effect of every fault action recorded for a member, including the undone ones.

        The result is keyed by layer id, which identifies one injection. ``frozen`` means that the member is paused.
        """
        readings = {}
        for layer in self._load_layers(spec):
            figures = await layer.handler.measure(
                replace(layer.context, frozen=frozen), layer.call.condition, undone=layer.undone
            )
            if figures is not None:
                readings[layer.call.layer] = Reading.of(condition_name(layer.call.condition), figures)
        return dict(sorted(readings.items()))

    async def _adopt_unrecorded_layer(self, call: Lift, context: ActionContext) -> _Layer | None:
        """Reconstruct the record of a user-defined action that is in effect on a member but has no local record.

        This happens when a run on another machine applied the action. The record is saved if possible, so that the action stays
        visible until it is undone. Returns None if ``call`` names no user-defined action, or the action is not in effect.
        """
        if not call.named:
            return None
        impose = Impose(member=call.member, condition=NamedLever(name=call.named), layer=call.layer, lasting=Duration(0))
        if await ACTION_HANDLERS["named-lever"].measure(context, impose.condition, undone=True) is None:
            return None
        with contextlib.suppress(EnvironmentProblem):
            self._save_call(context.notes, impose)
        return _Layer(call=impose, context=context, undone=False)

    async def _undo(self, layer: _Layer) -> None:
        """Undo a recorded fault action, unless it was undone before and shows no effect.

        Older records of the same undone action are deleted, because the newest is enough to recognise a late effect.
        """
        if layer.undone and await layer.handler.measure(layer.context, layer.call.condition, undone=True) is None:
            return
        await layer.handler.undo(layer.context, layer.call.condition)
        if not layer.undone:
            with contextlib.suppress(FileNotFoundError):
                (layer.context.notes / _DONE).rename(layer.context.notes / _UNDONE)
        for other in self._load_layers(layer.context.spec):
            if other.undone and other.call.condition == layer.call.condition and other.call.layer != layer.call.layer:
                shutil.rmtree(other.context.notes, ignore_errors=True)

    def _load_layers(self, spec: MemberSpec) -> Iterator[_Layer]:
        """Load the records of all fault actions that were applied to a member, including undone ones."""
        folder = self._folder / spec.name
        names = sorted(entry.name for entry in folder.iterdir()) if folder.exists() else []
        return (layer for name in names if (layer := _load_layer(self._build_context(spec, name))) is not None)

    def _build_context(self, spec: MemberSpec, name: str) -> ActionContext:
        """Build the context for one fault action on a member, whose state directory is called ``name``."""
        return ActionContext(
            spec=spec,
            notes=self._folder / spec.name / name,
            processes=self._process_table(spec.name),
            description=self._description,
            access=self._access,
        )

    @staticmethod
    def _save_call(state_dir: Path, call: Impose) -> None:
        """Durably record a request to apply a fault action in a fresh state directory, before it is applied.

        Raises EnvironmentProblem.
        """
        try:
            shutil.rmtree(state_dir, ignore_errors=True)
            state_dir.mkdir(parents=True, mode=0o700)
            write_durably(state_dir / _DONE, encode(call))
        except OSError as error:
            message = f"cannot save the rollback information for {call.member}: {error.strerror}"
            raise EnvironmentProblem(message, hint=f"free some disk space in {state_dir.parent}") from error


def _folder_name(layer: str) -> str:
    return hashlib.sha256(layer.encode()).hexdigest()[:32]


def _load_layer(context: ActionContext) -> _Layer | None:
    """Load the record of a fault action from its state directory, or return None if there is no record.

    An incomplete record means that the action was never applied.
    """
    for name in (_DONE, _UNDONE):
        try:
            call = decode((context.notes / name).read_bytes(), Impose)
        except (OSError, msgspec.MsgspecError, ValueError):
            continue
        return _Layer(call=call, context=context, undone=name == _UNDONE)
    return None
