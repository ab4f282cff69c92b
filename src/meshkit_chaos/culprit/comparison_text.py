"""Formats a comparison of two builds: its overall verdict, and its text for a terminal or a pull request.

A result may come from a job that ran untrusted code, so its text is escaped and truncated in the Markdown output.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal, get_args

from meshkit_chaos.culprit.comparing import FALSE_CLAIMS, BuildDifference, DifferenceKind
from meshkit_chaos.culprit.results import CompareResult
from meshkit_chaos.judge.phrases import listed, say_share
from meshkit_chaos.report.escape import clipped, markdown

_SIGNS: Final[dict[DifferenceKind, str]] = {
    "fails": "✗",
    "slower": "✗",
    "undecided": "?",
    "mended": "✓",
    "faster": "✓",
    "same": "✓",
}
_LONGEST_TEXT: Final = 400
_LONGEST_TABLE: Final = 40_000
"""The maximum length of the table, which keeps a comment within GitHub's limit of 65,536 characters."""
_MOST_NOTES: Final = 3


def overall(differences: Sequence[BuildDifference]) -> tuple[Literal["pass", "fail", "inconclusive"], str]:
    """Return the overall verdict of a build comparison, with a sentence that names the scenarios responsible."""

    def scenarios(*kinds: DifferenceKind) -> str:
        """List the scenarios that have a difference of one of these kinds, as text."""
        return listed(dict.fromkeys(one.scenario for one in differences if one.kind in kinds))

    if worse := scenarios("fails", "slower"):
        return "fail", f"Worse than the base: {worse}"
    if unknown := scenarios("undecided"):
        return "inconclusive", f"Inconclusive: {unknown}"
    better = scenarios("mended", "faster")
    return "pass", f"Better than the base: {better}" if better else "No difference detected"


def compare_text(result: CompareResult) -> str:
    """Format a comparison of two builds for a terminal, worst differences first."""
    rows = [f"  {_SIGNS[one.kind]} {_about(one)}: {one.sentence}" for one in _worst_first(result)]
    return "\n".join([result.sentence, *rows, f"  base {result.base}", f"  head {result.head}", *result.notes])


def compare_markdown(result: CompareResult) -> str:
    """Format a comparison of two builds as Markdown, for a check summary or a pull request comment."""
    table = "| | scenario | head compared with base |\n|---|---|---|" if result.differences else ""
    for shown, one in enumerate(_worst_first(result)):
        if len(table) > _LONGEST_TABLE:
            table += f"\n| | and {len(result.differences) - shown} more | |"
            break
        table += f"\n| {_SIGNS[one.kind]} | {_text(_about(one))} | {_text(one.sentence)} |"
    method = (
        f", run alternately on one machine. Equal builds are reported as different in at most {say_share(FALSE_CLAIMS)} of "
        "comparisons"
    )
    builds = f"Base {_text(result.base.short)}, head {_text(result.head.short)}{method if table else ''}."
    parts = [f"### meshkit-chaos: {_text(result.sentence)}", table, *map(_text, result.notes[:_MOST_NOTES]), builds]
    return "\n\n".join(filter(None, parts)) + "\n"


def _worst_first(result: CompareResult) -> list[BuildDifference]:
    return sorted(result.differences, key=lambda one: get_args(DifferenceKind).index(one.kind))


def _about(one: BuildDifference) -> str:
    """Return the scenario of a difference, followed by its objective if it has one."""
    return f"{one.scenario}, {one.objective}" if one.objective else one.scenario


def _text(text: str) -> str:
    """Truncate untrusted text and escape it for Markdown."""
    return markdown(clipped(text, _LONGEST_TEXT))
