"""Check a pipeline file for CI expressions that let the author of a value run commands."""

from __future__ import annotations

from collections.abc import Iterator

from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.job_classification import position_in_script, problem_at
from meshkit_chaos.pipelines.parsed_workflow_model import PipelineDefinition, scalar_text
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS


def find_script_injections(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find CI expressions that interpolate untrusted values into a step's script."""
    for script in (script for step in definition.steps() for script in step.scripts):
        for found in PLATFORMS[definition.platform].untrusted_value.finditer(scalar_text(script)):
            yield problem_at(
                definition,
                position_in_script(definition, script, found[0]),
                "script-injection",
                f"{found[0]} is interpolated into a script",
                'pass it to the step under `env:`, and write "$NAME" in the script',
            )
