"""The ``history prune``, ``rebuild``, ``verify`` and ``invalidate`` commands, which maintain a history."""

from __future__ import annotations

import getpass
from pathlib import Path

import click

from meshkit_chaos.cli.history import EXIT_PROBLEMS
from meshkit_chaos.cli.history_options import add_history_options
from meshkit_chaos.cli.options import FORMAT, format_json, parse_duration_option
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.execution.report_file_writer import render_reports
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.history.retention_cleanup import (
    find_expired_decisions,
    find_expired_deliveries,
    find_expired_logs,
    plan_prune,
    prune_invocations,
    remove_deliveries,
    remove_files,
)
from meshkit_chaos.history.retention_rules import BaselineRetention, RetentionDecision, RetentionRules
from meshkit_chaos.history.verification_and_index_rebuild import CheckReport, rebuild_index, verify_history
from meshkit_chaos.input_files import POLICY
from meshkit_chaos.logs import logger
from meshkit_chaos.project.lookup import current_project
from meshkit_chaos.report.history_text import align_columns, format_utc_minute
from meshkit_chaos.text_formatting import format_count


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
    return EXIT_PROBLEMS if report.problems else 0


@click.command("prune", epilog="Example: meshkit-chaos history prune --keep 90d --keep-subject version --yes")
@add_history_options
@click.option("--keep", default="90d", show_default=True, metavar="DURATION", help="Keep everything that is newer than this.")
@click.option(
    "--keep-failing",
    default="365d",
    show_default=True,
    metavar="DURATION",
    help="How long to keep the results of runs that did not pass.",
)
@click.option(
    "--keep-last",
    type=click.IntRange(0),
    default=20,
    show_default=True,
    help="Keep at least this many results of each scenario, for each environment and cluster.",
)
@click.option(
    "--keep-logs", default="30d", show_default=True, metavar="DURATION", help="Keep the logs of members for this long."
)
@click.option(
    "--keep-subject",
    metavar="KEY[=VALUE]",
    multiple=True,
    help="Keep results that were recorded with this `run --subject` label, such as branch=main. Can be repeated.",
)
@click.option(
    "--policy",
    "policy",
    type=click.Path(path_type=Path),
    help=f"Keep the results that this gate policy uses as baselines.  [default: {POLICY}, if it exists]",
)
@click.option("--yes", is_flag=True, help="Delete the results. Without this option, the command only lists them.")
@FORMAT
def prune_command(
    history: str,
    artifacts: str | None,
    keep: str,
    keep_failing: str,
    keep_last: int,
    keep_logs: str,
    keep_subject: tuple[str, ...],
    policy: Path | None,
    yes: bool,
    form: str,
) -> int:
    """List old results, and with --yes delete them from this history. The last passing result of each scenario and the gate's
    baselines are kept.

    A later `history pull` does not restore pruned results, and the history remembers which of them failed. Remotes are not
    changed.
    """
    default = current_project().policy_file
    file = policy or (default if default.is_file() else None)
    rules = RetentionRules(
        keep=parse_duration_option(keep, option="--keep"),
        keep_failing=parse_duration_option(keep_failing, option="--keep-failing"),
        keep_last=keep_last,
        keep_subjects={key: value for key, _, value in (text.partition("=") for text in keep_subject)},
        compared=_load_compared_releases(file, SystemClock().wall_ns()) if file else None,
    )
    with open_history(history, artifacts=artifacts) as opened:
        fates = plan_prune(opened, rules)
        going = [fate for fate in fates if not fate.kept]
        expired_deliveries = find_expired_deliveries(opened, rules)
        logs = find_expired_logs(opened, parse_duration_option(keep_logs, option="--keep-logs"))
        unindexed = (*logs, *find_expired_decisions(opened, rules))
        files = (
            prune_invocations(opened, going) + remove_deliveries(opened, expired_deliveries) + remove_files(opened, unindexed)
            if yes
            else 0
        )
    if form == "json":
        which = [{"invocation": fate.invocation.invocation, "kept": fate.kept, "goes": not fate.kept} for fate in fates]
        click.echo(
            format_json(
                {"done": yes, "invocations": which, "deliveries": len(expired_deliveries), "logs": len(logs), "files": files}
            )
        )
        return 0
    for line in align_columns([_format_prune_row(fate) for fate in fates]) if fates else ():
        click.echo(line)
    did = f"pruned; {format_count(files, 'file')} removed" if yes else "would be pruned; add --yes to prune"
    records = f" and {format_count(len(expired_deliveries), 'delivery record')}" if expired_deliveries else ""
    records += f" and the logs of {len(logs)}" if logs else ""
    click.echo(f"{format_count(len(going), 'invocation')}{records} {did}")
    return 0


