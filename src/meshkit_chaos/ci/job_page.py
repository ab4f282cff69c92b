"""Pass a job's summary and outputs to its CI platform."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from meshkit_chaos.ci.job_context import JobContext
from meshkit_chaos.ci.steps import Steps
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS


def show_summary(steps: Steps, job: JobContext, markdown: Path) -> None:
    """Show a Markdown file on the pipeline run's page, if the platform can."""
    if job.platform in PLATFORMS:
        steps.send_to_agent(PLATFORMS[job.platform].publish_summary(markdown))


def set_outputs(steps: Steps, job: JobContext, outputs: Mapping[str, str]) -> None:
    """Make single-line values available to later jobs, if the platform can."""
    if job.platform in PLATFORMS:
        steps.send_to_agent(PLATFORMS[job.platform].publish_outputs(outputs))
