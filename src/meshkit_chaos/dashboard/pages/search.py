"""The Search page. The server returns whatever has all words of a query, and an export has an index that the browser searches.

The server returns everything that contains all words of the query. Without a query, and in an export, the page contains an
index that is searched in the browser. Entries that do not fit are counted.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Final
from urllib.parse import quote

from msgspec import Struct

from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.notices import load_deliveries, ticket_name, web_link
from meshkit_chaos.dashboard.pages.gate_log import MAX_ENTRIES, LogEntryRow, build_entry_row
from meshkit_chaos.dashboard.sources import RECENT_DELIVERIES, DataSources
from meshkit_chaos.gate.log.audit import LogEntry
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.history.model import PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.trends.formats import format_day, format_minute
from meshkit_chaos.notify.model import Delivery
from meshkit_chaos.scenario.owners import first_spellings, name_key

MAX_MATCHES: Final = 200
"""The maximum number of search results of one kind."""
VISIBLE_ENTRIES: Final = 12
"""The number of entries in a group that are initially visible. The rest are collapsed."""
_MAX_TEXT_LENGTH: Final = 120
_ENTRY_MARKUP_BYTES: Final = 40


class SearchEntry(Struct, frozen=True, kw_only=True):
    """A searchable link on the search page. ``detail`` holds additional text that searches match against."""

    title: str
    href: str
    detail: str = ""

    @property
    def text(self) -> str:
        """The normalized title and detail, which search words are matched against."""
        return name_key(f"{self.title} {self.detail}")

    @property
    def size(self) -> int:
        """The approximate size of the entry on the page, in bytes."""
        return (
            len(self.title.encode("utf-8", "replace"))
            + len(self.detail.encode("utf-8", "replace"))
            + len(self.href)
            + _ENTRY_MARKUP_BYTES
        )


class SearchGroup(Struct, frozen=True, kw_only=True):
    """The search entries of one kind. ``left`` is the number of entries that did not fit on the page."""

    noun: str
    entries: tuple[SearchEntry, ...]
    left: int = 0

    @property
    def in_sight(self) -> tuple[SearchEntry, ...]:
        """The entries that are visible without expanding the group."""
        return self.entries[: len(self.entries) - len(self.behind)]

    @property
    def behind(self) -> tuple[SearchEntry, ...]:
        """The collapsed entries. A single entry is never collapsed, because the toggle also takes up a line."""
        return self.entries[VISIBLE_ENTRIES:] if len(self.entries) > VISIBLE_ENTRIES + 1 else ()


def group_matching_entries(noun: str, entries: Iterable[SearchEntry], words: Sequence[str]) -> SearchGroup:
    """Return a group of the entries that contain all the words, limited to ``MAX_MATCHES``."""
    matches = [one for one in entries if all(word in one.text for word in words)]
    return SearchGroup(noun=noun, entries=tuple(matches[:MAX_MATCHES]), left=max(0, len(matches) - MAX_MATCHES))


def group_fitting_entries(noun: str, candidates: Iterable[SearchEntry], max_bytes: int) -> SearchGroup:
    """Return a group of the leading entries that fit into ``max_bytes``, with a count of the rest."""
    entries: list[SearchEntry] = []
    omitted = 0
    for entry in candidates:
        max_bytes -= entry.size
        if max_bytes >= 0:
            entries.append(entry)
        else:
            omitted += 1
    return SearchGroup(noun=noun, entries=tuple(entries), left=omitted)


def shorten_text(text: str) -> str:
    """Reduce text to one line that is short enough for a search entry."""
    return truncate(one_line(text), _MAX_TEXT_LENGTH)


def join_details(parts: Iterable[str]) -> str:
    """Shorten the non-empty parts and join them with middle dots."""
    return " · ".join(shorten_text(part) for part in parts if part)


# Search entries for overrides, which can be found by ticket, scenario, person or reason.
#
# The entries come from both the overrides and the gate log, so that deleted overrides can still be found. They link to the Gate
# page.


def build_override_entries(overrides: Iterable[Override], *, page_path: str) -> Iterator[SearchEntry]:
    """Yield a search entry for each override, linking to its row on the Gate page."""
    gate = urls.relative(urls.GATE, page_path=page_path)
    for override in overrides:
        terms = f"accepted {override.accept}, until {format_day(override.expires)}"
        people = f"{override.author}, approved by {override.approver}"
        yield SearchEntry(
            title=shorten_text(f"{override.ticket}: {override.scenario}, {override.objective}"),
            href=f"{gate}#{urls.override_anchor(override.digest)}",
            detail=join_details((terms, override.reason, people, override.id, *override.subject.values())),
        )


def build_decision_entries(log: Sequence[LogEntry], *, page_path: str) -> Iterator[SearchEntry]:
    """Yield a search entry for each gate log entry that used or added an override, newest first.

    Only the newest log entries have an anchor on the Gate page.
    """
    gate = urls.relative(urls.GATE, page_path=page_path)
    listed = {entry.seq for entry in log[-MAX_ENTRIES:]}
    for entry in reversed(log):
        details = _describe_overrides(entry)
        if details:
            row = build_entry_row(entry)
            href = f"{gate}#{urls.entry_anchor(entry.seq)}" if entry.seq in listed else gate
            yield SearchEntry(title=_format_title(row), href=href, detail=join_details((*details, row.build, row.sentence)))


def collect_override_tickets(overrides: Iterable[Override], log: Iterable[LogEntry]) -> tuple[tuple[str, str], ...]:
    """Return the distinct pairs of ticket and scenario pattern from the overrides and the gate log.

    Collecting them up front means that a long log is read only once.
    """
    logged = ((str(one.get("ticket", "")), one.get("scenario")) for one in map(_added_override, log))
    current = ((one.ticket, one.scenario) for one in overrides)
    return tuple(
        dict.fromkeys((ticket, scenarios) for ticket, scenarios in (*current, *logged) if ticket and isinstance(scenarios, str))
    )


def tickets_for_scenario(scenario: str, tickets: Iterable[tuple[str, str]]) -> tuple[str, ...]:
    """Return the ticket references of the gate overrides that cover a scenario.

    ``tickets`` holds pairs of a ticket and a scenario glob, from ``collect_override_tickets``.
    """
    return tuple(dict.fromkeys(ticket for ticket, scenarios in tickets if fnmatchcase(scenario, scenarios)))


def _format_title(row: LogEntryRow) -> str:
    """Format the time and the outcome of a gate log entry as the title of a search entry."""
    return f"{row.when}: {row.what}"


def _describe_overrides(entry: LogEntry) -> list[str]:
    """Describe each override that a gate log entry used or added."""
    used = [one for one in entry.mappings("overrides") if one.get("refusal") == ""]
    uses = [f"{one.get('id')} {one.get('sentence')}" for one in used] if entry.kind == "decision" else []
    added = _added_override(entry)
    return [*uses, *([" ".join(str(added.get(key, "")) for key in ("ticket", "scenario", "id"))] if added else [])]


def _added_override(entry: LogEntry) -> dict[str, object]:
    """Return the override that a gate log entry added, or an empty dict for any other entry."""
    override = entry.body.get("override") if entry.kind == "override" else None
    return override if isinstance(override, dict) else {}


_INDEXED_BUILDS: Final = 500
_MAX_RUN_IDS: Final = 5


class SearchPage(Struct, frozen=True, kw_only=True):
    """The template values for the Search page: the query, the results grouped by kind, and a summary."""

    question: str
    groups: tuple[SearchGroup, ...]
    sentence: str


def build_search_page(
    known: Sequence[PastScenario],
    invocations: Sequence[PastInvocation],
    newest: Iterable[PastScenario],
    deliveries: Sequence[Delivery],
    *,
    query: str,
    page_path: str,
    overrides: Sequence[Override] = (),
    log: Sequence[LogEntry] = (),
) -> SearchPage:
    """Build the values for the Search page: the matches for ``query``, or the search index if it is empty.

    ``known`` holds every scenario, and ``invocations`` are sorted newest first. ``newest`` holds the results whose runs can be
    found, ``deliveries`` the newest deliveries, and ``log`` the entries of the gate log, oldest first.
    """
    override_tickets = collect_override_tickets(overrides, log)
    kinds: tuple[tuple[str, int, Iterable[SearchEntry]], ...] = (
        (
            "scenario",
            100_000,
            (_scenario_entry(one, tickets_for_scenario(one.scenario, override_tickets), page_path=page_path) for one in known),
        ),
        ("module", 10_000, _grid_filter_entries((module for one in known for module in one.modules), page_path=page_path)),
        ("owner", 10_000, _grid_filter_entries((one.owner for one in known if one.owner), page_path=page_path)),
        ("build", 40_000, (_invocation_entry(one, page_path=page_path) for one in invocations)),
        ("run", 60_000, _run_entries(newest, page_path=page_path)),
        ("override", 12_000, build_override_entries(overrides, page_path=page_path)),
        ("decision", 8_000, build_decision_entries(log, page_path=page_path)),
        ("message", 20_000, (_delivery_entry(one, page_path=page_path) for one in deliveries)),
    )
    words = name_key(one_line(query)).split()
    groups = tuple(
        group_matching_entries(noun, entries, words) if words else group_fitting_entries(noun, entries, max_bytes)
        for noun, max_bytes, entries in kinds
    )
    shown = tuple(group for group in groups if group.entries)
    count = sum(len(group.entries) + group.left for group in shown)
    return SearchPage(question=one_line(query), groups=shown, sentence=_summarize_search(count, has_query=bool(words)))


def _summarize_search(count: int, *, has_query: bool) -> str:
    """Return the Search page's summary line: the number of results, or what can be searched if there is no query."""
    if not has_query:
        return "by scenario, module, owner, tag, commit, version, run, override or ticket"
    return f"{format_count(count, 'result')} found" if count else "nothing matches all of these words"


