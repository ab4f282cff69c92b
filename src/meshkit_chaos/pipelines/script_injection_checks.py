"""Check a pipeline file for ways to run untrusted code: script injection and unsafe package installs."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.job_classification import position_in_script, problem_at
from meshkit_chaos.pipelines.parsed_workflow_model import PipelineDefinition, scalar_text
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.pipelines.swallowed_exit_codes import logical_lines
from meshkit_chaos.pipelines.unsafe_tool_install_detection import detect_unsafe_installs

_PRIVATE_INDEX: Final = re.compile(r"\b(?:PIP_INDEX_URL|PIP_NO_INDEX|UV_INDEX_URL|UV_DEFAULT_INDEX)\b")
_PUBLIC_INDEX: Final = re.compile(r"\b(?:PIP|UV)_\w*INDEX\w*\b.*\bpypi\.org\b")


def find_untrusted_code(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find script injections and unsafe installs of ``meshkit-chaos`` in a pipeline file."""
    yield from _find_script_injections(definition)
    yield from _find_unsafe_installs(definition)


def _find_unsafe_installs(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find installs of ``meshkit-chaos`` by its bare name or from an unpinned source. A private index is trusted."""
    if any(_PRIVATE_INDEX.search(line) for line in definition.lines) and not any(map(_PUBLIC_INDEX.search, definition.lines)):
        return
    for step in definition.steps():
        if step.script is None:
            continue
        for found in (found for line in logical_lines(scalar_text(step.script)) for found in detect_unsafe_installs(line.text)):
            yield problem_at(
                definition,
                position_in_script(definition, step.script, found.written),
                "unowned-install",
                f"`{found.written}` is installed, and {found.why}",
                "install from a commit (`meshkit-chaos @ git+https://HOST/OWNER/REPOSITORY@` and its full hash), a wheel "
                "with `#sha256=`, or your own index (--index-url)",
            )


def _find_script_injections(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find CI expressions that interpolate untrusted values into a step's script."""
    for step in definition.steps():
        if step.script is None:
            continue
        for found in PLATFORMS[definition.platform].untrusted_value.finditer(scalar_text(step.script)):
            yield problem_at(
                definition,
                position_in_script(definition, step.script, found[0]),
                "script-injection",
                f"{found[0]} is interpolated into a script",
                'pass it to the step under `env:`, and write "$NAME" in the script',
            )
