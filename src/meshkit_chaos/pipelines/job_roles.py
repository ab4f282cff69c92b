"""What a job of a pipeline does with ``meshkit-chaos``: whether it judges, is a gate, tells people or shows pages.

Takes jobs and steps of a Definition; gives answers, and problems with their places. It sees what stands in the file: a
script that hides the command in a Makefile is not seen through. Pure.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from meshkit_chaos.errors import Problem
from meshkit_chaos.pipelines.definition import Definition, Job, PipelineStep, text_of
from meshkit_chaos.pipelines.rules import RULES
from meshkit_chaos.pipelines.scripts import ToolCall, calls
from meshkit_chaos.scenario.yaml_positions import Node

ALWAYS: Final = re.compile(r"\balways\(\)")
EVEN_AFTER_FAILURE: Final = re.compile(r"\balways\(\)|!\s*cancelled\(\)|\bsucceededOrFailed\(\)")
_GATE_FILE: Final = re.compile(r"chaos-release-gate\.ya?ml")
_TELL_FILE: Final = re.compile(r"chaos-tell\.ya?ml")
_INSTALL: Final = re.compile(r"\binstall\b")
_FOR_SERVERS: Final = re.compile(r"actions/(?:up|down)load-artifact@.*\bv3\b")
"""github.com refuses this version, and an Enterprise Server knows no newer one."""
DEPLOYS: Final = "actions/deploy-pages@"
EXPORT: Final = "dashboard export"


def calls_of(step: PipelineStep) -> tuple[ToolCall, ...]:
    return tuple(calls(text_of(step.script)))


def judges(step: PipelineStep) -> bool:
    return any(call.judges for call in calls_of(step))


def does(job: Job, *commands: str) -> bool:
    return any(call.does(*commands) for step in job.steps for call in calls_of(step))


def is_gate(job: Job) -> bool:
    """It checks the gate itself, or calls the shipped one."""
    return job.calls_gate or does(job, "gate check") or _GATE_FILE.search(called(job)) is not None


def linked(definitions: Sequence[Definition]) -> tuple[Definition, ...]:
    """The same definitions, which know what the others are: one for an Enterprise Server, or a gate that their jobs call, since
    people rename files.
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
    """Whether it, or a file beside it, is for a GitHub Enterprise Server, which does not know ``queue`` either."""
    return definition.enterprise or any(_FOR_SERVERS.search(line) for line in definition.lines)


def _file_name(path: str) -> str:
    return path.rpartition("/")[2]


def called(job: Job) -> str:
    return text_of(job.node.child("uses")) or text_of(job.node.child("template"))


def problem_at(definition: Definition, place: tuple[int, int], rule: str, message: str, hint: str) -> Problem:
    line, column = place
    known = RULES[rule]
    return Problem(path=definition.path, line=line, column=column, rule=f"{known.id} {known.name}", message=message, hint=hint)


def place_of(node: Node) -> tuple[int, int]:
    return node.line, node.column


def place_inside(definition: Definition, script: Node, text: str) -> tuple[int, int]:
    """Where a piece of a script stands in the file; the script's own place where folding has moved it."""
    for number in range(script.line - 1, len(definition.lines)):
        column = definition.lines[number].find(text)
        if column >= 0:
            return number + 1, column + 1
    return place_of(script)


def always_runs(condition: Node) -> bool:
    """``always()`` alone: together with anything else, the rest decides."""
    text = text_of(condition).removeprefix("${{").removesuffix("}}").strip()
    return EVEN_AFTER_FAILURE.fullmatch(text) is not None


def only_tells(job: Job) -> bool:
    """Whether it tells what the gate said, and nothing in it could be a release: behind installing, every script is ours."""
    return tells(job) and _all_ours(job)


def only_shows(job: Job) -> bool:
    """Whether it writes the dashboard, and nothing in it judges or could be a release."""
    judging = [call for step in job.steps for call in calls_of(step) if call.judges and not call.does("history pull")]
    return does(job, EXPORT) and _all_ours(job) and not judging


def only_keeps(job: Job) -> bool:
    """Whether it only adds to the history, such as the gate's decision."""
    calls = [call for step in job.steps for call in calls_of(step)]
    return bool(calls) and all(call.does("history import") or call.does("history push") for call in calls) and _all_ours(job)


def _all_ours(job: Job) -> bool:
    scripts = [step for step in job.steps if step.script is not None]
    return all(calls_of(step) or _installs(step) for step in scripts)


def tells(job: Job) -> bool:
    return does(job, "notify send") or _TELL_FILE.search(called(job)) is not None


def _installs(step: PipelineStep) -> bool:
    return "Install" in (step.text("name"), step.text("displayName")) or _INSTALL.search(text_of(step.script)) is not None
