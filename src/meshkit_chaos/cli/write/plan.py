"""The ``plan`` command, which shows what a run would do without doing it."""

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.options import CONTEXT, ENVIRONMENT, FILE, FORMAT, SEED, TAGS, VARS, format_json, parse_key_values
from meshkit_chaos.environments.commands.allowlist import environment_commands, scenario_commands
from meshkit_chaos.environments.kinds.driver import DeploymentReview, find_obstacles, load_driver
from meshkit_chaos.environments.sampling.capacity import detect_capacity
from meshkit_chaos.environments.templates import with_variables
from meshkit_chaos.plan import Plan, capabilities_of, make_plan
from meshkit_chaos.plan.permissions import (
    CORDON_RISK,
    MODEST_RATE,
    find_cordoning_scenarios,
    find_heavy_loads,
    find_writers,
    reject_data_destruction,
)
from meshkit_chaos.plan.upgrades import UPGRADE_RISK, has_upgrade, require_upgrade_permission
from meshkit_chaos.report.plan import format_timeline
from meshkit_chaos.run.targets.opening import require_same_variables
from meshkit_chaos.run.targets.per_run import reject_simulated_commands, require_usable_environment
from meshkit_chaos.run.targets.preview import format_preview, load_for_plan, preview_tested_files
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.selection import select_scenarios, selection_filter, warn_of_unknown_tags
from meshkit_chaos.slo.json_codec import to_plain_data

EXIT_CANNOT_RUN: Final = 2


@click.command("plan", epilog="Example: meshkit-chaos plan leader-killed --file chaos-scenarios.yaml --seed 7")
@click.argument("selection", nargs=-1)
@FILE
@ENVIRONMENT
@CONTEXT
@VARS
@TAGS
@SEED
@FORMAT
def plan_command(
    selection: tuple[str, ...],
    file: Path,
    environment: str | None,
    given: tuple[str, ...],
    tags: tuple[str, ...],
    seed: int | None,
    form: str,
) -> int:
    """Show what a run of the SELECTION would do: its timeline, targets and rollback steps, or why it cannot run.

    SELECTION is a list of scenario ids or globs, by default all scenarios. The command does not change the system under test,
    and runs no command from your files. It may query a container engine or Kubernetes cluster for its capabilities.

    In a git repository, it also lists the files that a run would record as the system and as the test.

    Exits with code 2 if a scenario cannot run.
    """
    variables = parse_key_values(given, option="--var")
    scenarios, described = load_for_plan(file, environment, selection_filter(selection, tags))
    chosen = select_scenarios(scenarios.scenarios, patterns=selection, tags=tags)
    warn_of_unknown_tags(scenarios.scenarios, tags)
    driver = load_driver(described)
    is_up = environment is not None and not Path(environment).exists()
    if is_up:
        require_same_variables(str(environment), described, variables)
    else:
        described = driver.with_current_members(driver.complete_description(with_variables(described, variables)), variables)
    plans, refusals = [], []
    for scenario in chosen:
        try:
            if is_up:
                reject_data_destruction(scenario, str(environment))
            plans.append(make_plan(scenario, described, capabilities_of(described), seed=seed or 0))
        except CannotRun as error:
            refusals.append(error.message)
    review = _review_on_this_machine(plans, is_up=is_up) if plans else DeploymentReview()
    refusals += review.problems
    warnings = review.warnings
    notes = [*review.notes, *_describe_permissions([plan.scenario for plan in plans], described, is_up=is_up)]
    for warning in warnings:
        logger.warning(f"warning: {warning}")
    files = preview_tested_files(described, chosen, str(file))
    if form == "json":
        report = {
            "plans": [to_plain_data(plan) for plan in plans],
            "cannot_run": refusals,
            "warnings": warnings,
            "notes": notes,
        }
        click.echo(format_json(report | (files._asdict() if files else {})))
    else:
        click.echo("\n\n".join([*map(format_timeline, plans), *([format_preview(files)] if files else [])]))
        if plans and driver.local:
            click.echo(f"\n{_describe_machine_capacity(len(plans[0].capabilities.members))}")
        for note in notes:
            click.echo(f"note: {note}")
        for refusal in refusals:
            click.echo(f"cannot run: {refusal}", file=sys.stdout)
    if not chosen:
        logger.warning("no scenario was selected")
    return EXIT_CANNOT_RUN if refusals or not chosen else 0


def _review_on_this_machine(plans: list[Plan], *, is_up: bool) -> DeploymentReview:
    """Make the checks that ``run`` makes before it touches the system, and the driver's own review."""
    described = plans[0].environment
    driver, problems = load_driver(described), []
    try:
        if is_virtual(described):
            reject_simulated_commands([plan.scenario for plan in plans])
        else:
            require_usable_environment(described)
    except CannotRun as error:
        if sys.platform != "linux":  # the other checks cannot be made
            return DeploymentReview(problems=[error.with_hint])
        problems.append(error.with_hint)
    problems += _name_scenarios({plan.scenario.id: find_obstacles(plan, deploys=not is_up) for plan in plans})
    review = DeploymentReview() if is_up else driver.review_deployment(plans)  # a running one would conflict with itself
    warnings = [*driver.find_plan_warnings(plans), *review.warnings]
    return DeploymentReview(problems=[*problems, *review.problems], warnings=warnings, notes=review.notes)


def _describe_permissions(scenarios: list[Scenario], described: EnvironmentDescription, *, is_up: bool) -> Iterator[str]:
    """Yield a note for each ``--allow`` option that the scenarios need."""
    commands = (*(() if is_up else environment_commands(described, used_by=scenarios)), *scenario_commands(scenarios))
    if commands and not is_virtual(described):
        yield f"--allow-commands is needed for {format_count(len(commands), 'command')} in your files, such as {commands[0]}"
    if cordoning := find_cordoning_scenarios(scenarios):
        yield f"--allow-cordon is needed to run {', '.join(cordoning)}: {CORDON_RISK}"
    if not is_deployed(described) and scenarios and (writers := find_writers(scenarios, described)):
        yield f"--allow-writes is needed for {format_list(writers)}"
    if not is_deployed(described) and (heavy := find_heavy_loads(scenarios)):
        yield f"--allow-load is needed to run {', '.join(heavy)}, with more than {MODEST_RATE} requests a second"
    upgrading = list(filter(has_upgrade, scenarios))
    if upgrading and (is_up or not is_deployed(described)):
        require_upgrade_permission(upgrading, described, allowed=True)
        yield f"--allow-upgrade is needed to run {', '.join(scenario.id for scenario in upgrading)}: {UPGRADE_RISK}"


def _name_scenarios(reasons: dict[str, tuple[str, ...]]) -> list[str]:
    """Return each distinct reason once, after the ids of the scenarios to which it applies."""
    distinct = dict.fromkeys(reason for several in reasons.values() for reason in several)
    return [f"{', '.join(name for name in reasons if reason in reasons[name])}: {reason}" for reason in distinct]


def _describe_machine_capacity(member_count: int) -> str:
    """Describe how many members this machine can probably handle, with a warning if ``member_count`` exceeds that."""
    capacity = detect_capacity()
    warning = (
        f"; with {member_count} members, delays of this machine may be mistaken for failures of your system"
        if member_count > capacity.members
        else ""
    )
    return f"a machine like this one can handle {capacity}{warning}"
