"""Find the calls of ``meshkit-chaos`` in a shell script, and the places that hide their failure.

The analysis covers the relevant shell rules (``set -e``, pipes, ``||``, ``&&`` and ``if``), not the whole grammar. When in
doubt, it reports nothing.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

_CALL: Final = re.compile(r"(?:\bmeshkit-chaos|\bpython3? (?:-\w+ )*-m meshkit_chaos)\s+(?!@)(?P<words>[^|&;<>)\"'$]*)")
_CRITICAL_COMMANDS: Final = re.compile(
    r"(?:run|compare|judge|report|test|lint|plan|recover|gate (?:check|self-test)|native (?:build|verify)"
    r"|pipelines (?:publish|check)|history (?:import|push|pull|verify)|notify (?:send|flush|watch|test|lint)"
    r"|ci (?:run|check|compare|recover|report|gate|notify|watch))\b"
)
_PRINTS: Final = re.compile(r"(?:^|[;&|{]|\b(?:then|do|else)\b)\s*(?:exec\s+)?(?:echo|printf|true|:)\s[^;&|`]*$")
_PIPE_TO_SHELL: Final = re.compile(r"\|\s*(?:ba|s)?sh\b")
_HELP: Final = re.compile(r"\s(?:--help|-h)(?!\S)")
_BLOCK_START: Final = re.compile(r"(?:^|;|\b(?:then|do|else)\b)\s*(?:if|case)\s", re.MULTILINE)
_BLOCK_END: Final = re.compile(r"(?:^|;)\s*(?:fi|esac)\b", re.MULTILINE)
_EARLY_SUCCESS: Final = re.compile(r"\bexit(?:\s+0\b|[ \t]*$)", re.MULTILINE)
_SHORT_CIRCUIT: Final = re.compile(r"(?:\|\||(?:\]|\bfalse|\btest\s[^;&|]*)\s*&&)\s*(?:exec\s+)?\Z")
_ERREXIT: Final = re.compile(r"\bset\s+(?:-\w*e\w*|-o\s+errexit)|\bset\s+-\w+\s+-o\s+errexit")
_NO_ERREXIT: Final = re.compile(r"\bset\s+(?:\+\w*e\w*|\+o\s+errexit)")
_PIPEFAIL: Final = re.compile(r"\bset\s+(?:-\w+\s+)*-\w*o\s+pipefail")
_SAVES_STATUS: Final = re.compile(r"^\s*(\w+)=\"?\$\?")
_FAILING_EXIT: Final = re.compile(r"\b(?:exit|return)\s+\"?(?:[1-9]|\$)")
_SUBSTITUTION: Final = re.compile(r"[$<]\(")
_ASSIGNMENT: Final = re.compile(r"(?:^|[;&|({]|\b(?:then|do|else)\b)\s*\w+=\"?\$\($")
_TRAP_EXIT_ZERO: Final = re.compile(r"\btrap\s.*\bexit\s+0\b.*\b(?:EXIT|0)\b")
_CONDITION: Final = re.compile(r"^\s*(?:(?:if|elif|while|until)\b|!)")
_NOT_COMMANDS: Final = re.compile(r"^\s*(?:fi|done|esac|else|then|do|;;|\})?\s*$")


@dataclass(frozen=True, slots=True)
class ScriptLine:
    """A logical line of a shell script without comments, and the 0-based number of its first physical line."""

    number: int
    text: str


@dataclass(frozen=True, slots=True)
class ToolCall:
    """One call of ``meshkit-chaos`` in a shell script: its arguments (``words``) and its span within the line."""

    line: ScriptLine
    words: str
    start: int
    end: int

    @property
    def is_critical(self) -> bool:
        """Whether this is a subcommand whose failure must fail the job, such as ``run`` or ``gate check``."""
        return _CRITICAL_COMMANDS.match(self.words) is not None

    @property
    def arguments(self) -> str:
        """The whole command up to the next shell operator. Unlike ``words``, it includes quoted text and variables."""
        text = self.line.text[self.start :]
        return text[: len(re.split(r"[|&;]", _mask_quoted(text))[0])]

    def option_values(self, option: str) -> list[str]:
        """Return each value of an option, without quotes. Variables and CI expressions are not expanded."""
        value = r"""(?:"[^"]*"|'[^']*'|\$\{\{.*?\}\}|\$\([^)]*\)|[^\s"'])+"""
        return [re.sub("[\"']", "", found) for found in re.findall(rf"{re.escape(option)}(?:=|\s+)({value})", self.arguments)]

    def is_command(self, *commands: str) -> bool:
        """Return whether this call runs one of the given subcommands."""
        return any(re.match(rf"{re.escape(command)}\b", self.words) for command in commands)


