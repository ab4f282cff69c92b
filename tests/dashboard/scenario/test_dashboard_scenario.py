"""Tests for the scenario page: reported changes, suspects, related events, and what it must never hide."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from typing import Any

import pytest
from gate_worlds import HOUR, NOW, SECOND, history, one_run, overrides, policy, result
from msgspec import structs

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.change_detection.lasting_changes import (
    RunWithResult,
    describe_suspects,
    find_lasting_changes,
    runs_oldest_first,
)
from meshkit_chaos.dashboard.change_detection.suspect_builds import explain_failure
from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.dashboard.page_router import Site
from meshkit_chaos.dashboard.scenario.gate_statistical_power import estimate_gate_power
from meshkit_chaos.dashboard.scenario.release_times import summarize_release_times
from meshkit_chaos.dashboard.scenario.result_rows import build_result_rows, describe_repeats
from meshkit_chaos.dashboard.scenario.scenario_events import MAX_EVENTS, collect_scenario_events
from meshkit_chaos.dashboard.scenario.trend_chart import EventMark, TimedRun, collect_timed_runs, draw_trend_chart
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.display_formats import build_compare_url, format_failure_rate
from meshkit_chaos.gate.audit_log import GENESIS_HASH, LogEntry, seal_entry
from meshkit_chaos.history.data_model import PastRun, PastScenario
from meshkit_chaos.json_codec import encode
from meshkit_chaos.judge.verdict import VerdictName

COMPARE = "https://forge/c/{last}...{first}"
WITH_REGRESSION = b"""version: 1
match: commit
requirements: [{id: all, scenarios: [leader-killed], regression: on}]
regression: {false_alarms: 5%, until_baseline: absolute-only,
  baseline: {subject: {branch: main}, releases_by: version, lag: 0s}}
