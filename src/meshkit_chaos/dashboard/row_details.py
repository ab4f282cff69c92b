"""What a reader needs to act on a row: the measurement, a small trend, the cause, the ticket and the next steps."""

import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from markupsafe import Markup
from msgspec import Struct, structs

from meshkit_chaos.base.formatting import format_duration, format_measured_time
from meshkit_chaos.dashboard.answers import Answer, Row
from meshkit_chaos.dashboard.notices import TicketLink, find_tickets, is_notified, load_deliveries
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.gate.decision.limits import hold_to_limits
from meshkit_chaos.gate.model import Item
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.history.model import PastScenario, ResultCell, ResultQuery
from meshkit_chaos.history.timeline import committed_results, find_previous
from meshkit_chaos.history.trends.changes import (
    SCENARIO_RESULTS,
    describe_no_suspect,
    find_explaining_change,
    find_lasting_changes,
    runs_oldest_first,
)
from meshkit_chaos.history.trends.formats import build_compare_url, short_build_name
from meshkit_chaos.history.views.cells import summarise_as_cell
from meshkit_chaos.history.views.clusters import cluster_of, cluster_series, restrict_to_cluster
from meshkit_chaos.history.views.rerun_command import format_run_command, subject_options
from meshkit_chaos.history.views.setting_changes import describe_other_changes
from meshkit_chaos.report.charts import svg
from meshkit_chaos.slo import Duration

TREND_RESULTS: Final = 30
_TREND_HEIGHT: Final = 36.0


class Step(Struct, frozen=True):
    """One way to open the gate, with its commands."""

    text: str
    commands: tuple[str, ...] = ()


class RowDetails(Struct, frozen=True, kw_only=True):
    """``cause`` describes a drift, a lasting change or a changed setting. With a drift, no commit is to blame."""

    measured: str = ""
    limit: str = ""
    trend: Markup = Markup()
    cause: str = ""
    is_drift: bool = False
    compare: str = ""
    tickets: tuple[TicketLink, ...] = ()
    is_unnotified: bool = False
    overrides: tuple[Override, ...] = ()
    steps: tuple[Step, ...] = ()


def load_row_details(sources: DataSources, answer: Answer, row: Row) -> RowDetails:
    key = "row", answer.build.invocations[0].invocation, row.scenario, row.item.sentence
    return sources.cache.get(key, lambda: _load_row_details(sources, answer, row))


def _load_row_details(sources: DataSources, answer: Answer, row: Row) -> RowDetails:
    item, branch = row.item, answer.build.branch
    steps = list(split_remedy(item))
    if not row.scenario:
        return RowDetails(steps=tuple(steps))
    results, shown = _load_results(sources, answer, row)
    cell = summarise_as_cell(hold_to_limits(shown, item.lower_limits)) if shown else None
    cells = [summarise_as_cell(hold_to_limits(result, item.lower_limits)) for result in results[:TREND_RESULTS]]
    # No checkout reproduces an experiment, and nobody is notified of one.
    failure = (
        shown if shown and shown.verdict == "fail" and item.verdict != "pass" and not shown.context.is_experiment else None
    )
    if failure and row.status != "waived" and not (steps and steps[0].commands):
        checkout = f" in a checkout of {short_build_name(failure.subject)}" * ("commit" in failure.subject)
        steps[:1] = [Step(f"Fix it and test the new build. To reproduce the failure{checkout}", (_reproduction(failure),))]
    cause, is_drift = _explain(item, failure, results) if failure else ("", False)
    commits = [sighting.subject.get("commit", "") if sighting else "" for sighting in (item.last_good, item.first_bad)]
    deliveries = load_deliveries(sources)
    return RowDetails(
        measured=format_measured_time(cell.lo, cell.hi) if cell and cell.lo is not None and not cell.is_loss else "",
        limit=format_duration(cell.limit) if cell and cell.limit is not None else "",
        trend=_draw_trend(cells[::-1], branch),
        cause=cause,
        is_drift=is_drift,
        compare="" if is_drift else build_compare_url(sources.settings.compare, *commits),
        tickets=tuple(find_tickets(deliveries, row.scenario, branch)),
        is_unnotified=failure is not None and not is_notified(deliveries, summarise_as_cell(failure), branch),
        overrides=tuple(override for override in sources.overrides().entries if override.id in item.overrides),
        steps=tuple(steps if row.blocks else steps[:1]),  # the alternatives are overrides, which only a blocking row needs
    )


