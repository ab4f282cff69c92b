"""Tests for the scenario page: reported changes, suspects, related events, and what it must never hide."""

import json
import re
from collections.abc import Sequence
from typing import Any

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.pages.scenario.events import MAX_EVENTS, collect_scenario_events
from meshkit_chaos.dashboard.pages.scenario.gate_power import estimate_gate_power
from meshkit_chaos.dashboard.pages.scenario.releases import summarize_release_times
from meshkit_chaos.dashboard.pages.scenario.result_rows import build_result_rows, describe_repeats
from meshkit_chaos.dashboard.pages.scenario.trend_chart import EventMark, TimedRun, collect_timed_runs, draw_trend_chart
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.gate.log.audit import GENESIS_HASH, LogEntry, seal_entry
from meshkit_chaos.history.model import PastRun, PastScenario
from meshkit_chaos.history.trends.changes import (
    RunWithResult,
    describe_suspects,
    find_lasting_changes,
    runs_oldest_first,
)
from meshkit_chaos.history.trends.formats import build_compare_url, format_failure_rate
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import HOUR, NOW, SECOND, make_history, make_overrides, make_policy, make_result, make_run

COMPARE_URL = "https://forge/c/{last}...{first}"
WITH_REGRESSION = b"""version: 1
match: commit
requirements: [{id: all, scenarios: [leader-killed], regression: on}]
regression: {false_alarms: 5%, until_baseline: absolute-only,
  baseline: {subject: {branch: main}, releases_by: version, lag: 0s}}
"""


def make_nightly_results(times: Sequence[float | None], *, verdicts: str = "", runs: int = 1) -> list[PastScenario]:
    """Return one result per night, newest first.

    ``times`` is in seconds, with None for no recovery. ``verdicts`` has one letter per night (p, f or i). Both are oldest
    first.
    """
    words: dict[str, VerdictName] = {"p": "pass", "f": "fail", "i": "inconclusive"}
    made = []
    for night, time in enumerate(times):
        verdict = words[verdicts[night]] if verdicts else "pass"
        interval = (5 * SECOND, None) if time is None else (int(time * SECOND), int(time * SECOND) + SECOND // 4)
        held = tuple(make_run(verdict, number, prefix=f"R{night}x", time=interval) for number in range(1, runs + 1))
        subject = {"version": "1.0" if night < len(times) // 2 else "1.1", "commit": f"c{night:03}aaaa", "branch": "main"}
        made.append(
            make_result(verdict, hours=24 * (len(times) - night), invocation=f"I{night:03}", subject=subject, runs=held)
        )
    return made[::-1]


def render_scenario_page(results: Sequence[PastScenario], **changes: Any) -> str:
    settings = DashboardSettings(
        project="mesh", compare=COMPARE_URL, policy=changes.pop("rules", None), served=changes.pop("served", False)
    )
    made_of = DataSources(reader=make_history(*results), settings=settings, clock=ManualClock(wall_ns=NOW), **changes)
    return Site(made_of).page(urls.scenario_page("leader-killed")) or ""


def extract_main_text(page: str) -> str:
    return re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition("<main")[2].partition("<footer")[0]))


RESULTS_WITH_STEP = make_nightly_results([1.0, 1.1, 1.2] * 10 + [2.2, 2.3] * 5)


def test_page_reports_change_with_date_and_build() -> None:
    """A slowdown within the limit is reported with its date, the suspect build and a compare link."""
    shown = render_scenario_page(RESULTS_WITH_STEP)
    assert "converge-one-leader has taken 2.2–2.55 s since 2026-11-15, previously 1.1–1.35 s" in extract_main_text(shown)
    assert "suspect: the changes in 1.1 c030aaa" in extract_main_text(shown)
    assert 'href="https://forge/c/c029aaaa...c030aaaa"' in shown


def test_steady_scenario_reports_no_change() -> None:
    """A steady scenario reports no change, and the number of runs that this is based on."""
    assert "no lasting change in recovery time or failure rate in 30 runs" in extract_main_text(
        render_scenario_page(make_nightly_results([1.0, 1.1, 1.2] * 10))
    )


