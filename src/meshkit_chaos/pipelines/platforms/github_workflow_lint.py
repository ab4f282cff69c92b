"""Pipeline checks that apply only to GitHub Actions: job conditions, dropped runs and write permissions."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import Final

from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.job_classification import (
    DEPLOY_PAGES,
    NOTIFY_COMMANDS,
    RUN_COMMANDS,
    USER_CODE_COMMANDS,
    always_runs,
    as_warning,
    called_file,
    is_gate,
    node_position,
    only_exports_dashboard,
    problem_at,
    runs_command,
    sends_notifications,
    split_condition,
    targets_enterprise_server,
    transitive_needs,
)
from meshkit_chaos.pipelines.parsed_workflow_model import Job, PipelineDefinition, node_at, scalar_text

_STATUS_FUNCTION: Final = re.compile(r"\b(?:always|cancelled|failure)\s*\(\s*\)", re.IGNORECASE)
"""A condition with one of these functions is always evaluated. Others are evaluated only after success."""


def github_problems(definition: PipelineDefinition) -> Iterator[Problem]:
    """Run all pipeline checks that are specific to GitHub Actions."""
    yield from _find_skipped_releases(definition)
    yield from _find_gates_without_output(definition)
    yield from _find_write_permissions(definition)
    if not targets_enterprise_server(definition):
        yield from _find_dropped_runs(definition)


def called_gates(definition: PipelineDefinition) -> set[str]:
    """Return the ids of the gate jobs that call a workflow. Such a job also succeeds if the jobs inside were skipped."""
    return {job.id for job in definition.jobs if is_gate(job) and called_file(job)}


def required_jobs(job: Job, called: Collection[str]) -> list[str]:
    """Return the jobs that must have succeeded for a job to start. The ``called`` gates must also have opened."""
    text = scalar_text(job.condition)
    expression = text[3:-2] if text.startswith("${{") and text.endswith("}}") else text
    if "${{" in expression:  # With any text around `${{ }}`, even a line break, the condition is a string, which is true.
        return []
    terms = split_condition(expression, "&&") if len(split_condition(expression, "||")) == 1 else []
    if "success()" in terms or not (_STATUS_FUNCTION.search(text) or re.search(r"(?i)\bsuccess\s*\(", text)):
        return list(job.needs)
    return [name for name in job.needs if all(term.replace(" ", "") in terms for term in _success_terms(name, called))]


def _success_terms(name: str, called: Collection[str]) -> list[str]:
    return [f"needs.{name}.result == 'success'", *([f"needs.{name}.outputs.open == 'true'"] if name in called else [])]


def release_condition(job: Job, called: Collection[str]) -> str:
    """Return the ``if:`` line that runs a job only if all jobs that it needs succeeded, and the ``called`` gates opened."""
    terms = ["!cancelled()", *(term for name in job.needs for term in _success_terms(name, called))]
    existing = scalar_text(job.condition).strip().removeprefix("${{").removesuffix("}}").strip()
    if existing and not _STATUS_FUNCTION.search(existing) and existing != "success()" and "${{" not in existing:
        terms.append(f"({existing})" if "||" in existing else existing)
    return f"if: ${{{{ {' && '.join(terms)} }}}}"


def _find_skipped_releases(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find jobs after a gate that GitHub can skip even though the gate opened.

    GitHub skips a job without a status function if any direct or indirect dependency was skipped. The decision of a gate that
    always runs would then have no effect.
    """
    gates = {job.id: job for job in definition.jobs if is_gate(job)}
    for job in definition.jobs:
        is_dashboard = only_exports_dashboard(job) or any(step.text("uses").startswith(DEPLOY_PAGES) for step in job.steps)
        reports = sends_notifications(job) or runs_command(job, "ci report", "ci comment")
        if is_gate(job) or reports or is_dashboard or _STATUS_FUNCTION.search(scalar_text(job.condition)):
            continue
        earlier_gates = [
            name for name in transitive_needs(definition, job) if name in gates and _can_open_after_skip(gates[name])
        ]
        if earlier_gates:
            position = job.position if job.condition is None else node_position(job.condition)
            message = f"{job.id} is skipped even if {earlier_gates[0]} opens, whenever an earlier or nested job was skipped"
            yield problem_at(definition, position, "release-skipped", message, release_condition(job, called_gates(definition)))


def _can_open_after_skip(gate: Job) -> bool:
    """Return whether a release gate job can succeed although a job before it, or inside its workflow, was skipped."""
    return bool(called_file(gate)) or (bool(gate.needs) and gate.condition is not None and always_runs(gate.condition))


def _find_gates_without_output(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find a reusable gate workflow that lacks the output ``open``, which a release job needs to check."""
    entry = node_at(definition.root, "on", "workflow_call")
    gate = next((job for job in definition.jobs if is_gate(job)), None)
    if entry is None or gate is None or node_at(entry, "outputs", "open") is not None:
        return
    workflow_hint = f'below `workflow_call:` write `outputs: {{open: {{value: "${{{{ jobs.{gate.id}.outputs.open }}}}"}}}}`'
    job_hint = (
        f', add `outputs: {{open: "${{{{ steps.decision.outputs.open }}}}"}}` to {gate.id}, and `id: decision` to its step'
    )
    if not runs_command(gate, "ci gate"):
        job_hint += ', with `echo open=true >> "$GITHUB_OUTPUT"` after `gate check`'
    message = "the gate has no output that shows that it opened, so a release job cannot check it"
    yield problem_at(
        definition,
        node_position(entry),
        "release-skipped",
        message,
        workflow_hint if called_file(gate) or node_at(gate.node, "outputs", "open") is not None else workflow_hint + job_hint,
    )


def _find_dropped_runs(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find GitHub jobs that run scenarios or notify, and that their concurrency group can cancel while they wait."""
    for job in definition.jobs:
        if not runs_command(job, *RUN_COMMANDS, *NOTIFY_COMMANDS, "notify watch", "ci report"):
            continue
        # Cancelling is a valid choice for a pull request, but not where it loses the results of a nightly run.
        stores = any(runs_command(one, "ci report") for one in definition.jobs)
        for group in filter(None, (job.node.child("concurrency"), definition.root.child("concurrency") if stores else None)):
            cancels = scalar_text(group.child("cancel-in-progress")) == "true"
            if cancels and stores:
                message, hint = "a newer run cancels this one, which then stores no results", "use `queue: max` instead"
            elif not cancels and scalar_text(group.child("queue")) != "max":
                message = f"if two {job.id} jobs are waiting for a third, the first of them is cancelled"
                hint = "set `queue: max` under `concurrency`"
            else:
                continue
            yield problem_at(definition, node_position(group), "waiting-run-dropped", message, hint)


def _find_write_permissions(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find jobs that run the code under test with write access. ``id-token`` only logs in to a cloud, so it is allowed."""
    for job in definition.jobs:
        node = job.node.child("permissions") or definition.root.child("permissions")
        if node is None or not runs_command(job, *USER_CODE_COMMANDS):
            continue
        granted = {"contents": "write"} if node.data == "write-all" else node.data if isinstance(node.data, dict) else {}
        if scopes := [scope for scope, level in granted.items() if level == "write" and scope != "id-token"]:
            message = f"{job.id} runs the code under test with write access to {', '.join(scopes)}"
            hint = f"give {job.id} `permissions: {{contents: read}}`, and move any step that writes to a separate job"
            problem = problem_at(definition, node_position(node), "privileged-run", message, hint)
            yield as_warning(problem, unless="contents" in scopes)
