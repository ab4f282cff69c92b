"""Run one scenario at many injection offsets to find the offset with the longest recovery."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.plan import fault_steps
from meshkit_chaos.report.files import ReportedResults, report_results
from meshkit_chaos.run.campaign import Campaign
from meshkit_chaos.run.execute import (
    choose_results_directory,
    describe_inputs,
    execute_campaign,
)
from meshkit_chaos.run.progress import live_progress
from meshkit_chaos.run.request import RunRequest, Selection, TargetOptions, Timing
from meshkit_chaos.run.searches.worst_algorithm import WorstOffsetSearch
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.run.targets.opening import hold_environment_lease, open_run_target, permit_scenarios
from meshkit_chaos.run.targets.per_run import RunTarget, hide_secrets
from meshkit_chaos.run.targets.persistent import PersistentRunTarget
from meshkit_chaos.scenario.model import Repeats, Scenario
from meshkit_chaos.scenario.selection import select_scenarios, selection_filter
from meshkit_chaos.slo import Duration


@contextmanager
def search_worst_offset(
    target: TargetOptions, name: str, search: WorstOffsetSearch, *, spread: Duration, out: Path | None
) -> Iterator[ReportedResults]:
    """Run one scenario with different delays before its fault, to find the delay with the longest recovery.

    ``name`` selects the scenario, and ``spread`` is the range of delays. The reports are written, and the results are yielded.
    Signals are handled as in ``run_scenarios``.
    """
    with ExitStack() as until_reported:
        with live_progress() as progress:
            run_target, scenarios = open_run_target(target, progress.build_observers(), selection_filter([name]))
            with closing(run_target), hold_environment_lease(run_target, target.locking) as lease:
                scenario = _prepare_scenario(scenarios.scenarios, name, spread, search.runs)
                permit_scenarios(run_target, [scenario], target.allow)
                hide_secrets(run_target, scenarios.scenarios)
                _warn_if_already_running(run_target)
                campaign = Campaign(
                    request=RunRequest(
                        target=target, timing=Timing(seed=search.seed), selection=Selection(patterns=(scenario.id,))
                    ),
                    scenarios=(scenario,),
                    target=run_target,
                    out=choose_results_directory(out),
                    provenance=describe_inputs(run_target, scenarios),
                    lease=lease,
                    listener=progress,
                    search=search,
                    stop_reason=until_reported.enter_context(latch_signals()).stop_reason,
                )
                execute_campaign(campaign)
        yield report_results(campaign.out, secrets=run_target.redactor.declared)


def _prepare_scenario(scenarios: Sequence[Scenario], name: str, spread: Duration, max_runs: int) -> Scenario:
    """Select the scenario in which to search for the worst injection time, and configure it for the search.

    ``spread`` becomes its window of possible injection times, and ``max_runs`` its maximum number of runs. Raises UsageError
    unless ``name`` selects exactly one scenario, which has a fault and such a window.
    """
    chosen = select_scenarios(tuple(scenarios), patterns=[name], tags=[])
    if len(chosen) != 1:
        raise UsageError(
            f"{name} selects {len(chosen)} scenarios, but the search needs exactly one", hint="pass the id of one scenario"
        )
    scenario = structs.replace(chosen[0], spread=spread if spread.ns else chosen[0].spread, repeats=Repeats(up_to=max_runs))
    if not any(fault_steps(scenario.steps)):
        raise UsageError(f"{scenario.id} has no fault, so it has no injection offset to search for")
    if not scenario.spread.ns:
        raise UsageError(
            f"scenario {scenario.id} has no `spread`, so there is no range of injection times to search",
            hint="add --spread with the interval of your system's slowest periodic task, such as --spread 10s",
        )
    return scenario


def _warn_if_already_running(run_target: RunTarget) -> None:
    """Warn that injection offsets may not be reproducible if the environment was already running."""
    if isinstance(run_target, PersistentRunTarget):
        logger.warning(
            "this environment was already running, so its periodic cycles are not aligned with the runs, and an offset may "
            "not be reproducible"
        )
