"""The ``calibrate`` command, which freezes and kills all members and reports which indicators detect the outage."""

from pathlib import Path

import click
import msgspec

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger, redact
from meshkit_chaos.cli.history.options import HISTORY
from meshkit_chaos.cli.options import (
    ALLOW,
    ALLOW_LOAD,
    ALLOW_WRITES,
    BUILT,
    CONTEXT,
    ENVIRONMENT,
    FILE,
    FORMAT,
    VARS,
    format_json,
    parse_duration_option,
    parse_key_values,
)
from meshkit_chaos.run.calibration.outages import OUTAGES, Outage
from meshkit_chaos.run.calibration.results import format_calibration
from meshkit_chaos.run.calibration.runner import run_calibration
from meshkit_chaos.run.request import Locking, Permissions, TargetOptions
from meshkit_chaos.slo import Duration


@click.command("calibrate", epilog="Example: meshkit-chaos calibrate --file chaos-scenarios.yaml")
@FILE
@ENVIRONMENT
@VARS
@CONTEXT
@click.option("--only", type=click.Choice(OUTAGES), help="Only freeze the members, or only kill them.  [default: both]")
@click.option(
    "--hold", metavar="DURATION", help="How long the members stay down.  [default: 5s, or longer if an indicator needs it]"
)
@click.option(
    "--allow-outage",
    is_flag=True,
    help="Allow the command to take down all members even in an environment that was already running. Data held only in "
    "memory is lost.",
)
@click.option(
    "--out",
    type=click.Path(path_type=Path),
    help="An empty or new directory for the records.  [default: chaos-calibration/TIME]",
)
@HISTORY
@BUILT
@ALLOW
@ALLOW_WRITES
@ALLOW_LOAD
@FORMAT
def calibrate_command(
    file: Path,
    environment: str | None,
    given: tuple[str, ...],
    only: Outage | None,
    hold: str | None,
    allow_outage: bool,
    out: Path | None,
    history: str,
    built: Path | None,
    allow: bool,
    allow_writes: bool,
    allow_load: bool,
    form: str,
) -> int:
    """Take down all cluster members to find indicators (SLIs) that do not detect the outage.

    The command deploys the environment, freezes all members and then kills them. For each indicator in the scenario file, it
    reports whether and how fast the indicator detected the outage. Mark an indicator that should stay good, such as "at most
    one leader", with `good_when_down: true`. These runs never count as results, and --history is used only for an environment's
    lease.

    Exit codes: 0 every indicator detected the outages, 1 an indicator stayed good, was never good or had no data, 2 an outage
    could not be run or observed, 3 the environment was left dirty, 4 the command line or a file is wrong.
    """
    variables = parse_key_values(given, option="--var")
    target = TargetOptions(
        file=file,
        environment=environment,
        variables=variables,
        allow=Permissions(commands=allow, writes=allow_writes, load=allow_load),
        built=built,
        locking=Locking(history=history),
    )
    result, folder = run_calibration(target, only=only, hold=_parse_hold(hold), out=out, allow_outage=allow_outage)
    if form == "json":
        click.echo(redact(format_json(msgspec.to_builtins(result))))
    else:
        logger.info("")
        click.echo(redact(format_calibration(result, recover=f"meshkit-chaos recover {folder}")), nl=False)
    return result.exit_code


def _parse_hold(text: str | None) -> Duration | None:
    """Parse ``--hold``, the length of the outage, if it was given. Raises UsageError unless it is above zero."""
    hold = None if text is None else parse_duration_option(text, option="--hold")
    if hold is not None and hold <= Duration(0):
        raise UsageError(f"--hold is {text}; expected a duration above zero", hint="for example, --hold 10s")
    return hold
