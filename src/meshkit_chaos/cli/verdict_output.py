"""Print the verdicts of an invocation, and return the exit code."""

from __future__ import annotations

from meshkit_chaos.cli.options import print_or_discard, should_use_colour, terminal_width
from meshkit_chaos.execution.report_file_writer import ReportedResults
from meshkit_chaos.judge.exit_code import exit_code
from meshkit_chaos.report.verdict_json import encode_verdict


def print_verdict(reported: ReportedResults, *, output_format: str) -> int:
    """Print the verdict on stdout and return its exit code, even if stdout is closed before the output ends."""
    verdict = reported.results.verdict
    print_or_discard(
        encode_verdict(verdict)
        if output_format == "json"
        else reported.table(colour=should_use_colour(), width=terminal_width())
    )
    return exit_code(verdict)
