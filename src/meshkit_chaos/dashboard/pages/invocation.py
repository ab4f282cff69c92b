"""The page of one invocation, which shows the result and the runs of every scenario that it scheduled."""

from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.formatting import format_duration, format_measured_time
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.answers import answer_for_invocation
from meshkit_chaos.dashboard.notices import list_unnotified, load_deliveries
from meshkit_chaos.dashboard.pages.deliveries import build_delivery_rows
from meshkit_chaos.dashboard.pages.gate_log import build_entry_row, commit_of_entry
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.history.model import PastInvocation, PastObjective, PastRun, PastScenario
from meshkit_chaos.history.timeline import is_same_commit
from meshkit_chaos.history.trends.formats import format_minute
from meshkit_chaos.report.labels import ENVIRONMENT_STATES, SIMULATED_NOTE, URGENCY
from meshkit_chaos.verdict.model import VerdictName

MAX_DETAILED_BYTES: Final = 120_000
"""The maximum total size of the scenarios that are shown with their runs."""
MAX_BRIEF_BYTES: Final = 110_000
"""The maximum total size of the scenarios that are shown as a single line each."""
MAX_RELATED: Final = 20
"""The maximum number of decisions, of notifications and of other invocations that the page links to."""

_LINE_BYTES: Final = 270
_RUN_BYTES: Final = 560
_OBJECTIVE_BYTES: Final = 390
"""The approximate sizes of the markup, excluding text."""


class ObjectiveRow(Struct, frozen=True, kw_only=True):
    """The verdict and the measured time of one objective in a run, for display."""

    name: str
    verdict: VerdictName
    sentence: str
    took: str
    informational: bool


class RunRow(Struct, frozen=True, kw_only=True):
    """One run and its objectives, as listed on the page of an invocation."""

    run: str
    href: str
    verdict: VerdictName
    outcome: str
    environment: str
    seed: int
    invalidated: str
    faults: tuple[str, ...]
    objectives: tuple[ObjectiveRow, ...]


class ScenarioSection(Struct, frozen=True, kw_only=True):
    """The result and the runs of one scenario, as shown on the page of an invocation."""

    anchor: str
    scenario: str
    href: str
    title: str
    verdict: VerdictName
    sentence: str
    flaky: bool
    set_aside: bool
    runs: tuple[RunRow, ...]


class InvocationPage(Struct, frozen=True, kw_only=True):
    """The template values for the page of one invocation.

    ``lost`` lists the scenarios without a result. ``blocks`` holds scenarios with their runs, worst first. On a large page,
    further scenarios are shown as single ``lines``, and ``left_out`` is the number of scenarios that are not shown at all.
    """

    invocation: str
    when: str
    verdict: VerdictName
    sentence: str
    environment: str
    simulated: str
    dirty: bool
    subject: tuple[tuple[str, str], ...]
    lost: tuple[str, ...]
    blocks: tuple[ScenarioSection, ...]
    lines: tuple[ScenarioSection, ...] = ()
    left_out: int = 0


def build_invocation_page(invocation: PastInvocation, results: Sequence[PastScenario], *, page_path: str) -> InvocationPage:
    """Build the values for the page of an invocation, with the worst results first."""
    ordered = sorted(results, key=lambda one: (URGENCY[one.verdict], one.scenario))
    with_result = {one.scenario for one in results}
    detailed = _count_fitting([_estimate_section_bytes(one) for one in ordered], MAX_DETAILED_BYTES)
    brief = _count_fitting(
        [_LINE_BYTES + 3 * len(one.title) + 3 * len(one.scenario) for one in ordered[detailed:]], MAX_BRIEF_BYTES
    )
    return InvocationPage(
        invocation=invocation.invocation,
        when=format_minute(invocation.at),
        verdict=invocation.verdict,
        sentence=invocation.sentence,
        environment=ENVIRONMENT_STATES[invocation.environment],
        simulated=SIMULATED_NOTE if any(one.simulated for one in results) else "",
        dirty=invocation.environment == "dirty",
        subject=tuple(sorted(invocation.subject.items())),
        lost=tuple(name for name in invocation.announced if name not in with_result),
        blocks=tuple(_build_scenario_section(one, page_path=page_path) for one in ordered[:detailed]),
        lines=tuple(_build_scenario_section(one, page_path=page_path) for one in ordered[detailed : detailed + brief]),
        left_out=len(ordered) - detailed - brief,
    )


