"""Maps a verdict to an exit code. In order of precedence: 3 dirty environment, 1 fail, 2 undecided, 0 pass.

An internal error (5) ranks between 3 and 1. It is not a verdict, and `cli/app.py` handles it.
"""

from __future__ import annotations

from meshkit_chaos.judge.verdict_and_finding_types import InvocationVerdict, Verdict

PASS, FAIL, UNDECIDED, DIRTY = 0, 1, 2, 3


def exit_code(verdict: InvocationVerdict | Verdict) -> int:
    """Return a command's exit code for a verdict. Usage errors (4) occur before there is a verdict."""
    if verdict.environment == "dirty":
        return DIRTY
    if verdict.verdict == "fail":
        return FAIL
    return PASS if verdict.verdict == "pass" else UNDECIDED
