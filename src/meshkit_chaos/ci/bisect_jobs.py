"""The jobs that find the commit behind a new failure, and post it on the ticket.

Bisecting runs build commands, so that job gets recent results as an artifact instead of credentials for the history.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.campaign.ci_run_url import ci_run_url
from meshkit_chaos.ci.gate_job import RECENT_RESULTS
from meshkit_chaos.ci.job_context import JobContext
from meshkit_chaos.ci.job_variables import changed_variables
from meshkit_chaos.ci.results_directory import find_results
from meshkit_chaos.ci.run_job import Target
from meshkit_chaos.ci.steps import Steps, options
from meshkit_chaos.ci.trusted_job import TrustedJob
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.history.project_store_opener import HISTORY_VARIABLE, open_history
from meshkit_chaos.logs import logger
from meshkit_chaos.scratch import scratch_directory
from meshkit_chaos.slo import Duration

_RECENT: Final = Duration.parse("14d")


def export_recent_results(job: TrustedJob) -> None:
    """Copy the last two weeks of this branch's results into ``chaos-gate``, if the pipeline run's commit has failed."""
    with open_history(job.history, artifacts=job.artifacts) as history:
        recent = history.invocations(since=history.clock.wall_ns() - _RECENT.ns)
    own = [one for one in recent if one.subject.get("branch", "") == job.context.branch]
    if any(one.verdict != "pass" and one.subject.get("commit") == job.context.commit for one in own):
        job.steps.run("history", "export", job.workspace / RECENT_RESULTS, *(one.invocation for one in own))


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
    with scratch_directory("history") as local, changed_variables({HISTORY_VARIABLE: str(local)}):
        steps.run("history", "import", *results)
        for number, (target, file) in enumerate(searches, 1):
            left = (deadline - SystemClock().monotonic_ns()) // 10**9
            if left <= 0 or steps.stopped:
                raise CannotRun(f"there was no time left to bisect {file}", hint="raise --for")
            places = options(file=file, env=target.environment, branch=job.branch, out=f"chaos-bisect/{number}")
            steps.run("bisect", "--new", *places, *options(for_=f"{left}s", allow_commands=allow_commands))


def comment_on_tickets(job: TrustedJob, folders: Sequence[Path]) -> None:
    """Post each bisect result in downloaded artifacts on the ticket of its failure."""
    results = sorted(file for folder in folders for file in (job.workspace / folder).rglob("bisect.json"))
    if not results:
        logger.info("there is no bisect result to post")
    elif job.pull():
        for result in results:
            job.steps.run("comment", result, *options(link=ci_run_url(os.environ)))