def _scenario_entry(result: PastScenario, tickets: Iterable[str], *, page_path: str) -> SearchEntry:
    """Build the search entry for a scenario, which can also be found by the tickets of its overrides."""
    parts = (
        result.scenario,
        result.owner,
        result.severity,
        *result.modules,
        *(f"#{tag}" for tag in result.tags),
        result.verdict,
    )
    details = (*parts, *(f"override {ticket}" for ticket in tickets))
    href = urls.relative(urls.scenario_page(result.scenario), page_path=page_path)
    return SearchEntry(title=shorten_text(result.title or result.scenario), href=href, detail=join_details(details))


def _grid_filter_entries(names: Iterable[str], *, page_path: str) -> Iterator[SearchEntry]:
    """Yield search entries for module or owner names, which have no page and link to the filtered Grid page."""
    grid = urls.relative(urls.GRID, page_path=page_path)
    for name in sorted(first_spellings(names).values()):
        yield SearchEntry(title=shorten_text(name), href=f"{grid}#filter={quote(name.encode('utf-8', 'replace'), safe='')}")


def _invocation_entry(invocation: PastInvocation, *, page_path: str) -> SearchEntry:
    """Build the search entry for an invocation, which can be found by the build that it tested."""
    parts = [f"{key} {value}" for key, value in sorted(invocation.subject.items())]
    return SearchEntry(
        title=format_minute(invocation.at),
        href=urls.relative(urls.invocation_page(invocation.invocation), page_path=page_path),
        detail=join_details((*parts, invocation.verdict, invocation.invocation)),
    )


