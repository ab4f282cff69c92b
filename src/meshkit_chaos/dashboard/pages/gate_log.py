"""Prepares the gate log for display: its decisions and findings, the override rate, and its integrity.

A log that was tampered with is also shown, so no value in it is trusted.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from markupsafe import Markup
from msgspec import Struct, structs

from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.base.formatting import format_count, format_share
from meshkit_chaos.gate.log.audit import LogEntry, VerifiedLog
from meshkit_chaos.gate.log.stored import merge_stored_decisions
from meshkit_chaos.gate.model import PASSING_CODES, Decision
from meshkit_chaos.history.timeline import short_branch
from meshkit_chaos.history.trends.formats import format_minute, short_build_name
from meshkit_chaos.report.charts import svg
from meshkit_chaos.verdict.failure_rate import confidence_interval
from meshkit_chaos.verdict.model import VerdictName

MAX_ENTRIES: Final = 100
"""The number of newest log entries on the page."""
MAX_MONTHS: Final = 12
"""The number of newest months on the page."""
_MAX_FINDINGS: Final = 20
_YEAR_10000_NS: Final = 253_402_300_800 * 10**9


class LogEntryRow(Struct, frozen=True, kw_only=True):
    """A dashboard table row for one entry of the release gate's audit log.

    ``findings`` holds a name, a code and a sentence for each checked scenario or requirement that was not a plain pass.
    ``overrides`` describes whether each override was used.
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


class MonthSummary(Struct, frozen=True, kw_only=True):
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
    months: tuple[MonthSummary, ...] = ()
    entries: tuple[LogEntryRow, ...] = ()
    left: int = 0


def build_decision_log(chain: VerifiedLog | None, stored: Iterable[Decision] = ()) -> DecisionLog:
    """Build the gate log section from the verified log and the decisions ``stored`` in the history.

    ``chain`` is None if there is no log.
    """
    entries = merge_stored_decisions(chain.entries if chain is not None else (), stored)
    shown = entries[-MAX_ENTRIES:]
    view = DecisionLog(
        rate=describe_override_rate(entries),
        months=summarize_months(entries),
        entries=tuple(build_entry_row(entry) for entry in reversed(shown)),
        left=len(entries) - len(shown),
    )
    if chain is None:
        return view
    problems = tuple(one_line(problem) for problem in chain.problems)
    return structs.replace(
        view, chain=_describe_integrity(chain), head=one_line(chain.head), problems=problems, torn=chain.torn
    )


def describe_override_rate(entries: Sequence[LogEntry]) -> str:
    """Describe the share of decisions that used an override, or return an empty string if there are no decisions."""
    decisions = [entry for entry in entries if entry.kind == "decision"]
    if not decisions:
        return ""
    used, opened = sum(map(_used_override, decisions)), sum(map(_is_gate_open, decisions))
    low, high = confidence_interval(used, len(decisions))
    share = format_share(used / len(decisions))
    return (
        f"{format_count(len(decisions), 'decision')}: {opened} open; an override was used in {used} of the {len(decisions)} "
        f"({share}; 95 % confidence interval {format_share(low)} to {format_share(high)})"
    )


def summarize_months(entries: Iterable[LogEntry]) -> tuple[MonthSummary, ...]:
    """Summarize the gate's decisions for each of the newest months that have any, newest first."""
    by_month: dict[str, list[LogEntry]] = {}
    for entry in entries:
        if entry.kind == "decision" and _is_valid_timestamp(entry.at):
            by_month.setdefault(format_minute(entry.at)[:7], []).append(entry)
    max_count = max(map(len, by_month.values()), default=1)
    return tuple(_summarize_month(name, by_month[name], max_count) for name in sorted(by_month, reverse=True)[:MAX_MONTHS])


def _summarize_month(name: str, entries: Sequence[LogEntry], max_count: int) -> MonthSummary:
    """Count one month's open, blocked and overridden decisions, and draw them as a bar scaled to ``max_count``."""
    opened, waived = sum(map(_is_gate_open, entries)), sum(map(_used_override, entries))
    low, high = confidence_interval(waived, len(entries))
    by_override = sum(_is_gate_open(entry) and _used_override(entry) for entry in entries)
    parts = ((opened - by_override, "pass"), (by_override, "invalid"), (len(entries) - opened, "fail"))
    bars, start = [], 0.0
    for count, tone in parts:
        bars.append(svg.rect(start, 100 * count / max_count, y=3, height=12, class_=f"mark {tone} block"))
        start += 100 * count / max_count
    label = f"{name}: {opened} open, {len(entries) - opened} blocked, {waived} with an override"
    return MonthSummary(
        month=name,
        decisions=len(entries),
        opened=opened,
        waived=waived,
        share=f"{format_share(waived / len(entries))} ({format_share(low)} to {format_share(high)})",
        drawing=svg.drawing(*bars, height=18, label=label, class_="plot"),
    )


