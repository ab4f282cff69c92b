"""The ``history push``, ``pull`` and ``export`` commands, which copy results to and from other locations."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from meshkit_chaos.base.errors import HistoryProblem, UsageError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.cli.history.options import add_history_options
from meshkit_chaos.cli.options import FORMAT, format_json, parse_duration_option, require_remote
from meshkit_chaos.gate.evidence.commits import with_full_hashes
from meshkit_chaos.history.importing.evaluation import no_documents
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.operations import PullScope, Transfer, export_results, pull_results, push_results
from meshkit_chaos.report.files import render_reports

if TYPE_CHECKING:
    pass

_REMOTE = click.argument("remote", metavar="[REMOTE]", required=False, callback=require_remote)


@click.command("push", epilog="Example: meshkit-chaos history push git:origin#chaos-history")
@_REMOTE
@add_history_options
@FORMAT
def push_command(remote: str, history: str, artifacts: str | None, form: str) -> int:
    """Upload the results that REMOTE does not have yet. REMOTE is a directory, s3://bucket/prefix or git:PATH-OR-URL#branch.
    A file there is replaced only if it is damaged, and this history has an intact copy.

    A missing git branch is created as an orphan branch, separate from the source code. Concurrent pushes are safe.
    """
    with open_history(history, artifacts=artifacts) as opened:
        return _print_transfer(push_results(opened, remote), form)


@click.command("pull", epilog="Example: meshkit-chaos history pull git:origin#chaos-history")
@_REMOTE
@add_history_options
@click.option(
    "--since",
    metavar="DURATION",
    help="Pull only invocations from the last DURATION, such as 90d. This saves time, because each invocation is evaluated "
    "again. A gate then misses older failures, so use --passes-since before `gate check`.",
)
@click.option(
    "--passes-since",
    metavar="DURATION",
    help="Of the invocations that are older than DURATION, such as 30d, pull only the few that the gate and the notifications "
    "need.",
)
@click.option(
    "--commit",
    "commits",
    metavar="COMMIT",
    multiple=True,
    help="Pull every result of COMMIT, the commit that the gate will check, and only the small records of other commits. "
    "Repeatable. With --passes-since, the default is all commits that were tested within DURATION.",
)
@click.option("--no-logs", is_flag=True, help="Do not pull the members' logs.")
@click.option(
    "--reports",
    "documents",
    is_flag=True,
    help="Also generate the report and the other result files for each invocation.",
)
@FORMAT
def pull_command(
    *,
    remote: str,
    history: str,
    artifacts: str | None,
    since: str | None,
    passes_since: str | None,
    commits: tuple[str, ...],
    no_logs: bool,
    documents: bool,
    form: str,
) -> int:
    """Download the results that REMOTE has and this history does not. Bundles that you pruned here are not restored.

    A damaged file is reported and rejected, and the rest is imported. The command then exits with code 2.
    """
    if since and passes_since:
        raise UsageError("--since and --passes-since cannot be combined", hint="remove --since, which also skips failures")
    window = parse_duration_option(passes_since, option="--passes-since") if passes_since else None
    scope = PullScope(
        since=parse_duration_option(since, option="--since") if since else None,
        passes_since=window,
        commits=with_full_hashes(commits),
        logs=not no_logs,
    )
    with open_history(history, artifacts=artifacts, make=True) as opened:
        return _print_transfer(
            pull_results(opened, remote, scope, documents=render_reports if documents else no_documents), form
        )


def _print_transfer(transfer: Transfer, output_format: str) -> int:
    if output_format == "json":
        report = transfer.report
        counts = {name: getattr(report, name) for name in ("invocations", "marks", "deliveries", "logs", "decisions")}
        click.echo(format_json({**counts, "refused": [{"name": name, "why": why} for name, why in report.refused]}))
    else:
        click.echo(transfer.describe())
    return transfer.exit_code


@click.command("export", epilog="Example: meshkit-chaos history export old-results 01KDVDNA006AZDBMR4JV1NWV0A")
@click.argument("folder", metavar="DIR", type=click.Path(path_type=Path))
@click.argument("names", metavar="[INVOCATION]...", nargs=-1)
@add_history_options
@FORMAT
def export_command(folder: Path, names: tuple[str, ...], history: str, artifacts: str | None, form: str) -> int:
    """Export stored results to DIR, with one directory for each INVOCATION (an execution of `meshkit-chaos run`). By default,
    all results are exported. `judge`, `report` and `history import` can read the directories.
    """
    with open_history(history, artifacts=artifacts) as opened:
        chosen = export_results(opened, folder, names)
    if form == "json":
        click.echo(format_json([str(folder / name) for name in chosen]))
    else:
        click.echo(f"{format_count(len(chosen), 'invocation')} exported to {folder}")
    return HistoryProblem.exit_code if len(chosen) < len(names) else 0
