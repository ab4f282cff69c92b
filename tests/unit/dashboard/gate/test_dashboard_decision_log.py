"""Tests for the gate page: the decision log, its findings, override usage, and altered logs."""

import re
from typing import Any

import pytest
from msgspec import json, structs

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.pages.gate import build_gate_page
from meshkit_chaos.dashboard.pages.gate_log import MAX_ENTRIES, build_decision_log
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.gate.log.audit import GENESIS_HASH, LogEntry, seal_entry, verify_log
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.slo.json_codec import encode
from tests.support.gate.gate_builders import HOUR, NOW, make_decision, make_history, make_overrides, make_policy, make_result

DAY = 24 * HOUR
GRANTED_OVERRIDES = make_overrides(
    """version: 1
overrides:
  - {id: slower, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader, accept: {within: 9s},
     reason: on purpose, ticket: MESH-1, author: ann, approver: bo, created: 2026-11-20, expires: 2026-12-01}
"""
)


def build_log(*bodies: tuple[int, dict[str, Any]], kind: str = "decision") -> bytes:
    """Return a valid gate log with one entry for each pair of timestamp and body."""
    lines, before = b"", GENESIS_HASH
    for seq, (at, body) in enumerate(bodies):
        entry = seal_entry(LogEntry(seq=seq, at=at, kind=kind, body=body, before=before))
        lines, before = lines + encode(entry) + b"\n", entry.hash
    return lines


def make_decision_body(held: MemoryHistory, file: Overrides | None = None) -> dict[str, Any]:
    made: dict[str, Any] = json.decode(encode(make_decision(held, file=file)))
    return made


PASSED, FAILED, WAIVED = (
    make_decision_body(make_history(make_result("pass"))),
    make_decision_body(make_history(make_result("fail"))),
    make_decision_body(make_history(make_result("fail")), GRANTED_OVERRIDES),
)


def render_gate_page(log: bytes | None, held: MemoryHistory | None = None) -> str:
    files = GateFiles(overrides=lambda: GRANTED_OVERRIDES, log=lambda: log)
    settings = DashboardSettings(project="mesh", policy=make_policy())
    made_of = DataSources(
        reader=held or make_history(make_result("fail")), settings=settings, clock=ManualClock(wall_ns=NOW), gate_files=files
    )
    return Site(made_of).page(urls.GATE) or ""


def test_decisions_are_counted_by_month(golden) -> None:
    """Months are listed newest first, with the share of decisions that used an override and its confidence interval."""
    made = build_decision_log(
        verify_log(build_log((NOW - 60 * DAY, PASSED), (NOW - 2 * DAY, WAIVED), (NOW - DAY, FAILED), (NOW, PASSED)))
    )
    assert [(one.month, one.decisions, one.opened, one.waived) for one in made.months] == [
        ("2026-11", 3, 2, 1),
        ("2026-09", 1, 1, 0),
    ]
    assert made.months[0].share == "33.3 % (0.84 % to 90.6 %)"
    assert made.rate == golden


def test_blocked_decision_is_not_drawn_as_opened_by_override() -> None:
    """A month's bar shows a decision as opened by an override only if the gate was open."""
    blocked = {**WAIVED, "open": False}
    (month,) = build_decision_log(verify_log(build_log((NOW - DAY, blocked), (NOW, PASSED)))).months
    assert (month.opened, month.waived) == (1, 1)
    assert "invalid" not in re.sub(r'width="0[.0]*%"[^>]*', "", str(month.drawing))


def test_each_decision_lists_its_findings(golden) -> None:
    """Entries are listed newest first, each with its problems, overrides and hashes."""
    made = build_decision_log(verify_log(build_log((NOW - DAY, WAIVED), (NOW, FAILED))))
    newest, older = made.entries
    assert (newest.what, newest.findings[0][:2]) == ("blocked", ("leader-killed", "failed"))
    assert older.tone == "invalid"
    assert older.findings[0][1] == "waived"
    assert older.overrides[0] == golden
    assert newest.before == older.hash
    assert made.head == newest.hash


def test_a_long_log_lists_the_newest_and_counts_the_others() -> None:
    """The page reports how many older entries it omits."""
    made = build_decision_log(verify_log(build_log(*((NOW + number, {}) for number in range(MAX_ENTRIES + 3)))))
    assert (len(made.entries), made.left) == (MAX_ENTRIES, 3)
    assert "3 older entries" in render_gate_page(build_log(*((NOW + number, {}) for number in range(MAX_ENTRIES + 3))))


