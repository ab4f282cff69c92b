"""The pipeline checks that apply only to GitLab: a gate that cannot block, a release that ignores it, and retries."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.job_classification import node_position, problem_at, runs_command, tool_calls
from meshkit_chaos.pipelines.parsed_workflow_model import Job, PipelineDefinition, node_at, scalar_or_list, scalar_text
from meshkit_chaos.pipelines.platforms.gitlab_yaml import ancestors, entries, flatten
from meshkit_chaos.yaml_loading.strict_node_parser import YamlNode

GENERATED_FILE: Final = ".gitlab/chaos.yml"
_GATE_JOB, _RELEASE_RULES = "chaos-release-gate", ".chaos-release"
_SCENARIO_JOBS: Final = (".chaos-defaults", ".chaos-prepare", ".chaos-scenarios", "chaos-run", "chaos-on-demand")
_REPORT_JOBS: Final = ("chaos-report", "chaos-store", "chaos-notify", "chaos-tell", ".chaos-notifying")
_AMENDED_JOBS: Final = (*_SCENARIO_JOBS, *_REPORT_JOBS, _RELEASE_RULES, ".chaos-check", "chaos-check")
"""The starts of the names under which another file can change the generated jobs."""
_RETRY_MESSAGE: Final = "`retry` replaces the results of a failed attempt"
_GATE_COMMANDS: Final = ("ci gate", "gate check")


def find_gitlab_problems(definition: PipelineDefinition) -> Iterator[Problem]:
    """Run the GitLab checks on one file. The generated gate is recognised by its name, because it is in an included file."""
    gates = {job.id for job in definition.jobs if runs_command(job, *_GATE_COMMANDS)}
    if any(name in line.partition("#")[0] for line in definition.lines for name in (GENERATED_FILE, _GATE_JOB, _RELEASE_RULES)):
        gates.add(_GATE_JOB)
    yield from _find_inherited_problems(definition)
    for job in definition.jobs:
        if job.id in gates:
            yield from _find_weak_gate(definition, job)
        elif gates and _is_release(definition, job, gates) and not _waits_for_gate(definition, job, gates):
            hint = f"needs: [{min(gates)}], without `optional: true`, `when: always` or `when: on_failure`"
            yield problem_at(
                definition, job.position, "gate-ignored", f"{job.id} can run although the gate has not opened", hint
            )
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
    if when is not None and when.data == "manual" and gate.node.child("allow_failure") is None and gate.id != _GATE_JOB:
        message = "a manual job may fail by default, so later stages do not wait for the gate"
        yield problem_at(definition, node_position(when), "gate-skipped", message, "allow_failure: false")
    calls = (call for step in gate.steps if step.child("when") is None for call in tool_calls(step))
    if script and runs_command(gate, *_GATE_COMMANDS) and not any(call.is_command(*_GATE_COMMANDS) for call in calls):
        message = "the gate is checked only in `after_script`, whose exit code is ignored"
        yield problem_at(definition, node_position(script), "gate-skipped", message, "run `meshkit-chaos ci gate` in `script`")


def _is_release(definition: PipelineDefinition, job: Job, gates: set[str]) -> bool:
    """Return whether a job appears to release. A job that the gate needs, such as a build, does not."""
    if job.node.child("release") is not None or job.id in ("release", "publish"):
        return True
    if any(map(tool_calls, job.steps)) or any(job.id in other.needs for other in definition.jobs):
        return False
    return not gates.isdisjoint(job.needs) or _RELEASE_RULES in ancestors(definition.root, job.id)


def _waits_for_gate(definition: PipelineDefinition, release: Job, gates: set[str]) -> bool:
    """Return whether a closed gate stops a job. That is assumed if the answer depends on another file."""
    root, jobs = definition.root, {job.id: job for job in definition.jobs}
    reached = [release.id]
    for name in reached:
        if name in gates or (name not in jobs and not name.startswith("chaos-")):
            return True
        job = jobs.get(name)
        if job is None or any(one.data in ("always", "on_failure") for one in job_and_rule_values(root, job.node, "when")):
            continue
        if (needs := job.node.child("needs")) is not None:
            required = (one for one in flatten(root, needs) if scalar_text(one.child("optional")) != "true")
            earlier = [scalar_text(one.child("job") or one) for one in required]
        elif any(root.child(one) is None and one != _RELEASE_RULES for one in ancestors(root, name)):
            return True
        else:  # The generated gate is only in some pipelines, and its stage does not block the others.
            earlier = [one.id for one in jobs.values() if one.id != _GATE_JOB and _stage(root, one) < _stage(root, job)]
        reached += [one for one in earlier if one not in reached]
    return False


def _stage(root: YamlNode, job: Job) -> int:
    """Return the position of a job's stage. A stage that another file defines counts as the last."""
    stages = (".pre", *(scalar_or_list(root.child("stages")) or ("build", "test", "deploy")))
    name = scalar_text(job.node.child("stage")) or "test"
    return stages.index(name) if name in stages else len(stages)
