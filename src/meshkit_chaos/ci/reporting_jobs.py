"""The jobs that store results, send notifications and export the dashboard."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from meshkit_chaos.ci.announcement import announce_rejected_results
from meshkit_chaos.ci.bisect_jobs import export_recent_results
from meshkit_chaos.ci.gate_job import GATE_LOG, decide, matches_by_digest
from meshkit_chaos.ci.job_page import show_storage_failure
from meshkit_chaos.ci.results_directory import find_results
from meshkit_chaos.ci.steps import options
from meshkit_chaos.ci.trusted_job import TrustedJob
from meshkit_chaos.dashboard.export_selection import select_detailed
from meshkit_chaos.errors import CannotRun, ChaosError
from meshkit_chaos.gate.policy_and_override_reading import read_decision_file
from meshkit_chaos.gate.tested_digests import TESTED
from meshkit_chaos.history.current_project import detect_project
from meshkit_chaos.history.partial_pull import PartialPull
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.history.remote_project_area import open_project_area
from meshkit_chaos.history.remote_pull import pull
from meshkit_chaos.logs import logger
from meshkit_chaos.project.settings import PROJECT_FILE


def store_results(job: TrustedJob, folders: Sequence[Path]) -> list[Path]:
    """Add the results below these directories to the shared history, and return them. The job fails if there are none."""
    results = find_results(job.workspace / folder for folder in folders)
    if results:
        if job.steps.run("history", "import", *results):
            show_storage_failure(job.steps, job.context, job.workspace)
            announce_rejected_results(job, results)
        job.push()
    else:
        logger.error(f"error: there are no results in {', '.join(map(str, folders))}; see the job that runs the scenarios")
        job.steps.record(CannotRun.exit_code)
    return results


def report_results(job: TrustedJob, folders: Sequence[Path], *, gate: bool, for_bisect: bool) -> None:
    """Store the results, check the gate, and send notifications.

    The results are stored first, so that no later error can lose a failure. Neither a closed gate nor a damaged or
    unreachable history stops the notifications.
    """
    results = store_results(job, folders)
    is_readable = job.pull()
    decided = gate and _decide_for_tested_build(job)
    _send(job, results, job.workspace / GATE_LOG if decided else None)
    job.push()
    if is_readable and for_bisect:
        export_recent_results(job)
    if is_readable and (keep := job.project.keep_bundles):
        periods = options(keep=keep, keep_failing=keep, keep_logs=keep, keep_last=0)
        job.steps.run("history", "prune", *filter(None, [job.remote]), *periods, "--yes")


def notify_about_artifacts(job: TrustedJob, folders: Sequence[Path]) -> None:
    """Send notifications about the newest gate decision and any results in downloaded artifacts."""
    folders = [job.workspace / folder for folder in folders]
    logs = (log for folder in folders for log in folder.rglob(GATE_LOG.name))
    newest = max(logs, key=lambda log: read_decision_file(log, detect_project()).at, default=None)
    results = find_results(folders)
    if newest is None and not results:
        raise CannotRun("there is no gate decision to notify about", hint="see the job that checks the gate")
    job.pull()
    _send(job, results, newest)
    job.push()


def watch_schedule(job: TrustedJob) -> None:
    """Report a missing nightly run, and retry undelivered messages."""
    if job.pull():
        job.steps.run("notify", "watch")
        job.push()


def export_dashboard(job: TrustedJob) -> None:
    """Export the dashboard into ``chaos-dashboard``. It needs every record, but only the bundles that get pages."""
    if job.remote:
        job.steps.run("history", "pull", job.remote, *options(commit=job.context.commit))
        with open_history(job.history) as history, open_project_area(job.remote, history, register=False) as area:
            shown = PartialPull(commits=(job.context.commit,), invocations=select_detailed(history.invocations()))
            pull(history, area, partial=shown)
    gate = options(policy=job.project.policy_file, policy_ref=job.ref, overrides_ref=job.ref)
    names = options(project=detect_project().name or job.context.repository_name, compare_url=job.context.compare_url)
    job.steps.run("dashboard", "export", job.workspace / "chaos-dashboard", *gate, *names)


def _decide_for_tested_build(job: TrustedJob) -> bool:
    """Check the gate for the pipeline run's commit, and return whether there is a decision."""
    try:
        digests = (TESTED,) if matches_by_digest(job) else ()
        return decide(job, {"commit": job.context.commit}, digests, overrides_ref=job.ref) is not None
    except ChaosError as error:
        logger.error(f"error: the gate cannot decide: {error.with_hint}")
        job.steps.record(error.exit_code)
        return False


def _send(job: TrustedJob, results: Sequence[Path], decision: Path | None) -> None:
    """Send the notifications, if the project has routes."""
    if not job.project.routes and (job.project.found or not job.project.routes_file.exists()):
        logger.info(f"no notifications are sent, because {PROJECT_FILE} at {job.ref} has no `routes`")
    elif results or decision:
        job.steps.run("notify", "send", *results, *options(decision=decision))
