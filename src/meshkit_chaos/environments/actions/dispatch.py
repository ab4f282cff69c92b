"""Apply, measure and undo actions on members, including user-defined ones, recording each one first.

Each application of an action (a layer) has its own directory, with the call that created it and the action's state. When a
layer is undone, its record is renamed, which needs no disk space. An effect that appears late can then still be recognised and
undone again.
"""

import asyncio
import contextlib
import hashlib
import shutil
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import msgspec

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.files import write_durably
from meshkit_chaos.environments.actions.child_processes import ProcessHitHandler
from meshkit_chaos.environments.actions.handler import ActionContext, ActionHandler, MemberAccess
from meshkit_chaos.environments.actions.process_table import LocalProcessTable, ProcessTable
from meshkit_chaos.environments.commands.processes import MarkedProcess
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.faults import ConditionName, Impose, Lift, NamedLever, Reading, condition_name
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, NamedLeverDescription
from meshkit_chaos.slo import CheckResult, CommandCheck, Duration
from meshkit_chaos.slo.json_codec import decode, encode

# User-defined actions: one command applies the action, another undoes it, and a check shows if it is in effect.
#
# A command's own result is not trusted; only the check counts. The check must fail beforehand, or it would prove nothing.

_CHECK_TIMEOUT: Final = Duration(2 * 10**9)
_FROZEN_CHECK_TIMEOUT: Final = Duration(250 * 10**6)
"""Waiting longer for a frozen member would prolong its pause."""
_POLL_INTERVAL_S: Final = 0.05


class NamedLeverHandler:
    """The handler that applies and undoes a custom fault (a named lever) by running the user's own commands."""

    async def validate(self, context: ActionContext, condition: NamedLever) -> None:
        """Raise EnvironmentProblem if the check of a user-defined action already passes before the action runs.

        The check could then not show that the action took effect.
        """
        lever = _get_lever(context, condition)
        if (await _run_lever_check(context, lever)).ok:
            raise EnvironmentProblem(
                f"the check of the action {condition.name} already succeeds for {context.spec.name} before the action runs, so "
                "the check cannot show that the action took effect",
                hint="use a check that succeeds only while the action is in effect, or choose another target",
            )

    async def do(self, context: ActionContext, condition: NamedLever) -> None:
        """Run the command of a user-defined action, unless its check shows that the action is already in effect."""
        lever = _get_lever(context, condition)
        if not (await _run_lever_check(context, lever)).ok:
            await _run_and_verify(context, condition, lever.do, undoes=False)

    async def undo(self, context: ActionContext, condition: NamedLever) -> None:
        """Run the undo command of a user-defined action, if it has one, even if no effect is visible yet."""
        if argv := _get_lever(context, condition).undo:
            await _run_and_verify(context, condition, argv, undoes=True)

    async def measure(self, context: ActionContext, condition: NamedLever, *, undone: bool) -> Mapping[Figure, float] | None:
        """Check whether a user-defined action is in effect: return an empty mapping if so, and None if not.

        If the check of an action that was not ``undone`` times out, the effect is reported as unobservable.
        """
        lever = _get_lever(context, condition)
        if undone and not lever.undo:
            return None  # a lever without an undo is meant to be permanent
        uses_network = not isinstance(lever.check, CommandCheck)
        within = min(lever.within, _FROZEN_CHECK_TIMEOUT if context.frozen and uses_network else _CHECK_TIMEOUT)
        deadline = SystemClock().monotonic_ns() + within.ns
        if (await context.access.check(context.spec.name, lever.check, within)).ok:
            return {}
        return {Figure.UNOBSERVABLE: 1.0} if not undone and SystemClock().monotonic_ns() >= deadline else None


def _get_lever(context: ActionContext, condition: NamedLever) -> NamedLeverDescription:
    """Return the definition of a user-defined action (named lever) from the environment file.

    Raises EnvironmentProblem if the environment has no action by that name.
    """
    lever = context.description.named_levers.get(condition.name)
    if lever is None:
        available = ", ".join(context.description.named_levers) or "none"
        message = f"environment {context.description.name} has no custom action {condition.name!r}"
        raise EnvironmentProblem(message, hint=f"available: {available}; define custom actions under `named_levers`")
    return lever


async def _run_lever_check(context: ActionContext, lever: NamedLeverDescription) -> CheckResult:
    """Run the check that shows whether a user-defined action (named lever) is in effect on the member."""
    return await context.access.check(context.spec.name, lever.check, min(lever.within, _CHECK_TIMEOUT))


async def _run_and_verify(context: ActionContext, condition: NamedLever, argv: tuple[str, ...], *, undoes: bool) -> None:
    """Run the do or undo command of a user-defined action, and wait until the action's check confirms the change.

    Both must finish within the action's timeout, or EnvironmentProblem is raised.
    """
    lever, clock = _get_lever(context, condition), SystemClock()
    what = f"the {'undo of the ' if undoes else ''}action {condition.name} of {context.spec.name}"
    deadline = clock.monotonic_ns() + lever.within.ns
    result = await context.access.run_member_command(context.spec.name, argv, what=what, within=lever.within, undoes=undoes)
    while (checked := await _run_lever_check(context, lever)).ok == undoes:
        if result.status != 0 or clock.monotonic_ns() >= deadline:
            still = "still succeeds" if undoes else "fails"
            message = f"{what} exited with code {result.status}, and its check {still} ({checked.detail}); {result.tail}"
            raise EnvironmentProblem(message)
        await asyncio.sleep(_POLL_INTERVAL_S)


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
        except OSError, msgspec.MsgspecError, ValueError:
            continue
        return _Layer(call=call, context=context, undone=name == _UNDONE)
    return None
