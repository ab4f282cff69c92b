"""Building and linting of ``kind: attached`` environment files.

Lint rejects an action without an undo, and a ``pause`` action whose effect cannot be observed.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.faults import LeverName
from meshkit_chaos.scenario.builders.members import (
    build_members,
    lint_member_keys,
    lint_members,
    lint_ports,
    members_with_overrides,
)
from meshkit_chaos.scenario.environment.model import (
    EnvironmentDescription,
    LeverCommand,
    MemberDescription,
    ObserveSettings,
)
from meshkit_chaos.scenario.environment_kinds.attached.schema import (
    AskText,
    AttachedText,
    InjectingLeverText,
    LeversText,
    ProcessManager,
    UndoingLeverText,
    lever_commands_for,
    observe_settings_for,
)
from meshkit_chaos.scenario.environment_kinds.kind import LIFECYCLE_LEVERS
from meshkit_chaos.scenario.lint.checks import lint_check, lint_template
from meshkit_chaos.scenario.lint.template_names import secret_vars_of, template_names_of
from meshkit_chaos.scenario.schema.environment import KindFileFormat
from meshkit_chaos.scenario.templates import TemplateNames
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.problems import Location

_UNDO_LEVERS: Final[dict[LeverName, LeverName]] = {"kill": "start", "stop": "start", "pause": "resume"}
_HOST_TEMPLATE_NAMES: Final = TemplateNames(
    ports=frozenset(), joined=frozenset(), secrets=frozenset(), member=("member.name", "member.index")
)


def _build_description(text: AttachedText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Complete an environment description with the members, actions and checks of an already running system.

    ``shared`` holds the settings that all kinds of environment have.
    """
    members = build_members(text, MemberDescription(name="", command=(), host=text.host or ""))
    return structs.replace(
        shared,
        members=members,
        env=dict(text.env or {}),
        levers=_build_lever_commands(text),
        observe=_build_observe_settings(text),
    )


def _build_lever_commands(text: AttachedText) -> dict[LeverName, LeverCommand]:
    """Return the command for each action (lever), such as kill or start, in an already running system.

    The environment file's own commands override the ready-made ones for its process manager.
    """
    own = {name: _build_lever_command(found) for name, found in _defined_levers(text.levers)}
    return {**lever_commands_for(build_value(ProcessManager, text.manager)), **own} if text.manager is not None else own


def _defined_levers(text: LeversText | None) -> Iterator[tuple[LeverName, InjectingLeverText | UndoingLeverText]]:
    """Yield the name and YAML settings of each action (lever), such as kill, that the environment file defines."""
    if text is None:
        return
    for name in LIFECYCLE_LEVERS:
        found = getattr(text, name)
        if found is not None:
            yield name, found


def _build_lever_command(text: InjectingLeverText | UndoingLeverText) -> LeverCommand:
    """Convert the YAML settings of one action (lever), such as kill, to its command and the action that undoes it."""
    return LeverCommand(do=text.do, undo_with=text.undo_with if isinstance(text, InjectingLeverText) else None)


def _build_observe_settings(text: AttachedText) -> ObserveSettings | None:
    """Return the checks of a member's state from the environment file, or else those for its process manager, or None."""
    if text.observe is None:
        return observe_settings_for(build_value(ProcessManager, text.manager)) if text.manager is not None else None
    return ObserveSettings(
        up=text.observe.up.to_state_check(),
        paused=text.observe.paused.to_state_check() if text.observe.paused is not None else None,
        identity=_command_or_empty(text.observe.identity),
        binary=_command_or_empty(text.observe.binary),
        configuration=_command_or_empty(text.observe.configuration),
    )


def _command_or_empty(text: AskText | None) -> tuple[str, ...]:
    """Return the arguments of an optional command from an environment file, or an empty tuple if it is not set."""
    return text.command if text is not None else ()


def _lint_description(text: AttachedText, description: EnvironmentDescription, at: Location) -> None:
    """Report lint problems that are specific to the environment file of an already running (attached) system."""
    lint_members(text, description, at)
    lint_member_keys(text, description, at, unsupported=("command", "files", "user"))
    lint_ports(text, description, at, numbered=True)
    for name in ("levers", "observe"):
        if getattr(text, name) is None and text.manager is None:
            hint = (
                "add the commands that inject and revert faults: levers: {kill: {do: […], undo_with: start}, start: {do: […]}}"
                if name == "levers"
                else "add a check that shows whether a member is running: observe: {up: …}"
            )
            at.child("kind").report("MC122", f"an attached environment needs the key {name!r}", hint=hint)
    _lint_undo(text, at.child("levers"))
    _lint_hosts(text, description, at)
    _lint_commands(text, description, at)


def _lint_undo(text: AttachedText, at: Location) -> None:
    """Report an action without its matching undo action, and a ``pause`` action without a ``paused`` check."""
    levers = dict(_defined_levers(text.levers))
    for name, lever in levers.items():
        if not isinstance(lever, InjectingLeverText):
            continue
        undo = _UNDO_LEVERS[name]
        if lever.undo_with != undo:
            at.child(name, "undo_with").report(
                "MC128", f"{lever.undo_with} does not undo {name}", hint=f"write undo_with: {undo}"
            )
        elif undo not in levers:
            hint = f"add {undo}: {{do: […]}}"
            at.child(name).report(
                "MC128", f"the action {name} cannot be undone, because there is no action {undo}", hint=hint, of_key=True
            )
    if "pause" in levers and text.observe is not None and text.observe.paused is None:
        message = "the `pause` action cannot be verified, because `observe` has no `paused` check"
        at.child("pause").report("MC128", message, hint="add observe.paused", of_key=True)


def _lint_hosts(text: AttachedText, description: EnvironmentDescription, at: Location) -> None:
    """Report invalid ``${…}`` templates in the ``host`` keys of an environment file, common or per member."""
    known = replace(_HOST_TEMPLATE_NAMES, vars=frozenset(description.vars), secret_vars=secret_vars_of(description))
    if text.host is not None:
        lint_template(text.host, at=at.child("host"), known=known)
    for place, member, _ in members_with_overrides(text, description, at):
        if member.host is not None:
            lint_template(member.host, at=place.child("host"), known=known)


def _lint_commands(text: AttachedText, description: EnvironmentDescription, at: Location) -> None:
    """Report invalid templates in action commands, process manager settings and state checks."""
    known = template_names_of(description)
    for name, lever in _defined_levers(text.levers):
        _lint_arguments(lever.do, at.child("levers", name, "do"), known)
    for manager_key in ("supervisor", "program", "systemd", "host"):
        if (given := getattr(text.manager, manager_key, None)) is not None:
            lint_template(given, at=at.child("manager", manager_key), known=known)
    if text.observe is None or description.observe is None:
        return
    place = at.child("observe")
    lint_check(description.observe.up.check, at=place.child("up"), known=known)
    if description.observe.paused is not None:
        lint_check(description.observe.paused.check, at=place.child("paused"), known=known)
    for observe_key in ("identity", "binary", "configuration"):
        _lint_arguments(getattr(description.observe, observe_key), place.child(observe_key, "command"), known)


def _lint_arguments(arguments: tuple[str, ...], at: Location, known: TemplateNames) -> None:
    """Report invalid templates in the arguments of a command."""
    for number, argument in enumerate(arguments):
        lint_template(argument, at=at.child(number), known=known)


DOCUMENT: Final = KindFileFormat(
    summary="a system that is already running; nothing is deployed or torn down",
    grammar=AttachedText,
    build=_build_description,
    lint=_lint_description,
)