"""


def nights(times: Sequence[float | None], *, verdicts: str = "", runs: int = 1) -> list[PastScenario]:
    """Return one result per night, newest first.

    ``times`` is in seconds, with None for no recovery. ``verdicts`` has one letter per night (p, f or i). Both are oldest
    first.
    """
    words: dict[str, VerdictName] = {"p": "pass", "f": "fail", "i": "inconclusive"}
    made = []
    for night, time in enumerate(times):
        verdict = words[verdicts[night]] if verdicts else "pass"
        interval = (5 * SECOND, None) if time is None else (int(time * SECOND), int(time * SECOND) + SECOND // 4)
        held = tuple(one_run(verdict, number, prefix=f"R{night}x", time=interval) for number in range(1, runs + 1))
        subject = {"version": "1.0" if night < len(times) // 2 else "1.1", "commit": f"c{night:03}aaaa", "branch": "main"}
        made.append(result(verdict, hours=24 * (len(times) - night), invocation=f"I{night:03}", subject=subject, runs=held))
    return made[::-1]


def page(results: Sequence[PastScenario], **changes: Any) -> str:
    settings = DashboardSettings(
        project="mesh", compare=COMPARE, policy=changes.pop("rules", None), served=changes.pop("served", False)
    )
    made_of = DataSources(reader=history(*results), settings=settings, clock=ManualClock(wall_ns=NOW), **changes)
    return Site(made_of).page(paths.scenario_page("leader-killed")) or ""


def text_of(page: str) -> str:
    return re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition("<main")[2].partition("<footer")[0]))


STEP = nights([1.0, 1.1, 1.2] * 10 + [2.2, 2.3] * 5)


def test_the_page_says_what_changed_since_when_and_by_which_build() -> None:
    """A slowdown within the limit is reported with its date, the suspect build and a compare link."""
    shown = page(STEP)
    assert "converge-one-leader has taken 2.2–2.55 s since 2026-11-15, previously 1.1–1.35 s" in text_of(shown)
    assert "suspect: the changes in 1.1 c030aaa" in text_of(shown)
    assert 'href="https://forge/c/c029aaaa...c030aaaa"' in shown


def test_what_never_changed_says_so() -> None:
    """A steady scenario reports no change, and the number of runs that this is based on."""
    assert "no lasting change in recovery time or failure rate in 30 runs" in text_of(page(nights([1.0, 1.1, 1.2] * 10)))


@pytest.mark.parametrize("count", [1, 2, 8])
def test_few_runs_are_said_to_be_too_few(count: int) -> None:
    """With so few runs no change could be detected, so the page must not suggest that the scenario is steady."""
    assert "too few to detect a change" in text_of(page(nights([1.0] * count)))


def test_a_scenario_without_any_time_has_its_page() -> None:
    """Results without runs or times give an explanation instead of a chart or an error."""
    shown = text_of(page([result("not-run", runs=())]))
    assert "No run of this scenario has measured a recovery time" in shown
    assert "no run passed or failed" in shown


def test_failures_are_a_change_of_their_own() -> None:
    """A scenario that started failing without getting slower reports only its old and new failure rates."""
    verdicts = "p" * 30 + "fp" * 10
    results = nights([None if one == "f" else 1.0 for one in verdicts], verdicts=verdicts)
    found = find_lasting_changes(runs_oldest_first(results)).shifts
    assert [one.kind for one in found] == ["failures"]
    assert "has failed 10 in 20" in found[0].sentence
    assert "previously 0 in 30" in found[0].sentence


def test_several_builds_are_suspected_where_the_place_is_open() -> None:
    """If the position of a change is uncertain, all builds in its range are suspects."""
    verdicts = "p" * 40 + "pfpfffpfffpffffpfffff"
    results = nights([1.0] * len(verdicts), verdicts=verdicts)
    (found,) = find_lasting_changes(runs_oldest_first(results), compare=COMPARE).shifts
    assert len(found.builds) > 1
    assert "one of" in describe_suspects(found)
    assert found.compare.startswith("https://forge/c/")


def test_a_creep_is_one_sentence_without_a_culprit(golden) -> None:
    """Many small steps in one direction are reported as one gradual change."""
    found = find_lasting_changes(runs_oldest_first(nights([1.0, 1.02] * 25 + [1.04**night for night in range(40)]))).shifts
    assert len(found) == 1
    assert found[0].sentence == golden
    assert describe_suspects(found[0]) == golden


def test_a_change_that_is_no_news_is_not_told() -> None:
    """A change of one per cent is omitted, however significant it is."""
    assert find_lasting_changes(runs_oldest_first(nights([1.0] * 30 + [1.26] * 30))).shifts
    results = nights([100.0] * 30 + [101.0] * 30)
    assert not find_lasting_changes(runs_oldest_first(results)).shifts


def test_runs_that_people_set_aside_make_no_change() -> None:
    """Invalidated runs are drawn, but their times and failures do not count."""
    slow = [
        result("fail", hours=hours, invocation=f"X{hours}", runs=(one_run("fail", prefix=f"X{hours}", invalidated="broken"),))
        for hours in range(2, 22)
    ]
    results = [*slow, *nights([1.0] * 30)]
    assert not find_lasting_changes(runs_oldest_first(results)).shifts
    assert page(results).count(" aside") >= 20


@pytest.mark.parametrize(
    ("template", "last", "first"),
    [("javascript:{last}", "a", "b"), ("", "a", "b"), (COMPARE, "a b", "c"), (COMPARE, "", "c"), (COMPARE, "a", "a")],
)
def test_a_compare_link_needs_two_plain_commits_and_a_web_address(template: str, last: str, first: str) -> None:
    """There is no compare link without an HTTP template and two different, well-formed commits."""
    assert build_compare_url(template, last, first) == ""


def test_a_run_without_a_time_stands_on_the_drawing_with_its_sign() -> None:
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


def test_drawings_of_nothing_one_and_thousands() -> None:
    """The chart renders for any number of runs and states that number."""
    one = TimedRun(run="r", at=NOW, lo=SECOND, hi=2 * SECOND, limit=None, verdict="pass", href="")
    assert "no time was measured" in str(draw_trend_chart((), label="x"))
    assert "1 runs" in str(draw_trend_chart((one,), label="x"))
    assert "3000 runs" in str(draw_trend_chart((one,) * 3000, label="x"))
    assert summarize_release_times(()) == ()


def test_many_repeats_of_many_nights_stay_a_page() -> None:
    """All 1,800 runs are analysed but only the newest are drawn. The page says so and stays below 300 kB."""
    shown = page(nights([1.0] * 60 + [2.0] * 30, runs=20))
    assert "the newest 200 of 1800 runs" in text_of(shown)
    assert "has taken 2–2.25 s since" in text_of(shown)
    assert len(shown.encode()) < 300_000


def test_releases_are_told_apart_on_the_time_line_and_below_it() -> None:
    """The chart marks where the release changes, and each release has a row with its own numbers."""
    shown = page(STEP)
    assert 'class="release"' in shown
    said = text_of(shown)
    assert said.index("1.1 20 runs") < said.index("1.0 20 runs")
    assert "fails 0 in 20, 95 % confidence interval 0-17 %" in said


@pytest.mark.parametrize(
    ("failures", "runs", "told"),
    [
        (1, 9, "fails 1 in 9, 95 % confidence interval 0.3-48 %"),
        (0, 87, "fails 0 in 87, 95 % confidence interval 0-4.2 %"),
        (9, 9, "fails 9 in 9, 95 % confidence interval 66-100 %"),
        (1, 100_000, "fails 1 in 100000, 95 % confidence interval 3e-05-0.006 %"),
    ],
)
def test_a_rate_is_told_with_its_interval(failures: int, runs: int, told: str) -> None:
    """A failure rate is formatted as a count with its 95 % confidence interval."""
    assert format_failure_rate(failures, runs) == told


def test_a_folded_stretch_hides_nothing_but_plain_passes(golden) -> None:
    """Long streaks of passes collapse into one line, but flaky, failed and invalidated results do not."""
    results = [
        *[result("pass", hours=hours, invocation=f"A{hours}") for hours in range(1, 7)],
        result("fail", hours=7, invocation="B"),
        result("pass", hours=8, invocation="C", flaky=True, runs=(one_run("fail", 1), one_run("pass", 2))),
        result("pass", hours=9, invocation="D", runs=(one_run("pass", invalidated="wrong build"),)),
        result("pass", hours=10, invocation="E"),
        *[result("pass", hours=hours, invocation=f"F{hours}") for hours in range(11, 14)],
    ]
    found = build_result_rows(results, page_path="scenario/x.html")
    assert [(one.folded, len(one.rows)) for one in found] == [
        ("6 passes, 2026-11-25 to 2026-11-25", 6),
        ("", 3),
        ("4 passes, 2026-11-24 to 2026-11-24", 4),
    ]
    assert sum(len(one.rows) for one in found) == len(results)
    assert describe_repeats(results) == golden


def test_of_many_runs_those_that_did_not_pass_are_linked() -> None:
    """A failed run among twenty has a link, whatever its number."""
    runs = tuple(one_run("fail" if number == 17 else "pass", number) for number in range(1, 21))
    (found,) = build_result_rows([result("pass", runs=runs, flaky=True)], page_path="scenario/x.html")
    assert [run.number for run in found.rows[0].runs] == [1, 2, 3, 17]
    assert found.rows[0].further == 16


def test_a_failure_is_a_click_away_from_the_last_pass() -> None:
    """On a server, a failed run links to its comparison with the previous pass. An export cannot serve that link."""
    results = nights([1.0, 1.1, 1.2], verdicts="ppf")
    assert "compare.html?before=run:R1x1&amp;after=run:R2x1" in page(results, served=True)
    assert "before=run:" not in page(results)


OVERRIDE = """version: 1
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


