"""Classify pipeline jobs by how they use ``meshkit-chaos``, and locate problems in the pipeline file.

A job may run scenarios, check the gate, send notifications or export the dashboard. Only the file itself is inspected, so a
command inside a Makefile is not detected.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from meshkit_chaos.config.yaml_nodes import YamlNode
from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.check_rules import RULES
from meshkit_chaos.pipelines.definition import Definition, Job, PipelineStep, text_of
from meshkit_chaos.pipelines.script_exit_codes import ToolCall, calls

ALWAYS: Final = re.compile(r"\balways\(\)")
EVEN_AFTER_FAILURE: Final = re.compile(r"\balways\(\)|!\s*cancelled\(\)|\bsucceededOrFailed\(\)")
_GATE_FILE: Final = re.compile(r"chaos-release-gate\.ya?ml")
_TELL_FILE: Final = re.compile(r"chaos-tell\.ya?ml")
_INSTALL: Final = re.compile(r"\binstall\b")
_FOR_SERVERS: Final = re.compile(r"actions/(?:up|down)load-artifact@.*\bv3\b")
"""github.com rejects this version, and an Enterprise Server supports no newer one."""
DEPLOYS: Final = "actions/deploy-pages@"
EXPORT: Final = "dashboard export"


def calls_of(step: PipelineStep) -> tuple[ToolCall, ...]:
    """Return the calls of ``meshkit-chaos`` in a step's script."""
    return tuple(calls(text_of(step.script)))


def judges(step: PipelineStep) -> bool:
    """Return whether a step runs a ``meshkit-chaos`` command whose failure must fail the job."""
    return any(call.judges for call in calls_of(step))


def does(job: Job, *commands: str) -> bool:
    """Return whether any step of the job runs one of these ``meshkit-chaos`` subcommands."""
    return any(call.does(*commands) for step in job.steps for call in calls_of(step))


def is_gate(job: Job) -> bool:
    """Return whether a job runs ``gate check`` itself or calls a pipeline file that does."""
    return job.calls_gate or does(job, "gate check") or _GATE_FILE.search(called(job)) is not None


def linked(definitions: Sequence[Definition]) -> tuple[Definition, ...]:
    """Return the pipeline files with the facts filled in that depend on the other files.

    These are whether any file targets a GitHub Enterprise Server, and which jobs call a file that contains a gate. The file
    name is not enough to recognise a gate, because users rename files.
    """
    enterprise = any(for_enterprise(one) for one in definitions)
    definitions = [replace(one, enterprise=enterprise) for one in definitions]
    gates: set[str] = set()
    while True:
        definitions = [
            replace(one, jobs=tuple(replace(job, calls_gate=_file_name(called(job)) in gates) for job in one.jobs))
            for one in definitions
        ]
        found = {_file_name(one.path) for one in definitions if one.reusable and any(is_gate(job) for job in one.jobs)}
        if found <= gates:
            return tuple(definitions)
        gates |= found


def for_enterprise(definition: Definition) -> bool:
    """Return whether this file, or one checked with it, targets a GitHub Enterprise Server.

    Such a server supports neither the current artifact actions nor ``queue``.
    """
    return definition.enterprise or any(_FOR_SERVERS.search(line) for line in definition.lines)


def _file_name(path: str) -> str:
    return path.rpartition("/")[2]


def called(job: Job) -> str:
    """Return the reusable workflow or template that a job calls, or an empty string."""
    return text_of(job.node.child("uses")) or text_of(job.node.child("template"))


def problem_at(definition: Definition, place: tuple[int, int], rule: str, message: str, hint: str) -> Problem:
    """Build a problem for the named rule at a line and column of the pipeline file."""
    line, column = place
    known = RULES[rule]
    return Problem(path=definition.path, line=line, column=column, rule=f"{known.id} {known.name}", message=message, hint=hint)


def place_of(node: YamlNode) -> tuple[int, int]:
    """Return the line and column of a YAML node."""
    return node.line, node.column


def place_inside(definition: Definition, script: YamlNode, text: str) -> tuple[int, int]:
    """Return the line and column of ``text`` in a script, or the script's own position if YAML folding split it."""
    for number in range(script.line - 1, len(definition.lines)):
        column = definition.lines[number].find(text)
        if column >= 0:
            return number + 1, column + 1
    return place_of(script)


def always_runs(condition: YamlNode) -> bool:
    """Return whether a condition consists only of ``always()`` or another function that is true after a failure.

    In a combined condition, the other parts could still skip the job.
    """
    text = text_of(condition).removeprefix("${{").removesuffix("}}").strip()
    return EVEN_AFTER_FAILURE.fullmatch(text) is not None


def only_tells(job: Job) -> bool:
    """Return whether a job sends notifications and has no script that could be a release."""
    return tells(job) and _all_ours(job)


def only_shows(job: Job) -> bool:
    """Return whether a job exports the dashboard, evaluates nothing, and has no script that could be a release."""
    judging = [call for step in job.steps for call in calls_of(step) if call.judges and not call.does("history pull")]
    return does(job, EXPORT) and _all_ours(job) and not judging


def only_keeps(job: Job) -> bool:
    """Return whether a job does nothing but add to the history, for example the gate's decision."""
    calls = [call for step in job.steps for call in calls_of(step)]
    return bool(calls) and all(call.does("history import") or call.does("history push") for call in calls) and _all_ours(job)


def _all_ours(job: Job) -> bool:
    """Return whether every script of the job either calls ``meshkit-chaos`` or installs something."""
    scripts = [step for step in job.steps if step.script is not None]
    return all(calls_of(step) or _installs(step) for step in scripts)


def tells(job: Job) -> bool:
    """Return whether a job runs ``notify send`` or calls the generated notification pipeline."""
    return does(job, "notify send") or _TELL_FILE.search(called(job)) is not None


def _installs(step: PipelineStep) -> bool:
    return "Install" in (step.text("name"), step.text("displayName")) or _INSTALL.search(text_of(step.script)) is not None