@pytest.mark.parametrize("count", [1, 2, 8])
def test_too_few_runs_are_reported_as_such(count: int) -> None:
    """With so few runs no change could be detected, so the page must not suggest that the scenario is steady."""
    assert "too few to detect a change" in extract_main_text(render_scenario_page(make_nightly_results([1.0] * count)))


def test_page_renders_without_measured_times() -> None:
    """Results without runs or times give an explanation instead of a chart or an error."""
    shown = extract_main_text(render_scenario_page([make_result("not-run", runs=())]))
    assert "No run of this scenario on main has measured a recovery time" in shown
    assert "no run passed or failed" in shown


def test_failure_rate_change_is_reported_separately() -> None:
    """A scenario that started failing without getting slower reports only its old and new failure rates."""
    verdicts = "p" * 30 + "fp" * 10
    results = make_nightly_results([None if one == "f" else 1.0 for one in verdicts], verdicts=verdicts)
    found = find_lasting_changes(runs_oldest_first(results)).shifts
    assert [one.kind for one in found] == ["failures"]
    assert "has failed 10 in 20" in found[0].sentence
    assert "previously 0 in 30" in found[0].sentence


def test_uncertain_change_point_has_several_suspects() -> None:
    """If the position of a change is uncertain, all builds in its range are suspects."""
    verdicts = "p" * 40 + "pfpfffpfffpffffpfffff"
    results = make_nightly_results([1.0] * len(verdicts), verdicts=verdicts)
    (found,) = find_lasting_changes(runs_oldest_first(results), compare=COMPARE_URL).shifts
    assert len(found.builds) > 1
    assert "one of" in describe_suspects(found)
    assert found.compare.startswith("https://forge/c/")


def test_gradual_slowdown_blames_no_single_build(golden) -> None:
    """Many small steps in one direction are reported as one gradual change."""
    found = find_lasting_changes(
        runs_oldest_first(make_nightly_results([1.0, 1.02] * 25 + [1.04**night for night in range(40)]))
    ).shifts
    assert len(found) == 1
    assert found[0].sentence == golden
    assert describe_suspects(found[0]) == golden


def test_tiny_change_is_not_reported() -> None:
    """A change of one per cent is omitted, however significant it is."""
    assert find_lasting_changes(runs_oldest_first(make_nightly_results([1.0] * 30 + [1.26] * 30))).shifts
    results = make_nightly_results([100.0] * 30 + [101.0] * 30)
    assert not find_lasting_changes(runs_oldest_first(results)).shifts


def test_invalidated_runs_cause_no_change() -> None:
    """Invalidated runs are drawn, but their times and failures do not count."""
    slow = [
        make_result(
            "fail", hours=hours, invocation=f"X{hours}", runs=(make_run("fail", prefix=f"X{hours}", invalidated="broken"),)
        )
        for hours in range(2, 22)
    ]
    results = [*slow, *make_nightly_results([1.0] * 30)]
    assert not find_lasting_changes(runs_oldest_first(results)).shifts
    assert render_scenario_page(results).count(" aside") >= 20


@pytest.mark.parametrize(
    ("template", "last", "first"),
    [
        ("javascript:{last}", "a", "b"),
        ("", "a", "b"),
        (COMPARE_URL, "a b", "c"),
        (COMPARE_URL, "", "c"),
        (COMPARE_URL, "a", "a"),
    ],
)
def test_a_compare_link_needs_two_plain_commits_and_a_web_address(template: str, last: str, first: str) -> None:
    """There is no compare link without an HTTP template and two different, well-formed commits."""
    assert build_compare_url(template, last, first) == ""


def test_run_without_time_is_drawn_as_symbol() -> None:
    """An inconclusive run is drawn as a symbol without an interval, and a failed run has both."""
    times = (
        TimedRun(run="a", at=NOW, lo=None, hi=None, limit=None, verdict="inconclusive", href="run/a.html"),
        TimedRun(run="b", at=NOW, lo=SECOND, hi=None, limit=SECOND, verdict="fail", href=""),
    )
    drawn = str(draw_trend_chart(times, label="x"))
    assert "#sign-inconclusive" in drawn
    assert "#sign-fail" in drawn
    assert "no time was measured" in drawn
    assert "more than 1 s" in drawn
    assert drawn.count("<a ") == 1


