"""The ``--history`` and ``--artifacts`` options, for every command that reads or writes a history."""

from collections.abc import Callable

import click

from meshkit_chaos.cli.options import artifacts_location, from_project, local_history
from meshkit_chaos.history.opening import DEFAULT_HISTORY, HISTORY_VARIABLE

HISTORY = click.option(
    "--history",
    metavar="LOCATION",
    default=DEFAULT_HISTORY,
    callback=from_project(local_history, needs_file=False),
    show_default=True,
    envvar=HISTORY_VARIABLE,
    show_envvar=True,
    help="The location of the history, which stores the results of past runs: a directory, sqlite:///FILE or postgresql://….",
)
ARTIFACTS = click.option(
    "--artifacts",
    metavar="LOCATION",
    callback=from_project(artifacts_location),
    envvar="MESHKIT_CHAOS_ARTIFACTS",
    show_envvar=True,
    help="Where the history stores reports and the raw data of runs: a directory or s3://bucket/prefix.  [default: next to "
    "the history's database]",
)


def add_history_options[Command: Callable[..., object]](command: Command) -> Command:
    return HISTORY(ARTIFACTS(command))
