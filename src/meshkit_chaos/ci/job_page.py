"""Pass a job's summary and outputs to its CI platform."""

from __future__ import annotations

import os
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
    """Make single-line values available to later jobs on GitHub and Azure."""
    if job.platform == "github" and (path := os.environ.get("GITHUB_OUTPUT")):
        with Path(path).open("a", encoding="utf-8") as file:
            file.writelines(f"{name}={value}\n" for name, value in outputs.items())
    elif job.platform == "azure":
        for name, value in outputs.items():
            steps.send_to_agent(f"##vso[task.setvariable variable={name};isOutput=true]{value}\n")