def test_trend_chart_handles_zero_one_and_many_runs() -> None:
    """The chart renders for any number of runs and states that number."""
    one = TimedRun(run="r", at=NOW, lo=SECOND, hi=2 * SECOND, limit=None, verdict="pass", href="")
    assert "no time was measured" in str(draw_trend_chart((), label="x"))
    assert "1 runs" in str(draw_trend_chart((one,), label="x"))
    assert "3000 runs" in str(draw_trend_chart((one,) * 3000, label="x"))
    assert summarize_release_times(()) == ()


def test_page_stays_small_with_many_repeats() -> None:
    """All 1,800 runs are analysed but only the newest are drawn. The page says so and stays below 300 kB."""
    shown = render_scenario_page(make_nightly_results([1.0] * 60 + [2.0] * 30, runs=20))
    assert "the newest 200 of 1800 runs" in extract_main_text(shown)
    assert "has taken 2–2.25 s since" in extract_main_text(shown)
    assert len(shown.encode()) < 300_000


def test_releases_are_separated_in_chart_and_table() -> None:
    """The chart marks where the release changes, and each release has a row with its own numbers."""
    shown = render_scenario_page(RESULTS_WITH_STEP)
    assert 'class="release"' in shown
    text = extract_main_text(shown)
    assert text.index("1.1 20 runs") < text.index("1.0 20 runs")
    assert "fails 0 in 20 runs, 95 % confidence interval 0-17 %" in text


@pytest.mark.parametrize(
    ("failures", "runs", "told"),
    [
        (1, 9, "fails 1 in 9 runs, 95 % confidence interval 0.3-48 %"),
        (0, 87, "fails 0 in 87 runs, 95 % confidence interval 0-4.2 %"),
        (9, 9, "fails 9 in 9 runs, 95 % confidence interval 66-100 %"),
        (1, 100_000, "fails 1 in 100000 runs, 95 % confidence interval 3e-05-0.006 %"),
    ],
)
def test_failure_rate_includes_confidence_interval(failures: int, runs: int, told: str) -> None:
    """A failure rate is formatted as a count with its 95 % confidence interval."""
    assert format_failure_rate(failures, runs) == told


def test_only_plain_passes_are_collapsed(golden) -> None:
    """Long streaks of passes collapse into one line, but flaky, failed and invalidated results do not."""
    results = [
        *[make_result("pass", hours=hours, invocation=f"A{hours}") for hours in range(1, 7)],
        make_result("fail", hours=7, invocation="B"),
        make_result("pass", hours=8, invocation="C", flaky=True, runs=(make_run("fail", 1), make_run("pass", 2))),
        make_result("pass", hours=9, invocation="D", runs=(make_run("pass", invalidated="wrong build"),)),
        make_result("pass", hours=10, invocation="E"),
        *[make_result("pass", hours=hours, invocation=f"F{hours}") for hours in range(11, 14)],
    ]
    found = build_result_rows(results, page_path="scenario/x.html")
    assert [(one.folded, len(one.rows)) for one in found] == [
        ("6 passes, 2026-11-25 to 2026-11-25", 6),
        ("", 3),
        ("4 passes, 2026-11-24 to 2026-11-24", 4),
    ]
    assert sum(len(one.rows) for one in found) == len(results)
    assert describe_repeats(results) == golden


def test_failed_run_among_many_is_linked() -> None:
    """A failed run among twenty has a link, whatever its number."""
    runs = tuple(make_run("fail" if number == 17 else "pass", number) for number in range(1, 21))
    (found,) = build_result_rows([make_result("pass", runs=runs, flaky=True)], page_path="scenario/x.html")
    assert [run.number for run in found.rows[0].runs] == [1, 2, 3, 17]
    assert found.rows[0].further == 16


