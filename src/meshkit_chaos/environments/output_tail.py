"""Quote the end of a program's output in an error message."""

from __future__ import annotations

from typing import Final

_LINES: Final = 10
_LINE_LENGTH: Final = 300


def output_tail(output: bytes) -> str:
    """Format the last lines of a program's output for an error message.

    Several lines are kept, because the cause of a failure is often followed by a usage text or a stack trace.
    """
    lines = [line.strip() for line in output[-_LINES * 1000 :].decode(errors="replace").splitlines() if line.strip()]
    return f"last output: {' / '.join(line[:_LINE_LENGTH] for line in lines[-_LINES:])}" if lines else "it printed nothing"
