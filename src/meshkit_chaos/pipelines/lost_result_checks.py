"""Find ``ci report`` jobs that do not receive all results of their pipeline, so that a failure never reaches the gate."""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase

from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.job_classification import file_name, node_position, problem_at, runs_command, transitive_needs
from meshkit_chaos.pipelines.parsed_workflow_model import Job, PipelineDefinition


def find_lost_results(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find uploaded results that no report job waits for, or downloads from every attempt."""
    reports = [job for job in definition.jobs if runs_command(job, "ci report")]
    for job in definition.jobs:
        if not reports and file_name(definition.path) == "chaos-nightly.yml" and runs_command(job, "ci run"):
            hint = f"restore the job with `meshkit-chaos pipelines init {definition.platform} --force`"
            yield problem_at(definition, job.position, "missing-results-tolerated", "no job runs `ci report`", hint)
        if not reports or job in reports or not runs_command(job, "ci run"):
            continue
        later = [one for one in reports if job.id in transitive_needs(definition, one)]
        for step in job.steps:
            if not step.text("uses").startswith("actions/upload-artifact@") or "chaos-results" not in step.text("with", "path"):
                continue
            names = [re.sub(r"\$\{\{.*?\}\}", number, step.text("with", "name")) for number in "12"]
            if not later:
                message, hint = f"{reports[0].id} does not wait for the results of {job.id}", f"add `{job.id}` to its `needs`"
                yield problem_at(definition, reports[0].position, "missing-results-tolerated", message, hint)
            elif not all(any(_downloads(one, name) for one in later) for name in names):
                message = f"{later[0].id} does not download this artifact from every attempt"
                hint = "start its name with `chaos-results-`, and download it with `pattern: chaos-results-*`"
                yield problem_at(definition, node_position(step.node), "missing-results-tolerated", message, hint)


def _downloads(job: Job, artifact: str) -> bool:
    """Return whether a job downloads an artifact with a name or a pattern that is the same in every attempt."""
    steps = (step for step in job.steps if step.text("uses").startswith("actions/download-artifact@"))
    return any(fnmatchcase(artifact, step.text("with", "name") or step.text("with", "pattern") or "*") for step in steps)
