"""Pass a job's summary and outputs to its CI platform."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from meshkit_chaos.ci.job_context import JobContext
from meshkit_chaos.ci.steps import Steps
from meshkit_chaos.judge.exit_code import exit_code
from meshkit_chaos.logs import logger
from meshkit_chaos.pipelines.artifact_secret_scrubbing import prepare_for_upload
from meshkit_chaos.pipelines.ci_annotations import format_annotations
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS

NOT_STORED: Final = Path("chaos-gate/not-stored.md")


def show_summary(steps: Steps, job: JobContext, markdown: Path) -> None:
    """Show a Markdown file on the pipeline run's page, if the platform can."""
    if job.platform in PLATFORMS:
        steps.console.send_to_agent(PLATFORMS[job.platform].publish_summary(markdown))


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
        steps.console.send_to_agent(PLATFORMS[job.platform].publish_outputs(outputs))


def publish_verdict(out: Path, platform: str, send_to_agent: Callable[[str], None]) -> int:
    """Write the reports from the journals, and return the verdict's exit code. A known platform also shows the verdict."""
    verdict = prepare_for_upload(out).verdict
    if platform in PLATFORMS:
        send_to_agent(format_annotations(verdict, platform=platform))
        send_to_agent(PLATFORMS[platform].publish_summary(out / "summary.md"))
    return exit_code(verdict)