@dataclass(frozen=True, slots=True)
class SwallowedFailure:
    """A call of ``meshkit-chaos`` whose failing exit code a shell script hides, with an explanation and a suggested fix."""

    call: ToolCall
    explanation: str
    fix: str


def logical_lines(script: str) -> tuple[ScriptLine, ...]:
    """Split a shell script into logical lines, joining continuations and dropping comments and blank lines."""
    found: list[ScriptLine] = []
    pending, first = "", 0
    for number, physical in enumerate(script.split("\n")):
        text = re.sub(r"(^|\s)#.*$", "", physical)
        if not pending:
            first = number
        if text.endswith("\\"):
            pending += text[:-1] + " "
            continue
        if (pending + text).strip():
            found.append(ScriptLine(first, pending + text))
        pending = ""
    return tuple([*found, ScriptLine(first, pending)] if pending.strip() else found)


def find_tool_calls(script: str) -> Iterator[ToolCall]:
    """Yield every call of ``meshkit-chaos`` in a shell script, unless the call is only printed or requests help."""
    for line in logical_lines(script):
        for match in _CALL.finditer(line.text):
            call = ToolCall(line, match["words"].strip(), match.start(), match.end())
            if not _is_printed(call) and not _HELP.search(_mask_quoted(call.arguments)):
                yield call


def _is_printed(call: ToolCall) -> bool:
    """Return whether the call is only an argument of a command such as ``echo``."""
    before = call.line.text[: call.start]
    executed = _prefix_to_open_substitution(before) is not None or _PIPE_TO_SHELL.search(call.line.text[call.end :])
    return not executed and _PRINTS.search(_mask_quoted(before)) is not None


def can_be_bypassed(call: ToolCall, script: str) -> bool:
    """Return whether a script can avoid a call, through a branch, an early ``exit 0``, ``||`` or a test with ``&&``."""
    lines = [line.text for line in logical_lines(script) if line.number < call.line.number]
    lines.append("" if _is_condition(call) else call.line.text[: call.start])
    before = "\n".join(map(_mask_quoted, lines))
    in_branch = len(_BLOCK_START.findall(before)) > len(_BLOCK_END.findall(before))
    return in_branch or bool(_EARLY_SUCCESS.search(before) or _SHORT_CIRCUIT.search(before))


def find_swallowed_failures(script: str, *, errexit: bool, pipefail: bool) -> Iterator[SwallowedFailure]:
    """Yield each critical ``meshkit-chaos`` call whose failure would not make the shell script fail.

    ``errexit`` and ``pipefail`` are the options that the shell was started with.
    """
    script_lines = logical_lines(script)
    for call in find_tool_calls(script):
        if not call.is_critical:
            continue
        before = "\n".join(line.text for line in script_lines if line.number <= call.line.number)
        stops = _is_option_on(before, on=_ERREXIT, off=_NO_ERREXIT, initial=errexit)
        pipes = pipefail or _PIPEFAIL.search(before) is not None
        after = "\n".join(
            line.text for line in script_lines if line.number > call.line.number and not _NOT_COMMANDS.match(line.text)
        )
        found = (
            _swallowed_by_trap(call, before)
            or _swallowed_on_same_line(call, after, pipefail=pipes)
            or _swallowed_by_later_lines(call, after, errexit=stops)
        )
        if found:
            yield found


def _swallowed_by_trap(call: ToolCall, before: str) -> SwallowedFailure | None:
    """Detect a shell ``trap`` that exits with 0 and so hides the failure of a ``meshkit-chaos`` call, or return None.

    ``before`` is the script up to the call.
    """
    if not _TRAP_EXIT_ZERO.search(before):
        return None
    return SwallowedFailure(
        call, "a trap makes the script exit with code 0 even after a failure", "remove `exit 0` from the trap"
    )


def _is_option_on(text: str, *, on: re.Pattern[str], off: re.Pattern[str], initial: bool) -> bool:
    """Return whether a shell option is on after the script ``text``, by the last match of ``on`` or ``off``."""
    switches = [
        *((match.start(), True) for match in on.finditer(text)),
        *((match.start(), False) for match in off.finditer(text)),
    ]
    return max(switches)[1] if switches else initial


