"""Building and linting of ``kind: attached`` environment files.

Lint rejects an action without an undo, and a ``pause`` action whose effect cannot be observed.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.faults import LeverName
from meshkit_chaos.scenario.build_members import built_members, lint_member_keys, lint_members, lint_ports, own_texts
from meshkit_chaos.scenario.checks import lint_check, lint_template
from meshkit_chaos.scenario.environment import EnvironmentDescription, LeverCommand, MemberDescription, Observe
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_environment import KindDocument
from meshkit_chaos.scenario.kinds.attached.grammar import (
    AskText,
    AttachedText,
    InjectingLeverText,
    LeversText,
    UndoingLeverText,
)
from meshkit_chaos.scenario.kinds.attached.managers import Manager, levers_of, observe_of
from meshkit_chaos.scenario.kinds.kind import LIFECYCLE_LEVERS
from meshkit_chaos.scenario.reachable import known_in
from meshkit_chaos.scenario.templates import TemplateValues

_UNDO: Final[dict[LeverName, LeverName]] = {"kill": "start", "stop": "start", "pause": "resume"}
_BEFORE_ALL: Final = TemplateValues(
    ports=frozenset(), joined=frozenset(), secrets=frozenset(), member=("member.name", "member.index")
)


def _built(text: AttachedText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Complete the shared environment description with the members, actions and checks of an attached system."""
    members = built_members(text, MemberDescription(name="", command=(), host=text.host or ""))
    return structs.replace(shared, members=members, env=dict(text.env or {}), levers=_commands(text), observe=_observe(text))


def _commands(text: AttachedText) -> dict[LeverName, LeverCommand]:
    """Return the command for each action. The file's own commands override those of the process manager."""
    own = {name: _lever(found) for name, found in _levers(text.levers)}
    return {**levers_of(filled(Manager, text.manager)), **own} if text.manager is not None else own


def _levers(text: LeversText | None) -> Iterator[tuple[LeverName, InjectingLeverText | UndoingLeverText]]:
    """Yield the name and settings of each action that the file defines."""
    if text is None:
        return
    for name in LIFECYCLE_LEVERS:
        found = getattr(text, name)
        if found is not None:
            yield name, found


def _lever(text: InjectingLeverText | UndoingLeverText) -> LeverCommand:
    return LeverCommand(do=text.do, undo_with=text.undo_with if isinstance(text, InjectingLeverText) else None)


def _observe(text: AttachedText) -> Observe | None:
    """Return the file's checks of member state, or else the process manager's, or None if there are neither."""
    if text.observe is None:
        return observe_of(filled(Manager, text.manager)) if text.manager is not None else None
    return Observe(
        up=text.observe.up.sighting(),
        paused=text.observe.paused.sighting() if text.observe.paused is not None else None,
        identity=_asked(text.observe.identity),
        binary=_asked(text.observe.binary),
        configuration=_asked(text.observe.configuration),
    )


def _asked(text: AskText | None) -> tuple[str, ...]:
    return text.command if text is not None else ()


def _lint(text: AttachedText, description: EnvironmentDescription, at: At) -> None:
    """Report problems that are specific to an attached environment."""
    lint_members(text, description, at)
    lint_member_keys(text, description, at, unfit=("command", "files", "user"))
    lint_ports(text, description, at, numbered=True)
    for name in ("levers", "observe"):
        if getattr(text, name) is None and text.manager is None:
            hint = (
                "add the commands that inject and revert faults: levers: {kill: {do: […], undo_with: start}, start: {do: […]}}"
                if name == "levers"
                else "add a check that shows whether a member is running: observe: {up: …}"
            )
            at.below("kind").say("MC122", f"an attached environment needs the key {name!r}", hint=hint)
    _lint_undo(text, at.below("levers"))
    _lint_hosts(text, description, at)
    _lint_commands(text, description, at)


def _lint_undo(text: AttachedText, at: At) -> None:
    """Report an action without its matching undo action, and a ``pause`` action without a ``paused`` check."""
    levers = dict(_levers(text.levers))
    for name, lever in levers.items():
        if not isinstance(lever, InjectingLeverText):
            continue
        undo = _UNDO[name]
        if lever.undo_with != undo:
            at.below(name, "undo_with").say("MC128", f"{lever.undo_with} does not undo {name}", hint=f"write undo_with: {undo}")
        elif undo not in levers:
            hint = f"add {undo}: {{do: […]}}"
            at.below(name).say(
                "MC128", f"the action {name} cannot be undone, because there is no action {undo}", hint=hint, of_key=True
            )
    if "pause" in levers and text.observe is not None and text.observe.paused is None:
        message = "the `pause` action cannot be verified, because `observe` has no `paused` check"
        at.below("pause").say("MC128", message, hint="add observe.paused", of_key=True)


def _lint_hosts(text: AttachedText, description: EnvironmentDescription, at: At) -> None:
    """Report invalid templates in the ``host`` keys."""
    known = replace(_BEFORE_ALL, vars=frozenset(description.vars))
    if text.host is not None:
        lint_template(text.host, at=at.below("host"), known=known)
    for place, member, _ in own_texts(text, description, at):
        if member.host is not None:
            lint_template(member.host, at=place.below("host"), known=known)


def _lint_commands(text: AttachedText, description: EnvironmentDescription, at: At) -> None:
    """Report invalid templates in action commands, process manager settings and state checks."""
    known = known_in(description)
    for name, lever in _levers(text.levers):
        _lint_arguments(lever.do, at.below("levers", name, "do"), known)
    for told in ("supervisor", "program", "systemd", "host"):
        if (given := getattr(text.manager, told, None)) is not None:
            lint_template(given, at=at.below("manager", told), known=known)
    if text.observe is None or description.observe is None:
        return
    place = at.below("observe")
    lint_check(description.observe.up.check, at=place.below("up"), known=known)
    if description.observe.paused is not None:
        lint_check(description.observe.paused.check, at=place.below("paused"), known=known)
    for asked in ("identity", "binary", "configuration"):
        _lint_arguments(getattr(description.observe, asked), place.below(asked, "command"), known)


def _lint_arguments(arguments: tuple[str, ...], at: At, known: TemplateValues) -> None:
    """Report invalid templates in the arguments of a command."""
    for number, argument in enumerate(arguments):
        lint_template(argument, at=at.below(number), known=known)


DOCUMENT: Final = KindDocument(
    summary="a system that is already running; nothing is deployed or torn down", grammar=AttachedText, build=_built, lint=_lint
)
