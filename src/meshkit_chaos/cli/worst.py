"""``worst``: strike one scenario at many moments of its window, and more often where it hurts most."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
from msgspec import structs

from meshkit_chaos.campaign.campaign import Campaign, Listener
from meshkit_chaos.campaign.seeking import Search, worst_strike
from meshkit_chaos.campaign.selection import select
from meshkit_chaos.cli import run as running
from meshkit_chaos.cli.app import conceal, say
from meshkit_chaos.cli.histories import HISTORY
from meshkit_chaos.cli.options import ALLOW, ENVIRONMENT, FILE, FORMAT, SEED, VARS, pairs, window
from meshkit_chaos.cli.run_targets import RunTarget, environment_class
from meshkit_chaos.cli.standing_place import StandingPlace
from meshkit_chaos.errors import UsageError
from meshkit_chaos.judge.phrases import say_moment
from meshkit_chaos.judge.verdict import InvocationVerdict
from meshkit_chaos.plan import fault_steps
from meshkit_chaos.report.live import LiveView
from meshkit_chaos.run.signals import minded
from meshkit_chaos.scenario.model import Repeats, Scenario, ScenarioFile
from meshkit_chaos.slo import Duration

if TYPE_CHECKING:
    from meshkit_chaos.cli.leasing import HeldLease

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
    first, most = running.chosen_seed(seed, None), runs or (_MOST if lasting else _RUNS)
    budget, window_given, variables = _budget(lasting), window(spread, option="--spread"), pairs(given, option="--var")
    with ExitStack() as until_written:
        with LiveView(echo=say, console=running.console()) as view:
            teller = running.RunTeller(view)
            opened, scenarios = running.open_place(
                file, environment, variables, teller.talk(), wait=running.NO_TIME, allow=allow
            )
            with closing(opened) as place, running.lease_for(place, history, None, wait=running.NO_TIME) as lease:
                scenario = _sought(scenarios.scenarios, name, window_given, most)
                place.permit([scenario], allow=allow)
                conceal(place.redactor.text)
                _warn_of_own_cycles(place)
                campaign = replace(
                    _campaign(place, lease, scenarios, scenario, listener=teller),
                    out=running.fresh_folder(out),
                    seed=first,
                    search=Search(seed=first, runs=most, lasting=budget),
                    stopped=until_written.enter_context(minded()).stopped,
                )
                said = running.carry_out(campaign)
        code = running.conclude(campaign.out, form=form, redactor=place.redactor)
    where = ["--env", environment] if environment else []
    _tell(said, ["run", scenario.id, "--file", str(file), *where, *(f"--var={pair}" for pair in given), "--seed", str(first)])
    return code


def _budget(lasting: str | None) -> Duration | None:
    if lasting is None:
        return None
    if (found := window(lasting, option="--for")).ns:
        return found
    raise UsageError(f"--for {lasting} leaves no time for a run", hint="for example, --for 20m")


def _sought(scenarios: Sequence[Scenario], name: str, spread: Duration, most: int) -> Scenario:
    """The scenario with its window. Raises UsageError where there is none, or no fault that could strike in it."""
    chosen = select(tuple(scenarios), patterns=[name], tags=[])
    if len(chosen) != 1:
        raise UsageError(
            f"{name} selects {len(chosen)} scenarios, but the search needs exactly one", hint="pass the id of one scenario"
        )
    scenario = structs.replace(chosen[0], spread=spread if spread.ns else chosen[0].spread, repeats=Repeats(up_to=most))
    if not any(fault_steps(scenario.steps)):
        raise UsageError(f"{scenario.id} has no fault, so it has no injection offset to search for")
    if not scenario.spread.ns:
        raise UsageError(
            f"scenario {scenario.id} has no `spread`, so there is no range of injection times to search",
            hint="add --spread with the interval of your system's slowest periodic task, such as --spread 10s",
        )
    return scenario


def _warn_of_own_cycles(place: RunTarget) -> None:
    if isinstance(place, StandingPlace):
        say(
            "this environment was already running, so its periodic cycles are not aligned with the runs, and an offset may "
            "not be reproducible"
        )


def _campaign(
    place: RunTarget, lease: HeldLease | None, file: ScenarioFile, scenario: Scenario, *, listener: Listener
) -> Campaign:
    """What every run has in common, but for what the search decides."""
    return Campaign(
        out=Path(),
        scenarios=(scenario,),
        environment=place.description,
        environment_class=environment_class(place.description),
        capabilities=place.capabilities,
        seed=0,
        subject={},
        selection=(scenario.id,),
        file=file.path,
        file_digest=file.digest,
        was=file.was,
        execute=lease.guarded(place.execute) if lease else place.execute,
        lease=lease.lease.name if lease else "",
        fencing=lease.lease.token if lease else 0,
        listener=listener,
    )


def _tell(said: InvocationVerdict | None, again: Sequence[str]) -> None:
    """The worst moment, what was measured there, and how to strike there again."""
    worst = worst_strike(said.runs) if said is not None else None
    if worst is None:
        say("no run measured a recovery time, so there is no worst offset")
        return
    run, finding = worst
    moment = Duration(run.moment or 0)
    say(f"\nthe worst injection offset is {say_moment(moment.ns, run.spread or 0)}: {finding.sentence}")
    say(f"to repeat it: {shlex.join(['meshkit-chaos', *again, '--moment', str(moment)])}")
