"""Prepares the gate log for display: its decisions and findings, the override rate, and its integrity.

A log that was tampered with is also shown, so no value in it is trusted.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from markupsafe import Markup
from msgspec import Struct, structs

from meshkit_chaos.campaign.sequential import interval
from meshkit_chaos.dashboard.shared.wording import minute, short_build
from meshkit_chaos.gate.decision import GOOD, Decision
from meshkit_chaos.gate.log import Chain, LogEntry
from meshkit_chaos.gate.stored_decisions import with_stored
from meshkit_chaos.judge.phrases import counted, say_share
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report import svg
from meshkit_chaos.report.escape import clipped, one_line

MAX_ENTRIES: Final = 100
"""The number of newest log entries on the page."""
MAX_MONTHS: Final = 12
"""The number of newest months on the page."""
_MOST_FINDINGS: Final = 20
_YEAR_10000: Final = 253_402_300_800 * 10**9


class EntryLine(Struct, frozen=True, kw_only=True):
    """A table row for one entry of the gate log.

    ``findings`` holds a name, a code and a sentence for each item that was not a plain pass. ``overrides`` describes whether
    each override was used.
    """

    seq: int
    when: str
    what: str
    tone: VerdictName
    build: str
    sentence: str
    findings: tuple[tuple[str, str, str], ...]
    overrides: tuple[str, ...]
    subject: str
    hash: str
    before: str

    @property
    def search(self) -> str:
        """The text that the page's filter box matches against."""
        names = (name for finding in self.findings for name in finding[:2])
        return " ".join((self.when, self.what, self.build, self.sentence, self.subject, self.hash, *names)).lower()


class Month(Struct, frozen=True, kw_only=True):
    """A summary of the gate's decisions in one month.

    ``share`` is the share of decisions that used an override, with its confidence interval.
    """

    month: str
    decisions: int
    opened: int
    waived: int
    share: str
    drawing: Markup


class DecisionLog(Struct, frozen=True, kw_only=True):
    """The template values for the gate log section of the Gate page.

    ``chain`` describes whether the log is intact, and is empty if there is no log. ``left`` is the number of entries not
    listed.
    """

    chain: str = ""
    head: str = ""
    problems: tuple[str, ...] = ()
    torn: int = 0
    rate: str = ""
    months: tuple[Month, ...] = ()
    entries: tuple[EntryLine, ...] = ()
    left: int = 0


def decision_log(chain: Chain | None, stored: Iterable[Decision] = ()) -> DecisionLog:
    """Build the gate log section from the verified log and the decisions ``stored`` in the history.

    ``chain`` is None if there is no log.
    """
    entries = with_stored(chain.entries if chain is not None else (), stored)
    shown = entries[-MAX_ENTRIES:]
    listed = DecisionLog(
        rate=override_rate(entries),
        months=months(entries),
        entries=tuple(entry_line(entry) for entry in reversed(shown)),
        left=len(entries) - len(shown),
    )
    if chain is None:
        return listed
    problems = tuple(one_line(problem) for problem in chain.problems)
    return structs.replace(listed, chain=_chain(chain), head=one_line(chain.head), problems=problems, torn=chain.torn)


def override_rate(entries: Sequence[LogEntry]) -> str:
    """Describe the share of decisions that used an override, or return an empty string if there are no decisions."""
    decisions = [entry for entry in entries if entry.kind == "decision"]
    if not decisions:
        return ""
    used, opened = sum(map(_waived, decisions)), sum(map(_open, decisions))
    low, high = interval(used, len(decisions))
    share = say_share(used / len(decisions))
    return (
        f"{counted(len(decisions), 'decision')}: {opened} open; an override was used in {used} of the {len(decisions)} "
        f"({share}; 95 % confidence interval {say_share(low)} to {say_share(high)})"
    )


def months(entries: Iterable[LogEntry]) -> tuple[Month, ...]:
    """Summarize the gate's decisions for each of the newest months that have any, newest first."""
    held: dict[str, list[LogEntry]] = {}
    for entry in entries:
        if entry.kind == "decision" and _possible(entry.at):
            held.setdefault(minute(entry.at)[:7], []).append(entry)
    most = max(map(len, held.values()), default=1)
    return tuple(_month(name, held[name], most) for name in sorted(held, reverse=True)[:MAX_MONTHS])