def decision(at: int, code: str, seq: int) -> LogEntry:
    body = {"items": [{"scenario": "leader-killed", "code": code, "mode": "blocking", "sentence": f"it is {code}"}]}
    return seal_entry(LogEntry(seq=seq, at=at, kind="decision", body=body, before=GENESIS_HASH))


def test_overrides_and_decisions_stand_on_the_time_line() -> None:
    """Overrides and changed gate decisions are numbered in the chart and described next to it."""
    log = encode(decision(NOW - 48 * HOUR, "failed", 0)) + b"\n"
    files = GateFiles(overrides=lambda: overrides(OVERRIDE), log=lambda: log)
    shown = page(STEP, gate_files=files)
    said = text_of(shown)
    assert "converge-one-leader accepted up to 9s, until 2026-12-01" in said
    assert "MESH-1: on purpose" in said
    assert "it is failed" in said
    assert 'class="happened"' in shown


def test_only_what_the_gate_said_anew_is_told() -> None:
    """Thirty equal decisions give one event, a gate that was always open gives none, and the list is bounded."""
    codes = ["passed"] * 5 + ["failed"] * 30 + ["passed"] * 5
    entries = [decision(NOW + number, code, number) for number, code in enumerate(codes)]
    found = collect_scenario_events("leader-killed", deliveries=(), overrides=(), entries=entries)
    assert [(one.number, one.title) for one in found] == [(2, "passed"), (1, "failed")]
    assert collect_scenario_events("another", deliveries=(), overrides=(), entries=entries) == ()
    flapping = [decision(NOW + number, "passed" if number % 2 else "failed", number) for number in range(200)]
    assert len(collect_scenario_events("leader-killed", deliveries=(), overrides=(), entries=flapping)) == MAX_EVENTS


