"""The ``worst`` command, which searches for the injection offset that causes the longest recovery."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.campaign.worst_offset_search import Search, worst_strike
from meshkit_chaos.cli.history_options import HISTORY
from meshkit_chaos.cli.options import ALLOW, ENVIRONMENT, FILE, FORMAT, SEED, VARS, pairs, window
from meshkit_chaos.cli.verdict_output import show
from meshkit_chaos.errors import UsageError
from meshkit_chaos.execution.injection_offset_search import search_worst_offset
from meshkit_chaos.execution.invocation import TargetOptions, chosen_seed
from meshkit_chaos.judge.verdict import InvocationVerdict
from meshkit_chaos.logs import logger
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_injection_offset

_RUNS: Final = 20
_MOST: Final = 1000


@click.command("worst", epilog="Example: meshkit-chaos worst leader-killed --spread 10s --runs 20 --out worst")
@click.argument("name", metavar="SCENARIO")
@FILE
@ENVIRONMENT
@click.option(
    "--runs", type=click.IntRange(2, _MOST), help=f"The number of runs.  [default: {_RUNS}; with --for, as many as fit]"
)
@click.option("--for", "lasting", metavar="DURATION", help="Start no new run after this much time.")
@click.option(
    "--spread",
    metavar="DURATION",
    help="Try delays from 0 to DURATION between the baseline phase and the first fault.  [default: the scenario's `spread`]",
)
@SEED
@VARS
@click.option(
    "--out", type=click.Path(path_type=Path), help="An empty or new directory for results.  [default: chaos-results/TIME]"
)
@HISTORY
@ALLOW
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
    form: str,
) -> int:
    """Try different injection times to find the one at which the fault of SCENARIO causes the longest recovery.

    Half of the runs use offsets spread evenly over the injection window. The other half search around the worst offset found so
    far. All runs use the same seed, so only the offset differs. The command prints the worst offset, its measurement, and a
    command that repeats it.

    Results and exit codes are the same as for `run`: a failure at any offset fails the scenario.
    """
    search = Search(seed=chosen_seed(seed, None), runs=runs or (_MOST if lasting else _RUNS), lasting=_budget(lasting))
    variables = pairs(given, option="--var")
    target = TargetOptions(file=file, environment=environment, variables=variables, allow_commands=allow, history=history)
    with search_worst_offset(target, name, search, spread=window(spread, option="--spread"), out=out) as reported:
        code = show(reported, form=form)
    where = ["--file", str(file), *(["--env", environment] if environment else []), *(f"--var={pair}" for pair in given)]
    _tell(reported.results.verdict, ["run", reported.results.started.scenarios[0].id, *where, "--seed", str(search.seed)])
    return code


def _budget(lasting: str | None) -> Duration | None:
    """Parse ``--for``, the time limit of the search, if it was given. Raises UsageError unless it is above zero."""
    if lasting is None:
        return None
    if (found := window(lasting, option="--for")).ns:
        return found
    raise UsageError(f"--for {lasting} leaves no time for a run", hint="for example, --for 20m")


def _tell(said: InvocationVerdict, again: Sequence[str]) -> None:
    """Log the worst injection offset, the recovery time measured there, and the command that repeats it."""
    worst = worst_strike(said.runs)
    if worst is None:
        logger.warning("no run measured a recovery time, so there is no worst offset")
        return
    run, finding = worst
    moment = Duration(run.moment or 0)
    logger.info(f"\nthe worst injection offset is {format_injection_offset(moment.ns, run.spread or 0)}: {finding.sentence}")
    logger.info(f"to repeat it: {shlex.join(['meshkit-chaos', *again, '--moment', str(moment)])}")
