"""The jobs that find the commit behind a new failure, and post it on the ticket.

Bisecting runs build commands, so that job gets recent results as an artifact instead of credentials for the history.
"""

import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from meshkit_chaos.base.ci_run_url import ci_run_url
from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, HistoryProblem, UsageError
from meshkit_chaos.base.files import scratch_directory
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.bisect.comments import describe_posts, post_on_tickets
from meshkit_chaos.bisect.commit_runner import CommitOptions
from meshkit_chaos.bisect.results import BisectResult, parse_result_file
from meshkit_chaos.bisect.search import (
    BisectOptions,
    describe_nothing_to_search,
    describe_search,
    find_failed_night,
    run_bisect,
)
from meshkit_chaos.ci.jobs.context import JobContext
from meshkit_chaos.ci.jobs.gate import RECENT_RESULTS
from meshkit_chaos.ci.jobs.run import Target
from meshkit_chaos.ci.jobs.steps import Steps
from meshkit_chaos.ci.jobs.trusted import TrustedJob, import_directories
from meshkit_chaos.ci.jobs.workspace import find_results
from meshkit_chaos.history.operations import PullScope, export_results
from meshkit_chaos.scenario.input_files import read_document
from meshkit_chaos.scenario.project.lookup import current_project, default_environment
from meshkit_chaos.slo import Duration

_RECENT: Final = Duration.parse("14d")


def export_recent_results(job: TrustedJob) -> None:
    """Copy the last two weeks of this branch's results into ``chaos-gate``, if the pipeline run's commit has failed."""
    with job.open_history() as history:
        recent = history.invocations(since=history.clock.wall_ns() - _RECENT.ns)
    own = [past for past in recent if past.subject.get("branch", "") == job.context.branch]
    if any(past.verdict != "pass" and past.subject.get("commit") == job.context.commit for past in own):
        folder, names = job.workspace / RECENT_RESULTS, [invocation.invocation for invocation in own]
        if job.remote:  # so far, the job has only the records of other commits, and the search needs their runs
            job.download(PullScope(commits=(job.context.commit,), invocations=tuple(names), logs=False))

        def export() -> int:
            with job.open_history() as history:
                exported = export_results(history, folder, names)
            job.steps.show(f"{format_count(len(exported), 'invocation')} exported to {folder}")
            return HistoryProblem.exit_code if len(exported) < len(names) else 0

        job.steps.run(["history", "export", folder], export)


def bisect_new_failures(
    steps: Steps,
    job: JobContext,
    searches: Sequence[tuple[Target, str]],
    folders: Sequence[Path],
    *,
    budget: Duration,
    allow_commands: bool,
) -> None:
    """Bisect a new failure for each target and scenario file in ``searches``, until the time budget is used up."""
    results = find_results(folders)
    if not results:
        logger.info("there is nothing to bisect: `ci report --for-bisect` exported no results")
        return
    deadline = SystemClock().monotonic_ns() + budget.ns
    with scratch_directory("history") as local:
        import_directories(steps, results, str(local))
        for number, (target, file) in enumerate(searches, 1):
            left = (deadline - SystemClock().monotonic_ns()) // 10**9
            if left <= 0 or steps.stopped:
                raise CannotRun(f"there was no time left to bisect {file}", hint="raise --for")
            options = commit_options(
                Path(file), target.environment, out=Path(f"chaos-bisect/{number}"), allow_commands=allow_commands
            )
            steps.run(
                ["bisect", "--new", f"--file={file}"], partial(_bisect, steps, job, options, str(local), Duration(left * 10**9))
            )


def commit_options(file: Path, environment: str | None, *, out: Path, allow_commands: bool) -> CommitOptions:
    """Return the options for building and running the commits of the job's own repository."""
    name = environment or default_environment(current_project(), file)
    return CommitOptions(
        file=file, environment=Path(name) if name else None, source=None, variables={}, out=out, allow_commands=allow_commands
    )


def _bisect(steps: Steps, job: JobContext, options: CommitOptions, history: str, budget: Duration) -> int:
    failure = find_failed_night(options, None, history=history, branch=job.branch or None, new=True)
    if failure is None:
        logger.warning(describe_nothing_to_search(None, options.file, new=True))
        return 0
    result = run_bisect(options, BisectOptions(time_budget=budget, jobs=current_project().jobs), failure)
    steps.show(describe_search(result, options.out))
    return result.exit_code


def comment_on_tickets(job: TrustedJob, folders: Sequence[Path]) -> None:
    """Post each bisect result in downloaded artifacts on the ticket of its failure."""
    results = sorted(file for folder in folders for file in (job.workspace / folder).rglob("bisect.json"))
    if not results:
        logger.info("there is no bisect result to post")
    elif job.pull():
        for result in results:
            job.steps.run(["comment", result], partial(_comment, job, result))


def _comment(job: TrustedJob, file: Path) -> int:
    result = parse_result_file(read_document(file), path=str(file))
    if not isinstance(result, BisectResult):
        raise UsageError(f"{file} is not the result of a bisect search")
    posted = post_on_tickets(result, routes=job.project.routes_file, history=job.history, link=ci_run_url(os.environ))
    logger.info(describe_posts(posted) or f"no comment was posted: {result.scenario} has no open ticket")
    return 0
