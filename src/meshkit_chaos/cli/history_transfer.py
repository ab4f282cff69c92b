"""The ``history push``, ``pull`` and ``export`` commands, which copy results to and from other locations."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

import click

from meshkit_chaos.cli.history import EXIT_PROBLEMS
from meshkit_chaos.cli.history_options import add_history_options
from meshkit_chaos.cli.options import FORMAT, format_json, parse_duration_option
from meshkit_chaos.cli.project_defaults import require_remote
from meshkit_chaos.durable_files import write_derived
from meshkit_chaos.errors import HistoryProblem, UsageError
from meshkit_chaos.execution.report_file_writer import render_reports
from meshkit_chaos.gate.commit_name_resolution import full_hash
from meshkit_chaos.history.bundle_evaluation import no_documents
from meshkit_chaos.history.evidence_archives import unpack_bundle, write_evidence
from meshkit_chaos.history.file_store import blob_path
from meshkit_chaos.history.member_log_archives import read_logs
from meshkit_chaos.history.partial_pull import PartialPull
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.history.remote_project_area import open_project_area
from meshkit_chaos.history.remote_pull import pull
from meshkit_chaos.history.remote_push import TransferReport, push
from meshkit_chaos.logs import logger
from meshkit_chaos.text_formatting import format_count

if TYPE_CHECKING:
    from meshkit_chaos.history.result_import_and_storage import History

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
    with open_history(history, artifacts=artifacts) as opened, open_project_area(remote, opened, register=True) as shelf:
        return _print_transfer(push(opened, shelf), f"pushed to {shelf.where}", form)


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
    labels = tuple(
        label for commit in commits if commit.strip() for label in (commit, full_hash(commit.strip(), Path())) if label
    )
    with (
        open_history(history, artifacts=artifacts, make=True) as opened,
        open_project_area(remote, opened, register=False) as shelf,
    ):
        oldest = opened.clock.wall_ns() - parse_duration_option(since, option="--since").ns if since else 0
        make = render_reports if documents else no_documents
        recent = opened.clock.wall_ns() - window.ns if window else 0
        partial = PartialPull(since=recent, commits=labels) if window or labels else None
        pulled = pull(opened, shelf, since=oldest, partial=partial, logs=not no_logs, documents=make)
        return _print_transfer(pulled, f"pulled from {shelf.where}", form)


def _print_transfer(transferred: TransferReport, action: str, output_format: str) -> int:
    """Print what a push or pull of the run history copied. Return exit code 2 if anything was rejected, and 0 otherwise."""
    for name, why in transferred.refused:
        logger.warning(f"{name}: rejected: {why}")
    for name in transferred.repaired:
        logger.info(f"{name}: replaced a damaged copy")
    if output_format == "json":
        rejected = [{"name": name, "why": why} for name, why in transferred.refused]
        counts = {
            "invocations": transferred.invocations,
            "marks": transferred.marks,
            "deliveries": transferred.deliveries,
            "logs": transferred.logs,
        }
        click.echo(format_json({**counts, "decisions": transferred.decisions, "refused": rejected}))
    else:
        records = f", {format_count(transferred.deliveries, 'delivery record')}" if transferred.deliveries else ""
        records += f", {format_count(transferred.decisions, 'decision')}" if transferred.decisions else ""
        records += f", logs of {transferred.logs}" if transferred.logs else ""
        click.echo(
            f"{format_count(transferred.invocations, 'invocation')} and {format_count(transferred.marks, 'mark')}{records} "
            f"{action}"
        )
    return EXIT_PROBLEMS if transferred.refused else 0


def _read_member_logs(history: History, invocation: str) -> Mapping[str, bytes]:
    """Return the stored member logs of an invocation, by file name.

    Missing logs are not an error. Altered logs are skipped with a warning, because logs are not part of the evidence.
    """
    try:
        logs = read_logs(history.database, history.store, invocation)
    except HistoryProblem as problem:
        logger.warning(f"{invocation}: its logs were skipped: {problem.message}")
        return {}
    return logs.data if logs is not None else {}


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
        bundles = opened.bundles()
        if unknown := [name for name in names if name not in bundles]:
            raise UsageError(f"the history has no invocation {unknown[0]}", hint="`meshkit-chaos history list` lists them")
        stored = opened.store.names("runs")
        chosen = [name for name in names or sorted(bundles) if bundles[name] in stored]
        if absent := len(names or bundles) - len(chosen):
            logger.warning(f"warning: skipped {format_count(absent, 'invocation')} whose bundle was dropped or not pulled")
        if taken := [name for name in chosen if (folder / name).exists()]:
            raise UsageError(
                f"{folder / taken[0]} already exists", hint="choose another directory; existing results are never overwritten"
            )
        for name in chosen:
            write_evidence(unpack_bundle(bundles[name], opened.store.read(bundles[name])), folder / name)
            write_evidence(_read_member_logs(opened, name), folder / name)
            for row in opened.documents(name):
                write_derived(folder / name / row["name"], opened.store.read(blob_path(row["digest"])))
    if form == "json":
        click.echo(format_json([str(folder / name) for name in chosen]))
    else:
        click.echo(f"{format_count(len(chosen), 'invocation')} exported to {folder}")
    return EXIT_PROBLEMS if names and absent else 0
