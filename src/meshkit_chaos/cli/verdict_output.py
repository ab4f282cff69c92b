"""Print the verdicts of an invocation, and return the exit code."""

from __future__ import annotations

import os
import shutil
import sys

import click

from meshkit_chaos.cli.options import should_use_colour
from meshkit_chaos.execution.report_file_writer import ReportedResults
from meshkit_chaos.judge.exit_code import exit_code
from meshkit_chaos.logs import logger
from meshkit_chaos.report.verdict_json import encode_verdict


def print_verdict(reported: ReportedResults, *, output_format: str) -> int:
    """Print the verdict on stdout and return its exit code, even if stdout is closed before the output ends."""
    width = shutil.get_terminal_size((100, 24)).columns
    results, table = reported.results, reported.table(colour=should_use_colour(), width=width)
    try:
        click.echo(encode_verdict(results.verdict) if output_format == "json" else table, nl=False)
    except OSError as error:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        if not isinstance(error, BrokenPipeError):
            logger.warning(f"the verdict could not be printed: {error.strerror}")
    return exit_code(results.verdict)
