"""Fuzzes `pipelines check`: a file of any structure is checked or rejected, and never causes a traceback."""

import contextlib
import json

from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.base.errors import DocumentError
from meshkit_chaos.ci.pipelines.checks.hidden_failures import find_pipeline_problems, uses_meshkit_chaos
from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from tests.support.thoroughness import examples

KEYS = st.sampled_from(
    [
        "jobs",
        "steps",
        "stages",
        "runs",
        "on",
        "job",
        "deployment",
        "strategy",
        "runOnce",
        "deploy",
        "needs",
        "dependsOn",
        "if",
        "condition",
        "run",
        "bash",
        "script",
        "uses",
        "with",
        "task",
        "inputs",
        "env",
        "continue-on-error",
        "${{ if x }}",
        "shell",
        "stage",
        "template",
        "outputs",
        "open",
        "permissions",
    ]
)
TEXTS = st.sampled_from(
    [
        "meshkit-chaos run | tee",
        "meshkit-chaos gate check || true",
        "meshkit-chaos ci gate --trusted-branch $X",
        "meshkit-chaos ci report",
        "npm publish",
        "always()",
        "a@b",
        "${{ inputs.x }}",
        "actions/upload-artifact@v4",
        "PublishTestResults@2",
        "if meshkit-chaos run; then",
        "\\",
        "||",
        "meshkit-chaos",
        "",
    ]
) | st.text(max_size=8)
SHAPES = st.recursive(
    TEXTS | st.booleans() | st.integers(-3, 3),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(KEYS, inner, max_size=4),
    max_leaves=25,
)


@settings(max_examples=examples(400), deadline=None)
@given(st.dictionaries(KEYS, SHAPES, max_size=4))
def test_any_structure_is_checked_or_rejected(shape: dict[str, object]) -> None:
    """Every reported problem has a position in the file. The input is written as JSON, which is valid YAML."""
    text = json.dumps(shape, indent=1, ensure_ascii=False)
    with contextlib.suppress(DocumentError):
        definition = read_definition(text.encode("utf-8", "replace"), path="x.yml")
        uses_meshkit_chaos(definition)
        for job in definition.jobs:
            PLATFORMS[definition.platform].required_jobs(definition, job)
            PLATFORMS[definition.platform].release_hint(definition, job, None)
        lines = text.count("\n") + 1
        assert all(0 < problem.line <= lines and problem.column > 0 for problem in find_pipeline_problems(definition))