def _swallowed_on_same_line(call: ToolCall, after: str, *, pipefail: bool) -> SwallowedFailure | None:
    """Detect shell syntax on a call's own line that hides its failing exit code, such as a pipe or ``||``.

    ``after`` is the rest of the script. Return None if the line hides nothing.
    """
    rest = _mask_quoted(call.line.text[call.end :])
    if _is_substituted_argument(call):
        return SwallowedFailure(
            call, "the enclosing command determines the exit code", 'write `name=$(…)` on its own line, and then use "$name"'
        )
    if _is_condition(call) and not _FAILING_EXIT.search(rest + after):
        return SwallowedFailure(
            call, "its failure only selects a branch, and no branch exits with an error", "add a branch with `exit 1`"
        )
    if "||" in rest and not _propagates_failure(rest.partition("||")[2], after):
        written = call.line.text[call.end + rest.index("||") :].rstrip()
        return SwallowedFailure(call, f"`{written}` hides its failure", "remove it")
    if re.search(r"(?<!\|)\|(?![|&])", rest) and not pipefail:
        return SwallowedFailure(call, "a pipe exits with the code of its last command", "write `set -o pipefail` before it")
    if re.search(r"(?<![&>])&(?![&>\d])\s*$", rest):
        return SwallowedFailure(
            call, "it runs in the background, and the script does not wait for its exit code", "remove the `&`"
        )
    if re.search(r";\s*(?:true|:|exit\s+0)\s*['\"]?\s*$", rest) or (re.search(r"(?<!&)&&(?!&)", rest) and after):
        return SwallowedFailure(call, "the command that follows it determines the exit code", "put it on a line of its own")
    return None


def _is_substituted_argument(call: ToolCall) -> bool:
    """Return whether the call's output is substituted into another command, which hides its exit code.

    Examples are ``echo "$(…)"``, ``export x=$(…)`` and ``< <(…)``. A plain assignment keeps the exit code.
    """
    opened = _prefix_to_open_substitution(call.line.text[: call.start])
    return opened is not None and _ASSIGNMENT.search(opened) is None


def _prefix_to_open_substitution(before: str) -> str | None:
    """Return the shell text up to and including the innermost unclosed ``$(`` or ``<(``, or None if there is none."""
    for match in reversed(list(_SUBSTITUTION.finditer(before))):
        inside = before[match.end() :]
        if inside.count(")") <= inside.count("("):
            return before[: match.end()]
    return None


def _is_condition(call: ToolCall) -> bool:
    """Return whether the call is the condition of an ``if``, ``while`` or ``!``, rather than part of its body."""
    before = call.line.text[: call.start]
    return _CONDITION.match(before) is not None and not re.search(r"\b(?:then|do)\b", before)


def _swallowed_by_later_lines(call: ToolCall, after: str, *, errexit: bool) -> SwallowedFailure | None:
    """Detect that a shell script continues after a failed ``meshkit-chaos`` call and drops its exit code.

    ``after`` is the rest of the script, and ``errexit`` is whether ``set -e`` is on. Return None if the exit code is kept.
    """
    saved = _SAVES_STATUS.search(after)
    if errexit or not after or (saved and _exits_with_variable(saved[1], after)) or re.match(r"\s*exec\b", call.line.text):
        return None
    return SwallowedFailure(
        call, "the script continues after it, and exits with the code of its last command", "start the script with `set -e`"
    )


def _propagates_failure(alternative: str, after: str) -> bool:
    """Return whether the shell code after ``||`` (``alternative``) still makes the script exit with an error.

    It may exit at once, or save the exit code for the rest of the script (``after``) to exit with.
    """
    saved = _SAVES_STATUS.match(alternative)
    return _FAILING_EXIT.search(alternative) is not None or (
        saved is not None and _exits_with_variable(saved[1], alternative + "\n" + after)
    )


def _exits_with_variable(variable: str, script: str) -> bool:
    """Return whether the shell text has an ``exit`` or ``return`` with the value of this variable."""
    return re.search(rf"\b(?:exit|return)\s+\"?\$\{{?{re.escape(variable)}\b", script) is not None


def _mask_quoted(text: str) -> str:
    """Replace quoted parts of shell text with underscores, so that operators inside quotes are ignored."""
    return re.sub(r"'[^']*'|\"(?:\\.|[^\"\\])*\"", lambda found: "_" * len(found[0]), text)
