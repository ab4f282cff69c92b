"""The class of every command group, log output on stderr, and the options ``--verbose`` and ``--quiet``."""

import logging
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import click

from meshkit_chaos.base.logs import clear_redactors, logger, redacting_all_loggers


class _StderrHandler(logging.Handler):
    """A logging handler that prints each message on stderr. A closed pipe or terminal does not stop the command."""

    def emit(self, record: logging.LogRecord) -> None:
        """Print the log record on stderr. If stderr is closed, discard this and all later output."""
        try:
            click.echo(("debug: " if record.levelno <= logging.DEBUG else "") + record.getMessage(), err=True)
        except OSError:
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stderr.fileno())


@contextmanager
def logging_to_stderr() -> Iterator[None]:
    """Print progress, warnings and errors on stderr inside the block."""
    handler, level, propagate = _StderrHandler(), logger.level, logger.propagate
    logger.addHandler(handler)
    logger.setLevel(logging.INFO)
    logger.propagate = False
    try:
        with redacting_all_loggers():
            yield
    finally:
        logger.removeHandler(handler)
        logger.setLevel(level)
        logger.propagate = propagate
        clear_redactors()


def _set_log_level(context: click.Context, option: click.Parameter, enabled: bool) -> None:
    """Set the log level for ``--verbose`` or ``--quiet``, as a click callback. Using both is a usage error."""
    if not enabled:
        return
    if context.meta.setdefault(__name__, option.name) != option.name:
        raise click.UsageError("--verbose and --quiet cannot be used together")
    logger.setLevel(logging.DEBUG if option.name == "verbose" else logging.WARNING)


def add_verbosity_options(command: click.Command, *, hidden: bool) -> None:
    """Add --verbose and --quiet to a command, unless it has them already."""
    if any(parameter.name == "verbose" for parameter in command.params):
        return
    for names, text in (
        (["--verbose", "-v"], "Also print debug messages on stderr. Every command accepts this option."),
        (["--quiet", "-q"], "Print only warnings and errors on stderr. Every command accepts this option."),
    ):
        command.params.append(
            click.Option(names, is_flag=True, expose_value=False, callback=_set_log_level, hidden=hidden, help=text)
        )


_SUMMARY_LIMIT: Final = 1000  # characters; click's default is 45


class CommandGroup(click.Group):
    """A command group that lists untruncated summaries."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        del ctx
        with formatter.section("Commands"):
            formatter.write_dl(
                [(name, self.commands[name].get_short_help_str(_SUMMARY_LIMIT)) for name in sorted(self.commands)]
            )

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple[str | None, click.Command | None, list[str]]:
        name, command, rest = super().resolve_command(ctx, args)
        if command is not None:
            add_verbosity_options(command, hidden=True)
        return name, command, rest