@pytest.mark.parametrize("at", [-1, 10**30, 253_402_300_800 * 10**9])
@pytest.mark.parametrize("odd", [{}, {"items": 3, "overrides": [1]}, {"subject": [], "items": [{}], "open": "yes"}])
def test_malformed_entry_is_shown_as_blocked(at: int, odd: dict[str, Any]) -> None:
    """An entry with impossible values renders without an error and is never shown as open."""
    [entry] = build_decision_log(verify_log(build_log((at, odd)))).entries
    assert (entry.what, entry.when) == ("blocked", "invalid time")
    assert render_gate_page(build_log((at, odd)))


def test_altered_line_is_reported() -> None:
    """The page names the altered line and explains that the log's overrides are ignored."""
    lines = build_log((NOW - DAY, PASSED), (NOW, FAILED)).replace(b'"open":false', b'"open":true ')
    shown = render_gate_page(lines)
    assert "The log was altered" in shown
    assert "line 2 was altered" in shown
    assert "ignores the overrides that it records" in shown


def test_incomplete_last_line_is_reported() -> None:
    """The page reports an unfinished line that a crashed writer left behind."""
    assert "incomplete (7 bytes)" in render_gate_page(build_log((NOW, PASSED)) + b'{"seq":')


def test_page_without_log_explains_how_to_create_one() -> None:
    """Without a log, the page names the option and the command that writes one."""
    shown = render_gate_page(None)
    assert "No decision has been recorded. Pass" in shown
    assert "gate check --log" in shown


def test_override_shows_whether_gate_used_it(golden) -> None:
    """An unexpired override that the gate did not use is not shown as being in effect."""
    assert "used for the newest build" in render_gate_page(None)
    assert "not used for the newest build: " in render_gate_page(None, make_history(make_result("fail", commit="beef")))
    here = structs.replace(GRANTED_OVERRIDES, protected=False)
    shown = build_gate_page(
        make_decision(make_history(make_result("fail")), file=here),
        here,
        None,
        now=NOW,
        page_path=urls.GATE,
        known=frozenset(),
    )
    assert shown.overrides[0].use == golden
    assert "--overrides-ref" not in shown.overrides[0].use


def test_comparisons_are_a_table() -> None:
    """Comparisons of objectives with earlier releases are shown as table rows."""
    rules = make_policy(
        "version: 1\nmatch: commit\nrequirements: [{id: a, scenarios: [leader-killed], regression: on}]\n"
        "regression: {false_alarms: 5%, baseline: {subject: {branch: main}, releases_by: version, lag: 0s, at_least: 5}}\n"
    )
    earlier = [
        make_result(
            "pass", hours=30 + 24 * number, commit=f"a{number}", subject={"version": "1.4.1", "commit": "a", "branch": "main"}
        )
        for number in range(12)
    ]
    held = make_history(make_result("pass"), *earlier)
    made_of = DataSources(reader=held, settings=DashboardSettings(project="mesh", policy=rules), clock=ManualClock(wall_ns=NOW))
    shown = Site(made_of).page(urls.GATE) or ""
    assert "Compared with earlier releases: 2 comparisons" in shown
    assert "converge-one-leader, time" in shown


def test_no_page_trusts_an_altered_log() -> None:
    """Decisions appear in the scenario's timeline only if the log is intact."""
    held = make_history(make_result("fail", hours=2))
    log = build_log((NOW - DAY, PASSED), (NOW - HOUR, WAIVED))
    for told, believed in ((log, True), (log.replace(b'"seq":0', b'"seq":7', 1), False)):
        files = GateFiles(overrides=lambda: GRANTED_OVERRIDES, log=lambda told=told: told)  # type: ignore[misc]  # binds the loop variable
        made = Site(
            DataSources(
                reader=held, settings=DashboardSettings(project="mesh"), clock=ManualClock(wall_ns=NOW), gate_files=files
            )
        )
        grid, line = made.page(urls.GRID) or "", made.page(urls.scenario_page("leader-killed")) or ""
        assert ('<span class="tag">gate</span>' in line) is believed
        for rendered in (line, grid, made.page(urls.READINESS) or ""):
            assert ("log was altered" in rendered) is not believed