def test_a_log_of_nonsense_tells_nothing() -> None:
    """Malformed items in a decision's body produce no event."""
    for items in (None, "text", [1, None, "x"], {"scenario": "leader-killed"}):
        entry = LogEntry(seq=0, at=NOW, kind="decision", body=json.loads(json.dumps({"items": items})), before=GENESIS_HASH)
        assert collect_scenario_events("leader-killed", deliveries=(), overrides=(), entries=[entry]) == ()


def test_near_happenings_are_one_number_that_tells_all() -> None:
    """Markers that would overlap merge into one with a plus sign, whose text lists all their events."""
    times = collect_timed_runs(
        [RunWithResult(one, one.runs[0]) for one in STEP[::-1]], "converge-one-leader", href={}, builds={}, releases={}
    )
    drawn = str(
        draw_trend_chart(times, label="x", events=[EventMark(at=NOW, number=number, words=f"w{number}") for number in (1, 2)])
    )
    assert drawn.count('class="happened"') == 1
    assert "w1; w2" in drawn
    assert ">1+<" in drawn


def test_what_the_gate_can_see_is_said_with_its_own_numbers(golden) -> None:
    """One run cannot show a doubling against a release's earlier runs, and the page says how many runs could."""
    found = estimate_gate_power(
        nights([1.0, 1.1, 1.2, 1.3] * 10), "converge-one-leader", policy=policy(WITH_REGRESSION), now=NOW
    )
    assert found.sentence == golden
    doubling = found.regressions[1]
    assert re.search(
        r"with 1 run, the gate cannot detect a 100 % slowdown; with 3 runs, it would detect it in 8[\d.]+ %", doubling.sentence
    )
    assert doubling.today == 0


def test_where_nothing_is_compared_the_page_says_why(golden) -> None:
    """Without a policy, a regression check or enough earlier runs, the page claims no detection power and explains why."""
    results = nights([1.0] * 3)
    assert estimate_gate_power(results, "converge-one-leader", policy=None, now=NOW).sentence == golden
    assert estimate_gate_power(results, "converge-one-leader", policy=policy(), now=NOW).sentence == golden
    few = estimate_gate_power(results, "converge-one-leader", policy=policy(WITH_REGRESSION), now=NOW)
    assert few.sentence == golden
    assert not few.regressions


def test_numbers_say_of_how_many_results_they_are() -> None:
    """If not all results fit, the page states that its rates and releases cover only the newest ones."""
    assert "This scenario fails 0 in 30, 95 % confidence interval 0-12 %." in text_of(page(nights([1.0] * 30)))
    many = text_of(page(nights([1.0] * 120)))
    assert "In the latest 90 results, this scenario fails 0 in 90" in many
    assert "by release, for the latest 90 results" in many
    assert "1 run, " in text_of(page(nights([1.0, 1.0])))


def test_what_lies_between_is_of_one_branch() -> None:
    """A change on main is compared with the previous run on main, not with a release branch's run in between."""
    held = nights([1.0, 1.1, 1.2] * 10 + [2.2, 2.3] * 5)
    elsewhere = {"version": "0.9", "commit": "01daaaa", "branch": "release/0.9"}
    between = result("pass", hours=24 * 10 + 12, invocation="O", subject=elsewhere, runs=(one_run("pass", prefix="O"),))
    (found,) = find_lasting_changes(runs_oldest_first([*held[:10], between, *held[10:]]), compare=COMPARE).shifts
    assert found.compare == "https://forge/c/c029aaaa...c030aaaa"
    assert found.sentence.endswith(", on main")
    assert "01daaaa" not in found.where
    assert all("01daaaa" not in build for build in found.builds)


def test_a_branch_that_begins_to_be_tested_is_no_change(golden) -> None:
    """Adding a release branch that was always four times slower is not a change on either branch."""
    held = nights([1.0, 1.1, 1.2] * 20)
    old = {"version": "0.9", "commit": "01daaaa", "branch": "release/0.9"}
    slow = [
        result(
            "pass",
            hours=24 * night + 12,
            invocation=f"O{night}",
            subject=old,
            runs=(one_run("pass", prefix=f"O{night}", time=(4 * SECOND, 4 * SECOND + 200_000_000)),),
        )
        for night in range(20)
    ]
    both = sorted([*held, *slow], key=lambda one: -one.at)
    assert find_lasting_changes(runs_oldest_first(both)).shifts == ()
    assert find_lasting_changes(runs_oldest_first(both)).quiet == golden


