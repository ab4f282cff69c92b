"""Check that a pipeline's gate job really checks the gate, with a policy that the commit under test cannot change."""

import re
from collections.abc import Iterator
from typing import Final

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.ci.pipelines.checks.jobs import (
    EVEN_AFTER_FAILURE,
    GATE_COMMANDS,
    GATE_FILE,
    GITLAB_GATE_JOB,
    as_warning,
    calls_of,
    is_gate,
    nested_entries,
    node_position,
    position_in_script,
    problem_at,
    runs_command,
    transitive_needs,
)
from meshkit_chaos.ci.pipelines.platforms.model import (
    Job,
    PipelineDefinition,
    PipelineStep,
    node_at,
    scalar_text,
)

_GENERATED_FILE: Final = re.compile(r"chaos-(?:release-gate|nightly)\.ya?ml")
_TESTED_REF: Final = re.compile(
    r"\b(?:github[._](?:sha|ref|ref_name|head_ref)|pull_request\.head|workflow_run\.head_\w+|build[._]source(?:version|branch\w*)"
    r"|pullrequest[._]source\w+|ci_commit_(?:sha|short_sha|ref_name|ref_slug|branch|tag)|ci_merge_request_source_\w+)\b",
    re.IGNORECASE,
)
_CHECKED_OUT_REF: Final = re.compile(r"(?<![\w/])HEAD\b|^@$|--show-current")
_RESTORE: Final = "restore the job with `meshkit-chaos pipelines init {platform} --force`"


def find_ineffective_gates(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find gates that were removed, that can be bypassed, or that read their policy from the commit under test."""
    if not any(map(is_gate, definition.jobs)):
        yield from _find_removed_gate(definition)
    for job in definition.jobs:
        yield from _find_bypasses(definition, job)
        yield from _find_false_outputs(definition, job)
        yield from _find_untrusted_refs(definition, job)


def _is_standard_job(definition: PipelineDefinition, job: Job) -> bool:
    """Return whether a job is generated or uses a ``ci`` command. Other jobs may have safeguards that the check cannot see."""
    return _GENERATED_FILE.search(definition.path) is not None or runs_command(job, "ci")


def _find_removed_gate(definition: PipelineDefinition) -> Iterator[Problem]:
    """Report the generated gate file without a gate command, or a GitLab job that replaces the generated gate's script."""
    jobs = [job for job in definition.jobs if job.id == GITLAB_GATE_JOB and job.node.child("script") is not None]
    for job in definition.jobs[-1:] if GATE_FILE.search(definition.path) else jobs:
        message = "no job in this file runs `meshkit-chaos ci gate` or `gate check`, so nothing blocks a release"
        yield problem_at(definition, job.position, "gate-missing", message, _RESTORE.format(platform=definition.platform))


def _find_bypasses(definition: PipelineDefinition, job: Job) -> Iterator[Problem]:
    """Find a gate command that an Azure template expression can leave out."""
    calls = calls_of(job, *GATE_COMMANDS)
    optional = [node for key, node in nested_entries(job.node) if re.match(r"\$\{\{\s*(?:if|else)", key)]
    if calls and all(step.node in optional for step, _ in calls):
        message, hint = "the job can skip the gate command", "remove the condition around the step"
        problem = problem_at(definition, node_position(calls[0][0].node), "gate-missing", message, hint)
        yield as_warning(problem, unless=len(calls) == 1 and _is_standard_job(definition, job))  # or one call in each branch


def _find_false_outputs(definition: PipelineDefinition, job: Job) -> Iterator[Problem]:
    """Find an output ``open``, of the job or of its workflow, whose value does not come from the gate."""
    if not is_gate(job):
        return
    after = [one.id for one in definition.jobs if is_gate(one) or job.id in transitive_needs(definition, one)]
    workflow_output = node_at(definition.root, "on", "workflow_call", "outputs", "open", "value")
    outputs = [(workflow_output, [f"jobs.{name}." for name in after], f'write `"${{{{ jobs.{job.id}.outputs.open }}}}"`')]
    for step, _ in calls_of(job, *GATE_COMMANDS)[:1]:
        later = [one for one in job.steps[job.steps.index(step) + 1 :] if not EVEN_AFTER_FAILURE.search(one.text("if"))]
        hint = f'write `"${{{{ steps.{step.text("id") or "decision"}.outputs.open }}}}"`'
        hint += "" if step.text("id") else ", and give the gate's step `id: decision`"
        outputs.append((node_at(job.node, "outputs", "open"), [f"steps.{one.text('id')}." for one in (step, *later)], hint))
    for node, sources, hint in outputs:
        text = scalar_text(node)
        if node is not None and (not any(source in text for source in sources) or re.search(r"\|\|\s*'?true", text)):
            message = "the output `open` does not come from the gate's decision"
            problem = problem_at(definition, node_position(node), "gate-missing", message, hint)
            yield as_warning(problem, unless=_is_standard_job(definition, job))


def _find_untrusted_refs(definition: PipelineDefinition, job: Job) -> Iterator[Problem]:
    """Find commands that read the policy or the project file from the commit under test."""
    checkouts = [step.text("with", "ref") for step in job.steps if step.text("uses").startswith("actions/checkout@")]
    fixed_checkout = bool(checkouts) and all(ref and "$" not in ref for ref in checkouts)
    for step, call in calls_of(job, "gate check", "ci"):
        option, example = ("--trusted-branch", "main") if call.is_command("ci") else ("--policy-ref", "origin/main")
        values = call.option_values(option)
        ref = _expand_variables(values[-1], definition, job, step) if values else ""
        if _TESTED_REF.search(ref) or (_CHECKED_OUT_REF.search(ref) and not fixed_checkout):
            message = f"`{option} {values[-1]}` lets the commit under test choose its own policy"
        elif not ref and call.is_command("gate check"):
            message = "without --policy-ref, `gate check` trusts the working tree if the checkout lacks the default branch"
        else:
            continue
        position = position_in_script(definition, step.scripts[0], option if values else "gate check")
        problem = problem_at(
            definition, position, "untrusted-policy", message, f"name the protected branch: `{option} {example}`"
        )
        yield as_warning(problem, unless=_is_standard_job(definition, job))


def _expand_variables(text: str, definition: PipelineDefinition, job: Job, step: PipelineStep) -> str:
    """Replace variables with the values that the step, the job or the file assigns to them."""

    def value_of(found: re.Match[str]) -> str:
        scopes = (
            node_at(node, key, found[1]) for node in (step.node, job.node, definition.root) for key in ("env", "variables")
        )
        return next(filter(None, map(scalar_text, scopes)), found[0])

    return re.sub(r"\$(?:\{\{\s*env\.|[{(])?(\w+)", value_of, text)