def _describe_integrity(chain: VerifiedLog) -> str:
    """Describe whether the hash chain of the gate log is intact."""
    if chain.problems:
        return "The log was altered: " + format_count(len(chain.problems), "problem")
    return f"{format_count(len(chain.entries), 'line')}; the hash chain is intact"


def build_entry_row(entry: LogEntry) -> LogEntryRow:
    """Build the table row for an entry of the gate log. This never raises, whatever the entry's body contains."""
    body = entry.body
    is_decision = entry.kind == "decision"
    opened = _is_gate_open(entry)
    subject = {str(key): str(value) for key, value in _dict_or_empty(body.get("subject")).items()}
    return LogEntryRow(
        seq=entry.seq,
        when=format_minute(entry.at) if _is_valid_timestamp(entry.at) else "invalid time",
        what=("open" if opened else "blocked") if is_decision else _sanitize(entry.kind),
        tone="not-run" if not is_decision else "fail" if not opened else "invalid" if _used_override(entry) else "pass",
        build=_sanitize(short_build_name(subject) + (f" on {branch}" if (branch := branch_of_entry(entry)) else "")),
        sentence=_sanitize(body.get("sentence") or body.get("reason") or ""),
        findings=tuple(
            map(_format_finding, [item for item in entry.mappings("items") if not _is_plain_pass(item)][:_MAX_FINDINGS])
        ),
        overrides=tuple(map(_describe_override_use, entry.mappings("overrides")[:_MAX_FINDINGS])),
        subject=_sanitize(", ".join(f"{key}={value}" for key, value in subject.items())),
        hash=one_line(entry.hash),
        before=one_line(entry.before),
    )


def branch_of_entry(entry: LogEntry) -> str:
    """Return the branch of the build that a decision is about, or "" if it is unknown."""
    label = _dict_or_empty(entry.body.get("subject")).get("branch")
    return short_branch(str(entry.body.get("branch") or entry.body.get("default_branch") or label or ""))


def commit_of_entry(entry: LogEntry) -> str:
    return str(_dict_or_empty(entry.body.get("subject")).get("commit") or "")


def _is_plain_pass(item: Mapping[str, Any]) -> bool:
    """Return whether one checked scenario or requirement in a logged gate decision passed without an override."""
    code = item.get("code")
    return isinstance(code, str) and code in PASSING_CODES and code != "waived"


def _format_finding(item: Mapping[str, Any]) -> tuple[str, str, str]:
    """Return the name, result code and explanation of one checked scenario or requirement in a logged gate decision."""
    name = item.get("scenario") or f"requirement {item.get('requirement')}"
    return _sanitize(name), _sanitize(item.get("code")), _sanitize(item.get("sentence"))


def _describe_override_use(use: Mapping[str, Any]) -> str:
    """Describe whether a logged decision used an override, and if not, why."""
    status = f"not used ({_sanitize(use.get('refusal'))})" if use.get("refusal") != "" else "used"
    return f"{_sanitize(use.get('id'))} {status}: {_sanitize(use.get('sentence'))}"


def _is_gate_open(entry: LogEntry) -> bool:
    """Return whether an audit log entry records that the release gate let the build pass."""
    return entry.body.get("open") is True


def _used_override(entry: LogEntry) -> bool:
    """Return whether a logged decision used an override, whatever its outcome."""
    return any(one.get("refusal") == "" for one in entry.mappings("overrides"))


def _is_valid_timestamp(at: int) -> bool:
    """Return whether a time in nanoseconds since the epoch lies between 1970 and the year 10000."""
    return 0 <= at < _YEAR_10000_NS


def _sanitize(value: object) -> str:
    """Convert an untrusted value into one line of at most 300 characters. None becomes an empty string."""
    return truncate(one_line("" if value is None else str(value)), 300)


def _dict_or_empty(value: object) -> dict[Any, Any]:
    """Return the value if it is a dict, and otherwise an empty dict."""
    return value if isinstance(value, dict) else {}