def _count_fitting(sizes: Sequence[int], max_bytes: int) -> int:
    """Return how many of the leading items fit into ``max_bytes`` together."""
    return sum(total <= max_bytes for total in accumulate(sizes))


def _estimate_section_bytes(result: PastScenario) -> int:
    """Estimate the size of a scenario with its runs in the HTML page, in bytes."""
    sizes = (
        len(objective.name) + len(objective.sentence) + _OBJECTIVE_BYTES for run in result.runs for objective in run.objectives
    )
    return _LINE_BYTES + 3 * len(result.title) + len(result.sentence) + len(result.runs) * _RUN_BYTES + sum(sizes)


def _build_scenario_section(result: PastScenario, *, page_path: str) -> ScenarioSection:
    """Build the section that shows one scenario's result and runs on the dashboard page of an invocation."""
    return ScenarioSection(
        anchor=urls.scenario_anchor(result.scenario),
        scenario=result.scenario,
        href=urls.relative(urls.scenario_page(result.scenario), page_path=page_path),
        title=result.title or result.scenario,
        verdict=result.verdict,
        sentence=result.sentence,
        flaky=result.flaky,
        set_aside=not result.counts,
        runs=tuple(_build_run_row(run, page_path=page_path) for run in result.runs),
    )


def _build_run_row(run: PastRun, *, page_path: str) -> RunRow:
    """Build the row that shows one run and its objectives on the dashboard page of an invocation."""
    return RunRow(
        run=run.run,
        href=urls.relative(urls.run_page(run.run), page_path=page_path),
        verdict=run.verdict,
        outcome=run.outcome,
        environment=run.environment,
        seed=run.seed,
        invalidated=run.invalidated,
        faults=run.faults,
        objectives=tuple(build_objective_row(one) for one in run.objectives),
    )


def build_objective_row(objective: PastObjective) -> ObjectiveRow:
    """Build the dashboard row for one objective of a run, with its verdict, recovery time and limit."""
    took = ""
    if objective.lo is not None:
        took = format_measured_time(objective.lo, objective.hi)
        took += f", limit {format_duration(objective.limit)}" if objective.limit is not None else ""
    return ObjectiveRow(
        name=objective.name,
        verdict=objective.verdict,
        sentence=objective.sentence,
        took=took,
        informational=objective.informational,
    )


def render_invocation_page(sources: DataSources, page_path: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page of the invocation with the id ``name`` as HTML, or return None if it does not exist."""
    del parameters
    found = sources.reader.invocation(name)
    if found is None:
        return None
    view, build = build_invocation_page(*found, page_path=page_path), sources.builds().of(found[0])
    commit = found[0].subject.get("commit", "")
    entries = [entry for entry in sources.log_entries() if entry.kind == "decision"]
    decisions = [entry for entry in entries if is_same_commit(commit_of_entry(entry), commit)]
    deliveries = [delivery for delivery in load_deliveries(sources) if name in delivery.action.invocations]
    return sources.page(
        "invocation.html.j2",
        page_path=page_path,
        title=view.sentence,
        invocation=view,
        answer=answer_for_invocation(sources, found[0]),
        decisions=[build_entry_row(entry) for entry in decisions[-MAX_RELATED:]],
        overrides=sources.overrides_for(build),
        overridden=sources.overridden(found[0]),
        deliveries=build_delivery_rows(deliveries[:MAX_RELATED]),
        unnotified=list_unnotified(sources, found[0]),
        others=build.invocations[1 : MAX_RELATED + 1],
        has_evidence=sources.load_intact_file(urls.evidence_url(name, page_path="")) is not None,
        evidence=urls.evidence_url(name, page_path=page_path) if sources.settings.served else "",
        grid=urls.relative(urls.GRID, page_path=page_path),
    )
