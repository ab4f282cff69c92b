"""The ``ci`` commands for the jobs that use the shared history. They never run the code under test."""

import os
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Final

import click
from click.core import ParameterSource

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.jobs.announcement import ANNOUNCED, announce_run
from meshkit_chaos.ci.jobs.bisect import comment_on_tickets
from meshkit_chaos.ci.jobs.context import detect_job
from meshkit_chaos.ci.jobs.gate import GATE, GateRequest, OverrideRequest, gate_release, remove_earlier_decision
from meshkit_chaos.ci.jobs.reporting import (
    export_dashboard,
    find_protected_failures,
    notify_about_artifacts,
    report_results,
    store_results,
    watch_schedule,
)
from meshkit_chaos.ci.jobs.run import RunJobOptions
from meshkit_chaos.ci.jobs.series import SERIES, write_series
from meshkit_chaos.ci.jobs.steps import Steps
from meshkit_chaos.ci.jobs.trusted import TrustedJob, open_trusted_job
from meshkit_chaos.ci.jobs.workspace import RESULTS
from meshkit_chaos.cli.release.ci_options import (
    BUILD,
    CLUSTER,
    DEPLOYED,
    ENVIRONMENT,
    FOLDERS,
    SCENARIOS,
    TRIGGER,
    TRUSTED_BRANCH,
    job_command,
    job_input,
)
from meshkit_chaos.cli.release.gate_options import parse_subject
from meshkit_chaos.gate.check import TESTED
from meshkit_chaos.history.opening import HISTORY_VARIABLE

_HISTORY = click.option(
    "--history",
    metavar="LOCATION",
    envvar=["CHAOS_HISTORY", HISTORY_VARIABLE],
    show_envvar=True,
    help="The shared history: git:REMOTE#BRANCH, s3://bucket/prefix, postgresql://… or an absolute path.  [default: the "
    "project's]",
)


def _open(steps: Steps, trusted_branch: str, history: str | None) -> AbstractContextManager[TrustedJob]:
    """Enter the trusted branch and the shared history of the current job."""
    return open_trusted_job(steps, detect_job(os.environ, trusted_branch), history)


@click.command("start", epilog="Example: meshkit-chaos ci start --trusted-branch main")
@TRUSTED_BRANCH
@_HISTORY
@ENVIRONMENT
@CLUSTER
@BUILD
@SCENARIOS
@TRIGGER
@DEPLOYED
@job_command
def start_command(
    steps: Steps,
    trusted_branch: str,
    history: str | None,
    environment: str | None,
    cluster: str | None,
    build: str | None,
    scenarios: str,
    trigger: str | None,
    deployed: bool,
) -> None:
    """Announce a run in the history, and write the series of passes that the gate requires after a failure to chaos-start.

    Give this command the options that choose what `ci run` runs. The gate stays closed for the commit until this pipeline run
    has reported. Pass chaos-start to `ci run`, which then runs the series, and refuses a rerun that was not announced. Run the
    scenarios even if this command fails.
    """
    SERIES.unlink(missing_ok=True)
    ANNOUNCED.unlink(missing_ok=True)
    options = RunJobOptions(scenarios=tuple(scenarios.split()), trigger=trigger, deployed=deployed)
    with _open(steps, trusted_branch, history) as job:
        announce_run(job, options, build=(build or "").strip(), environment=environment, cluster=cluster)
        if not build and trigger != "on-demand":
            write_series(job)


@click.command("report", epilog="Example: meshkit-chaos ci report --trusted-branch main")
@FOLDERS
@TRUSTED_BRANCH
@_HISTORY
@click.option("--no-gate", is_flag=True, help="Do not check the gate, because only some scenarios were run.")
@click.option("--for-bisect", is_flag=True, help="After a failure, copy recent results into chaos-gate for `ci bisect`.")
@click.option("--store-only", is_flag=True, help="Neither check the gate nor notify, because a later job does both.")
@job_input("--failures-only", is_flag=True, help="Report only failures, and only if a protected branch has the commit.")
@job_command
def report_command(
    steps: Steps,
    folders: tuple[Path, ...],
    trusted_branch: str,
    history: str | None,
    no_gate: bool,
    for_bisect: bool,
    store_only: bool,
    failures_only: bool,
) -> None:
    """Store the results below DIR (default: chaos-results) in the history, check the gate, and send notifications. The decision
    goes to chaos-gate.

    Run this command even if the scenarios failed. It fails if there are no results, if the gate is closed, or if a message was
    not delivered.
    """
    remove_earlier_decision()
    with _open(steps, trusted_branch, history) as job:
        folders = folders or (RESULTS,)
        if failures_only and not (folders := tuple(find_protected_failures(job, folders))):
            logger.info("nothing is stored, because there is no failure of a protected commit")
        elif store_only:
            store_results(job, folders)
        else:
            report_results(job, folders, gate=not no_gate, for_bisect=for_bisect)