def _run_entries(results: Iterable[PastScenario], *, page_path: str) -> Iterator[SearchEntry]:
    """Yield a search entry for each run of the results."""
    for result in results:
        for run in result.runs:
            yield SearchEntry(
                title=shorten_text(run.run),
                href=urls.relative(urls.run_page(run.run), page_path=page_path),
                detail=join_details((result.scenario, format_minute(result.at), run.verdict)),
            )


def _delivery_entry(delivery: Delivery, *, page_path: str) -> SearchEntry:
    href = web_link(delivery) or urls.relative(urls.DELIVERIES, page_path=page_path)
    outcome = delivery.receipt.did if delivery.receipt is not None else ""
    details = (
        delivery.action.channel,
        delivery.action.occasion,
        delivery.display_state,
        outcome,
        ticket_name(delivery),
        delivery.error,
    )
    return SearchEntry(title=shorten_text(delivery.action.message.title), href=href, detail=join_details(details))


def render_search_page(sources: DataSources, page_path: str, parameters: Mapping[str, str]) -> str:
    """Render the Search page as HTML, with the results for ``?q=`` or else the search index."""
    query = parameters.get("q", "")
    # There are too many runs to search their text, so an older run is found by its id.
    words = [word.upper() for word in query.split()[:_MAX_RUN_IDS] if word.isascii() and word.isalnum()]
    named = _load_results(sources, filter(None, map(sources.reader.invocation_of_run, words)))
    newest = sources.reader.results(ResultQuery(newest=1, invalidated=True))
    return _render(
        sources, page_path, query, {(result.invocation, result.scenario): result for result in (*named, *newest)}.values()
    )


def render_search_index(sources: DataSources, invocations: Iterable[str]) -> str:
    """Render the Search page of an export, with the runs of these invocations."""
    return _render(sources, urls.SEARCH, "", _load_results(sources, invocations))


def _load_results(sources: DataSources, invocations: Iterable[str]) -> Iterator[PastScenario]:
    return (result for _, results in filter(None, map(sources.reader.invocation, invocations)) for result in results)


def _render(sources: DataSources, page_path: str, query: str, results: Iterable[PastScenario]) -> str:
    view = build_search_page(
        sources.reader.known(),
        sources.reader.newest(len(sources.reader.invocation_times()) if query else _INDEXED_BUILDS),
        results,
        load_deliveries(sources)[: None if query else RECENT_DELIVERIES],
        query=query,
        page_path=page_path,
        overrides=sources.overrides().entries,
        log=sources.log_entries(),
    )
    return sources.page("search.html.j2", page_path=page_path, title="Search", search=view)
