"""Find the calls of ``meshkit-chaos`` in a pipeline, classify its jobs by them, and locate problems in the file.

A job may run scenarios, check the gate, send notifications or export the dashboard. Only the file itself is inspected, so a
command inside a Makefile is not detected.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.ci.pipelines.checks.rules import RULES
from meshkit_chaos.ci.pipelines.platforms.model import Job, PipelineDefinition, PipelineStep, scalar_text
from meshkit_chaos.scenario.yaml.parser import YamlNode

COMMANDS: Final = (
    *("bisect", "calibrate", "check-history", "ci", "comment", "compare", "dashboard", "demo", "doctor", "env"),
    *("export-history", "gate", "history", "init", "judge", "lint", "list", "mutate", "native", "new", "notify", "pipelines"),
    *("plan", "recover", "report", "rule", "run", "schema", "shrink", "test", "worst"),
)
"""The top-level commands. Without one of them, the name is not a call, as in an install command."""
_PROGRAM: Final = r"(?:meshkit-chaos|python[\d.]* (?:-\w+ )*-m meshkit_chaos)"
_CALL: Final = re.compile(
    rf"\b{_PROGRAM}[\"']?(?:[ \t]+(?:-[qv]+|--quiet|--verbose))*[ \t]+(?=(?P<words>(?:{'|'.join(COMMANDS)})(?![\w-]).*))"
)
_WORD: Final = r"""(?:"(?:\\.|[^"\\])*+"|'[^']*+'|\$\{\{.*?\}\}|\$\([^()\n]*+\)|\\.|[^\s"'\\;&|()<`])++"""
_PLAIN_COMMAND: Final = re.compile(rf"(?:exec +)?(?:[\w$.{{}}~/-]*/)?{_PROGRAM}(?:[ \t]+{_WORD})*+")
_COMMENT_LINE: Final = re.compile(r"^[ \t]*#.*", re.MULTILINE)
_CRITICAL_COMMANDS: Final = re.compile(
    r"(?:run|compare|judge|report|test|lint|plan|recover|gate (?:check|self-test)|native (?:build|verify)"
    r"|pipelines (?:publish|check)|history (?:import|push|pull|verify)|notify (?:send|flush|watch|test|lint)"
    r"|ci (?:run|check|compare|recover|report|gate|notify|watch))\b"
)


@dataclass(frozen=True, slots=True)
class ToolCall:
    """One call of ``meshkit-chaos``. ``words`` is the rest of its line from the command on, such as ``ci run --native``."""

    words: str

    @property
    def is_critical(self) -> bool:
        """Whether this is a command whose failure must fail the job, such as ``run`` or ``gate check``."""
        return _CRITICAL_COMMANDS.match(self.words) is not None

    def option_values(self, option: str) -> list[str]:
        """Return each value of an option, without quotes. Variables and CI expressions are not expanded."""
        return [re.sub("[\"']", "", found) for found in re.findall(rf"{re.escape(option)}[= ]({_WORD})", self.words)]

    def is_command(self, *commands: str) -> bool:
        """Return whether this call runs one of the commands, and does not only print its help."""
        asks_for_help = not {"--help", "-h"}.isdisjoint(self.words.split())
        return not asks_for_help and any(re.match(rf"{re.escape(command)}\b", self.words) for command in commands)


def find_tool_calls(script: str) -> tuple[ToolCall, ...]:
    """Return every place where a script names a ``meshkit-chaos`` command, except in comment lines."""
    return tuple(ToolCall(" ".join(found["words"].partition(" #")[0].split())) for found in _CALL.finditer(_code(script)))


def is_plain_command(script: str) -> bool:
    """Return whether a script is only one call with its arguments, so that the script exits with the call's exit code."""
    return len(find_tool_calls(script)) == 1 and _PLAIN_COMMAND.fullmatch(_code(script)) is not None


def _code(script: str) -> str:
    """Return a script without comment lines, and with continued lines joined."""
    return _COMMENT_LINE.sub("", script).replace("\\\n", " ").strip()


ALWAYS: Final = re.compile(r"\balways\(\)")
EVEN_AFTER_FAILURE: Final = re.compile(r"\balways\(\)|!\s*cancelled\(\)|\bsucceededOrFailed\(\)")
GATE_FILE: Final = re.compile(r"chaos-release-gate\.ya?ml")
GITLAB_GATE_JOB: Final = "chaos-release-gate"
_NOTIFY_FILE: Final = re.compile(r"chaos-tell\.ya?ml")
_ENTERPRISE_ARTIFACT_ACTION: Final = re.compile(r"actions/(?:up|down)load-artifact@.*\bv3\b")
"""github.com rejects this version, and an Enterprise Server supports no newer one."""
DEPLOY_PAGES: Final = "actions/deploy-pages@"
DASHBOARD_COMMANDS: Final = ("dashboard export", "ci dashboard")
GATE_COMMANDS: Final = ("gate check", "ci gate")
RUN_COMMANDS: Final = ("run", "ci run")
NOTIFY_COMMANDS: Final = ("notify send", "ci notify", "ci watch")
HISTORY_JOB_COMMANDS: Final = ("ci start", "ci report", "ci gate", "ci notify", "ci watch", "ci dashboard", "ci comment")
USER_CODE_COMMANDS: Final = ("ci run", "ci check", "ci compare", "ci bisect", "ci recover")


def tool_calls(step: PipelineStep) -> tuple[ToolCall, ...]:
    """Return the calls of ``meshkit-chaos`` in a step's script."""
    return tuple(call for script in step.scripts for call in find_tool_calls(scalar_text(script)))


