"""Find the calls of ``meshkit-chaos`` in a step's script. The script is never interpreted: it is one plain command, or not."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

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
