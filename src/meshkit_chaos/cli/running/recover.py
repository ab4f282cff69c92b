"""The ``recover`` command, which rolls back the faults that crashed runs left behind."""

from pathlib import Path
from typing import Final

import click

from meshkit_chaos.base.errors import (
    EnvironmentDirty,
)
from meshkit_chaos.cli.history.options import HISTORY
from meshkit_chaos.cli.options import ALLOW, CONTEXT, FORMAT, VARS, format_json, parse_duration_option, parse_key_values
from meshkit_chaos.run.request import Locking
from meshkit_chaos.run.rollback.recover import RecoverCommandOptions, recover
from meshkit_chaos.scenario.input_files import load_environment_file

_NOTHING_TO_RECOVER: Final = (
    "nothing to recover in the persistent environments or in chaos-results; for results in another place, such as those of "
    "--out or bisect, pass their directory"
)


@click.command("recover", epilog="Example: meshkit-chaos recover chaos-results/20260101-020000")
@click.argument("target", required=False)
@click.option(
    "--env",
    "document",
    type=click.Path(path_type=Path),
    help="Reload the environment's settings from this environment file before the rollback.",
)
@VARS
@CONTEXT
@click.option(
    "--accept",
    "accepts",
    is_flag=True,
    help="Treat members as recovered if they are up and ready, even if their binary or configuration changed.",
)
@click.option("--wait", default="0s", metavar="DURATION", help="How long to wait if another process is using the environment.")
@click.option(
    "--lease",
    "lease_name",
    metavar="NAME",
    help="Hold the lock NAME while running, so that only one job uses a shared environment at a time. The lock is stored in "
    "--history.",
)
@HISTORY
@ALLOW
@FORMAT
def recover_command(
    target: str | None,
    document: Path | None,
    given: tuple[str, ...],
    accepts: bool,
    wait: str,
    lease_name: str | None,
    history: str,
    allow: bool,
    form: str,
) -> int:
    """Roll back the faults that a crashed run left behind, and report anything that is still wrong.

    TARGET is the directory of a run or of one or more invocations, the id of a running environment, or an environment file.
    Without TARGET, the command recovers every persistent environment of the current user, and the runs in chaos-results
    that deployed their own environment since this machine started.

    A run that deployed its own environment is found by its directory, so pass the --out directory in a CI cleanup step. On
    Kubernetes, its environment file is enough.

    Exits with code 0 if TARGET is clean afterwards, and with code 3 otherwise.
    """
    locking = Locking(wait=parse_duration_option(wait, option="--wait"), history=history, lease=lease_name)
    options = RecoverCommandOptions(
        allow_commands=allow,
        description=load_environment_file(document) if document is not None else None,
        variables=parse_key_values(given, option="--var"),
        accept=accepts,
    )
    recovered = recover(target, options, locking)
    if form == "json":
        click.echo(
            format_json(
                [{"run": str(recovery.run), "left": list(recovery.left), "said": recovery.message} for recovery in recovered]
            )
        )
    else:
        for run in recovered:
            click.echo(f"{run.run}: {run.message}")
        if not recovered:
            click.echo(_NOTHING_TO_RECOVER if target is None and document is None else "nothing to recover")
    return EnvironmentDirty.exit_code if any(recovery.left for recovery in recovered) else 0