def test_failure_links_to_comparison_with_last_pass() -> None:
    """On a server, a failed run links to its comparison with the previous pass. An export cannot serve that link."""
    results = make_nightly_results([1.0, 1.1, 1.2], verdicts="ppf")
    assert "compare.html?before=run:R1x1&amp;after=run:R2x1" in render_scenario_page(results, served=True)
    assert "before=run:" not in render_scenario_page(results)


OVERRIDES_YAML = """version: 1
overrides:
  - id: slower
    subject: {commit: c0ffee}
    scenario: leader-killed
    objective: converge-one-leader
    accept: {within: 9s}
    reason: on purpose
    ticket: MESH-1
    author: ann
    approver: bo
    created: 2026-11-20
    expires: 2026-12-01
"""


def make_decision_entry(at: int, code: str, seq: int) -> LogEntry:
    body = {"items": [{"scenario": "leader-killed", "code": code, "mode": "blocking", "sentence": f"it is {code}"}]}
    return seal_entry(LogEntry(seq=seq, at=at, kind="decision", body=body, before=GENESIS_HASH))


def test_overrides_and_decisions_appear_on_timeline() -> None:
    """Overrides and changed gate decisions are numbered in the chart and described next to it."""
    log = encode(make_decision_entry(NOW - 48 * HOUR, "failed", 0)) + b"\n"
    files = GateFiles(overrides=lambda: make_overrides(OVERRIDES_YAML), log=lambda: log)
    shown = render_scenario_page(RESULTS_WITH_STEP, gate_files=files)
    text = extract_main_text(shown)
    assert "converge-one-leader accepted up to 9s, until 2026-12-01" in text
    assert "MESH-1: on purpose" in text
    assert "it is failed" in text
    assert 'class="happened"' in shown


def test_only_changed_decisions_are_listed() -> None:
    """Thirty equal decisions give one event, a gate that was always open gives none, and the list is bounded."""
    codes = ["passed"] * 5 + ["failed"] * 30 + ["passed"] * 5
    entries = [make_decision_entry(NOW + number, code, number) for number, code in enumerate(codes)]
    found = collect_scenario_events("leader-killed", deliveries=(), overrides=(), entries=entries)
    assert [(one.number, one.title) for one in found] == [(2, "passed"), (1, "failed")]
    assert collect_scenario_events("another", deliveries=(), overrides=(), entries=entries) == ()
    flapping = [make_decision_entry(NOW + number, "passed" if number % 2 else "failed", number) for number in range(200)]
    assert len(collect_scenario_events("leader-killed", deliveries=(), overrides=(), entries=flapping)) == MAX_EVENTS


def test_malformed_decision_items_are_ignored() -> None:
    """Malformed items in a decision's body produce no event."""
    for items in (None, "text", [1, None, "x"], {"scenario": "leader-killed"}):
        entry = LogEntry(seq=0, at=NOW, kind="decision", body=json.loads(json.dumps({"items": items})), before=GENESIS_HASH)
        assert collect_scenario_events("leader-killed", deliveries=(), overrides=(), entries=[entry]) == ()


def test_nearby_events_share_one_marker() -> None:
    """Markers that would overlap merge into one with a plus sign, whose text lists all their events."""
    times = collect_timed_runs(
        [RunWithResult(one, one.runs[0]) for one in RESULTS_WITH_STEP[::-1]],
        "converge-one-leader",
        href={},
        builds={},
        releases={},
    )
    drawn = str(
        draw_trend_chart(times, label="x", events=[EventMark(at=NOW, number=number, words=f"w{number}") for number in (1, 2)])
    )
    assert drawn.count('class="happened"') == 1
    assert "w1; w2" in drawn
    assert ">1+<" in drawn


def test_gate_power_is_reported_with_required_runs(golden) -> None:
    """One run cannot show a doubling against a release's earlier runs, and the page says how many runs could."""
    found = estimate_gate_power(
        make_nightly_results([1.0, 1.1, 1.2, 1.3] * 10), "converge-one-leader", policy=make_policy(WITH_REGRESSION), now=NOW
    )
    assert found.sentence == golden
    doubling = found.regressions[1]
    assert re.search(
        r"with 1 run, the gate cannot detect a 100 % slowdown; with 3 runs, it would detect it in 8[\d.]+ %", doubling.sentence
    )
    assert doubling.today == 0