def _month(name: str, entries: Sequence[LogEntry], most: int) -> Month:
    """Count one month's open, blocked and overridden decisions, and draw them as a bar scaled to ``max_count``."""
    opened, waived = sum(map(_open, entries)), sum(map(_waived, entries))
    low, high = interval(waived, len(entries))
    by_override = sum(_open(entry) and _waived(entry) for entry in entries)
    parts = ((opened - by_override, "pass"), (by_override, "invalid"), (len(entries) - opened, "fail"))
    bars, start = [], 0.0
    for count, tone in parts:
        bars.append(svg.rect(start, 100 * count / most, y=3, height=12, class_=f"mark {tone} block"))
        start += 100 * count / most
    label = f"{name}: {opened} open, {len(entries) - opened} blocked, {waived} with an override"
    return Month(
        month=name,
        decisions=len(entries),
        opened=opened,
        waived=waived,
        share=f"{say_share(waived / len(entries))} ({say_share(low)} to {say_share(high)})",
        drawing=svg.drawing(*bars, height=18, label=label, class_="plot"),
    )


def _chain(chain: Chain) -> str:
    """Describe whether the hash chain of the gate log is intact."""
    if chain.problems:
        return "The log was altered: " + counted(len(chain.problems), "problem")
    return f"{counted(len(chain.entries), 'line')}; the hash chain is intact"


def entry_line(entry: LogEntry) -> EntryLine:
    """Build the table row for an entry of the gate log. This never raises, whatever the entry's body contains."""
    body = entry.body
    decision = entry.kind == "decision"
    opened = _open(entry)
    subject = {str(key): str(value) for key, value in _mapping(body.get("subject")).items()}
    return EntryLine(
        seq=entry.seq,
        when=minute(entry.at) if _possible(entry.at) else "invalid time",
        what=("open" if opened else "blocked") if decision else _text(entry.kind),
        tone="not-run" if not decision else "fail" if not opened else "invalid" if _waived(entry) else "pass",
        build=_text(short_build(subject)),
        sentence=_text(body.get("sentence") or body.get("reason") or ""),
        findings=tuple(map(_finding, [item for item in entry.mappings("items") if not _plain(item)][:_MOST_FINDINGS])),
        overrides=tuple(map(_use, entry.mappings("overrides")[:_MOST_FINDINGS])),
        subject=_text(", ".join(f"{key}={value}" for key, value in subject.items())),
        hash=one_line(entry.hash),
        before=one_line(entry.before),
    )


def _plain(item: Mapping[str, Any]) -> bool:
    """Return whether an item of a decision met its requirement without an override."""
    code = item.get("code")
    return isinstance(code, str) and code in GOOD and code != "waived"


def _finding(item: Mapping[str, Any]) -> tuple[str, str, str]:
    """Return the name, code and sentence of a decision item as display text."""
    name = item.get("scenario") or f"requirement {item.get('requirement')}"
    return _text(name), _text(item.get("code")), _text(item.get("sentence"))


def _use(one: Mapping[str, Any]) -> str:
    """Describe whether a logged decision used an override, and if not, why."""
    became = f"not used ({_text(one.get('refusal'))})" if one.get("refusal") != "" else "used"
    return f"{_text(one.get('id'))} {became}: {_text(one.get('sentence'))}"


def _open(entry: LogEntry) -> bool:
    return entry.body.get("open") is True


def _waived(entry: LogEntry) -> bool:
    """Return whether a logged decision used an override, whatever its outcome."""
    return any(one.get("refusal") == "" for one in entry.mappings("overrides"))


def _possible(at: int) -> bool:
    """Return whether a time in nanoseconds since the epoch lies between 1970 and the year 10000."""
    return 0 <= at < _YEAR_10000


def _text(value: object) -> str:
    """Convert an untrusted value into one line of at most 300 characters. None becomes an empty string."""
    return clipped(one_line("" if value is None else str(value)), 300)


def _mapping(value: object) -> dict[Any, Any]:
    return value if isinstance(value, dict) else {}
