"""The jobs that store results, send notifications and export the dashboard."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from meshkit_chaos.base.errors import CannotRun, ChaosError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.git import git_output
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.jobs.announcement import announce_rejected_results, answer_announcement
from meshkit_chaos.ci.jobs.bisect import export_recent_results
from meshkit_chaos.ci.jobs.gate import GATE_LOG, decide, matches_by_digest
from meshkit_chaos.ci.jobs.steps import show_storage_failure
from meshkit_chaos.ci.jobs.trusted import TrustedJob, import_directories
from meshkit_chaos.ci.jobs.workspace import find_results
from meshkit_chaos.dashboard.export import export_with_badges
from meshkit_chaos.dashboard.export_selection import select_detailed
from meshkit_chaos.dashboard.live_sources import build_sources
from meshkit_chaos.gate.policy.model import is_protected_branch
from meshkit_chaos.gate.reading import read_decision_file
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.maintenance.retention import RetentionRules
from meshkit_chaos.history.opening import open_project_history
from meshkit_chaos.history.operations import PullScope, prune_results
from meshkit_chaos.history.projects.identity import detect_project
from meshkit_chaos.notify.operations import send_notifications, watch_nightly_run
from meshkit_chaos.scenario.project.lookup import existing_overrides, reading_project_at
from meshkit_chaos.scenario.project.settings import PROJECT_FILE
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.results import read_results


def store_results(job: TrustedJob, folders: Sequence[Path]) -> list[Path]:
    """Add the results below these directories to the shared history, and return them. The job fails if there are none."""
    results = find_results(job.workspace / folder for folder in folders)
    if results:
        if import_directories(job.steps, results, job.history, job.artifacts):
            show_storage_failure(job.steps, job.context, job.workspace)
            announce_rejected_results(job, results)
        job.push()
    else:
        logger.error(f"error: there are no results in {', '.join(map(str, folders))}; see the job that runs the scenarios")
        job.steps.record(CannotRun.exit_code)
    return results


def find_protected_failures(job: TrustedJob, folders: Sequence[Path]) -> list[Path]:
    """Return the results below these directories that may have a failure, if a protected branch has the pipeline's commit."""
    listed = ("for-each-ref", "--format=%(refname:lstrip=3)", f"--contains={job.context.commit}", "refs/remotes/origin/")
    branches = git_output(Path(), *listed).split()
    if not any(name == job.context.trusted_branch or is_protected_branch(name, job.project.branches) for name in branches):
        return []
    return list(filter(_may_have_failed, find_results(job.workspace / folder for folder in folders)))


def _may_have_failed(out: Path) -> bool:
    try:
        return any(run.verdict == "fail" for run in read_results(out).verdict.runs)
    except ChaosError:  # the import reports it
        return True


def report_results(job: TrustedJob, folders: Sequence[Path], *, gate: bool, for_bisect: bool) -> None:
    """Store the results, check the gate, and send notifications.

    The results are stored first, so that no later error can lose a failure. Neither a closed gate nor a damaged or
    unreachable history stops the notifications.
    """
    results = store_results(job, folders)
    is_readable = job.pull()
    answer_announcement(job, results)
    decided = gate and _decide_for_tested_build(job)
    _send(job, results, job.workspace / GATE_LOG if decided else None)
    job.push()
    if is_readable and for_bisect:
        export_recent_results(job)
    if is_readable and (keep := job.project.keep_bundles):
        job.steps.run(["history", "prune", *filter(None, [job.remote])], partial(_prune, job, keep))


def _prune(job: TrustedJob, keep: Duration) -> int:
    with job.open_history(make=bool(job.remote)) as history:
        pruned = prune_results(history, job.remote, RetentionRules(keep=keep, keep_failing=keep, keep_logs=keep), delete=True)
    job.steps.show(pruned.describe())
    return 0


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
        job.steps.run(["notify", "watch"], lambda: watch_nightly_run(job.outbox, job.project.policy_file).exit_code)
        job.push()


def export_dashboard(job: TrustedJob) -> None:
    """Export the dashboard into ``chaos-dashboard``. It needs every record, but only the bundles that get pages."""
    if job.remote:
        job.download(PullScope(commits=(job.context.commit,)))
        with job.open_history() as history:
            shown = select_detailed(history.invocations())
        job.download(PullScope(commits=(job.context.commit,), invocations=shown))
    folder = job.workspace / "chaos-dashboard"
    job.steps.run(["dashboard", "export", folder], partial(_write_dashboard, job, folder))


def _write_dashboard(job: TrustedJob, folder: Path) -> int:
    name = detect_project().name or job.context.repository_name or "mesh"
    with reading_project_at(job.ref), open_project_history(job.history, artifacts=job.artifacts, name=name) as history:
        sources = build_sources(
            history,
            policy=job.project.policy_file,
            policy_ref=job.ref,
            overrides=existing_overrides(job.project),
            overrides_ref=job.ref,
            log=job.own_gate_log,
            compare=job.context.compare_url,
            project=name,
        )
        pages = export_with_badges(sources, folder)
    job.steps.show(f"{format_count(pages, 'page')} written; open {folder / 'index.html'}")
    return 0


def _decide_for_tested_build(job: TrustedJob) -> bool:
    """Check the gate for the pipeline run's commit, and return whether there is a decision."""
    try:
        subject = Subject(pairs={"commit": job.context.commit})
        return decide(job, subject, tested=matches_by_digest(job), overrides_ref=job.ref) is not None
    except ChaosError as error:
        logger.error(f"error: the gate cannot decide: {error.with_hint}")
        job.steps.record(error.exit_code)
        return False


def _send(job: TrustedJob, results: Sequence[Path], decision: Path | None) -> None:
    """Send the notifications, if the project has routes."""
    if not job.project.routes and (job.project.found or not job.project.routes_file.exists()):
        logger.info(f"no notifications are sent, because {PROJECT_FILE} at {job.ref} has no `routes`")
    elif results or decision:
        names, decisions = list(map(str, results)), [decision] if decision else []
        overrides = existing_overrides(job.project)
        job.steps.run(["notify", "send", *names], lambda: send_notifications(job.outbox, names, decisions, overrides).exit_code)
