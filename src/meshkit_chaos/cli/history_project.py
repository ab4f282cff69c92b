"""The ``history project`` command, which lists the projects of a history or assigns its existing results to one."""

from __future__ import annotations

import click

from meshkit_chaos.cli.history_options import add_history_options
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.errors import UsageError
from meshkit_chaos.history.project_identity_and_namespaces import MAIN_AREA, NO_PROJECT, Project, active_entries, area_of
from meshkit_chaos.history.project_registry import projects_in_index, projects_in_remote, register_in_index, register_in_remote
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.history.storage_url_opener import open_remote_store
from meshkit_chaos.report.history_text import align_columns
from meshkit_chaos.report.text_escaping import one_line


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
