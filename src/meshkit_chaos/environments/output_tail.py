"""Quote the end of a program's output in an error message."""

from __future__ import annotations

import re
from typing import Final

_LINES: Final = 10
_LINE_LENGTH: Final = 300
_SEARCHED_BYTES: Final = 32_000
_CRASH: Final = re.compile(
    r'^(panic: |fatal error: |\w*Error: Cannot find |Unhandled exception|Exception in thread )|"level":"(fatal|panic)"'
)
"""The line in which Go, .NET, Java or Node reports the cause of a crash."""
_PYTHON_TRACEBACK: Final = "Traceback (most recent call last):"
_PYTHON_ERROR: Final = re.compile(r"[\w.]+(Error|Exception): ")


def output_tail(output: bytes) -> str:
    """Format the last lines of a program's output for an error message.

    Several lines are kept, because the cause of a failure is often followed by a usage text or a stack trace. A recognised
    crash message is quoted however long its stack trace is.
    """
    lines = [line.strip() for line in output[-_SEARCHED_BYTES:].decode(errors="replace").splitlines() if line.strip()]
    cause = next((line for line in reversed(lines) if _CRASH.search(line)), "")
    if _PYTHON_TRACEBACK in lines and _PYTHON_ERROR.match(lines[-1]):
        cause = lines[-1]
    if cause and cause not in lines[-_LINES:]:
        lines = [cause, "…", lines[-1]]
    elif cause and cause == lines[-1]:  # a short summary would otherwise end before the cause
        lines = [cause]
    quoted = (line if len(line) <= _LINE_LENGTH else f"{line[: _LINE_LENGTH - 1]}…" for line in lines[-_LINES:])
    return f"last output: {' / '.join(quoted)}" if lines else "it printed nothing"
