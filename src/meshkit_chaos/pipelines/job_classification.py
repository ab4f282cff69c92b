"""Classify pipeline jobs by how they use ``meshkit-chaos``, and locate problems in the pipeline file.

A job may run scenarios, check the gate, send notifications or export the dashboard. Only the file itself is inspected, so a
command inside a Makefile is not detected.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.lint_rule_catalogue import RULES
from meshkit_chaos.pipelines.parsed_workflow_model import Job, PipelineDefinition, PipelineStep, scalar_text
from meshkit_chaos.pipelines.swallowed_exit_codes import ToolCall, find_tool_calls
from meshkit_chaos.yaml_loading.strict_node_parser import YamlNode

ALWAYS: Final = re.compile(r"\balways\(\)")
EVEN_AFTER_FAILURE: Final = re.compile(r"\balways\(\)|!\s*cancelled\(\)|\bsucceededOrFailed\(\)")
_GATE_FILE: Final = re.compile(r"chaos-release-gate\.ya?ml")
_NOTIFY_FILE: Final = re.compile(r"chaos-tell\.ya?ml")
_INSTALL: Final = re.compile(r"\binstall\b")
_ENTERPRISE_ARTIFACT_ACTION: Final = re.compile(r"actions/(?:up|down)load-artifact@.*\bv3\b")
"""github.com rejects this version, and an Enterprise Server supports no newer one."""
DEPLOY_PAGES: Final = "actions/deploy-pages@"
DASHBOARD_EXPORT: Final = "dashboard export"


def tool_calls(step: PipelineStep) -> tuple[ToolCall, ...]:
    """Return the calls of ``meshkit-chaos`` in a step's script."""
    return tuple(find_tool_calls(scalar_text(step.script)))


def has_critical_call(step: PipelineStep) -> bool:
    """Return whether a step runs a ``meshkit-chaos`` command whose failure must fail the job."""
    return any(call.is_critical for call in tool_calls(step))


def runs_command(job: Job, *commands: str) -> bool:
    """Return whether any step of the job runs one of these ``meshkit-chaos`` subcommands."""
    return any(call.is_command(*commands) for step in job.steps for call in tool_calls(step))


def is_gate(job: Job) -> bool:
    """Return whether a CI job checks the release gate: it runs ``gate check``, or calls a pipeline file that does."""
    return job.calls_gate or runs_command(job, "gate check") or _GATE_FILE.search(called_file(job)) is not None


def link_definitions(definitions: Sequence[PipelineDefinition]) -> tuple[PipelineDefinition, ...]:
    """Return the pipeline files with the facts filled in that depend on the other files.

    These are whether any file targets a GitHub Enterprise Server, and which jobs call a file that contains a gate. The file
    name is not enough to recognise a gate, because users rename files.
    """
    enterprise = any(targets_enterprise_server(definition) for definition in definitions)
    definitions = [replace(definition, enterprise=enterprise) for definition in definitions]
    gates: set[str] = set()
    while True:
        definitions = [
            replace(
                definition,
                jobs=tuple(replace(job, calls_gate=_file_name(called_file(job)) in gates) for job in definition.jobs),
            )
            for definition in definitions
        ]
        found = {
            _file_name(definition.path)
            for definition in definitions
            if definition.reusable and any(is_gate(job) for job in definition.jobs)
        }
        if found <= gates:
            return tuple(definitions)
        gates |= found


def targets_enterprise_server(definition: PipelineDefinition) -> bool:
    """Return whether this file, or one checked with it, targets a GitHub Enterprise Server.

    Such a server supports neither the current artifact actions nor ``queue``.
    """
    return definition.enterprise or any(_ENTERPRISE_ARTIFACT_ACTION.search(line) for line in definition.lines)


def _file_name(path: str) -> str:
    """Return the last component of a path that is separated by slashes."""
    return path.rpartition("/")[2]


def called_file(job: Job) -> str:
    """Return the reusable workflow or template that a job calls, or an empty string."""
    return scalar_text(job.node.child("uses")) or scalar_text(job.node.child("template"))


def problem_at(definition: PipelineDefinition, position: tuple[int, int], rule: str, message: str, hint: str) -> Problem:
    """Build a problem for the named rule at a line and column of the pipeline file."""
    line, column = position
    entry = RULES[rule]
    return Problem(path=definition.path, line=line, column=column, rule=f"{entry.id} {entry.name}", message=message, hint=hint)


def node_position(node: YamlNode) -> tuple[int, int]:
    """Return the line and column of a YAML node."""
    return node.line, node.column


def position_in_script(definition: PipelineDefinition, script: YamlNode, text: str) -> tuple[int, int]:
    """Return the line and column of ``text`` in a script, or the script's own position if YAML folding split it."""
    for number in range(script.line - 1, len(definition.lines)):
        column = definition.lines[number].find(text)
        if column >= 0:
            return number + 1, column + 1
    return node_position(script)


def always_runs(condition: YamlNode) -> bool:
    """Return whether a condition consists only of ``always()`` or another function that is true after a failure.

    In a combined condition, the other parts could still skip the job.
    """
    text = scalar_text(condition).removeprefix("${{").removesuffix("}}").strip()
    return EVEN_AFTER_FAILURE.fullmatch(text) is not None


def only_notifies(job: Job) -> bool:
    """Return whether a CI job only sends notifications, and has no other script that could publish a release."""
    return sends_notifications(job) and _has_only_tool_scripts(job)


def only_exports_dashboard(job: Job) -> bool:
    """Return whether a CI job only exports the dashboard.

    Such a job runs no scenarios or checks, and has no other script that could publish a release.
    """
    critical = [
        call for step in job.steps for call in tool_calls(step) if call.is_critical and not call.is_command("history pull")
    ]
    return runs_command(job, DASHBOARD_EXPORT) and _has_only_tool_scripts(job) and not critical


def only_stores_history(job: Job) -> bool:
    """Return whether a job does nothing but add to the history, for example the gate's decision."""
    calls = [call for step in job.steps for call in tool_calls(step)]
    return (
        bool(calls)
        and all(call.is_command("history import") or call.is_command("history push") for call in calls)
        and _has_only_tool_scripts(job)
    )


def _has_only_tool_scripts(job: Job) -> bool:
    """Return whether every script of the job either calls ``meshkit-chaos`` or installs something."""
    scripts = [step for step in job.steps if step.script is not None]
    return all(tool_calls(step) or _is_install_step(step) for step in scripts)


def sends_notifications(job: Job) -> bool:
    """Return whether a job runs ``notify send`` or calls the generated notification pipeline."""
    return runs_command(job, "notify send") or _NOTIFY_FILE.search(called_file(job)) is not None


def _is_install_step(step: PipelineStep) -> bool:
    """Return whether a CI step appears to install something, judging by its name or its script."""
    return "Install" in (step.text("name"), step.text("displayName")) or _INSTALL.search(scalar_text(step.script)) is not None
