"""The ``dashboard`` commands, which serve or export the dashboard and write files for Prometheus and Grafana."""

from pathlib import Path
from typing import Any

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.cli.group import CommandGroup
from meshkit_chaos.cli.history.options import add_history_options
from meshkit_chaos.cli.options import FORMAT, LISTED_POLICY_FILE, format_json, from_project
from meshkit_chaos.cli.release.gate_options import LOG, POLICY_REF, SIGNERS
from meshkit_chaos.dashboard.export import export_with_badges
from meshkit_chaos.dashboard.export_selection import DEFAULT_PAGES
from meshkit_chaos.dashboard.live_sources import build_sources
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.monitoring.grafana import render_grafana_files
from meshkit_chaos.dashboard.server.startup import serve
from meshkit_chaos.history.opening import open_history, open_project_history
from meshkit_chaos.history.projects.identity import detect_project
from meshkit_chaos.scenario.project.lookup import existing_overrides

_POLICY = click.option(
    "--policy",
    type=click.Path(path_type=Path),
    callback=LISTED_POLICY_FILE,
    help="The gate policy, which defines what a release requires and when nightly runs are due.",
)
_OVERRIDES = click.option(
    "--overrides",
    type=click.Path(path_type=Path),
    callback=from_project(existing_overrides),
    help="The overrides file.  [default: chaos-overrides.yaml, if it exists]",
)
_OVERRIDES_REF = click.option(
    "--overrides-ref",
    metavar="REF",
    help="Read the overrides from this git ref, normally the protected branch. Overrides from the working tree are shown "
    "but not applied.  [default: without --policy-ref, the default branch of origin]",
)
_COMPARE_URL = click.option(
    "--compare-url",
    "compare",
    default="",
    metavar="URL",
    help="A URL template that shows the changes between two commits. It must contain {last} (the last good commit) and "
    "{first} (the first bad commit).",
)
_PROJECT = click.option(
    "--project",
    default="mesh",
    callback=from_project(lambda project: project.name and detect_project().name),
    show_default=True,
    help="The project name. If the history contains a project of this name, the dashboard shows that project.",
)


@click.group("dashboard", cls=CommandGroup, epilog="Example: meshkit-chaos dashboard export site && xdg-open site/index.html")
def dashboard_command() -> None:
    """Serve or export a dashboard that shows which scenarios fail, since when, and how recovery times change."""


@dashboard_command.command("export", epilog="Example: meshkit-chaos dashboard export site --policy chaos-gate.yaml")
@click.argument("folder", metavar="DIR", type=click.Path(path_type=Path))
@add_history_options
@_POLICY
@POLICY_REF
@_OVERRIDES
@_OVERRIDES_REF
@SIGNERS
@LOG
@_COMPARE_URL
@_PROJECT
@click.option(
    "--drawn",
    type=click.IntRange(0),
    default=DEFAULT_PAGES,
    show_default=True,
    help="Export pages with metric charts for this many recent runs, preferring runs that did not pass. Other runs show "
    "their verdict, faults and objectives on the page of their invocation.",
)
@click.option(
    "--evidence", "files", is_flag=True, help="Also export the journals, samples and member logs of the exported runs."
)
@FORMAT
def export_command(folder: Path, history: str, artifacts: str | None, drawn: int, files: bool, form: str, **shown: Any) -> int:
    """Export the dashboard as static files into DIR, which must be new, empty or an earlier export."""
    with open_project_history(history, artifacts=artifacts, name=shown["project"]) as opened:
        pages = export_with_badges(build_sources(opened, files=files, **shown), folder, max_runs=drawn)
    if form == "json":
        click.echo(format_json({"folder": str(folder), "pages": pages}))
    else:
        click.echo(f"{format_count(pages, 'page')} written; open {folder / 'index.html'}")
    return 0


@dashboard_command.command("serve", epilog="Example: meshkit-chaos dashboard serve --port 8080 --results-dir chaos-results")
@add_history_options
@_POLICY
@POLICY_REF
@_OVERRIDES
@_OVERRIDES_REF
@SIGNERS
@LOG
@_COMPARE_URL
@_PROJECT
@click.option(
    "--host",
    default="127.0.0.1",
    show_default=True,
    help="The address to listen on. The dashboard has no authentication, so put it behind a proxy that does.",
)
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    default=8080,
    show_default=True,
    help="The port to listen on. Use 0 to choose a free port.",
)
@click.option(
    "--allow-host",
    "names",
    multiple=True,
    metavar="NAME",
    help="A host name under which users reach the dashboard, such as chaos.example.org. Requests for other names, except "
    "loopback, are rejected.",
)
@click.option(
    "--results-dir",
    "runs",
    type=click.Path(path_type=Path, exists=True, file_okay=False),
    help="Also show the runs in progress in this directory, the --out directory of a `meshkit-chaos run` that is still "
    "running.",
)
def serve_command(host: str, port: int, **options: Any) -> int:
    """Serve the dashboard until interrupted. The server is read-only.

    It also serves /metrics for Prometheus, /badge/…, /api/v1/… (described by /api/openapi.json), /evidence/… and /healthz.
    """
    serve(host=host, port=port, **options)
    return 0


@dashboard_command.command("metrics", epilog="Example: meshkit-chaos dashboard metrics /var/lib/textfile/meshkit_chaos.prom")
@click.argument("file", metavar="FILE", type=click.Path(path_type=Path))
@add_history_options
@_POLICY
@POLICY_REF
@_OVERRIDES
@_OVERRIDES_REF
@SIGNERS
@LOG
def metrics_command(file: Path, history: str, artifacts: str | None, **shown: Any) -> int:
    """Write the current results as Prometheus metrics to FILE, atomically. Use - for standard output.

    Use this with the node exporter's textfile collector if you do not run the dashboard server.
    """
    with open_history(history, artifacts=artifacts) as opened:
        text = StatusFeeds(build_sources(opened, **shown, compare="", project="mesh")).metrics()
    if str(file) == "-":
        click.echo(text, nl=False)
    else:
        write_atomically(file, text)
    return 0


@dashboard_command.command("grafana", epilog="Example: meshkit-chaos dashboard grafana monitoring")
@click.argument("folder", metavar="DIR", type=click.Path(path_type=Path))
@FORMAT
def grafana_command(folder: Path, form: str) -> int:
    """Write a Grafana dashboard and Prometheus alert rules for this tool's metrics into DIR."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise UsageError(
            f"{folder} cannot be created: {error.strerror}", hint="choose a directory that you can write to"
        ) from error
    for name, text in render_grafana_files().items():
        write_atomically(folder / name, text)
    written = [str(folder / name) for name in render_grafana_files()]
    click.echo(format_json(written) if form == "json" else "\n".join(written))
    return 0


def write_atomically(file: Path, text: str) -> None:
    """Replace the file atomically, so that readers never see partial content. Raises UsageError on failure."""
    temporary = file.with_name(f".{file.name}.new")
    try:
        temporary.write_text(text, encoding="utf-8")
        temporary.chmod(0o644)
        temporary.replace(file)
    except OSError as error:
        raise UsageError(
            f"{file} cannot be written: {error.strerror}", hint="choose a file in a directory that you can write to"
        ) from error