def _load_compared_releases(policy_file: Path, now: int) -> BaselineRetention | None:
    """Return the releases that a gate policy uses as regression baselines, now or later, so that pruning keeps them.

    Return None if the policy has no regression check.
    """
    from meshkit_chaos.gate.policy_and_override_reading import read_policy  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.regression_check import MAX_BASELINE_RESULTS, MAX_CLUSTER_BASELINE_RESULTS  # noqa: PLC0415  # start-up time

    policy = read_policy(policy_file, None)
    if policy.regression is None:
        return None
    baseline = policy.regression.baseline
    before = now - baseline.lag.ns if baseline.until is None else min(baseline.until, now - baseline.lag.ns)
    clusters = dict.fromkeys(policy.compared_clusters, MAX_CLUSTER_BASELINE_RESULTS)
    return BaselineRetention(subject=baseline.subject, before=before, newest=MAX_BASELINE_RESULTS, clusters=clusters)


def _format_prune_row(decision: RetentionDecision) -> tuple[str, str, str, str]:
    """Return the row for one stored ``run`` command in the table of ``history prune``.

    The cells are its time, verdict and id, and whether it is kept or pruned.
    """
    invocation = decision.invocation
    return (
        format_utc_minute(invocation.at),
        invocation.verdict,
        invocation.invocation,
        f"kept: {decision.kept}" if decision.kept else "to prune",
    )


@click.command(
    "invalidate", epilog="Example: meshkit-chaos history invalidate 01KDVDNA00DECB4G9W1MCZ50J3 --reason 'the lab lost a disk'"
)
@click.argument("run")
@add_history_options
@click.option("--reason", required=True, help="Why the run is invalid. The reason is shown wherever the run appears.")
@click.option("--by", help="The name to record as the person who made this change.  [default: the current user]")
@click.option("--undo", is_flag=True, help="Remove the invalid mark, so that the gate uses the run again.")
@FORMAT
def invalidate_command(
    run: str, history: str, artifacts: str | None, reason: str, by: str | None, undo: bool, form: str
) -> int:
    """Mark RUN as invalid, so that the release gate neither counts it as a pass nor compares other runs with it. Nothing is
    deleted.

    Marking a failed run as invalid does not open the gate. That needs an override, which a second person approves.
    `history push` and `history pull` copy the invalid status to other histories.
    """
    with open_history(history, artifacts=artifacts) as opened:
        mark = opened.mark(run, counts=undo, reason=reason, by=by or _get_user_name())
    if form == "json":
        click.echo(format_json({"mark": mark.mark, "run": run, "counts": mark.counts, "reason": mark.reason, "by": mark.by}))
    else:
        click.echo(f"{run} {'counts again' if undo else 'no longer counts'}: {mark.reason} ({mark.by})")
    return 0


def _get_user_name() -> str:
    """Return the current user's login name. If it cannot be determined, log a warning and return "unknown"."""
    try:
        return getpass.getuser()
    except (KeyError, OSError):
        logger.warning("the current user's name is unknown; pass a name with --by")
        return "unknown"
