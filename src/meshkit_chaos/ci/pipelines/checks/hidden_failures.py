"""Check one pipeline file for mistakes that hide a failure, lose results or run untrusted code.

Each problem has a line, a column, a rule and a suggested fix. Only the file itself is inspected, so a call of ``meshkit-chaos``
inside a Makefile is not detected.
"""

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import Final

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.ci.pipelines.checks.gate import find_ineffective_gates
from meshkit_chaos.ci.pipelines.checks.jobs import (
    ALWAYS,
    DASHBOARD_COMMANDS,
    DEPLOY_PAGES,
    EVEN_AFTER_FAILURE,
    GATE_COMMANDS,
    NOTIFY_COMMANDS,
    RUN_COMMANDS,
    always_runs,
    calls_of,
    file_name,
    find_tool_calls,
    has_critical_call,
    is_gate,
    is_plain_command,
    node_position,
    only_exports_dashboard,
    position_in_script,
    problem_at,
    runs_command,
    sends_notifications,
    tool_calls,
    transitive_needs,
)
from meshkit_chaos.ci.pipelines.platforms.github import UPLOAD_PAGES
from meshkit_chaos.ci.pipelines.platforms.model import Job, PipelineDefinition, PipelineStep, scalar_text
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS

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


_ONLY_AFTER_SUCCESS: Final = re.compile(r"&&\s*(?:success\(\)|!\s*failure\(\)|job\.status\s*==\s*'success')")
_UPLOAD_STEPS: Final = ("actions/upload-artifact", "PublishPipelineArtifact", "PublishBuildArtifacts", "PublishTestResults")


def uses_meshkit_chaos(definition: PipelineDefinition) -> bool:
    """Return whether the pipeline file calls ``meshkit-chaos`` directly or has a gate job."""
    return any(tool_calls(step) for step in definition.steps()) or any(is_gate(job) for job in definition.jobs)


def find_pipeline_problems(definition: PipelineDefinition) -> tuple[Problem, ...]:
    """Run all checks on a pipeline file, and return the problems in file order.

    The checks find places that hide a failure or that let untrusted code run.
    """
    found = [
        *_find_scripts_around_calls(definition),
        *_find_tolerated_failures(definition),
        *_find_tolerated_missing_results(definition),
        *find_lost_results(definition),
        *_find_skippable_gates(definition),
        *find_ineffective_gates(definition),
        *_find_skipped_cleanup(definition),
        *_find_skipped_reports(definition),
        *_find_skipped_notifications(definition),
        *_find_skipped_dashboards(definition),
        *reused_artifact_names(definition),
        *PLATFORMS[definition.platform].find_specific_problems(definition),
        *find_script_injections(definition),
    ]
    return tuple(sorted(set(found), key=lambda problem: (problem.line, problem.column, problem.rule)))