def has_critical_call(step: PipelineStep) -> bool:
    """Return whether a step runs a ``meshkit-chaos`` command whose failure must fail the job."""
    return any(call.is_critical for call in tool_calls(step))


def runs_command(job: Job, *commands: str) -> bool:
    """Return whether any step of the job runs one of these ``meshkit-chaos`` subcommands."""
    return any(call.is_command(*commands) for step in job.steps for call in tool_calls(step))


def calls_of(job: Job, *commands: str) -> list[tuple[PipelineStep, ToolCall]]:
    """Return the job's calls of these subcommands, each with its step."""
    return [(step, call) for step in job.steps for call in tool_calls(step) if call.is_command(*commands)]


def nested_entries(node: YamlNode | None, key: str = "") -> Iterator[tuple[str, YamlNode]]:
    """Yield a YAML node and all nodes below it, each with its key. A list item has the key of its list."""
    if node is not None:
        yield key, node
        children = node.children or []
        for name, child in children.items() if isinstance(children, dict) else ((key, item) for item in children):
            yield from nested_entries(child, name)


def mentions(definition: PipelineDefinition, job: Job, name: str) -> bool:
    """Return whether a name occurs in a job or in the variables that the job inherits. Comments do not count."""
    entries = (*nested_entries(job.node), *nested_entries(definition.root.child("env")))
    return any(re.search(rf"\b{re.escape(name)}\b", f"{key} {scalar_text(node)}") for key, node in entries)


def transitive_needs(definition: PipelineDefinition, job: Job) -> tuple[str, ...]:
    """Return the ids of all jobs that a job depends on directly or indirectly, the nearest first."""
    needs = {other.id: other.needs for other in definition.jobs}
    found: dict[str, None] = {}
    pending = list(job.needs)
    while pending:
        name = pending.pop(0)
        if name not in found:
            found[name] = None
            pending += needs.get(name, ())
    return tuple(found)


def is_gate(job: Job) -> bool:
    """Return whether a CI job checks the release gate: it runs a gate command, or calls a pipeline file that does."""
    return job.calls_gate or runs_command(job, *GATE_COMMANDS) or GATE_FILE.search(called_file(job)) is not None


def reports_with_gate(job: Job) -> bool:
    """Return whether a job runs ``ci report`` in the form that fails if the gate is closed."""
    return any(not re.search("--no-gate|--store-only", call.words) for _, call in calls_of(job, "ci report"))


def link_definitions(definitions: Sequence[PipelineDefinition]) -> tuple[PipelineDefinition, ...]:
    """Return the pipeline files with the facts filled in that depend on the other files.

    These are whether any file targets a GitHub Enterprise Server, and which jobs call a file that contains a gate. The file
    name is not enough to recognise a gate, because users rename files.
    """
    enterprise = any(targets_enterprise_server(definition) for definition in definitions)
    definitions = [replace(definition, enterprise=enterprise) for definition in definitions]
    gates: dict[str, str] = {}
    while True:
        definitions = [
            replace(
                definition,
                jobs=tuple(_link_job(job, gates) for job in definition.jobs),
            )
            for definition in definitions
        ]
        found = {
            file_name(definition.path): job.id
            for definition in definitions
            for job in definition.jobs
            if definition.reusable and is_gate(job)
        }
        if found.keys() <= gates.keys():
            return tuple(definitions)
        gates |= found


def _link_job(job: Job, gates: dict[str, str]) -> Job:
    """Mark a job that calls a gate. An Azure template takes the id of its gate job, because ``dependsOn`` uses that id."""
    name = file_name(called_file(job)).partition("@")[0]
    inner = gates.get(name, "chaos_release_gate" if GATE_FILE.search(name) else "")
    return replace(job, calls_gate=name in gates, id=inner if inner and job.node.child("template") is not None else job.id)


def targets_enterprise_server(definition: PipelineDefinition) -> bool:
    """Return whether this file, or one checked with it, targets a GitHub Enterprise Server.

    Such a server supports neither the current artifact actions nor ``queue``.
    """
    return definition.enterprise or any(_ENTERPRISE_ARTIFACT_ACTION.search(line) for line in definition.lines)


def file_name(path: str) -> str:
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


def as_warning(problem: Problem, *, unless: bool = False) -> Problem:
    """Lower a problem to a warning, because the setup can be legitimate."""
    return problem if unless else replace(problem, severity="warning")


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


def only_exports_dashboard(job: Job) -> bool:
    """Return whether a CI job exports the dashboard, and runs no scenarios or checks."""
    critical = [
        call for step in job.steps for call in tool_calls(step) if call.is_critical and not call.is_command("history pull")
    ]
    return runs_command(job, *DASHBOARD_COMMANDS) and not critical


def split_condition(text: str, separator: str) -> list[str]:
    """Split a condition at each separator that is outside parentheses and quotes. The parts have no white space."""
    text = "".join(text.split())
    parts, start, depth = [], 0, 0
    for token in re.finditer(rf"'[^']*'|[()]|{re.escape(separator)}", text):
        depth += {"(": 1, ")": -1}.get(token[0], 0)
        if token[0] == separator and not depth:
            parts.append(text[start : token.start()])
            start = token.end()
    return [*parts, text[start:]]


def sends_notifications(job: Job) -> bool:
    """Return whether a job runs a notification command or calls the generated notification pipeline."""
    return runs_command(job, *NOTIFY_COMMANDS) or _NOTIFY_FILE.search(called_file(job)) is not None
