"""Find jobs that appear to publish a release without waiting for the gate. Names are a guess, so a comment can silence this."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Final

from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.job_classification import (
    DEPLOY_PAGES,
    EVEN_AFTER_FAILURE,
    GATE_COMMANDS,
    GATE_FILE,
    as_warning,
    called_file,
    calls_of,
    file_name,
    is_gate,
    is_release_command,
    is_release_name,
    is_release_step,
    names_other_purpose,
    nested_entries,
    node_position,
    problem_at,
    reports_with_gate,
    runs_command,
    transitive_needs,
)
from meshkit_chaos.pipelines.parsed_workflow_model import (
    Job,
    PipelineDefinition,
    node_at,
    scalar_or_list,
    scalar_text,
)
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.pipelines.swallowed_exit_codes import logical_lines
from meshkit_chaos.yaml_loading.strict_node_parser import YamlNode

_NEEDS_KEYS: Final = {"github": "needs", "azure": "dependsOn"}
"""The platforms whose order of jobs this check understands."""
_ADD_GATE: Final = {
    "github": "`chaos-gate: {{uses: ./.github/workflows/{name}, permissions: {{contents: write, actions: read}}}}`",
    "azure": "`- template: {path}`",
}
_ADDED_JOB: Final = {"github": "chaos-gate"}
"""The id of the job in ``_ADD_GATE``. Without an entry, the job keeps the id that it has in its own file."""
_MOVES_CHECKOUT: Final = re.compile(
    r"git (?:pull\b.*|(?:checkout|switch|reset --hard|merge|rebase)(?: -[qfd]| --(?!orphan|create)[\w-]+| -[bBcC] \S+)*"
    r" [\"']?(?!HEAD$)\w[^\s$]*)"
)
"""A git command that moves to a fixed ref. A variable may hold the gate's commit."""


def find_ungated_releases(definitions: Sequence[PipelineDefinition]) -> Iterator[Problem]:
    """Find release jobs that do not depend on a gate, although the repository has one."""
    called = {
        file_name(scalar_text(node))
        for one in definitions
        for key, node in nested_entries(one.root)
        if key in ("uses", "template")
    }
    for definition in definitions:
        yield from _find_moved_checkouts(definition)
        gate_files = [
            one for one in definitions if one.platform == definition.platform and one.reusable and any(map(is_gate, one.jobs))
        ]
        has_gate = any(map(is_gate, definition.jobs))
        if definition.platform not in _NEEDS_KEYS or not (has_gate or gate_files):
            continue
        indirect = definition.root.child("runs") or node_at(definition.root, "on", "workflow_run")
        if not has_gate and (
            indirect or file_name(definition.path) in called or names_other_purpose(file_name(definition.path))
        ):
            continue
        for job in definition.jobs:
            if _is_release(definition, job) and not _waits_for_gate(definition, job):
                message = f"{job.id or 'this pipeline'} appears to publish a release, but does not wait for the gate"
                hint = f"{_fix(definition, job, gate_files)}; if the job needs no gate, add `# meshkit-chaos: ignore[MP122]`"
                yield as_warning(problem_at(definition, job.position, "release-ungated", message, hint))
            elif _is_release(definition, job):
                yield from _find_other_checkouts(definition, job)


def _find_other_checkouts(definition: PipelineDefinition, job: Job) -> Iterator[Problem]:
    """Find a release job whose first checkout may be another commit than the one that the gate opened for."""
    gate = next((one for one in definition.jobs if one.id in job.needs and GATE_FILE.search(called_file(one))), None)
    checkouts = (step for step in job.steps if step.text("uses").startswith("actions/checkout@"))
    step = next((one for one in checkouts if not one.text("with", "repository")), None)
    downloads = any("download-artifact" in one.text("uses") for one in job.steps)
    if gate is None or step is None or (downloads and node_at(gate.node, "with", "digest") is not None):
        return
    ref, subject = step.text("with", "ref") or "${{ github.sha }}", scalar_text(node_at(gate.node, "with", "subject"))
    names_commit = "commit=" in subject or subject.startswith("${{")
    if f"needs.{gate.id}.outputs.commit" not in ref and not (
        f"commit={ref}" in subject if names_commit else "github.sha" in ref
    ):
        message = f"{job.id} checks out {ref}, which may not be the commit that the gate opened for"
        hint = f"`ref: '${{{{ needs.{gate.id}.outputs.commit }}}}'`"
        yield as_warning(problem_at(definition, node_position(step.node), "release-ungated", message, hint))