def test_two_pages_blame_the_same_builds_for_one_failure() -> None:
    """With lucky passes between failures, both pages show the detected change first and the current streak after it."""
    results = nights([1.0] * 40, verdicts="p" * 25 + "ffpffpfffpfpfpf")
    told = page(results)
    made_of = DataSources(
        reader=history(*results), settings=DashboardSettings(project="mesh", compare=COMPARE), clock=ManualClock(wall_ns=NOW)
    )
    first = Site(made_of).page(paths.READINESS) or ""
    whom = explain_failure(results, branch="main", compare=COMPARE)
    assert whom is not None
    assert "c025" in whom.suspicion
    for text in (text_of(told), text_of(first)):
        assert text.index(whom.suspicion) < text.index("c038aaa") < text.index("may be due to chance")
    assert whom.compare.replace("&", "&amp;") in told
    assert whom.compare.replace("&", "&amp;") in first


def test_without_a_change_the_last_pass_and_the_first_failure_are_named() -> None:
    """With too few runs to detect a change, the page falls back to naming the last good build."""
    results = nights([1.0] * 4, verdicts="pppf")
    assert explain_failure(results, branch="main") is None
    assert "last good 1.1 c002aaa" in text_of(page(results))


def spread_out(results: Sequence[PastScenario], window: int = 10 * SECOND) -> list[PastScenario]:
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


def test_the_first_nights_that_strike_at_other_moments_are_not_blamed(golden) -> None:
    """A slowdown that starts with the injection window is not blamed on a build. Later changes are detected as usual."""
    held = nights([1.0, 1.1, 1.2] * 10 + [2.5, 6.0, 2.4] * 5, verdicts="p" * 30 + "pfp" * 5)
    assert find_lasting_changes(runs_oldest_first(held)).shifts
    found = find_lasting_changes(runs_oldest_first([*spread_out(held[:15]), *held[15:]]))
    assert found.shifts == ()
    assert found.quiet == golden
    later = nights([1.0, 1.1, 1.2] * 10 + [2.5, 3.0, 2.4] * 5)
    assert find_lasting_changes(runs_oldest_first([*spread_out(later[:30]), *later[30:]])).shifts


def with_faults(results: Sequence[PastScenario]) -> list[PastScenario]:
    runs = {one.invocation: tuple(structs.replace(run, faults=("kill",)) for run in one.runs) for one in results}
    return [structs.replace(one, runs=runs[one.invocation]) for one in results]


def test_the_page_says_what_nights_with_few_strikes_cannot_see() -> None:
    """Next to "no lasting change", the page notes what too few injections can miss, unless the scenario has no fault."""
    held = nights([1.0, 1.1, 1.2] * 10)
    said = text_of(page(with_faults(held)))
    assert "no lasting change in recovery time or failure rate in 30 runs. All these runs injected right after" in said
    said = text_of(page(spread_out(with_faults(held))))
    assert (
        "With 1 injection per nightly run, a failure that occurs at one in four offsets is caught in only 25 % of "
        "nightly runs. With" in said
    )
    assert "With 11 injections, it would be caught in 95 %" in said
    often = nights([1.0, 1.1, 1.2] * 10, runs=11)
    for enough in (held, spread_out(with_faults(often))):
        assert find_lasting_changes(runs_oldest_first(enough)).unseen == ""


def test_times_are_drawn_by_the_moment_of_the_strike() -> None:
    """The chart reveals a lease, but claims no dependence, because changes between nightly runs can look the same."""
    spread = spread_out(nights([1.0] * 24))
    leased = [structs.replace(one, runs=tuple(_as_leased(run) for run in one.runs)) for one in spread]
    said = text_of(page(leased))
    assert "Recovery time by injection offset" in said
    assert "Injected at 24 offsets over 10 s: recovery took 3." in said
    assert "the recovery time depends on the offset" not in said
    assert "Recovery time by injection offset" not in text_of(page(nights([1.0] * 24)))


def _as_leased(run: PastRun) -> PastRun:
    """Return the run with recovery times equal to the remainder of an eight-second lease."""
    took = 8 * SECOND - (run.moment or 0) % (5 * SECOND)
    return structs.replace(run, objectives=tuple(structs.replace(one, lo=took, hi=took) for one in run.objectives))


def test_the_page_adds_up_at_how_many_moments_nights_struck() -> None:
    """The page counts the injection offsets only if the runs used an injection window."""
    held = nights([1.0, 1.1, 1.2] * 8)
    assert "24 nightly runs injected at 24 offsets over 10 s." in text_of(page(spread_out(held)))
    assert "moments over" not in text_of(page(held))