def test_page_explains_why_gate_compares_nothing(golden) -> None:
    """Without a policy, a regression check or enough earlier runs, the page claims no detection power and explains why."""
    results = make_nightly_results([1.0] * 3)
    assert estimate_gate_power(results, "converge-one-leader", policy=None, now=NOW).sentence == golden
    assert estimate_gate_power(results, "converge-one-leader", policy=make_policy(), now=NOW).sentence == golden
    few = estimate_gate_power(results, "converge-one-leader", policy=make_policy(WITH_REGRESSION), now=NOW)
    assert few.sentence == golden
    assert not few.regressions


def test_statistics_state_how_many_results_they_cover() -> None:
    """If not all results fit, the page states that its rates and releases cover only the newest ones."""
    assert "results on main, this scenario fails 0 in 30 runs, 95 % confidence interval 0-12 %." in extract_main_text(
        render_scenario_page(make_nightly_results([1.0] * 30))
    )
    many = extract_main_text(render_scenario_page(make_nightly_results([1.0] * 120)))
    assert "In the latest 90 results on main, this scenario fails 0 in 90" in many
    assert "by release, on main, for the latest 90 results" in many
    assert "1 run, " in extract_main_text(render_scenario_page(make_nightly_results([1.0, 1.0])))


def test_commit_range_stays_on_one_branch() -> None:
    """A change on main is compared with the previous run on main, not with a release branch's run in between."""
    held = make_nightly_results([1.0, 1.1, 1.2] * 10 + [2.2, 2.3] * 5)
    elsewhere = {"version": "0.9", "commit": "01daaaa", "branch": "release/0.9"}
    between = make_result("pass", hours=24 * 10 + 12, invocation="O", subject=elsewhere, runs=(make_run("pass", prefix="O"),))
    (found,) = find_lasting_changes(runs_oldest_first([*held[:10], between, *held[10:]]), compare=COMPARE_URL).shifts
    assert found.compare == "https://forge/c/c029aaaa...c030aaaa"
    assert found.sentence.endswith(", on main")
    assert "01daaaa" not in found.where
    assert all("01daaaa" not in build for build in found.builds)


def test_newly_tested_branch_is_not_a_change(golden) -> None:
    """Adding a release branch that was always four times slower is not a change on either branch."""
    held = make_nightly_results([1.0, 1.1, 1.2] * 20)
    old = {"version": "0.9", "commit": "01daaaa", "branch": "release/0.9"}
    slow = [
        make_result(
            "pass",
            hours=24 * night + 12,
            invocation=f"O{night}",
            subject=old,
            runs=(make_run("pass", prefix=f"O{night}", time=(4 * SECOND, 4 * SECOND + 200_000_000)),),
        )
        for night in range(20)
    ]
    both = sorted([*held, *slow], key=lambda one: -one.at)
    assert find_lasting_changes(runs_oldest_first(both)).shifts == ()
    assert find_lasting_changes(runs_oldest_first(both)).quiet == golden


def test_scenario_and_readiness_pages_name_same_suspects() -> None:
    """With lucky passes between failures, both pages show the detected change first and the current streak after it."""
    results = make_nightly_results([1.0] * 40, verdicts="p" * 25 + "ffpffpfffpfpfpf")
    scenario_html = render_scenario_page(results)
    made_of = DataSources(
        reader=make_history(*results),
        settings=DashboardSettings(project="mesh", compare=COMPARE_URL),
        clock=ManualClock(wall_ns=NOW),
    )
    first = Site(made_of).page(urls.READINESS) or ""
    for text in (extract_main_text(scenario_html), extract_main_text(first)):
        assert "Change: has failed" in text
        assert re.search(r"last good\s+c038aaa", text)
    assert re.search(r"suspect: [^;]*c025", extract_main_text(scenario_html))


