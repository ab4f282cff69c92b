"""Print the verdicts of an invocation, and return the exit code."""

from __future__ import annotations

import os
import shutil
import sys

import click

from meshkit_chaos.execution.reports import ReportedResults
from meshkit_chaos.judge.exit_code import exit_code
from meshkit_chaos.logs import logger
from meshkit_chaos.report.jsondoc import verdict_json


def show(reported: ReportedResults, *, form: str) -> int:
    """Print the verdict (data, on stdout) and give the exit code, which stands whether anybody reads to the end or not."""
    width = shutil.get_terminal_size((100, 24)).columns
    results, table = reported.results, reported.table(colour=coloured(), width=width)
    try:
        click.echo(verdict_json(results.verdict) if form == "json" else table, nl=False)
    except OSError as error:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        if not isinstance(error, BrokenPipeError):
            logger.warning(f"the verdict could not be printed: {error.strerror}")
    return exit_code(results.verdict)


def coloured() -> bool:
    """Colour only for people at a terminal who did not say no."""
    return sys.stdout.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
