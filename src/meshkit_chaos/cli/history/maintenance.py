"""The ``history prune``, ``rebuild``, ``repair``, ``verify`` and ``invalidate`` commands, which maintain a history."""

import getpass
from pathlib import Path

import click

from meshkit_chaos.base.errors import ChaosError, HistoryProblem, UsageError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.history.options import add_history_options
from meshkit_chaos.cli.options import FORMAT, format_json, from_project, is_given, parse_duration_option
from meshkit_chaos.gate.check import find_shared_history
from meshkit_chaos.gate.overrides.writer import append_entries
from meshkit_chaos.history.maintenance.repair import repair_history
from meshkit_chaos.history.maintenance.retention import (
    OldBundle,
    RetentionRules,
)
from meshkit_chaos.history.maintenance.verification import CheckReport, rebuild_index, verify_history
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.history.operations import prune_results
from meshkit_chaos.report.files import render_reports
from meshkit_chaos.report.history import align_columns, format_utc_minute
from meshkit_chaos.scenario.input_files import OVERRIDES
from meshkit_chaos.scenario.project.lookup import current_project


@click.command("verify", epilog="Example: meshkit-chaos history verify")
@add_history_options
@FORMAT
def verify_command(history: str, artifacts: str | None, form: str) -> int:
    """Check the history for damage. The command verifies the checksums of the stored run data, evaluates each run again, and
    compares the result with the history's database.

    A result that is intact, but that this version evaluates differently, is listed as changed and is not a problem.

    Exits with code 2 if there is any problem.
    """
    with open_history(history, artifacts=artifacts) as opened:
        return _print_check_report(verify_history(opened), form)


@click.command("rebuild", epilog="Example: meshkit-chaos history rebuild")
@add_history_options
@FORMAT
def rebuild_command(history: str, artifacts: str | None, form: str) -> int:
    """Rebuild the history index from the stored records of all runs, for example after an upgrade that corrects verdicts.

    Exits with code 2 if there is any problem.
    """
    with open_history(history, artifacts=artifacts, make=True, rebuilding=True) as opened:
        return _print_check_report(rebuild_index(opened, documents=render_reports), form)


def _print_check_report(report: CheckReport, output_format: str) -> int:
    """Print the result of verifying or rebuilding a history. Return exit code 2 if there are problems, and 0 otherwise."""
    if output_format == "json":
        problems = [{"name": name, "why": why} for name, why in report.problems]
        counts = {"invocations": report.invocations, "marks": report.marks, "deliveries": report.deliveries}
        changed = [{"name": name, "why": why} for name, why in report.changed]
        click.echo(format_json({**counts, "problems": problems, "changed": changed}))
    else:
        for name, why in report.problems:
            click.echo(f"{name}: {why}")
        for name, why in report.changed:
            click.echo(f"{name}: not damaged, but evaluated differently by this version: {why}")
        if report.changed:
            click.echo(
                "The gate and the dashboard use the stored results. To update them, run `meshkit-chaos history rebuild`."
            )
        summary = format_count(len(report.problems), "problem") if report.problems else "no problems"
        records = f", {format_count(report.deliveries, 'delivery record')}" if report.deliveries else ""
        click.echo(
            f"{format_count(report.invocations, 'invocation')}, {format_count(report.marks, 'mark')}{records}: {summary}"
        )
    return HistoryProblem.exit_code if report.problems else 0


@click.command("repair", epilog="Example: meshkit-chaos history repair git:origin#chaos-history")
@click.argument("remote", metavar="[REMOTE]", required=False)
@add_history_options
@FORMAT
def repair_command(remote: str | None, history: str, artifacts: str | None, form: str) -> int:
    """Repair REMOTE and this history. Without --history, the default REMOTE is the project's shared history.

    A damaged or missing file is restored from the other side, or from an earlier commit of a git branch. If there is no intact
    copy, the file is given up, and known failures keep blocking their builds. Nothing is force-pushed.
    """
    is_local = is_given(click.get_current_context(), "history")
    remote = remote or ("" if is_local else find_shared_history(current_project()))
    with open_history(history, artifacts=artifacts, make=bool(remote)) as opened:
        repairs = list(repair_history(opened, remote))
    if form == "json":
        click.echo(format_json([{"store": repair.where, "name": repair.name, "action": repair.action} for repair in repairs]))
        return 0
    for repair in repairs:
        click.echo(f"{repair.where}: {repair.name}: {repair.action}")
    click.echo(f"{format_count(len(repairs), 'file')} repaired" if repairs else "nothing to repair")
    return 0


