"""The page of a scenario, and the additional pages that list its older results.

Each page of older results ends at a timestamp, in nanoseconds since the epoch. Results with the same timestamp stay on one
page.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.changes.blame import SCENARIO_RESULTS
from meshkit_chaos.dashboard.scenario.view import ScenarioContext, scenario_page
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.wording import minute, short_subject, took_words
from meshkit_chaos.dashboard.sources import RECENT_DELIVERIES, Sources
from meshkit_chaos.history.cells import cell_of
from meshkit_chaos.history.clusters import with_failing_cluster
from meshkit_chaos.history.model import Ask, PastScenario
from meshkit_chaos.judge.verdict import VerdictName

OLDER_PER_PAGE: Final = 200
"""The number of results on each page of older results."""


def scenario_text(sources: Sources, here: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page of the scenario ``name`` as HTML, or return None if it has no results."""
    del parameters
    results = sources.reader.results(Ask(scenarios=(name,), newest=SCENARIO_RESULTS, invalidated=True))
    if not results:
        return None
    made = scenario_page(with_failing_cluster(sources.reader, results), here=here, around=scenario_context(sources))
    more = older_link(results, room=SCENARIO_RESULTS, here=here)
    served = sources.settings.served
    values = {"scenario": made, "older": more, "room": SCENARIO_RESULTS, "served": served, "distrust": sources.log_warning()}
    return sources.page("scenario.html.j2", here=here, title=made.title, **values)


def scenario_context(sources: Sources) -> ScenarioContext:
    """Load the data that every scenario page needs besides the scenario's own results."""
    return ScenarioContext(
        now=sources.clock.wall_ns(),
        fresh=sources.max_age(),
        deliveries=sources.deliveries(RECENT_DELIVERIES),
        overrides=sources.gate_files.overrides().entries,
        entries=sources.log_entries(),
        policy=sources.settings.policy,
        compare=sources.settings.compare,
    )


class OlderRow(Struct, frozen=True, kw_only=True):
    """A table row for one result on a page of a scenario's older results."""

    when: str
    href: str
    verdict: VerdictName
    flaky: bool
    set_aside: bool
    subject: str
    sentence: str


class OlderPage(Struct, frozen=True, kw_only=True):
    """The template values for a page of older results. ``older`` links to the next page, and is empty on the last."""

    scenario: str
    title: str
    href: str
    rows: tuple[OlderRow, ...]
    older: str


def older_link(shown: Sequence[PastScenario], *, room: int, here: str) -> str:
    """Return the link to results older than those ``shown`` (newest first). Empty if the page is not full.

    The last result may appear on both pages, because other results may have the same timestamp.
    """
    if len(shown) < room:
        return ""
    return paths.relative(paths.older(shown[-1].scenario, shown[-1].at + 1), here=here)


def older_text(sources: Sources, here: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page with this file name in the ``older`` directory, or return None if there is none."""
    del parameters
    asked = paths.named_older(name)
    return None if asked is None else _text(sources, here, *asked)[0]


def older_results_pages(sources: Sources, scenario: str, *, room: int) -> Iterator[tuple[str, str]]:
    """Yield the path and HTML of every page of a scenario's results beyond the newest ``page_size``."""
    shown = sources.reader.results(Ask(scenarios=(scenario,), newest=room, invalidated=True))
    before = shown[-1].at + 1 if len(shown) == room else None
    while before is not None:
        path = paths.older(scenario, before)
        text, before = _text(sources, path, scenario, before)
        if text is not None:
            yield path, text


def _text(sources: Sources, here: str, scenario: str, before: int) -> tuple[str | None, int | None]:
    """Render the page of a scenario's results before a timestamp, and return it with the next page's timestamp.

    Either value is None if that page does not exist.
    """
    found = sources.reader.results(Ask(scenarios=(scenario,), before=before, newest=OLDER_PER_PAGE + 1, invalidated=True))
    if not found:
        return None, None
    shown, following = _cut(found)
    page = OlderPage(
        scenario=scenario,
        title=found[0].title or scenario,
        href=paths.relative(paths.scenario(scenario), here=here),
        rows=tuple(_row(one, here=here) for one in shown),
        older=paths.relative(paths.older(scenario, following), here=here) if following is not None else "",
    )
    title = f"{page.title}, older results"
    return sources.page("older.html.j2", here=here, title=title, older=page), following


def _cut(found: Sequence[PastScenario]) -> tuple[Sequence[PastScenario], int | None]:
    """Return the results that fit on one page, and the timestamp for the next page, or None on the last page.

    Results with the same timestamp are kept together where possible.
    """
    if len(found) <= OLDER_PER_PAGE:
        return found, None
    left = found[-1].at
    shown = [one for one in found if one.at > left]
    return (shown, left + 1) if shown else (found, left)


def _row(one: PastScenario, *, here: str) -> OlderRow:
    """Build the table row for one older result."""
    return OlderRow(
        when=minute(one.at),
        href=paths.relative(paths.invocation(one.invocation), here=here) + "#" + paths.anchor(one.scenario),
        verdict=one.verdict,
        flaky=one.flaky,
        set_aside=not one.counts,
        subject=short_subject(one.subject),
        sentence=one.sentence + took_words(cell_of(one)),
    )
