"""Formats a comparison of two builds: its overall verdict, and its text for a terminal or a pull request.

A result may come from a job that ran untrusted code, so its text is escaped and truncated in the Markdown output.
"""

from collections.abc import Sequence
from typing import Final, Literal, get_args

from meshkit_chaos.base.escaping import escape_markdown, truncate
from meshkit_chaos.base.formatting import format_list, format_share
from meshkit_chaos.bisect.compare_statistics import FALSE_POSITIVE_RATE, BuildDifference, DifferenceKind
from meshkit_chaos.bisect.results import CompareResult

_SYMBOLS: Final[dict[DifferenceKind, str]] = {
    "fails": "✗",
    "slower": "✗",
    "undecided": "?",
    "mended": "✓",
    "faster": "✓",
    "same": "✓",
}
_MAX_TEXT_LENGTH: Final = 400
_MAX_TABLE_LENGTH: Final = 30_000
"""The maximum length of the table, which keeps a comment within GitHub's limit of 65,536 characters."""
_MAX_NOTES: Final = 6


def summarize_differences(differences: Sequence[BuildDifference]) -> tuple[Literal["pass", "fail", "inconclusive"], str]:
    """Return the overall verdict of a build comparison, with a sentence that names the scenarios responsible."""

    def list_scenarios(*kinds: DifferenceKind) -> str:
        """List the scenarios that have a difference of one of these kinds, as text."""
        return format_list(dict.fromkeys(difference.scenario for difference in differences if difference.kind in kinds))

    if worse := list_scenarios("fails", "slower"):
        return "fail", f"Worse than the base: {worse}"
    if unknown := list_scenarios("undecided"):
        return "inconclusive", f"Inconclusive: {unknown}"
    better = list_scenarios("mended", "faster")
    return "pass", f"Better than the base: {better}" if better else "No difference detected"


def format_comparison_text(result: CompareResult) -> str:
    """Format a comparison of two builds for a terminal, worst differences first."""
    rows = [
        f"  {_SYMBOLS[difference.kind]} {_format_row_label(difference)}: {difference.sentence}"
        for difference in _sort_worst_first(result)
    ]
    return "\n".join([result.sentence, *rows, f"  base {result.base}", f"  head {result.head}", *result.notes])


def format_comparison_markdown(result: CompareResult) -> str:
    """Format a comparison of two builds as Markdown, for a check summary or a pull request comment."""
    table = "| | scenario | head compared with base |\n|---|---|---|" if result.differences else ""
    for shown, difference in enumerate(_sort_worst_first(result)):
        if len(table) > _MAX_TABLE_LENGTH:
            table += f"\n| | and {len(result.differences) - shown} more | |"
            break
        table += (
            f"\n| {_SYMBOLS[difference.kind]} | {_escape_and_truncate(_format_row_label(difference))} | "
            f"{_escape_and_truncate(difference.sentence)} |"
        )
    method = (
        ", run alternately on one machine. Equal builds are reported as different in at most "
        f"{format_share(FALSE_POSITIVE_RATE)} of "
        "comparisons"
    )
    builds = (
        f"Base {_escape_and_truncate(result.base.short)}, head "
        f"{_escape_and_truncate(result.head.short)}{method if table else ''}."
    )
    parts = [
        f"### meshkit-chaos: {_escape_and_truncate(result.sentence)}",
        table,
        *map(_escape_and_truncate, result.notes[:_MAX_NOTES]),
        builds,
    ]
    return "\n\n".join(filter(None, parts)) + "\n"


def _sort_worst_first(result: CompareResult) -> list[BuildDifference]:
    return sorted(result.differences, key=lambda difference: get_args(DifferenceKind).index(difference.kind))


def _format_row_label(difference: BuildDifference) -> str:
    """Return the scenario of a difference, followed by its objective if it has one."""
    return f"{difference.scenario}, {difference.objective}" if difference.objective else difference.scenario


def _escape_and_truncate(text: str) -> str:
    return escape_markdown(truncate(text, _MAX_TEXT_LENGTH))