def _find_moved_checkouts(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find git commands that leave the gated commit before a job's last release command."""
    for job in definition.jobs:
        included_gate = "chaos-release-gate" in transitive_needs(definition, job)  # GitLab defines that job in another file
        if not _is_release(definition, job) or not (included_gate or _waits_for_gate(definition, job)):
            continue
        commands = [
            (step, command.strip())
            for step in job.steps
            for line in (step.text("uses"), step.text("task"), *(one.text for one in logical_lines(scalar_text(step.script))))
            for command in re.split("[;&|]", line)
        ]
        last = max((index for index, (_, command) in enumerate(commands) if is_release_command(command)), default=None)
        for step, command in commands[:last]:
            if _MOVES_CHECKOUT.fullmatch(command):
                message = f"after `{command}`, {job.id} may release another commit than the one that the gate opened for"
                hint = "remove the command; if it does not affect the release, add `# meshkit-chaos: ignore[MP122]`"
                yield as_warning(problem_at(definition, node_position(step.node), "release-ungated", message, hint))


def _is_release(definition: PipelineDefinition, job: Job) -> bool:
    """Guess whether a job publishes a release. The last job of a file such as release.yml counts too."""
    if any(step.text("uses").startswith(DEPLOY_PAGES) for step in job.steps):
        return False
    if any(map(is_release_step, job.steps)):
        return not names_other_purpose(re.sub("(?i)build", "", job.id))
    if is_gate(job) or runs_command(job, "ci", "notify", "history", "run") or names_other_purpose(job.id):
        return False
    only_candidate = job is definition.jobs[-1] and not any(is_release_name(one.id) for one in definition.jobs)
    return is_release_name(job.id) or (only_candidate and is_release_name(file_name(definition.path)))


def _waits_for_gate(definition: PipelineDefinition, job: Job) -> bool:
    """Return whether a gate precedes a job's release steps: in the job, in a job that it needs, or in an earlier stage."""
    gates = [one for one in definition.jobs if is_gate(one) or reports_with_gate(one)]
    if job in gates:
        own = calls_of(job, *GATE_COMMANDS, "ci report")
        return not own or not any(map(is_release_step, job.steps[: job.steps.index(own[0][0])]))
    earlier = _earlier_stages(definition, job)
    if EVEN_AFTER_FAILURE.search(scalar_text(job.condition)) and any(one.id in job.needs for one in gates):
        return True  # the rule gate-ignored checks this condition
    blocking = {
        one.id: replace(one, needs=()) if _ignores_failure(definition, scalar_text(one.condition)) else one
        for one in definition.jobs
    }
    needed = transitive_needs(replace(definition, jobs=tuple(blocking.values())), blocking[job.id])
    return any(one.id in needed or _stage_of(definition, one) in earlier for one in gates)


def _ignores_failure(definition: PipelineDefinition, condition: str) -> bool:
    """Return whether a condition can hold after a dependency failed. On Azure, any condition replaces ``succeeded()``."""
    if not condition or re.search(r"\bneeds\.|ependencies\.|\bsucceeded\(|!\s*failure\(|\bnot\(failed\(", condition):
        return False
    return PLATFORMS[definition.platform].condition_replaces_success or EVEN_AFTER_FAILURE.search(condition) is not None


def _stages(definition: PipelineDefinition) -> dict[str, YamlNode]:
    """Return the stages of an Azure pipeline by name, in order."""
    return {
        name: node for _, node in nested_entries(definition.root.child("stages")) if (name := scalar_text(node.child("stage")))
    }


def _stage_of(definition: PipelineDefinition, job: Job) -> str:
    return next(
        (name for name, stage in _stages(definition).items() if any(node is job.node for _, node in nested_entries(stage))), ""
    )


def _earlier_stages(definition: PipelineDefinition, job: Job) -> set[str]:
    """Return the Azure stages that must succeed before a job. Without ``dependsOn``, a stage follows the previous one."""
    stages = _stages(definition)
    previous = {second: (first,) for first, second in pairwise(stages)}
    found: set[str] = set()
    pending = [_stage_of(definition, job)]
    while pending:
        name = pending.pop()
        condition, named = scalar_text(node_at(stages.get(name), "condition")), node_at(stages.get(name), "dependsOn")
        if not _ignores_failure(definition, condition):
            needed = set(previous.get(name, ()) if named is None else scalar_or_list(named)) - found
            found |= needed
            pending += needed
    return found


def _fix(definition: PipelineDefinition, job: Job, gate_files: Sequence[PipelineDefinition]) -> str:
    """Return how to make a job wait for the gate."""
    gate, first = next(filter(is_gate, definition.jobs), None), ""
    if gate is None:
        file = min(gate_files, key=lambda one: GATE_FILE.search(one.path) is None)
        path = posixpath.relpath(file.path, posixpath.dirname(definition.path) or ".")
        first = f"add the job {_ADD_GATE[definition.platform].format(name=file_name(path), path=path)}, and "
        name = _ADDED_JOB.get(definition.platform) or next(filter(is_gate, file.jobs)).id
        gate = Job(id=name, node=YamlNode({"uses": path}, 0, 0, {"uses": YamlNode(path, 0, 0)}), position=(0, 0), steps=())
    elif is_gate(job) or job.id in transitive_needs(definition, gate):
        return "move the release steps after the gate"
    elif (stage := _stage_of(definition, gate)) != _stage_of(definition, job):
        return f"add {stage} to the `dependsOn` of the job's stage, and give that stage `condition: succeeded()`"
    fixed = replace(job, needs=tuple(dict.fromkeys((*job.needs, gate.id))))
    hint = f"{first}give {job.id or 'the release job'} `{_NEEDS_KEYS[definition.platform]}: [{', '.join(fixed.needs)}]`"
    platform = PLATFORMS[definition.platform]
    if not platform.condition_replaces_success or EVEN_AFTER_FAILURE.search(scalar_text(job.condition)):
        hint += f" and `{platform.release_condition(fixed, {gate.id: gate})}`"
    elif _ignores_failure(definition, scalar_text(job.condition)):
        hint += f" and `condition: and(succeeded(), {scalar_text(job.condition)})`"
    return hint
