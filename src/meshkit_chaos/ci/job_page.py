"""Pass a job's summary and outputs to its CI platform."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from meshkit_chaos.ci.job_context import JobContext
from meshkit_chaos.ci.steps import Steps
from meshkit_chaos.logs import logger
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS

NOT_STORED: Final = Path("chaos-gate/not-stored.md")


def show_summary(steps: Steps, job: JobContext, markdown: Path) -> None:
    """Show a Markdown file on the pipeline run's page, if the platform can."""
    if job.platform in PLATFORMS:
        steps.send_to_agent(PLATFORMS[job.platform].publish_summary(markdown))


def show_storage_failure(steps: Steps, job: JobContext, workspace: Path) -> None:
    """Report that the history was not updated. On a red night, the exit code alone would not show that."""
    text = (
        "Some results or decisions could not be stored in the history. Fix the error in this job's log, and run the job again."
    )
    logger.error(text)
    page = workspace / NOT_STORED
    page.parent.mkdir(exist_ok=True)
    page.write_text(f"\n## ✗ Not stored\n\n{text}\n\n", encoding="utf-8")
    show_summary(steps, job, page)


def set_outputs(steps: Steps, job: JobContext, outputs: Mapping[str, str]) -> None:
    """Make single-line values available to later jobs, if the platform can."""
    if job.platform in PLATFORMS:
        steps.send_to_agent(PLATFORMS[job.platform].publish_outputs(outputs))