@click.command("prune", epilog="Example: meshkit-chaos history prune --keep 90d --keep-subject version --yes")
@click.argument("remote", metavar="[REMOTE]", required=False)
@add_history_options
@click.option("--keep", default="90d", show_default=True, metavar="DURATION", help="Keep every bundle that is newer than this.")
@click.option(
    "--keep-failing",
    default="365d",
    show_default=True,
    metavar="DURATION",
    help="How long to keep the bundles of runs that did not pass.",
)
@click.option(
    "--keep-last",
    type=click.IntRange(0),
    default=20,
    show_default=True,
    help="Keep at least this many bundles of the same scenarios, for each branch and cluster.",
)
@click.option(
    "--keep-logs", default="30d", show_default=True, metavar="DURATION", help="Keep the logs of members for this long."
)
@click.option(
    "--keep-subject",
    metavar="KEY[=VALUE]",
    multiple=True,
    help="Keep the bundles that were recorded with this `run --subject` label, such as branch=main. Can be repeated.",
)
@click.option("--yes", is_flag=True, help="Delete the bundles. Without this option, the command only lists them.")
@FORMAT
def prune_command(
    *,
    remote: str | None,
    history: str,
    artifacts: str | None,
    keep: str,
    keep_failing: str,
    keep_last: int,
    keep_logs: str,
    keep_subject: tuple[str, ...],
    yes: bool,
    form: str,
) -> int:
    """List the old bundles of this history or of REMOTE, and with --yes drop them with their logs and reports.

    Verdicts, measurements and gate decisions are kept for ever. A later push or pull does not restore a dropped bundle. In
    a git branch, the earlier commits still have the files.
    """
    rules = RetentionRules(
        keep=parse_duration_option(keep, option="--keep"),
        keep_failing=parse_duration_option(keep_failing, option="--keep-failing"),
        keep_logs=parse_duration_option(keep_logs, option="--keep-logs"),
        keep_last=keep_last,
        keep_subjects={key: value for key, _, value in (text.partition("=") for text in keep_subject)},
    )
    with open_history(history, artifacts=artifacts, make=bool(remote)) as opened:
        pruned = prune_results(opened, remote or "", rules, delete=yes)
    if form == "json":
        which = [{"invocation": old.record.invocation.invocation, "kept": old.kept, "goes": not old.kept} for old in pruned.old]
        counts = {"deliveries": pruned.deliveries, "logs": pruned.logs, "files": pruned.files}
        click.echo(format_json({"done": yes, "invocations": which, **counts}))
        return 0
    for line in align_columns([_format_prune_row(old) for old in pruned.old]) if pruned.old else ():
        click.echo(line)
    click.echo(pruned.describe())
    return 0


def _format_prune_row(old: OldBundle) -> tuple[str, str, str, str]:
    invocation = old.record.invocation
    return (
        format_utc_minute(invocation.at),
        invocation.verdict,
        invocation.invocation,
        f"kept: {old.kept}" if old.kept else "to prune",
    )


@click.command(
    "invalidate", epilog="Example: meshkit-chaos history invalidate 01KDVDNA00DECB4G9W1MCZ50J3 --reason 'the lab lost a disk'"
)
@click.argument("run")
@add_history_options
@click.option("--reason", required=True, help="Why the run is invalid. The reason is shown wherever the run appears.")
@click.option("--by", help="The name to record as the person who made this change.  [default: the current user]")
@click.option(
    "--approver", help="The second person who confirms that the run was spoiled. This voids it in the overrides file."
)
@click.option(
    "--overrides",
    type=click.Path(path_type=Path),
    default=Path(OVERRIDES),
    callback=from_project(lambda project: project.overrides_file),
    show_default=True,
    help="The overrides file that --approver appends to.",
)
@click.option("--undo", is_flag=True, help="Remove the invalid mark, so that the gate uses the run again.")
@FORMAT
def invalidate_command(
    *,
    run: str,
    history: str,
    artifacts: str | None,
    reason: str,
    by: str | None,
    approver: str | None,
    overrides: Path,
    undo: bool,
    form: str,
) -> int:
    """Mark RUN as invalid, so that trends leave it out and the release gate does not count it as a pass. Nothing is deleted.
    `history push` and `history pull` copy the mark to other histories.

    The mark never helps a build through the gate. With --approver, the command also voids the run in the overrides file. Once
    that is merged, the run counts for no build. RUN can then also be an invocation or an announcement that the gate names.
    """
    by, mark = by or _get_user_name(), ""
    if approver is not None:
        if undo:
            raise UsageError(
                "--undo takes no --approver", hint=f"to let a voided run count again, delete its entry in {overrides}"
            )
        append_entries(overrides, "voided", {"run": run, "reason": reason, "author": by, "approver": approver})
    try:
        with open_history(history, artifacts=artifacts) as opened:
            mark = opened.mark(run, counts=undo, reason=reason, by=by).mark
    except ChaosError as error:
        if approver is None:
            raise
        logger.info(f"only the overrides file was changed, as is usual for an invocation or an announcement: {error.message}")
    if form == "json":
        click.echo(format_json({"mark": mark, "run": run, "counts": undo, "reason": reason.strip(), "by": by}))
    else:
        click.echo(
            f"{run} {'counts again' if undo else 'is voided' if approver else 'is marked invalid'}: {reason.strip()} ({by})"
        )
    if approver:
        logger.info(
            f"{overrides}: the entry takes effect on the protected branch, so commit it and have it reviewed and merged"
        )
    elif not undo:
        logger.info("this does not help a build through the gate; to void a spoiled run, add --approver with a second person")
    return 0


def _get_user_name() -> str:
    """Return the current user's login name. If it cannot be determined, log a warning and return "unknown"."""
    try:
        return getpass.getuser()
    except KeyError, OSError:
        logger.warning("the current user's name is unknown; pass a name with --by")
        return "unknown"
