"""Tests for the gate page: the decision log, its findings, override usage, and altered logs."""

from __future__ import annotations

import re
from typing import Any

import pytest
from gate_worlds import HOUR, NOW, decided, history, overrides, policy, result
from msgspec import json, structs

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.dashboard.gate.decision_log import MAX_ENTRIES, build_decision_log
from meshkit_chaos.dashboard.gate.page import build_gate_page
from meshkit_chaos.dashboard.page_router import Site
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.gate.audit_log import GENESIS_HASH, LogEntry, seal_entry, verify_log
from meshkit_chaos.gate.overrides import Overrides
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.json_codec import encode

DAY = 24 * HOUR
GRANTED = overrides(
    """version: 1
overrides:
  - {id: slower, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader, accept: {within: 9s},
     reason: on purpose, ticket: MESH-1, author: ann, approver: bo, created: 2026-11-20, expires: 2026-12-01}
"""
)


def log_of(*bodies: tuple[int, dict[str, Any]], kind: str = "decision") -> bytes:
    """Return a valid gate log with one entry for each pair of timestamp and body."""
    lines, before = b"", GENESIS_HASH
    for seq, (at, body) in enumerate(bodies):
        entry = seal_entry(LogEntry(seq=seq, at=at, kind=kind, body=body, before=before))
        lines, before = lines + encode(entry) + b"\n", entry.hash
    return lines


def body(held: MemoryHistory, file: Overrides | None = None) -> dict[str, Any]:
    made: dict[str, Any] = json.decode(encode(decided(held, file=file)))
    return made


PASSED, FAILED, WAIVED = (
    body(history(result("pass"))),
    body(history(result("fail"))),
    body(history(result("fail")), GRANTED),
)


def page(log: bytes | None, held: MemoryHistory | None = None) -> str:
    files = GateFiles(overrides=lambda: GRANTED, log=lambda: log)
    settings = DashboardSettings(project="mesh", policy=policy())
    made_of = DataSources(
        reader=held or history(result("fail")), settings=settings, clock=ManualClock(wall_ns=NOW), gate_files=files
    )
    return Site(made_of).page(paths.GATE) or ""


def test_decisions_are_counted_by_month(golden) -> None:
    """Months are listed newest first, with the share of decisions that used an override and its confidence interval."""
    made = build_decision_log(
        verify_log(log_of((NOW - 60 * DAY, PASSED), (NOW - 2 * DAY, WAIVED), (NOW - DAY, FAILED), (NOW, PASSED)))
    )
    assert [(one.month, one.decisions, one.opened, one.waived) for one in made.months] == [
        ("2026-11", 3, 2, 1),
        ("2026-09", 1, 1, 0),
    ]
    assert made.months[0].share == "33.3 % (0.84 % to 90.6 %)"
    assert made.rate == golden


def test_an_override_in_a_blocked_decision_opened_nothing() -> None:
    """A month's bar shows a decision as opened by an override only if the gate was open."""
    blocked = {**WAIVED, "open": False}
    (month,) = build_decision_log(verify_log(log_of((NOW - DAY, blocked), (NOW, PASSED)))).months
    assert (month.opened, month.waived) == (1, 1)
    assert "invalid" not in re.sub(r'width="0[.0]*%"[^>]*', "", str(month.drawing))


def test_each_decision_opens_to_its_findings(golden) -> None:
    """Entries are listed newest first, each with its problems, overrides and hashes."""
    made = build_decision_log(verify_log(log_of((NOW - DAY, WAIVED), (NOW, FAILED))))
    newest, older = made.entries
    assert (newest.what, newest.findings[0][:2]) == ("blocked", ("leader-killed", "failed"))
    assert older.tone == "invalid"
    assert older.findings[0][1] == "waived"
    assert older.overrides[0] == golden
    assert newest.before == older.hash
    assert made.head == newest.hash


def test_an_entry_is_found_by_what_failed_and_by_its_build() -> None:
    """An entry's search text contains its scenarios, codes, build and hash."""
    [entry] = build_decision_log(verify_log(log_of((NOW, FAILED)))).entries
    for word in ("leader-killed", "failed", "blocked", "c0ffee", entry.hash):
        assert word in entry.search


