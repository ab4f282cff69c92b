"""Search entries for overrides, which can be found by ticket, scenario, person or reason.

The entries come from both the overrides and the gate log, so that deleted overrides can still be found. They link to the Gate
page.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase

from meshkit_chaos.dashboard.gate.decision_log import MAX_ENTRIES, EntryLine, entry_line
from meshkit_chaos.dashboard.search.entries import SearchEntry, joined, shortened
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.wording import day
from meshkit_chaos.gate.log import LogEntry
from meshkit_chaos.gate.overrides import Override


def overrides_found(overrides: Iterable[Override], *, here: str) -> Iterator[SearchEntry]:
    """Yield a search entry for each override, linking to its row on the Gate page."""
    gate = paths.relative(paths.GATE, here=here)
    for one in overrides:
        about = f"accepted {one.accept}, until {day(one.expires)}"
        who = f"{one.author}, approved by {one.approver}"
        yield SearchEntry(
            title=shortened(f"{one.ticket}: {one.scenario}, {one.objective}"),
            href=f"{gate}#{paths.override_anchor(one.digest)}",
            detail=joined((about, one.reason, who, one.id, *one.subject.values())),
        )


def decisions_found(log: Sequence[LogEntry], *, here: str) -> Iterator[SearchEntry]:
    """Yield a search entry for each gate log entry that used or added an override, newest first.

    Only the newest log entries have an anchor on the Gate page.
    """
    gate = paths.relative(paths.GATE, here=here)
    listed = {entry.seq for entry in log[-MAX_ENTRIES:]}
    for entry in reversed(log):
        about = _about(entry)
        if about:
            line = entry_line(entry)
            href = f"{gate}#{paths.entry_anchor(entry.seq)}" if entry.seq in listed else gate
            yield SearchEntry(title=_title(line), href=href, detail=joined((*about, line.build, line.sentence)))


def tickets(overrides: Iterable[Override], log: Iterable[LogEntry]) -> tuple[tuple[str, str], ...]:
    """Return the distinct pairs of ticket and scenario pattern from the overrides and the gate log.

    Collecting them up front means that a long log is read only once.
    """
    written = ((str(one.get("ticket", "")), one.get("scenario")) for one in map(_written, log))
    held = ((one.ticket, one.scenario) for one in overrides)
    return tuple(
        dict.fromkeys((ticket, scenarios) for ticket, scenarios in (*held, *written) if ticket and isinstance(scenarios, str))
    )


def tickets_of(scenario: str, held: Iterable[tuple[str, str]]) -> tuple[str, ...]:
    """Return the tickets whose override matches a scenario. ``tickets`` comes from ``collect_override_tickets``."""
    return tuple(dict.fromkeys(ticket for ticket, scenarios in held if fnmatchcase(scenario, scenarios)))


def _title(line: EntryLine) -> str:
    """Format the time and the outcome of a gate log entry as the title of a search entry."""
    return f"{line.when}: {line.what}"


def _about(entry: LogEntry) -> list[str]:
    """Describe each override that a gate log entry used or added."""
    used = [one for one in entry.mappings("overrides") if one.get("refusal") == ""]
    uses = [f"{one.get('id')} {one.get('sentence')}" for one in used] if entry.kind == "decision" else []
    written = _written(entry)
    return [*uses, *([" ".join(str(written.get(key, "")) for key in ("ticket", "scenario", "id"))] if written else [])]


def _written(entry: LogEntry) -> dict[str, object]:
    """Return the override that a gate log entry added, or an empty dict for any other entry."""
    one = entry.body.get("override") if entry.kind == "override" else None
    return one if isinstance(one, dict) else {}
