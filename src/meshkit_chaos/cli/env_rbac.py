"""The ``env rbac`` command, which prints the Kubernetes permissions that the scenarios need."""

from __future__ import annotations

from pathlib import Path

import click
import yaml

from meshkit_chaos.campaign.scenario_selection import select_scenarios, selection_filter
from meshkit_chaos.cli.options import ENVIRONMENT, FORMAT, TAGS, VARS, format_json, parse_key_values
from meshkit_chaos.cli.project_defaults import from_project
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.shared_template_variables import with_variables
from meshkit_chaos.errors import UsageError
from meshkit_chaos.execution.dry_run_input_loader import load_for_plan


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
    chosen = select_scenarios([scenario for file, _ in loaded for scenario in file.scenarios], patterns=selection, tags=tags)
    if not chosen:
        raise UsageError("no scenario was selected", hint="`meshkit-chaos plan` lists the scenarios")
    described = with_variables(described, parse_key_values(given, option="--var"))
    documents = load_driver(described).build_permission_manifests(described, chosen, account=account)
    if form == "json":
        click.echo(format_json({"apiVersion": "v1", "kind": "List", "items": documents}))
    else:
        click.echo(yaml.safe_dump_all(documents, sort_keys=False, default_flow_style=None, width=120), nl=False)
    return 0
