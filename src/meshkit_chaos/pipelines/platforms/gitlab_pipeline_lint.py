"""The pipeline checks that apply only to GitLab: a gate that cannot block, weakened generated jobs, and retries."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.job_classification import GITLAB_GATE_JOB, node_position, problem_at, runs_command, tool_calls
from meshkit_chaos.pipelines.parsed_workflow_model import Job, PipelineDefinition, node_at
from meshkit_chaos.pipelines.platforms.gitlab_yaml import ancestors, entries, flatten
from meshkit_chaos.yaml_loading.strict_node_parser import YamlNode

GENERATED_FILE: Final = ".gitlab/chaos.yml"
_RELEASE_RULES: Final = ".chaos-release"
_SCENARIO_JOBS: Final = (".chaos-defaults", ".chaos-prepare", ".chaos-scenarios", "chaos-run", "chaos-on-demand")
_REPORT_JOBS: Final = ("chaos-report", "chaos-store", "chaos-notify", "chaos-tell", ".chaos-notifying")
_AMENDED_JOBS: Final = (*_SCENARIO_JOBS, *_REPORT_JOBS, _RELEASE_RULES, ".chaos-check", "chaos-check")
"""The starts of the names under which another file can change the generated jobs."""
_RETRY_MESSAGE: Final = "`retry` replaces the results of a failed attempt"
_GATE_COMMANDS: Final = ("ci gate", "gate check")


def find_gitlab_problems(definition: PipelineDefinition) -> Iterator[Problem]:
    """Run the GitLab checks on one file. The generated gate is recognised by its name, because it is in an included file."""
    yield from _find_inherited_problems(definition)
    for job in definition.jobs:
        if job.id == GITLAB_GATE_JOB or runs_command(job, *_GATE_COMMANDS):
            yield from _find_weak_gate(definition, job)
        retry = node_at(job.node, "retry", "max") or job.node.child("retry")
        if retry is not None and retry.data and runs_command(job, "run", "ci run"):
            yield problem_at(definition, node_position(retry), "failure-tolerated", _RETRY_MESSAGE, "retry: 0")


def _find_inherited_problems(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find settings that weaken the generated jobs from another file: in the jobs that they extend, or under their own name."""
    root = definition.root
    for name in (name for name in entries(root) if name.startswith(_AMENDED_JOBS)):
        for job in filter(None, map(root.child, {name, *ancestors(root, name)})):
            if job.child("script") is None:  # a job with a script is checked like any other
                yield from _find_allowed_failures(definition, job)
                yield from _find_lost_failures(definition, name, job)
            for when in job_and_rule_values(root, job, "when") if name == _RELEASE_RULES else ():
                if when.data in ("always", "on_failure"):
                    message = f"the release job inherits `when: {when.data}`, so it runs although the gate is closed"
                    yield problem_at(definition, node_position(when), "gate-ignored", message, "remove it")


def _find_lost_failures(definition: PipelineDefinition, name: str, job: YamlNode) -> Iterator[Problem]:
    """Find changes to the generated job ``name`` after which a failed run is not rolled back, uploaded or reported."""
    root, runs = definition.root, name.startswith(_SCENARIO_JOBS)
    retry = node_at(job, "retry", "max") or job.child("retry")
    if runs and retry is not None and retry.data:
        yield problem_at(definition, node_position(retry), "failure-tolerated", _RETRY_MESSAGE, "retry: 0")
    if name in (".chaos-defaults", ".chaos-prepare"):  # the generated jobs replace the keys below
        return
    conditions = job_and_rule_values(root, job, "when") if name.startswith(_REPORT_JOBS) else []
    for when in (*conditions, node_at(job, "artifacts", "when") if runs else None):
        if when is not None and when.data == "on_success":
            message = f"{name} does not pass on the results of a failed run"
            yield problem_at(definition, node_position(when), "not-always", message, "when: always")
    paths = node_at(job, "artifacts", "paths") if runs else None
    if paths is not None and "chaos-" not in str(paths.data):
        message = "this list replaces the generated one, so the results are not uploaded"
        yield problem_at(definition, node_position(paths), "not-always", message, f"add the paths from {GENERATED_FILE}")
    after = job.child("after_script") if runs else None
    if after is not None and not any(word in str(after.data) for word in ("ci recover", ".chaos-scenarios")):
        hint = "start it with `!reference [.chaos-scenarios, after_script]`"
        yield problem_at(definition, node_position(after), "not-always", "this `after_script` replaces the rollback", hint)


def job_and_rule_values(root: YamlNode, job: YamlNode | None, key: str) -> list[YamlNode]:
    """Return the values of a key that a job or any of its ``rules`` can set."""
    found = (node_at(one, key) for one in (job, *flatten(root, node_at(job, "rules"))))
    return [one for one in found if one is not None]


def _find_allowed_failures(definition: PipelineDefinition, job: YamlNode | None) -> Iterator[Problem]:
    """Find ``allow_failure`` in a job or its rules."""
    for flag in job_and_rule_values(definition.root, job, "allow_failure"):
        if flag.data:
            message = "`allow_failure` hides the failure of a job that runs scenarios or the gate"
            yield problem_at(definition, node_position(flag), "failure-tolerated", message, "remove it")


def _find_weak_gate(definition: PipelineDefinition, gate: Job) -> Iterator[Problem]:
    """Find the settings with which a gate job does not block later jobs."""
    yield from _find_allowed_failures(definition, gate.node)
    when, script = gate.node.child("when"), gate.node.child("script")
    if when is not None and when.data == "manual" and gate.node.child("allow_failure") is None and gate.id != GITLAB_GATE_JOB:
        message = "a manual job may fail by default, so later stages do not wait for the gate"
        yield problem_at(definition, node_position(when), "gate-skipped", message, "allow_failure: false")
    calls = (call for step in gate.steps if step.child("when") is None for call in tool_calls(step))
    if script and runs_command(gate, *_GATE_COMMANDS) and not any(call.is_command(*_GATE_COMMANDS) for call in calls):
        message = "the gate is checked only in `after_script`, whose exit code is ignored"
        yield problem_at(definition, node_position(script), "gate-skipped", message, "run `meshkit-chaos ci gate` in `script`")
