"""List the commands in environment and scenario files, and reject them unless the user allowed them.

Naming the file of a ``process`` environment is permission to start its members. Every other command (levers, observations,
roles, readiness, probes, prerequisites) runs only if it was allowed. The allowlist holds exactly the argument lists that the
files contained when permission was given.
"""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from msgspec import structs

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.redaction.settings import CredentialFinder
from meshkit_chaos.faults.builtin.custom_actions import NAMED_FAULTS
from meshkit_chaos.plan.compiler import fault_steps
from meshkit_chaos.scenario.environment.model import DrainSettings, EnvironmentDescription
from meshkit_chaos.scenario.model import CheckPrerequisite, Scenario
from meshkit_chaos.slo import Check, CommandCheck

Allowlist = frozenset[tuple[str, ...]]
NO_COMMANDS: Final[Allowlist] = frozenset()
_MAX_LISTED: Final = 12
_NAMED_LEVER_FAULTS: Final = {fault.kind for fault in NAMED_FAULTS}


@dataclass(frozen=True, slots=True)
class CommandUse:
    """A command from a YAML file, with its templates unfilled, and a description of where it appears."""

    where: str
    argv: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.where}: {json.dumps(list(CredentialFinder({}).command(self.argv)), ensure_ascii=False)}"


def build_allowlist(uses: Iterable[CommandUse]) -> Allowlist:
    """Return the argument lists of the given commands, as the set of commands that are allowed to run."""
    return frozenset(use.argv for use in uses)


def environment_commands(
    description: EnvironmentDescription, *, used_by: Iterable[Scenario] | None = None
) -> tuple[CommandUse, ...]:
    """Return the commands that an environment would run, apart from those that start its members.

    If ``used_by`` is given, user-defined actions (named levers) are included only if one of these scenarios uses them.
    """
    if used_by is not None:
        steps = [step for scenario in used_by for step in fault_steps(scenario.steps)]
        used = {step.parameters.get("name") for step in steps if step.fault in _NAMED_LEVER_FAULTS}
        levers = {name: lever for name, lever in description.named_levers.items() if name in used}
        description = structs.replace(description, named_levers=levers)
    return tuple(_iter_environment_commands(description))


def _iter_environment_commands(description: EnvironmentDescription) -> Iterator[CommandUse]:
    prefix = f"environment {description.name}"
    for lever, command in description.levers.items():
        yield CommandUse(f"{prefix}, action {lever}", command.do)
    yield from _named_lever_commands(description, prefix)
    if (observe := description.observe) is not None:
        yield from _commands_of_check(f"{prefix}, observe up", observe.up.check)
        if observe.paused is not None:
            yield from _commands_of_check(f"{prefix}, observe paused", observe.paused.check)
        for name, argv in (
            ("identity", observe.identity),
            ("binary", observe.binary),
            ("configuration", observe.configuration),
        ):
            if argv:
                yield CommandUse(f"{prefix}, observe {name}", argv)
    if description.ready is not None:
        yield from _commands_of_check(f"{prefix}, ready", description.ready.check)
    yield from _drain_commands(prefix, description.drain)
    for client in description.clients:
        if client.ready is not None:
            yield from _commands_of_check(f"{prefix}, client {client.name}, ready", client.ready.check)
    for dependency in description.dependencies:
        if dependency.ready is not None:
            yield from _commands_of_check(f"{prefix}, dependency {dependency.name}, ready", dependency.ready.check)
    for name, check in description.roles.items():
        yield from _commands_of_check(f"{prefix}, role {name}", check)


def _named_lever_commands(description: EnvironmentDescription, prefix: str) -> Iterator[CommandUse]:
    """Yield the do, undo and check commands of an environment's user-defined actions.

    ``prefix`` starts the text that describes where each command is defined.
    """
    for name, named in description.named_levers.items():
        yield CommandUse(f"{prefix}, action {name}, do", named.do)
        if named.undo:
            yield CommandUse(f"{prefix}, action {name}, undo", named.undo)
        yield from _commands_of_check(f"{prefix}, action {name}, check", named.check)


def _drain_commands(prefix: str, drain: DrainSettings | None) -> Iterator[CommandUse]:
    """Yield the commands that drain a member before a graceful stop and check that it is drained.

    ``prefix`` starts the text that describes where each command is defined.
    """
    for check in (drain.check, drain.until) if drain is not None else ():
        if check is not None:
            yield from _commands_of_check(f"{prefix}, drain", check)


def scenario_commands(scenarios: Iterable[Scenario]) -> tuple[CommandUse, ...]:
    """Return the commands that scenarios would run, without duplicates."""
    return tuple(dict.fromkeys(use for scenario in scenarios for use in _iter_scenario_commands(scenario)))


def _iter_scenario_commands(scenario: Scenario) -> Iterator[CommandUse]:
    for indicator in scenario.indicators:
        if indicator.probe is not None and isinstance(indicator.probe.check, CommandCheck):
            yield from _commands_of_check(f"scenario {scenario.id}, probe {indicator.name}", indicator.probe.check)
    for workload in scenario.workloads:
        if workload.command:
            yield CommandUse(f"scenario {scenario.id}, workload {workload.name}", workload.command)
    for prerequisite in scenario.prerequisites:
        if isinstance(prerequisite, CheckPrerequisite):
            yield from _commands_of_check(f"scenario {scenario.id}, prerequisite {prerequisite.name}", prerequisite.check)


def _commands_of_check(where: str, check: Check) -> Iterator[CommandUse]:
    """Yield the command that a check runs, labelled with its location ``where``. HTTP and TCP checks yield nothing."""
    if isinstance(check, CommandCheck):
        yield CommandUse(where, check.argv)


def reject_commands(uses: Iterable[CommandUse]) -> None:
    """Raise CannotRun with a list of the given commands, which were not allowed. Do nothing if there are none."""
    listed = [str(use) for use in uses]
    if not listed:
        return
    more = f"\n  … and {len(listed) - _MAX_LISTED} more" if len(listed) > _MAX_LISTED else ""
    shown = "".join(f"\n  {line}" for line in listed[:_MAX_LISTED]) + more
    count = (
        "1 command that you have not allowed to run"
        if len(listed) == 1
        else f"{len(listed)} commands that you have not allowed to run"
    )
    raise CannotRun(
        f"the files contain {count}:{shown}",
        hint="review the commands, then add --allow-commands or set MESHKIT_CHAOS_ALLOW_COMMANDS=1",
    )
