"""Announce what ``ci run`` is about to run, so that the gate notices if its results never reach the history."""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import groupby
from pathlib import Path
from typing import Final

from meshkit_chaos.base.ci_run_url import ci_attempt, ci_run_url
from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, ChaosError
from meshkit_chaos.base.git import cached_git_queries, git_output
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.jobs.given_build import plan_given_build
from meshkit_chaos.ci.jobs.run import RunJobOptions, Target, list_targets, select_tags, with_trigger
from meshkit_chaos.ci.jobs.trusted import TrustedJob
from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.gate.decision.evidence import Announcement, PlannedRuns
from meshkit_chaos.gate.evidence.announcements import store_announcement, store_report
from meshkit_chaos.gate.policy.required import Place
from meshkit_chaos.gate.retest import open_required_tests
from meshkit_chaos.scenario.project.lookup import find_project
from meshkit_chaos.scenario.project.settings import ProjectSettings, is_file_name

ANNOUNCED: Final = Path("chaos-start/announced.txt")
"""Has the URL and the attempt of the pipeline run that ``ci start`` announced."""


def announce_run(job: TrustedJob, options: RunJobOptions, *, build: str, environment: str | None, cluster: str | None) -> None:
    """Store in the shared history what ``ci run`` runs with the same options. Raises ChaosError."""
    options, project = with_trigger(options, job.context), _find_tested_project(job)
    if "pull-request" in (job.context.trigger, options.trigger):
        logger.info("a pull request announces no run")
        return
    targets = list_targets(project, environment, cluster)
    if build:
        commit, runs = _plan_build(job, options, build, targets, is_named=bool(environment))
    else:
        commit, runs = job.context.commit, tuple(_plan_files(project, options, targets))
    clock = SystemClock()
    logger.info(f"announcing a run of commit {commit[:12]}")
    tree = git_output(Path(), "rev-parse", "--verify", "--quiet", "--end-of-options", f"{commit}^{{tree}}")
    announcement = Announcement(commit=commit, tree=tree, at=clock.wall_ns(), ci_run=ci_run_url(os.environ), runs=runs)
    (job.workspace / ANNOUNCED).parent.mkdir(exist_ok=True)
    (job.workspace / ANNOUNCED).write_text(f"{announcement.ci_run} {ci_attempt(os.environ)}", encoding="utf-8")
    with job.open_history(make=True) as history:
        store_announcement(history.store, announcement, clock)
    job.push()


def announce_rejected_results(job: TrustedJob, results: Sequence[Path]) -> None:
    """Stop the commit's passes from counting if any of these results directories did not enter the history."""
    with suppress(ChaosError), job.open_history() as history:  # the import reported the error
        if rejected := next((out for out in results if not history.has_results(out)), None):
            problem = f"the results in {rejected.name} could not be imported"
            now, url = history.clock.wall_ns(), ci_run_url(os.environ)
            announcement = Announcement(commit=job.context.commit, at=now, ci_run=url, problem=problem)
            store_announcement(history.store, announcement, history.clock)


def answer_announcement(job: TrustedJob, results: Sequence[Path]) -> None:
    """State that the pipeline run has no further results, unless some of these did not enter the history."""
    with suppress(ChaosError), job.open_history() as history:  # the import or the pull reported the error
        if all(map(history.has_results, results)):
            store_report(history.store, commit=job.context.commit, ci_run=ci_run_url(os.environ), clock=history.clock)


def require_announced_attempt() -> None:
    """Raise CannotRun if only an earlier attempt of this pipeline run was announced, because a failure could then get lost."""
    url, attempt = ci_run_url(os.environ), ci_attempt(os.environ)
    files = filter(Path.is_file, ANNOUNCED.parent.rglob(ANNOUNCED.name))
    announced = {file.read_text(encoding="utf-8", errors="replace").rpartition(" ")[::2] for file in files}
    if (url, str(attempt)) not in announced and url in dict(announced):
        raise CannotRun(
            f"nothing was run, because attempt {attempt} of this pipeline run was not announced",
            hint="rerun all jobs, including the one with `ci start`, or start a new pipeline run",
        )


def _find_tested_project(job: TrustedJob) -> ProjectSettings:
    """Return the project as the pipeline's commit has it, or else as the trusted branch has it."""
    with suppress(ChaosError):
        if (own := find_project(Path(), job.context.commit)).found:
            return own
    return job.project


def _plan_files(project: ProjectSettings, options: RunJobOptions, targets: list[Target]) -> Iterator[PlannedRuns]:
    """Yield the runs of the project's scenario files. The files are not read, because a job may generate them."""
    checkout = Checkout.containing(Path())
    assert checkout is not None
    places, tags = tuple(_place_of(target, checkout) for target in targets), select_tags(project, options)
    for file in project.scenarios:
        yield PlannedRuns(file=checkout.name_of(file), places=places, scenarios=options.scenarios, tags=tags)


@cached_git_queries()
def _plan_build(
    job: TrustedJob, options: RunJobOptions, build: str, targets: list[Target], *, is_named: bool
) -> tuple[str, tuple[PlannedRuns, ...]]:
    """Return the commit and the runs of ``ci run --build``."""
    # That job has the pipeline's own commit checked out, and this one has the trusted branch.
    build = re.sub(rf"^(HEAD|@|{re.escape(job.context.branch or 'HEAD')})(?=$|[~^])", job.context.commit, build)
    git, policy = open_required_tests(build, policy_ref=f"refs/remotes/{job.ref}")
    pairs = plan_given_build(git, policy, options, targets, is_named=is_named)
    return git.build, tuple(
        PlannedRuns(
            file=scenarios[0].file,
            places=tuple(_place_of(target, git.checkout) for target, _ in group),
            scenarios=tuple(defined.scenario.id for defined in scenarios),
        )
        for scenarios, group in groupby(pairs, key=lambda pair: pair[1])
    )


def _place_of(target: Target, checkout: Checkout) -> Place:
    path = checkout.name_of(target.environment) if is_file_name(target.environment) else target.environment
    return Place(cluster=target.cluster.id if target.cluster else "", path=path)
