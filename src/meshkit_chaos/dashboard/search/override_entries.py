"""Search entries for overrides, which can be found by ticket, scenario, person or reason.

The entries come from both the overrides and the gate log, so that deleted overrides can still be found. They link to the Gate
page.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase

from meshkit_chaos.dashboard.gate.decision_log import MAX_ENTRIES, LogEntryRow, build_entry_row
from meshkit_chaos.dashboard.search.entries import SearchEntry, join_details, shorten_text
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.gate.audit_log import LogEntry
from meshkit_chaos.gate.override_data_model import Override
from meshkit_chaos.trends.display_formats import format_day


def build_override_entries(overrides: Iterable[Override], *, page_path: str) -> Iterator[SearchEntry]:
    """Yield a search entry for each override, linking to its row on the Gate page."""
    gate = page_url_paths.relative(page_url_paths.GATE, page_path=page_path)
    for override in overrides:
        terms = f"accepted {override.accept}, until {format_day(override.expires)}"
        people = f"{override.author}, approved by {override.approver}"
        yield SearchEntry(
            title=shorten_text(f"{override.ticket}: {override.scenario}, {override.objective}"),
            href=f"{gate}#{page_url_paths.override_anchor(override.digest)}",
            detail=join_details((terms, override.reason, people, override.id, *override.subject.values())),
        )


def build_decision_entries(log: Sequence[LogEntry], *, page_path: str) -> Iterator[SearchEntry]:
    """Yield a search entry for each gate log entry that used or added an override, newest first.

    Only the newest log entries have an anchor on the Gate page.
    """
    gate = page_url_paths.relative(page_url_paths.GATE, page_path=page_path)
    listed = {entry.seq for entry in log[-MAX_ENTRIES:]}
    for entry in reversed(log):
        details = _describe_overrides(entry)
        if details:
            row = build_entry_row(entry)
            href = f"{gate}#{page_url_paths.entry_anchor(entry.seq)}" if entry.seq in listed else gate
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