def test_a_long_log_lists_the_newest_and_counts_the_others() -> None:
    """The page reports how many older entries it omits."""
    made = build_decision_log(verify_log(log_of(*((NOW + number, {}) for number in range(MAX_ENTRIES + 3)))))
    assert (len(made.entries), made.left) == (MAX_ENTRIES, 3)
    assert "3 older entries" in page(log_of(*((NOW + number, {}) for number in range(MAX_ENTRIES + 3))))


@pytest.mark.parametrize("at", [-1, 10**30, 253_402_300_800 * 10**9])
@pytest.mark.parametrize("odd", [{}, {"items": 3, "overrides": [1]}, {"subject": [], "items": [{}], "open": "yes"}])
def test_whatever_a_changed_log_holds_is_shown_and_nothing_breaks(at: int, odd: dict[str, Any]) -> None:
    """An entry with impossible values renders without an error and is never shown as open."""
    [entry] = build_decision_log(verify_log(log_of((at, odd)))).entries
    assert (entry.what, entry.when) == ("blocked", "invalid time")
    assert page(log_of((at, odd)))


def test_a_changed_line_is_told_with_what_to_do() -> None:
    """The page names the altered line and explains that the log's overrides are ignored."""
    lines = log_of((NOW - DAY, PASSED), (NOW, FAILED)).replace(b'"open":false', b'"open":true ')
    shown = page(lines)
    assert "The log was altered" in shown
    assert "line 2 was altered" in shown
    assert "ignores the overrides that it records" in shown


def test_a_torn_line_is_told() -> None:
    """The page reports an unfinished line that a crashed writer left behind."""
    assert "incomplete (7 bytes)" in page(log_of((NOW, PASSED)) + b'{"seq":')


def test_without_a_log_the_page_says_how_to_have_one() -> None:
    """Without a log, the page names the option and the command that writes one."""
    shown = page(None)
    assert "No gate log was specified. Pass" in shown
    assert "gate check --log" in shown


def test_an_override_says_what_the_gate_made_of_it(golden) -> None:
    """An unexpired override that the gate did not use is not shown as being in effect."""
    assert "used for this build" in page(None)
    assert "not used: " in page(None, history(result("fail", commit="beef")))
    here = structs.replace(GRANTED, protected=False)
    shown = build_gate_page(
        decided(history(result("fail")), file=here), here, None, now=NOW, page_path=paths.GATE, known=frozenset()
    )
    assert shown.overrides[0].use == golden
    assert "--overrides-ref" not in shown.overrides[0].use


def test_comparisons_are_a_table() -> None:
    """Comparisons of objectives with earlier releases are shown as table rows."""
    rules = policy(
        "version: 1\nmatch: commit\nrequirements: [{id: a, scenarios: [leader-killed], regression: on}]\n"
        "regression: {false_alarms: 5%, baseline: {subject: {branch: main}, releases_by: version, lag: 0s, at_least: 5}}\n"
    )
    earlier = [
        result(
            "pass", hours=30 + 24 * number, commit=f"a{number}", subject={"version": "1.4.1", "commit": "a", "branch": "main"}
        )
        for number in range(12)
    ]
    held = history(result("pass"), *earlier)
    made_of = DataSources(reader=held, settings=DashboardSettings(project="mesh", policy=rules), clock=ManualClock(wall_ns=NOW))
    shown = Site(made_of).page(paths.GATE) or ""
    assert "Compared with earlier releases: 2 comparisons" in shown
    assert "converge-one-leader, time" in shown


def test_no_page_believes_a_changed_log() -> None:
    """Waivers appear in the grid and decisions in the scenario's timeline only if the log is intact."""
    held = history(result("fail", hours=2))
    log = log_of((NOW - DAY, PASSED), (NOW - HOUR, WAIVED))
    for told, believed in ((log, True), (log.replace(b'"seq":0', b'"seq":7', 1), False)):
        files = GateFiles(overrides=lambda: GRANTED, log=lambda told=told: told)  # type: ignore[misc]  # binds the loop variable
        made = Site(
            DataSources(
                reader=held, settings=DashboardSettings(project="mesh"), clock=ManualClock(wall_ns=NOW), gate_files=files
            )
        )
        grid, line = made.page(paths.GRID) or "", made.page(paths.scenario_page("leader-killed")) or ""
        assert (">waived<" in grid) is believed
        assert ('<span class="tag">gate</span>' in line) is believed
        for told_page in (line, grid, made.page(paths.READINESS) or ""):
            assert ("log was altered" in told_page) is not believed
