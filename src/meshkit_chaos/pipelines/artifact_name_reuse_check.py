"""The pipeline check for artifacts that a rerun of a job cannot publish again."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.job_classification import node_position, problem_at, tool_calls
from meshkit_chaos.pipelines.parsed_workflow_model import PipelineDefinition, PipelineStep
from meshkit_chaos.pipelines.platforms.github_actions import UPLOAD_PAGES
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS

_ATTEMPT: Final = re.compile(r"attempt", re.IGNORECASE)


def reused_artifact_names(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find CI artifacts that a rerun of a job cannot publish again, because their name lacks the attempt number."""
    platform = PLATFORMS[definition.platform]
    for job in definition.jobs:
        if not any(tool_calls(step) for step in job.steps):
            continue
        for step in job.steps:
            name = _single_use_artifact_name(step)
            if name is None or _ATTEMPT.search(name):
                continue
            if hint := platform.unique_artifact_hint(definition, job, step, name):
                message = f"a rerun cannot publish the artifact {name} again"
                yield problem_at(definition, node_position(step.node), "name-used-twice", message, hint)


def _single_use_artifact_name(step: PipelineStep) -> str | None:
    """Return the name of the artifact that a step publishes, or None if it publishes none or may overwrite it."""
    uses, task = step.text("uses"), step.text("task")
    if uses.startswith("actions/upload-artifact@"):
        return None if step.text("with", "overwrite") == "true" else step.text("with", "name") or "artifact"
    if uses.startswith(UPLOAD_PAGES):
        return step.text("with", "name") or "github-pages"
    if step.child("publish") is not None:
        return step.text("artifact") or "artifact"
    if task.startswith("PublishPipelineArtifact@"):
        return step.text("inputs", "artifact") or step.text("inputs", "artifactName") or "artifact"
    return None