def split_remedy(item: Item) -> Iterator[Step]:
    """Separate the gate's advice into its alternatives, and each of those into its text and its commands."""
    text = item.remedy
    for number, command in enumerate(item.commands):
        text = text.replace(command, f"\0{number}\0", 1)
    for alternative in filter(None, text.split("; or ")):
        words, *rest = alternative.split("\0")
        yield Step(words[:1].upper() + words[1:].rstrip(": "), tuple(item.commands[int(number)] for number in rest[::2]))


def format_gate_command(sources: DataSources, answer: Answer) -> str:
    """Return the command that makes the same decision, and records it."""
    digests = sources.subject_of(answer.build).members
    words = [word for member, digest in digests.items() for word in ("--digest", f"{member}={digest}")]
    return shlex.join(
        ["meshkit-chaos", "gate", "check", *subject_options(answer.build.labels), *words, *sources.settings.gate_options]
    )


def _load_results(sources: DataSources, answer: Answer, row: Row) -> tuple[Sequence[PastScenario], PastScenario | None]:
    """Return the scenario's results up to the build, and the one whose measurement the row shows."""
    item = row.item
    # For a fix that is not confirmed yet, the gate describes the earlier failure, but the build's own time is the news.
    name = item.invocation if item.code == "failed" and item.verdict == "pass" else item.evidence
    found = sources.reader.invocation(name)
    shown = next((result for result in (found[1] if found else ()) if result.scenario == row.scenario), None)
    query = ResultQuery(scenarios=(row.scenario,), newest=SCENARIO_RESULTS, before=max(answer.build.at, item.at or 0) + 1)
    if shown is not None and cluster_of(shown) and _has_history(sources, shown, query):
        query = restrict_to_cluster(cluster_of(shown), query)
    results = committed_results(sources.results_on(answer.build.branch, query), sources.is_ancestor)
    return results, shown


def _has_history(sources: DataSources, result: PastScenario, query: ResultQuery) -> bool:
    """A cluster that is created for each run has no trend of its own."""
    return len(sources.reader.results(restrict_to_cluster(cluster_of(result), structs.replace(query, newest=2)))) > 1


def _reproduction(failure: PastScenario) -> str:
    run = next((run for run in failure.runs if run.verdict == "fail"), None)
    options = ["--seed", str(run.seed)] if run else []
    options += ["--offset", str(Duration(run.moment))] if run and run.moment is not None else []
    return format_run_command(failure.scenario, failure.context.redeployed or failure.context, options)


def _explain(item: Item, failure: PastScenario, results: Sequence[PastScenario]) -> tuple[str, bool]:
    """Return what the first bad commit alone does not show, and whether that is a drift."""
    change = find_explaining_change(find_lasting_changes(runs_oldest_first(results)).shifts, failure)
    if change is not None and change.is_drift:
        return change.sentence, True
    by_invocation = {result.invocation: result for result in results}
    bad, good = (by_invocation.get(sighting.invocation) if sighting else None for sighting in (item.first_bad, item.last_good))
    earlier = find_previous(good, cluster_series(good, results)) if good else None
    changed = describe_other_changes(good, bad, earlier=earlier) if good and bad else ()
    return describe_no_suspect(changed) if changed else change.sentence if change else "", False


def _draw_trend(cells: Sequence[ResultCell], branch: str) -> Markup:
    """Draw a bar for each result, oldest first, with the newest limit. A result without a time has a full bar."""
    if not cells:
        return Markup()
    limit = next((cell.limit for cell in reversed(cells) if cell.limit), None)
    top = max(limit or 1, *(cell.hi or cell.lo or 0 for cell in cells))
    slots = max(len(cells), TREND_RESULTS // 3)
    width, bars = 100 / slots, []
    for position, cell in enumerate(cells, start=slots - len(cells)):
        height = _TREND_HEIGHT if cell.hi is None else max(2.0, _TREND_HEIGHT * cell.hi / top)
        style = f"mark block {cell.verdict}"
        bars.append(svg.rect(position * width, 0.7 * width, y=_TREND_HEIGHT - height, height=height, class_=style))
    if limit:
        bars.append(svg.horizontal_line(0, 100, y=max(1.0, _TREND_HEIGHT * (1 - limit / top)), class_="due"))
    failed = sum(cell.verdict == "fail" for cell in cells)
    label = f"{failed} of the last {len(cells)} results{f' on {branch}' * bool(branch)} failed"
    return svg.drawing(svg.element("title", label), *bars, height=_TREND_HEIGHT, label=label, class_="trend")
