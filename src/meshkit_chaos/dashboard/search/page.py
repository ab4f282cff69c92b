"""The Search page, which finds scenarios, modules, owners, builds, runs, overrides, decisions and messages.

The server returns everything that contains all words of the query. Without a query, and in an export, the page contains an
index that is searched in the browser. Entries that do not fit are counted.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final
from urllib.parse import quote

from msgspec import Struct

from meshkit_chaos.dashboard.deliveries.page import NEWEST_DELIVERIES
from meshkit_chaos.dashboard.search.entries import SearchEntry, SearchGroup, fitting, joined, matching, shortened
from meshkit_chaos.dashboard.search.override_entries import decisions_found, overrides_found, tickets, tickets_of
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.wording import minute
from meshkit_chaos.dashboard.sources import RECENT_DELIVERIES, Sources
from meshkit_chaos.deliver.action import Delivery
from meshkit_chaos.gate.log import LogEntry
from meshkit_chaos.gate.overrides import Override
from meshkit_chaos.history.model import Ask, PastInvocation, PastScenario
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.report.escape import one_line
from meshkit_chaos.scenario.names import name_key, one_spelling

BUILDS_SEARCHED: Final = 500
"""The number of newest builds that can be found."""


class SearchPage(Struct, frozen=True, kw_only=True):
    """The template values for the Search page: the query, the results grouped by kind, and a summary."""

    question: str
    groups: tuple[SearchGroup, ...]
    sentence: str


def search_page(
    known: Sequence[PastScenario],
    held: Sequence[PastInvocation],
    newest: Iterable[PastScenario],
    deliveries: Sequence[Delivery],
    *,
    question: str,
    here: str,
    overrides: Sequence[Override] = (),
    log: Sequence[LogEntry] = (),
) -> SearchPage:
    """Build the values for the Search page: the matches for ``query``, or the search index if it is empty.

    ``known`` holds every scenario, and ``invocations`` are sorted newest first. ``newest`` holds the results whose runs can be
    found, ``deliveries`` the newest deliveries, and ``log`` the entries of the gate log, oldest first.
    """
    accepted = tickets(overrides, log)
    every: tuple[tuple[str, int, Iterable[SearchEntry]], ...] = (
        ("scenario", 130_000, (_scenario(one, tickets_of(one.scenario, accepted), here=here) for one in known)),
        ("module", 10_000, _places((module for one in known for module in one.modules), here=here)),
        ("owner", 10_000, _places((one.owner for one in known if one.owner), here=here)),
        ("build", 40_000, (_build(one, here=here) for one in held)),
        ("run", 20_000, _runs(newest, here=here)),
        ("override", 12_000, overrides_found(overrides, here=here)),
        ("decision", 8_000, decisions_found(log, here=here)),
        ("message", 20_000, (_message(one, here=here) for one in deliveries)),
    )
    words = name_key(one_line(question)).split()
    groups = tuple(matching(noun, ones, words) if words else fitting(noun, ones, room) for noun, room, ones in every)
    shown = tuple(group for group in groups if group.entries)
    count = sum(len(group.entries) + group.left for group in shown)
    return SearchPage(question=one_line(question), groups=shown, sentence=_sentence(count, asked=bool(words)))


def _sentence(count: int, *, asked: bool) -> str:
    """Return the number of results as text, or a hint about what can be searched if there is no query."""
    if not asked:
        return "by scenario, module, owner, tag, commit, version, run, override or ticket"
    return f"{counted(count, 'result')} found" if count else "nothing matches all of these words"


def _scenario(one: PastScenario, by: Iterable[str], *, here: str) -> SearchEntry:
    """Build the search entry for a scenario, which can also be found by the tickets of its overrides."""
    parts = (one.scenario, one.owner, one.severity, *one.modules, *(f"#{tag}" for tag in one.tags), one.verdict)
    more = (*parts, *(f"override {ticket}" for ticket in by))
    href = paths.relative(paths.scenario(one.scenario), here=here)
    return SearchEntry(title=shortened(one.title or one.scenario), href=href, detail=joined(more))


def _places(names: Iterable[str], *, here: str) -> Iterator[SearchEntry]:
    """Yield search entries for module or owner names, which have no page and link to the filtered Grid page."""
    grid = paths.relative(paths.GRID, here=here)
    for name in sorted(one_spelling(names).values()):
        yield SearchEntry(title=shortened(name), href=f"{grid}#filter={quote(name.encode('utf-8', 'replace'), safe='')}")


def _build(one: PastInvocation, *, here: str) -> SearchEntry:
    """Build the search entry for an invocation, which can be found by the build that it tested."""
    parts = [f"{key} {value}" for key, value in sorted(one.subject.items())]
    return SearchEntry(
        title=minute(one.at),
        href=paths.relative(paths.invocation(one.invocation), here=here),
        detail=joined((*parts, one.verdict, one.invocation)),
    )


def _runs(results: Iterable[PastScenario], *, here: str) -> Iterator[SearchEntry]:
    """Yield a search entry for each run of the results."""
    for one in results:
        for run in one.runs:
            yield SearchEntry(
                title=shortened(run.run),
                href=paths.relative(paths.run(run.run), here=here),
                detail=joined((one.scenario, minute(one.at), run.verdict)),
            )


def _message(one: Delivery, *, here: str) -> SearchEntry:
    """Build the search entry for a message or ticket.

    Its link comes from a remote server, so only http and https links are used.
    """
    url = one.receipt.url if one.receipt is not None else ""
    href = url if url.startswith(("https://", "http://")) else paths.relative(paths.DELIVERIES, here=here)
    did = one.receipt.did if one.receipt is not None else ""
    more = (one.action.channel, one.action.occasion, one.became, did)
    return SearchEntry(title=shortened(one.action.message.title), href=href, detail=joined(more))


def search_text(sources: Sources, here: str, parameters: Mapping[str, str]) -> str:
    """Render the Search page as HTML, with the results for ``?q=`` or else the search index."""
    question = parameters.get("q", "")
    newest = sources.reader.results(Ask(newest=1, invalidated=True))
    held = sources.reader.newest(BUILDS_SEARCHED)
    made = search_page(
        sources.reader.known(),
        held,
        newest,
        sources.deliveries(NEWEST_DELIVERIES if question else RECENT_DELIVERIES),
        question=question,
        here=here,
        overrides=sources.gate_files.overrides().entries,
        log=sources.log_entries(),
    )
    return sources.page("search.html.j2", here=here, title="Search", search=made, served=sources.settings.served)