def test_last_pass_is_named_when_no_change_is_detected() -> None:
    """With too few runs to detect a change, the page falls back to naming the last good build."""
    results = make_nightly_results([1.0] * 4, verdicts="pppf")
    assert "last good c002aaa" in extract_main_text(render_scenario_page(results))


def with_injection_window(results: Sequence[PastScenario], window: int = 10 * SECOND) -> list[PastScenario]:
    """Return the same results, with their injection offsets spread over a window."""
    return [
        structs.replace(
            one,
            runs=tuple(
                structs.replace(run, moment=(one.at // HOUR * 7 + run.number) % 97 * window // 97, spread=window)
                for run in one.runs
            ),
        )
        for one in results
    ]


def test_new_injection_window_does_not_blame_a_build(golden) -> None:
    """A slowdown that starts with the injection window is not blamed on a build. Later changes are detected as usual."""
    held = make_nightly_results([1.0, 1.1, 1.2] * 10 + [2.5, 6.0, 2.4] * 5, verdicts="p" * 30 + "pfp" * 5)
    assert find_lasting_changes(runs_oldest_first(held)).shifts
    found = find_lasting_changes(runs_oldest_first([*with_injection_window(held[:15]), *held[15:]]))
    assert found.shifts == ()
    assert found.quiet == golden
    later = make_nightly_results([1.0, 1.1, 1.2] * 10 + [2.5, 3.0, 2.4] * 5)
    assert find_lasting_changes(runs_oldest_first([*with_injection_window(later[:30]), *later[30:]])).shifts


def with_faults(results: Sequence[PastScenario]) -> list[PastScenario]:
    runs = {one.invocation: tuple(structs.replace(run, faults=("kill",)) for run in one.runs) for one in results}
    return [structs.replace(one, runs=runs[one.invocation]) for one in results]


def test_page_reports_what_few_injections_can_miss() -> None:
    """Next to "no lasting change", the page notes what too few injections can miss, unless the scenario has no fault."""
    held = make_nightly_results([1.0, 1.1, 1.2] * 10)
    text = extract_main_text(render_scenario_page(with_faults(held)))
    assert "no lasting change in recovery time or failure rate in 30 runs. All these runs injected right after" in text
    text = extract_main_text(render_scenario_page(with_injection_window(with_faults(held))))
    assert (
        "With 1 injection per nightly run, a failure that occurs at one in four offsets is caught in only 25 % of "
        "nightly runs. With" in text
    )
    assert "With 11 injections, it would be caught in 95 %" in text
    often = make_nightly_results([1.0, 1.1, 1.2] * 10, runs=11)
    for enough in (held, with_injection_window(with_faults(often))):
        assert find_lasting_changes(runs_oldest_first(enough)).unseen == ""


def test_times_are_plotted_by_injection_offset() -> None:
    """The chart reveals a lease, but claims no dependence, because changes between nightly runs can look the same."""
    spread = with_injection_window(make_nightly_results([1.0] * 24))
    leased = [structs.replace(one, runs=tuple(_with_lease_recovery_time(run) for run in one.runs)) for one in spread]
    text = extract_main_text(render_scenario_page(leased))
    assert "Recovery time by injection offset" in text
    assert "Injected at 24 offsets over 10 s: recovery took 3." in text
    assert "the recovery time depends on the offset" not in text
    assert "Recovery time by injection offset" not in extract_main_text(render_scenario_page(make_nightly_results([1.0] * 24)))


def _with_lease_recovery_time(run: PastRun) -> PastRun:
    """Return the run with recovery times equal to the remainder of an eight-second lease."""
    took = 8 * SECOND - (run.moment or 0) % (5 * SECOND)
    return structs.replace(run, objectives=tuple(structs.replace(one, lo=took, hi=took) for one in run.objectives))


def test_page_counts_distinct_injection_offsets() -> None:
    """The page counts the injection offsets only if the runs used an injection window."""
    held = make_nightly_results([1.0, 1.1, 1.2] * 8)
    assert "24 nightly runs injected at 24 offsets over 10 s." in extract_main_text(
        render_scenario_page(with_injection_window(held))
    )
    assert "offsets over" not in extract_main_text(render_scenario_page(held))