@click.command("gate", epilog="Example: meshkit-chaos ci gate --trusted-branch main --digest out/meshd")
@TRUSTED_BRANCH
@_HISTORY
@job_input(
    "--subject",
    metavar="KEY=VALUE",
    multiple=True,
    help="The build to release. Can be repeated.  [default: the commit of the pipeline run]",
)
@job_input(
    "--digest",
    metavar="FILE|SHA256",
    multiple=True,
    help=f"A binary to release, or `{TESTED}` for the commit's last tested binaries. Required by `match: digest`. Can be "
    "repeated.",
)
@job_input("--override-scenario", default="", help="Override this scenario's failure for this pipeline run, once approved.")
@job_input("--override-objective", default="", help="The objectives that the scenario missed, separated by spaces.")
@job_input("--override-accept", default="", help="What to accept: a time (9s), failing runs (1) or failing nights (2 nights).")
@job_input("--override-reason", default="", help="Why the build may be released.")
@job_input("--override-ticket", default="", help="The ticket that tracks the fix.")
@job_command
def gate_command(
    steps: Steps, trusted_branch: str, history: str | None, subject: tuple[str, ...], digest: tuple[str, ...], **override: str
) -> dict[str, str]:
    """Decide whether a build may be released, and store the decision. Exits with code 0 only if the gate is open.

    An open gate sets the job's outputs `open`, `commit`, `digest` and `run`, and writes them to chaos-gate/outputs.env.
    """
    remove_earlier_decision()
    fields = {name.removeprefix("override_"): value.strip() for name, value in override.items()}
    if any(fields.values()) and (missing := [f"override-{name}" for name, value in fields.items() if not value]):
        raise UsageError(f"the override lacks {', '.join(missing)}", hint="fill in all five override inputs, or none")
    digests = [part for text in digest for part in ([text] if Path(text[:200]).is_file() else text.split(",")) if part]
    request = GateRequest(
        subject=parse_subject(subject, tuple(part for part in digests if part != TESTED)),
        tested=TESTED in digests,
        override=OverrideRequest(**fields) if any(fields.values()) else None,
        is_pipeline_input=click.get_current_context().get_parameter_source("subject") is not ParameterSource.COMMANDLINE,
    )
    with _open(steps, trusted_branch, history) as job:
        return gate_release(job, request)


@click.command("notify", epilog="Example: meshkit-chaos ci notify --trusted-branch main")
@FOLDERS
@TRUSTED_BRANCH
@_HISTORY
@job_command
def notify_command(steps: Steps, folders: tuple[Path, ...], trusted_branch: str, history: str | None) -> None:
    """Send notifications about the decision of `ci gate` below DIR (default: chaos-gate). Use a separate job, so that an
    undelivered message cannot block a release.
    """
    with _open(steps, trusted_branch, history) as job:
        notify_about_artifacts(job, folders or (GATE,))


@click.command("watch", epilog="Example: meshkit-chaos ci watch --trusted-branch main")
@TRUSTED_BRANCH
@_HISTORY
@job_command
def watch_command(steps: Steps, trusted_branch: str, history: str | None) -> None:
    """Send a notification if the nightly run is missing, and retry undelivered messages."""
    with _open(steps, trusted_branch, history) as job:
        watch_schedule(job)


@click.command("dashboard", epilog="Example: meshkit-chaos ci dashboard --trusted-branch main")
@TRUSTED_BRANCH
@_HISTORY
@job_command
def dashboard_command(steps: Steps, trusted_branch: str, history: str | None) -> None:
    """Export the dashboard into chaos-dashboard."""
    with _open(steps, trusted_branch, history) as job:
        export_dashboard(job)


@click.command("comment", epilog="Example: meshkit-chaos ci comment --trusted-branch main")
@FOLDERS
@TRUSTED_BRANCH
@_HISTORY
@job_command
def comment_command(steps: Steps, folders: tuple[Path, ...], trusted_branch: str, history: str | None) -> None:
    """Post the results of `ci bisect` below DIR (default: chaos-bisect) on the tickets of their failures."""
    with _open(steps, trusted_branch, history) as job:
        comment_on_tickets(job, folders or (Path("chaos-bisect"),))


TRUSTED_COMMANDS: Final = (
    start_command,
    report_command,
    gate_command,
    notify_command,
    watch_command,
    dashboard_command,
    comment_command,
)
