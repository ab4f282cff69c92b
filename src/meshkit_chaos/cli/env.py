"""The ``env up``, ``env down`` and ``env status`` commands, which manage persistent environments."""

from __future__ import annotations

from pathlib import Path

import click

from meshkit_chaos.cli.command_group import CommandGroup
from meshkit_chaos.cli.env_rbac import rbac_command
from meshkit_chaos.cli.options import ALLOW, BUILT, CONTEXT, FORMAT, VARS, format_json, parse_key_values
from meshkit_chaos.environments.persistent_registry import list_environment_ids
from meshkit_chaos.environments.state_directory import EnvironmentState
from meshkit_chaos.errors import UsageError
from meshkit_chaos.execution.native_builds import validate_built_option
from meshkit_chaos.execution.persistent_environment_runs import attach_environment
from meshkit_chaos.execution.persistent_environment_status import check_environment_status, format_addresses
from meshkit_chaos.execution.persistent_environments import (
    deploy_persistent,
    stop_persistent,
)
from meshkit_chaos.input_files import load_environment_file
from meshkit_chaos.logs import logger
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed
from meshkit_chaos.slo import Duration


@click.group("env", cls=CommandGroup, epilog="Example: meshkit-chaos env up etcd-lab.yaml && meshkit-chaos run --env etcd-lab")
def env_command() -> None:
    """Start, stop and inspect persistent environments, which stay up between runs."""


env_command.add_command(rbac_command)


@env_command.command("up", epilog="Example: meshkit-chaos env up etcd-lab.yaml --name lab-1")
@click.argument("file", type=click.Path(path_type=Path))
@click.option("--name", help="The id of the environment.  [default: the name in the file]")
@VARS
@CONTEXT
@BUILT
@ALLOW
@FORMAT
def up_command(file: Path, name: str | None, given: tuple[str, ...], built: Path | None, allow: bool, form: str) -> int:
    """Deploy the environment in FILE and leave it running. If FILE describes a system that is already running (`kind:
    attached`), the command only registers that system.
    """
    described = load_environment_file(file)
    environment_id = name or described.name
    validate_built_option(described, built)
    if not is_deployed(described):
        state = attach_environment(
            described,
            parse_key_values(given, option="--var"),
            environment_id=name,
            allow_commands=allow,
            wait=Duration(0),
        )
        return _print_attached_members(state, form)
    members, addresses, location = deploy_persistent(
        described, environment_id, variables=parse_key_values(given, option="--var"), built=built, allow_commands=allow
    )
    if form == "json":
        click.echo(
            format_json(
                {"id": environment_id, "members": members, "addresses": addresses}
                | ({"location": location} if location else {})
            )
        )
    else:
        up = f"{environment_id} is up: {', '.join(f'{name} (pid {pid})' if pid else name for name, pid in members.items())}"
        click.echo("\n".join([up, *format_addresses(addresses, location)]))
    return 0


def _print_attached_members(state: EnvironmentState, output_format: str) -> int:
    """Print the state of each member of an existing system that was just registered as an environment, and return 0.

    Observing the members now reveals a broken check before the first run.
    """
    members = check_environment_status(state.id).members
    if output_format == "json":
        click.echo(format_json({"id": state.id, "members": members}))
    else:
        click.echo(
            f"{state.id} is attached: {', '.join((f'{name} {member_state}' for name, member_state in members.items()))}; "
            "nothing was changed"
        )
    return 0


@env_command.command("down", epilog="Example: meshkit-chaos env down etcd-lab")
@click.argument("environment_id", metavar="ID")
@CONTEXT
def down_command(environment_id: str) -> int:
    """Stop every process of environment ID, remove its data and unregister it.

    Exits with code 3 if something could not be removed.
    """
    attached = stop_persistent(environment_id)
    outcome_text = (
        "is no longer attached; the system itself was not changed" if attached else "is down, and its data was removed"
    )
    logger.info(f"{environment_id} {outcome_text}")
    return 0


@env_command.command("status", epilog="Example: meshkit-chaos env status --format json")
@click.argument("environment_id", metavar="[ID]", required=False)
@CONTEXT
@FORMAT
def status_command(environment_id: str | None, form: str) -> int:
    """Show each environment, or only ID: its members and their addresses, whether a run left changes behind (dirty), and
    whether a run is using it.

    Exits with code 3 if an environment is dirty or has a crashed run that was not rolled back, and with code 2 if the state of
    a member is unknown.
    """
    if environment_id is not None and environment_id not in list_environment_ids():
        raise UsageError(
            f"environment {environment_id!r} not found",
            hint=f"running environments: {', '.join(list_environment_ids()) or 'none'}",
        )
    statuses = [check_environment_status(name) for name in ((environment_id,) if environment_id else list_environment_ids())]
    if form == "json":
        click.echo(format_json([status.data() for status in statuses]))
    else:
        click.echo(
            "\n".join(line for status in statuses for line in status.format_lines())
            or "no persistent or attached environment is up"
        )
    return max((status.exit_code for status in statuses), default=0)
