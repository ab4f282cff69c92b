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
_JUDGES: Final = re.compile(
    r"(?:run|compare|judge|report|test|lint|plan|recover|gate (?:check|self-test)|native (?:build|verify)"
    r"|pipelines (?:publish|check)|history (?:import|push|pull|verify)|notify (?:send|flush|watch|test|lint))\b"
)
_ERREXIT: Final = re.compile(r"\bset\s+(?:-\w*e\w*|-o\s+errexit)|\bset\s+-\w+\s+-o\s+errexit")
_NO_ERREXIT: Final = re.compile(r"\bset\s+(?:\+\w*e\w*|\+o\s+errexit)")
_PIPEFAIL: Final = re.compile(r"\bset\s+(?:-\w+\s+)*-\w*o\s+pipefail")
_KEPT: Final = re.compile(r"^\s*(\w+)=\"?\$\?")
_LEAVES: Final = re.compile(r"\b(?:exit|return)\s+\"?(?:[1-9]|\$)")
_SUBSTITUTION: Final = re.compile(r"[$<]\(")
_ASSIGNMENT: Final = re.compile(r"(?:^|[;&|({]|\b(?:then|do|else)\b)\s*\w+=\"?\$\($")
_TRAPPED: Final = re.compile(r"\btrap\s.*\bexit\s+0\b.*\b(?:EXIT|0)\b")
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
    def judges(self) -> bool:
        """Whether this is a subcommand whose failure must fail the job, such as ``run`` or ``gate check``."""
        return _JUDGES.match(self.words) is not None

    def does(self, *commands: str) -> bool:
        """Return whether this call runs one of the given subcommands."""
        return any(re.match(rf"{re.escape(command)}\b", self.words) for command in commands)


@dataclass(frozen=True, slots=True)
class Swallowed:
    """A call whose failure the script hides, with an explanation and a suggested fix."""

    call: ToolCall
    how: str
    instead: str


def lines(script: str) -> tuple[ScriptLine, ...]:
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


def calls(script: str) -> Iterator[ToolCall]:
    """Yield every call of ``meshkit-chaos`` in a shell script."""
    for line in lines(script):
        for match in _CALL.finditer(line.text):
            yield ToolCall(line, match["words"].strip(), match.start(), match.end())


def swallowed(script: str, *, errexit: bool, pipefail: bool) -> Iterator[Swallowed]:
    """Yield each critical ``meshkit-chaos`` call whose failure would not make the shell script fail.

    ``errexit`` and ``pipefail`` are the options that the shell was started with.
    """
    every = lines(script)
    for call in calls(script):
        if not call.judges:
            continue
        before = "\n".join(line.text for line in every if line.number <= call.line.number)
        stops = _last(before, on=_ERREXIT, off=_NO_ERREXIT, first=errexit)
        pipes = pipefail or _PIPEFAIL.search(before) is not None
        after = "\n".join(line.text for line in every if line.number > call.line.number and not _NOT_COMMANDS.match(line.text))
        found = _trapped(call, before) or _in_its_line(call, after, pipes=pipes) or _behind_it(call, after, stops=stops)
        if found:
            yield found


def _trapped(call: ToolCall, before: str) -> Swallowed | None:
    """Return the hidden failure if the script ``before`` the call sets a trap that exits with 0, or else None."""
    if not _TRAPPED.search(before):
        return None
    return Swallowed(call, "a trap makes the script exit with code 0 even after a failure", "remove `exit 0` from the trap")


def _last(text: str, *, on: re.Pattern[str], off: re.Pattern[str], first: bool) -> bool:
    """Return whether a shell option is on after the script ``text``, by the last match of ``on`` or ``off``."""
    switches = [
        *((match.start(), True) for match in on.finditer(text)),
        *((match.start(), False) for match in off.finditer(text)),
    ]
    return max(switches)[1] if switches else first


def _in_its_line(call: ToolCall, after: str, *, pipes: bool) -> Swallowed | None:
    """Return how the call's own line hides its failure, such as with a pipe or ``||``, or None if it does not.

    ``after`` is the rest of the script.
    """
    rest = _unquoted(call.line.text[call.end :])
    if _is_inside_another(call):
        return Swallowed(
            call, "the enclosing command determines the exit code", 'write `name=$(…)` on its own line, and then use "$name"'
        )
    if _is_condition(call) and not _LEAVES.search(rest + after):
        return Swallowed(
            call, "its failure only selects a branch, and no branch exits with an error", "add a branch with `exit 1`"
        )
    if "||" in rest and not _taken_over(rest.partition("||")[2], after):
        written = call.line.text[call.end + rest.index("||") :].rstrip()
        return Swallowed(call, f"`{written}` hides its failure", "remove it")
    if re.search(r"(?<!\|)\|(?![|&])", rest) and not pipes:
        return Swallowed(call, "a pipe exits with the code of its last command", "write `set -o pipefail` before it")
    if re.search(r"(?<![&>])&(?![&>\d])\s*$", rest):
        return Swallowed(call, "it runs in the background, and the script does not wait for its exit code", "remove the `&`")
    if re.search(r";\s*(?:true|:|exit\s+0)\s*['\"]?\s*$", rest) or (re.search(r"(?<!&)&&(?!&)", rest) and after):
        return Swallowed(call, "the command that follows it determines the exit code", "put it on a line of its own")
    return None


def _is_inside_another(call: ToolCall) -> bool:
    """Return whether the call's output is substituted into another command, which hides its exit code.

    Examples are ``echo "$(…)"``, ``export x=$(…)`` and ``< <(…)``. A plain assignment keeps the exit code.
    """
    opened = _last_opened(call.line.text[: call.start])
    return opened is not None and _ASSIGNMENT.search(opened) is None


def _last_opened(before: str) -> str | None:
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


def _behind_it(call: ToolCall, after: str, *, stops: bool) -> Swallowed | None:
    """Return the hidden failure if the script continues ``after`` the call and drops its exit code, or else None."""
    kept = _KEPT.search(after)
    if stops or not after or (kept and _ends_with(kept[1], after)) or re.match(r"\s*exec\b", call.line.text):
        return None
    return Swallowed(
        call, "the script continues after it, and exits with the code of its last command", "start the script with `set -e`"
    )


def _taken_over(alternative: str, after: str) -> bool:
    """Return whether the ``alternative`` after ``||`` exits with an error, at once or in the script ``after`` it."""
    kept = _KEPT.match(alternative)
    return _LEAVES.search(alternative) is not None or (kept is not None and _ends_with(kept[1], alternative + "\n" + after))


def _ends_with(variable: str, after: str) -> bool:
    """Return whether the shell text has an ``exit`` or ``return`` with the value of this variable."""
    return re.search(rf"\b(?:exit|return)\s+\"?\$\{{?{re.escape(variable)}\b", after) is not None


def _unquoted(text: str) -> str:
    """Replace quoted parts of shell text with underscores, so that operators inside quotes are ignored."""
    return re.sub(r"'[^']*'|\"(?:\\.|[^\"\\])*\"", lambda found: "_" * len(found[0]), text)
