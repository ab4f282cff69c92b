"""The ``history project`` and ``history lease`` commands, for a history that several projects or machines share."""

import click

from meshkit_chaos.base.errors import EnvironmentBusy, UsageError
from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.cli.group import CommandGroup
from meshkit_chaos.cli.history.options import add_history_options
from meshkit_chaos.cli.options import FORMAT, format_json, parse_duration_option
from meshkit_chaos.history.leases import Leases
from meshkit_chaos.history.opening import open_history, open_remote_store
from meshkit_chaos.history.projects.identity import MAIN_AREA, NO_PROJECT, Project, active_entries, area_of
from meshkit_chaos.history.projects.registry import projects_in_index, projects_in_remote, register_in_index, register_in_remote
from meshkit_chaos.report.history import align_columns
from meshkit_chaos.run.targets.lease import acquire_lease, describe_this_process
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import to_plain_data

_NAME = click.argument("name")
_TOKEN = click.option("--token", type=click.IntRange(1), required=True, help="The fencing token that `lease take` printed.")
_LEASE_DURATION = click.option(
    "--for",
    "lasting",
    default="15m",
    show_default=True,
    metavar="DURATION",
    help="How long the lease lasts unless it is renewed.",
)


@click.group("lease", cls=CommandGroup, epilog="Example: meshkit-chaos history lease take staging --for 30m --wait 1h")
def lease_command() -> None:
    """Lock a shared environment with a lease, so that only one job uses it at a time."""


@lease_command.command("take", epilog="Example: meshkit-chaos history lease take staging --for 30m --wait 1h")
@_NAME
@add_history_options
@click.option("--holder", help="The name of the holder.  [default: user, host and process]")
@_LEASE_DURATION
@click.option(
    "--wait", default="0s", show_default=True, metavar="DURATION", help="How long to wait if the lease is already held."
)
@FORMAT
def take_command(name: str, history: str, artifacts: str | None, holder: str | None, lasting: str, wait: str, form: str) -> int:
    """Take the lease NAME and print its fencing token.

    Exits with code 2 if the lease is still held by someone else after --wait.
    """
    with open_history(history, artifacts=artifacts, make=True, project=NO_PROJECT) as opened:
        lease = acquire_lease(
            Leases(opened.database),
            name,
            holder=holder or describe_this_process(),
            duration=parse_duration_option(lasting, option="--for"),
            wait=parse_duration_option(wait, option="--wait"),
        )
    click.echo(format_json(to_plain_data(lease)) if form == "json" else str(lease.token))
    return 0


@lease_command.command("renew", epilog="Example: meshkit-chaos history lease renew staging --token 7 --for 30m")
@_NAME
@add_history_options
@_TOKEN
@_LEASE_DURATION
@FORMAT
def renew_command(name: str, history: str, artifacts: str | None, token: int, lasting: str, form: str) -> int:
    """Extend the lease NAME, counted from now.

    Exits with code 2 if the lease was lost. In that case, stop using the environment.
    """
    with open_history(history, artifacts=artifacts, project=NO_PROJECT) as opened:
        lease = Leases(opened.database).renew(name, token=token, lasting=parse_duration_option(lasting, option="--for"))
    if lease is None:
        raise EnvironmentBusy(
            f"the lease {name} with token {token} was lost", hint="stop using the environment, and take the lease again"
        )
    click.echo(format_json(to_plain_data(lease)) if form == "json" else f"held for another {lasting}")
    return 0


@lease_command.command("release", epilog="Example: meshkit-chaos history lease release staging --token 7")
@_NAME
@add_history_options
@_TOKEN
@FORMAT
def release_command(name: str, history: str, artifacts: str | None, token: int, form: str) -> int:
    """Release the lease NAME.

    Exits with code 2 if the lease had already been lost.
    """
    with open_history(history, artifacts=artifacts, project=NO_PROJECT) as opened:
        if not Leases(opened.database).release(name, token=token):
            raise EnvironmentBusy(
                f"the lease {name} with token {token} had already been lost",
                hint="check whether another job used the environment in the meantime",
            )
    click.echo(format_json({"name": name, "token": token, "released": True}) if form == "json" else "released")
    return 0


@lease_command.command("list", epilog="Example: meshkit-chaos history lease list")
@add_history_options
@FORMAT
def list_command(history: str, artifacts: str | None, form: str) -> int:
    """List the leases that are currently held."""
    with open_history(history, artifacts=artifacts, project=NO_PROJECT) as opened:
        held = Leases(opened.database).list_held()
    if form == "json":
        click.echo(format_json(to_plain_data(held)))
    else:
        for lease in held:
            click.echo(f"{lease.name}  {lease.holder}  token {lease.token}  for {Duration(lease.left // 10**9 * 10**9)}")
    return 0


@click.command("project", epilog="Example: meshkit-chaos history project MeshKit")
@click.argument("name", required=False)
@add_history_options
@click.option(
    "--remote",
    metavar="REMOTE",
    help="List or assign the projects in REMOTE, a location that `history push` uploads to, instead of in --history.",
)
@FORMAT
def project_command(name: str | None, history: str, artifacts: str | None, remote: str | None, form: str) -> int:
    """List the projects that share a history. With NAME, assign the history's existing results to that project.

    The main area contains the records that name no project. Unless you assign it, it belongs to the first
    project that writes to the history.
    """
    if remote is not None:
        with open_remote_store(remote) as shelf:
            registered = projects_in_remote(shelf)
            registered = registered if name is None else register_in_remote(shelf, _build_main_area_owner(name, registered))
    else:
        with open_history(
            history, artifacts=artifacts, project=NO_PROJECT, make=name is not None, rebuilding=name is not None
        ) as opened:
            with opened.database.reading() as connection:
                registered = projects_in_index(connection)
            registered = (
                registered if name is None else register_in_index(opened.database, _build_main_area_owner(name, registered))
            )
    rows = [(project.name, project.repository, project.area) for project in reversed(active_entries(registered))]
    if form == "json":
        click.echo(format_json([dict(zip(("name", "repository", "area"), row, strict=True)) for row in rows]))
    elif rows:
        shown = [(one_line(name) or "-", one_line(repository) or "-", area or "(main)") for name, repository, area in rows]
        click.echo("\n".join(align_columns([("project", "repository", "area"), *shown])))
    else:
        click.echo("no project is registered")
    return 0


def _build_main_area_owner(name: str, registered: list[Project]) -> Project:
    """Return the project entry that makes the project ``name`` the owner of a shared history's unassigned results.

    Each project has its own section (area) of the history, and the main area holds the results that were stored without a
    project. Raises UsageError if the name is empty, or if the project already has an area of its own.
    """
    if not name.strip():
        raise UsageError(
            "the project name is empty", hint="pass the name that is set as `project` in the project's chaos-notify.yaml"
        )
    owner = Project(name=name.strip(), by_operator=True)
    if area_of(owner, registered) not in (None, MAIN_AREA):
        raise UsageError(
            f"the project {owner} already has its own results in this history, and assigning it the main area's results would "
            "hide them",
            hint="instead, copy the results that the project needs with `history export` and `history import`",
        )
    return owner
