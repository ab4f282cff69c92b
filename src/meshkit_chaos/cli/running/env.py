"""The ``env`` commands, which manage persistent environments and print the roles for a cluster."""

from pathlib import Path

import click
import yaml

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.group import CommandGroup
from meshkit_chaos.cli.options import (
    ALLOW,
    BUILT,
    CONTEXT,
    ENVIRONMENT,
    FORMAT,
    TAGS,
    VARS,
    format_json,
    from_project,
    parse_key_values,
)
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.registry import list_environment_ids
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.environments.templates import with_variables
from meshkit_chaos.run.builds.native import validate_built_option
from meshkit_chaos.run.targets.persistent import attach_environment
from meshkit_chaos.run.targets.preview import load_for_plan
from meshkit_chaos.run.targets.status import check_environment_status, format_addresses
from meshkit_chaos.run.targets.up_and_down import (
    deploy_persistent,
    stop_persistent,
)
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.scenario.selection import select_scenarios, selection_filter, warn_of_unknown_tags
from meshkit_chaos.slo import Duration


@click.command("rbac", epilog="Example: meshkit-chaos env rbac --env kubernetes.yaml | kubectl apply -f -")
@click.argument("selection", nargs=-1)
@click.option(
    "--file",
    "-f",
    "scenario_files",
    multiple=True,
    type=click.Path(path_type=Path),
    default=(Path("chaos-scenarios.yaml"),),
    callback=from_project(lambda project: (project.scenario_file,)),
    show_default=True,
    help="A scenario file. Repeat the option for every file that the account runs.",
)
@ENVIRONMENT
@TAGS
@VARS
@click.option(
    "--account",
    default="meshkit-chaos",
    show_default=True,
    metavar="[NAMESPACE:]NAME",
    help="The name of the service account to create. NAMESPACE defaults to the namespace of the system under test, or to "
    "`default` if meshkit-chaos deploys that system.",
)
@FORMAT
def rbac_command(
    selection: tuple[str, ...],
    scenario_files: tuple[Path, ...],
    environment: str | None,
    tags: tuple[str, ...],
    given: tuple[str, ...],
    account: str,
    form: str,
) -> int:
    """Print Kubernetes manifests for a service account, the minimal roles that it needs to run the SELECTION, and admission
    policies that restrict it.

    SELECTION is a list of scenario ids or globs, by default all scenarios. The command does not contact a cluster.
    """
    loaded = [load_for_plan(file, environment, selection_filter(selection, tags)) for file in scenario_files]
    described = loaded[0][1]
    if other := next(
        (description.path for _, description in loaded if Path(description.path).resolve() != Path(described.path).resolve()),
        "",
    ):
        raise UsageError(f"the files name different environments, {described.path} and {other}", hint="choose one with --env")
    scenarios = [scenario for file, _ in loaded for scenario in file.scenarios]
    chosen = select_scenarios(scenarios, patterns=selection, tags=tags)
    warn_of_unknown_tags(scenarios, tags)
    if not chosen:
        raise UsageError("no scenario was selected", hint="`meshkit-chaos plan` lists the scenarios")
    described = with_variables(described, parse_key_values(given, option="--var"))
    documents = load_driver(described).build_permission_manifests(described, chosen, account=account)
    if form == "json":
        click.echo(format_json({"apiVersion": "v1", "kind": "List", "items": documents}))
    else:
        click.echo(yaml.safe_dump_all(documents, sort_keys=False, default_flow_style=None, width=120), nl=False)
    return 0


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