def _find_scripts_around_calls(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find steps that call ``meshkit-chaos``, but are not one plain command."""
    for script in (script for step in definition.steps() for script in step.scripts):
        calls = find_tool_calls(scalar_text(script))
        if calls and not is_plain_command(scalar_text(script)):
            command = f"meshkit-chaos {calls[0].words.split()[0]}"
            message = f"the step that calls `{command}` is not one plain command, so it may skip the call or hide its failure"
            hint = "remove everything but the command and its arguments, and put other shell code in a step of its own"
            yield problem_at(definition, position_in_script(definition, script, command), "not-plain-command", message, hint)


def _find_tolerated_failures(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find jobs and steps that run scenarios or the gate, but whose failure does not fail the pipeline."""
    key = PLATFORMS[definition.platform].tolerance_key
    for job in definition.jobs:
        critical_steps = [step for step in job.steps if has_critical_call(step)]
        tolerant = (
            job.continue_on_error is not None
            and scalar_text(job.continue_on_error) != "false"
            and not only_exports_dashboard(job)
        )
        if (critical_steps or is_gate(job)) and job.continue_on_error is not None and tolerant:
            yield problem_at(
                definition,
                node_position(job.continue_on_error),
                "failure-tolerated",
                f"`{key}` hides the failure of a job that runs scenarios or the gate",
                "remove it",
            )
        for step in critical_steps:
            flag = step.child(key)
            if flag is not None and scalar_text(flag) != "false":
                yield problem_at(
                    definition,
                    node_position(flag),
                    "failure-tolerated",
                    f"`{key}` hides the failure of a step that runs scenarios or the gate",
                    "remove it",
                )


def _find_tolerated_missing_results(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find upload and publish steps that succeed although result files are missing or tests failed."""
    for step in definition.steps():
        uses, task = step.text("uses"), step.text("task")
        if uses.startswith("actions/upload-artifact@") and step.text("with", "if-no-files-found") != "error":
            yield problem_at(
                definition,
                node_position(step.child("with", "if-no-files-found") or step.node),
                "missing-results-tolerated",
                "the upload only warns if there are no result files",
                "set `if-no-files-found: error` under `with`",
            )
        if task.startswith("PublishTestResults@"):
            for name in ("failTaskOnMissingResultsFile", "failTaskOnFailedTests"):
                if step.text("inputs", name).lower() != "true":
                    yield problem_at(
                        definition,
                        node_position(step.child("inputs", name) or step.node),
                        "missing-results-tolerated",
                        f"without `{name}: true`, publishing test results does not fail the job",
                        f"set `{name}: true` under `inputs`",
                    )


def _find_skippable_gates(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find CI jobs and steps that check the release gate, but that a condition or an earlier failure can skip."""
    key, always = PLATFORMS[definition.platform].condition_key, PLATFORMS[definition.platform].always
    for job in definition.jobs:
        if not is_gate(job):
            continue
        if job.condition is not None and not always_runs(job.condition):
            yield problem_at(definition, node_position(job.condition), "gate-skipped", f"`{key}` can skip the gate", always)
        elif job.condition is None and job.needs:
            yield problem_at(
                definition,
                job.position,
                "gate-skipped",
                f"the gate needs {', '.join(job.needs)}, so it is skipped when one of them fails",
                always,
            )
        for step in job.steps:
            condition = step.child(key)
            if (
                condition is not None
                and any(call.is_command(*GATE_COMMANDS) for call in tool_calls(step))
                and not always_runs(condition)
            ):
                yield problem_at(
                    definition, node_position(condition), "gate-skipped", f"`{key}` can skip the gate's step", "remove it"
                )


def _find_skipped_cleanup(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find jobs that run scenarios but do not always roll back faults and upload results afterwards."""
    key, always = PLATFORMS[definition.platform].condition_key, PLATFORMS[definition.platform].always
    for job in definition.jobs:
        running = [step for step in job.steps if any(call.is_command(*RUN_COMMANDS) for call in tool_calls(step))]
        if not running and runs_command(job, "ci recover"):  # `ci check` runs scenarios only in a simulated environment
            running = [step for step, _ in calls_of(job, "ci check")]
        if not running:
            continue
        later = job.steps[job.steps.index(running[0]) + 1 :]
        recover = "ci recover" if runs_command(job, "ci run") else "recover OUT"
        recoveries = [call for step in later for call in tool_calls(step) if call.is_command("recover", "ci recover")]
        if all("--persistent" in call.words for call in recoveries):
            yield problem_at(
                definition,
                node_position(running[0].node),
                "not-always",
                "no later step rolls back the faults of a run that was killed",
                f"a step with `{always}` that runs `meshkit-chaos {recover}`",
            )
        for step in later:
            if _is_cleanup_step(step) and (not ALWAYS.search(step.text(key)) or _ONLY_AFTER_SUCCESS.search(step.text(key))):
                what = (
                    "undoing"
                    if any(call.is_command("recover", "ci recover") for call in tool_calls(step))
                    else "storing or publishing results"
                )
                yield problem_at(
                    definition,
                    node_position(step.child(key) or step.node),
                    "not-always",
                    f"{what} is skipped after a failure or a cancellation",
                    always,
                )


def _find_skipped_reports(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find ``ci report`` jobs that are skipped after a failure, so that only passes reach the history."""
    platform = PLATFORMS[definition.platform]
    for job in definition.jobs:
        if not runs_command(job, "ci report"):
            continue
        text = scalar_text(job.condition)
        if job.needs and (not EVEN_AFTER_FAILURE.search(text) or _requires_success(definition, text)):
            position = job.position if job.condition is None else node_position(job.condition)
            message = f"the results are neither stored nor reported when {', '.join(job.needs)} fails"
            yield problem_at(definition, position, "not-always", message, platform.always)
        yield from _find_skipped_notify_steps(definition, job, platform.condition_key)


def _requires_success(definition: PipelineDefinition, condition: str) -> bool:
    """Return whether a condition holds only if a job that runs scenarios or the gate succeeded."""
    names = re.findall(r"\.([\w-]+)\.result\s*(?:==\s*'success'|!=\s*'failure')", condition)
    return "||" not in condition and any(
        job.id in names and (runs_command(job, *RUN_COMMANDS) or is_gate(job)) for job in definition.jobs
    )


def _find_skipped_notifications(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find notification jobs that are skipped when the job that they should report on fails.

    A condition that allows failure but adds other requirements is accepted as the author's choice, because results that are not
    stored need no notification.
    """
    key, always = PLATFORMS[definition.platform].condition_key, PLATFORMS[definition.platform].always
    for job in definition.jobs:
        if not sends_notifications(job) or scalar_text(job.node.child("template")):
            continue  # Azure's template has its own condition
        if job.condition is None and job.needs:
            message = f"no notification is sent when {', '.join(job.needs)} fails"
            yield problem_at(definition, job.position, "not-told", message, always)
        elif job.condition is not None and not EVEN_AFTER_FAILURE.search(scalar_text(job.condition)):
            message = f"`{key}` prevents notifications after a failure"
            yield problem_at(definition, node_position(job.condition), "not-told", message, always)
        yield from _find_skipped_notify_steps(definition, job, key)


def _find_skipped_notify_steps(definition: PipelineDefinition, job: Job, condition_key: str) -> Iterator[Problem]:
    """Find ``notify send`` steps that are skipped when an earlier ``meshkit-chaos`` step of the same job fails."""
    can_have_failed = False
    for step in job.steps:
        step_calls = tool_calls(step)
        reports = "download-artifact" in step.text("uses") or any(call.is_command("ci") for call in step_calls)
        if reports and runs_command(job, "ci") and _requires_success(definition, step.text(condition_key)):
            position, message = node_position(step.child(condition_key) or step.node), "this step reports only successes"
            yield problem_at(definition, position, "not-always", message, "remove it")
        if (
            can_have_failed
            and any(call.is_command(*NOTIFY_COMMANDS, "ci report") for call in step_calls)
            and not ALWAYS.search(step.text(condition_key))
        ):
            message = "no notification is sent when an earlier step fails"
            yield problem_at(
                definition,
                node_position(step.child(condition_key) or step.node),
                "not-told",
                message,
                PLATFORMS[definition.platform].always,
            )
        can_have_failed = can_have_failed or any(
            call.is_command(*RUN_COMMANDS, *GATE_COMMANDS, "ci report", "history import", "pipelines publish")
            for call in step_calls
        )


def _find_skipped_dashboards(definition: PipelineDefinition) -> Iterator[Problem]:
    """Find jobs that export or deploy the dashboard, but are skipped when a job that they depend on fails."""
    always = PLATFORMS[definition.platform].always
    for job in definition.jobs:
        deploys = _deployed_dashboard(definition, job)
        if not job.needs or not (runs_command(job, *DASHBOARD_COMMANDS) or deploys):
            continue
        position = job.position if job.condition is None else node_position(job.condition)
        if job.condition is None or not EVEN_AFTER_FAILURE.search(scalar_text(job.condition)):
            message = f"the dashboard is not updated when {', '.join(job.needs)} fails"
            also = f" && needs.{deploys}.result == 'success'" if deploys else ""
            yield problem_at(definition, position, "not-shown", message, always + also)


def _deployed_dashboard(definition: PipelineDefinition, job: Job) -> str:
    """Return the id of the job whose dashboard this job deploys to GitHub Pages, or an empty string."""
    if not any(step.text("uses").startswith(DEPLOY_PAGES) for step in job.steps):
        return ""
    return next((one.id for one in definition.jobs if one.id in job.needs and runs_command(one, *DASHBOARD_COMMANDS)), "")


def _is_cleanup_step(step: PipelineStep) -> bool:
    """Return whether a step uploads or publishes results, or runs ``recover``."""
    named = step.text("uses") or step.text("task")
    return (
        named.startswith(_UPLOAD_STEPS)
        or step.child("publish") is not None
        or any(call.is_command("recover", "ci recover", "pipelines publish") for call in tool_calls(step))
    )
