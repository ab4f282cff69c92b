"""Run one scenario at many injection offsets to find the offset with the longest recovery."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path

from msgspec import structs

from meshkit_chaos.campaign.scenario_selection import select
from meshkit_chaos.campaign.worst_offset_search import Search
from meshkit_chaos.errors import UsageError
from meshkit_chaos.execution.invocation import NO_TIME, TargetOptions, carry_out, fresh_folder, lease_for, new_campaign
from meshkit_chaos.execution.persistent_run_target import StandingPlace
from meshkit_chaos.execution.progress import live_progress
from meshkit_chaos.execution.reports import ReportedResults, report_results
from meshkit_chaos.execution.run_targets import RunTarget
from meshkit_chaos.logs import add_redactor, logger
from meshkit_chaos.plan import fault_steps
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.scenario.model import Repeats, Scenario
from meshkit_chaos.slo import Duration


@contextmanager
def search_worst_offset(
    target: TargetOptions, name: str, search: Search, *, spread: Duration, out: Path | None
) -> Iterator[ReportedResults]:
    """Search for the worst injection offset of the scenario ``name``, write the reports, and yield the results.

    Signals are handled as in ``run_scenarios``.
    """
    with ExitStack() as until_reported:
        with live_progress() as progress:
            place, scenarios = target.open(progress.talk())
            with closing(place), lease_for(place, target.history, None, wait=NO_TIME) as lease:
                scenario = _sought(scenarios.scenarios, name, spread, search.runs)
                place.permit([scenario], allow=target.allow_commands)
                add_redactor(place.redactor.text)
                _warn_of_own_cycles(place)
                campaign = replace(
                    new_campaign(place, lease, scenarios, out=fresh_folder(out), seed=search.seed, listener=progress),
                    scenarios=(scenario,),
                    selection=(scenario.id,),
                    search=search,
                    stopped=until_reported.enter_context(latch_signals()).stop_reason,
                )
                carry_out(campaign)
        yield report_results(campaign.out, redactor=place.redactor)


def _sought(scenarios: Sequence[Scenario], name: str, spread: Duration, most: int) -> Scenario:
    """Select the scenario to search, and set its injection window and its maximum number of runs.

    Raises UsageError unless ``name`` selects exactly one scenario, which has a fault and an injection window.
    """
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
    """Warn that injection offsets may not be reproducible if the environment was already running."""
    if isinstance(place, StandingPlace):
        logger.warning(
            "this environment was already running, so its periodic cycles are not aligned with the runs, and an offset may "
            "not be reproducible"
        )
