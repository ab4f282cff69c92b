"""The page of a scenario, and the pages behind it that list its older results.

A page of older results ends at an instant (nanoseconds since the epoch); results of one instant stay together on one page.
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
"""Results on a page of older ones."""


def scenario_text(sources: Sources, here: str, name: str, parameters: Mapping[str, str]) -> str | None:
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
    """What the page needs besides the results, which is the same for every scenario."""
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
    when: str
    href: str
    verdict: VerdictName
    flaky: bool
    set_aside: bool
    subject: str
    sentence: str


class OlderPage(Struct, frozen=True, kw_only=True):
    """``older``: the link to the next page; empty on the last one."""

    scenario: str
    title: str
    href: str
    rows: tuple[OlderRow, ...]
    older: str


def older_link(shown: Sequence[PastScenario], *, room: int, here: str) -> str:
    """The link to results older than those ``shown`` (newest first); empty if fewer than ``room`` were found.

    The last result may be on both pages, because others may have the same instant.
    """
    if len(shown) < room:
        return ""
    return paths.relative(paths.older(shown[-1].scenario, shown[-1].at + 1), here=here)


def older_text(sources: Sources, here: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """A page of older results. ``name``: of the file in the folder ``older``."""
    del parameters
    asked = paths.named_older(name)
    return None if asked is None else _text(sources, here, *asked)[0]


def older_results_pages(sources: Sources, scenario: str, *, room: int) -> Iterator[tuple[str, str]]:
    """The path and the text of every page with older results of a scenario."""
    shown = sources.reader.results(Ask(scenarios=(scenario,), newest=room, invalidated=True))
    before = shown[-1].at + 1 if len(shown) == room else None
    while before is not None:
        path = paths.older(scenario, before)
        text, before = _text(sources, path, scenario, before)
        if text is not None:
            yield path, text


def _text(sources: Sources, here: str, scenario: str, before: int) -> tuple[str | None, int | None]:
    """The page, and the instant at which the next one ends; None for what does not exist."""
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
    if len(found) <= OLDER_PER_PAGE:
        return found, None
    left = found[-1].at
    shown = [one for one in found if one.at > left]
    return (shown, left + 1) if shown else (found, left)


def _row(one: PastScenario, *, here: str) -> OlderRow:
    return OlderRow(
        when=minute(one.at),
        href=paths.relative(paths.invocation(one.invocation), here=here) + "#" + paths.anchor(one.scenario),
        verdict=one.verdict,
        flaky=one.flaky,
        set_aside=not one.counts,
        subject=short_subject(one.subject),
        sentence=one.sentence + took_words(cell_of(one)),
    )
