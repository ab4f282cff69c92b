"""The ``worst`` command, which searches for the injection offset that causes the longest recovery."""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.formatting import format_injection_offset
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import format_command
from meshkit_chaos.cli.history.options import HISTORY
from meshkit_chaos.cli.options import (
    ALLOW,
    ALLOW_CORDON,
    ALLOW_LOAD,
    ALLOW_UPGRADE,
    ALLOW_WRITES,
    CONTEXT,
    ENVIRONMENT,
    FILE,
    FORMAT,
    SEED,
    VARS,
    parse_key_values,
    parse_nonnegative_duration,
)
from meshkit_chaos.cli.running.run import print_verdict
from meshkit_chaos.run.request import Locking, Permissions, TargetOptions, choose_seed
from meshkit_chaos.run.searches.worst import search_worst_offset
from meshkit_chaos.run.searches.worst_algorithm import WorstOffsetSearch, find_worst_run
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.model import InvocationVerdict

_DEFAULT_RUNS: Final = 20
_MAX_RUNS: Final = 1000


@click.command("worst", epilog="Example: meshkit-chaos worst leader-killed --spread 10s --runs 20 --out worst")
@click.argument("name", metavar="SCENARIO")
@FILE
@ENVIRONMENT
@click.option(
    "--runs",
    type=click.IntRange(2, _MAX_RUNS),
    help=f"The number of runs.  [default: {_DEFAULT_RUNS}; with --for, as many as fit]",
)
@click.option("--for", "lasting", metavar="DURATION", help="Start no new run after this much time.")
@click.option(
    "--spread",
    metavar="DURATION",
    help="Try delays from 0 to DURATION between the baseline phase and the first fault.  [default: the scenario's `spread`]",
)
@SEED
@VARS
@CONTEXT
@click.option(
    "--out", type=click.Path(path_type=Path), help="An empty or new directory for results.  [default: chaos-results/TIME]"
)
@HISTORY
@ALLOW
@ALLOW_WRITES
@ALLOW_LOAD
@ALLOW_UPGRADE
@ALLOW_CORDON
@FORMAT
def worst_command(
    name: str,
    file: Path,
    environment: str | None,
    runs: int | None,
    lasting: str | None,
    spread: str | None,
    seed: int | None,
    given: tuple[str, ...],
    out: Path | None,
    history: str,
    allow: bool,
    allow_writes: bool,
    allow_load: bool,
    allow_upgrade: bool,
    allow_cordon: bool,
    form: str,
) -> int:
    """Try different injection times to find the one at which the fault of SCENARIO causes the longest recovery.

    Half of the runs use offsets spread evenly over the injection window. The other half search around the worst offset found so
    far. All runs use the same seed, so only the offset differs. The command prints the worst offset, its measurement, and a
    command that repeats it.

    Results and exit codes are the same as for `run`: a failure at any offset fails the scenario.
    """
    search = WorstOffsetSearch(
        seed=choose_seed(seed, None),
        runs=runs or (_MAX_RUNS if lasting else _DEFAULT_RUNS),
        time_budget=_parse_time_budget(lasting),
    )
    variables = parse_key_values(given, option="--var")
    target = TargetOptions(
        file=file,
        environment=environment,
        variables=variables,
        allow=Permissions(commands=allow, writes=allow_writes, load=allow_load, upgrade=allow_upgrade, cordon=allow_cordon),
        locking=Locking(history=history),
    )
    with search_worst_offset(
        target, name, search, spread=parse_nonnegative_duration(spread, option="--spread"), out=out
    ) as reported:
        code = print_verdict(reported, output_format=form)
    where = ["--file", str(file), *(["--env", environment] if environment else [])]
    _log_worst_offset(
        reported.results.verdict, ["run", reported.results.started.scenarios[0].id, *where, "--seed", str(search.seed)]
    )
    return code


def _parse_time_budget(text: str | None) -> Duration | None:
    """Parse ``--for``, the time limit of the search, if it was given. Raises UsageError unless it is above zero."""
    if text is None:
        return None
    if (budget := parse_nonnegative_duration(text, option="--for")).ns:
        return budget
    raise UsageError(f"--for {text} leaves no time for a run", hint="for example, --for 20m")


def _log_worst_offset(verdict: InvocationVerdict, rerun_args: Sequence[str]) -> None:
    """Log the injection time that caused the longest recovery, that recovery time, and the command that repeats the run."""
    worst = find_worst_run([run for run in verdict.runs if run.verdict in {"pass", "fail"}])
    if worst is None:
        logger.warning("no run that passed or failed measured a recovery time, so there is no worst offset")
        return
    run, finding = worst
    moment = Duration(run.moment or 0)
    logger.info(f"\nthe worst injection offset is {format_injection_offset(moment.ns, run.spread or 0)}: {finding.sentence}")
    variables = (f"--var={name}={run.variables[name]}" for name in run.given)
    logger.info(f"to repeat it: {format_command(['meshkit-chaos', *rerun_args, *variables, '--offset', str(moment)])}")
