"""Tests for the progress lines, the verdict table and the live view."""

import io
import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs
from rich.console import Console

from meshkit_chaos.faults.actions import Kill, SelectVersion, Start
from meshkit_chaos.report import events as event_descriptions
from meshkit_chaos.report.console import ProgressFormatter, format_verdict_table
from meshkit_chaos.report.labels import find_key_measurement, find_run_hint
from meshkit_chaos.report.live_progress import Progress, advance_clock, apply_entry
from meshkit_chaos.report.live_view import LiveView
from meshkit_chaos.slo.json_codec import decode, encode
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.model import Finding, InvocationVerdict
from meshkit_chaos.verdict.validity.machine_load import MACHINE_RESOURCES_ID
from tests.support.report import report_builder as build
from tests.support.report.report_strategies import invocations
from tests.support.thoroughness import examples


def format_progress_lines(entries: tuple[ev.Entry, ...]) -> list[str]:
    reader = ProgressFormatter()
    return [line for entry in entries if (line := reader.line(entry)) is not None]


def test_progress_summarises_a_run_in_a_few_lines(golden) -> None:
    """Each significant event gets one line, with the seconds since the start."""
    assert format_progress_lines(build.passing_run().record.entries) == golden


@pytest.mark.parametrize(
    ("event", "expected"),
    [
        (ev.GuardTripped(indicator="errors", detail="bad for 5 s"), "! guard rail errors: bad for 5 s"),
        (ev.AbortDecided(reason="SIGTERM"), "! abort      SIGTERM"),
        (ev.EffectObserved(node="n", member="a", bit=False, detail="still running"), "! no effect  a: still running"),
        (ev.RevertFailed(node="n", reason="no response"), "! revert     n failed: no response"),
        (ev.EnvironmentVerified(clean=False, differences=("a is down",)), "! dirty      a is down"),
        (ev.ProblemNoted(where="x", message="\x1b[2Jboo\nhoo"), "! problem    x: \\x1b[2Jboo hoo"),
        (ev.WatchdogDied(pid=7), "! watchdog   process 7 died"),
    ],
)
def test_bad_news_is_marked(event: ev.AnyEvent, expected: str) -> None:
    """Problems have their own marker, and no control character reaches the terminal."""
    assert ProgressFormatter().line(ev.Entry(seq=0, t=5, event=event)) == f"   0.0s {expected}"


def test_the_start_of_an_upgraded_member_is_not_called_a_revert() -> None:
    """A later revert of the same step is one, such as when the first version is restored."""
    calls = (SelectVersion("a", "new"), Kill("a"))
    upgrade = ev.FaultIntended(node="n", fault="upgrade", members=("a",), calls=calls, undo=(Start("a"),), deadline=9)
    revert = ev.RevertIntended(node="n", members=("a",), calls=(Start("a"),), deadline=9)
    lines = format_progress_lines(tuple(ev.Entry(seq=0, t=5, event=event) for event in (upgrade, revert, revert)))
    assert [line.split()[1:] for line in lines[1:]] == [["start", "a"], ["revert", "start", "a"]]


def test_every_event_kind_has_a_description() -> None:
    """Every event type has a function that describes it."""
    assert set(event_descriptions._DESCRIBERS) == set(ev.AnyEvent.__args__)


def test_metric_of_other_targets_is_not_called_missing_everywhere(golden) -> None:
    """The message says which targets have the metric, and what to write if they belong to the system under test."""
    missing = ev.MetricMissing(source="scrape", metric="synced", near=(), others="a:1 of the job b has it; …")
    assert format_progress_lines((ev.Entry(seq=0, t=5, event=missing),))[0] == golden


def test_table_shows_verdict_interval_and_limit() -> None:
    """The final table of an invocation conveys everything in words and symbols, without colour."""
    report = build.mixed_invocation()
    table = format_verdict_table(
        report.invocation, colour=False, width=110, reports=[("report.html", "out/report.html")], recover=report.recover
    )
    assert "✗ fail          leader-killed-under-load  6.93–7.19 s (limit 5 s)" in table
    assert "– not run       shard-split" in table
    assert "✗ Fail: 1 of 4 scenarios failed" in table
    assert "clean up first: meshkit-chaos recover out" in table
    assert "report.html  out/report.html" in table
    assert "\x1b" not in table


def test_failures_are_shown_with_a_hint(golden) -> None:
    """The hint appears below the reason. If it belongs to another finding, that finding's text is included."""
    report = build.mixed_invocation()
    table = " ".join(format_verdict_table(report.invocation, colour=False, width=110).split())
    assert table == golden
    failing = next(run for run in report.invocation.runs if run.verdict == "fail")
    first, second = (
        Finding(about="objective", id=name, verdict="fail", sentence=f"{name} was late", hint=hint)
        for name, hint in (("writes", ""), ("reads", "look at the cache"))
    )
    assert find_run_hint(structs.replace(failing, findings=(first, second))) == golden
    busy = structs.replace(second, id=MACHINE_RESOURCES_ID, verdict="pass", sentence="the machine was busy", hint="run again")
    unknown = structs.replace(second, verdict="inconclusive", lacks_evidence=True)
    assert find_run_hint(structs.replace(failing, verdict="inconclusive", findings=(unknown, busy))) == golden
    assert find_run_hint(structs.replace(failing, findings=(first, busy))) == ""
    assert find_run_hint(build.passing_run().verdict) == ""


def test_colour_changes_nothing_but_colour() -> None:
    """Without the colour codes, the coloured table is the plain one."""
    report = build.mixed_invocation()
    coloured = format_verdict_table(report.invocation, colour=True, width=80)
    assert "\x1b[31;1m" in coloured
    assert re.sub(r"\x1b\[[0-9;]*m", "", coloured) == format_verdict_table(report.invocation, colour=False, width=80)


@settings(deadline=None, max_examples=examples(80))
@given(invocations(), st.integers(40, 140))
def test_the_table_keeps_to_its_width_and_to_plain_characters(invocation: InvocationVerdict, width: int) -> None:
    """No line is wider than the terminal, and no text contains control characters."""
    table = format_verdict_table(invocation, colour=False, width=width)
    for line in table.split("\n"):
        assert len(line) <= width
        assert not re.search("[\x00-\x1f\x7f\u202e\ud800-\udfff]", line)


@pytest.mark.parametrize("width", range(40, 81, 5))
def test_code_spans_are_not_wrapped(width: int) -> None:
    """A setting or command that users would copy stays on one line at any terminal width."""
    invocation = build.mixed_invocation().invocation
    shown = next(run for run in invocation.runs if run.verdict == "fail")
    sentence = next(found.sentence for found in shown.findings if found.verdict == "fail")
    long_sentence = (
        f"it was late, and had been good after a while; set `flaps: allowed` to measure the first recovery instead; {sentence}"
    )
    changed = decode(encode(invocation).replace(encode(sentence), encode(long_sentence)), InvocationVerdict)
    assert "`flaps: allowed`" in format_verdict_table(changed, colour=False, width=width)


def test_an_empty_invocation_is_not_a_pass() -> None:
    """The table of an invocation that evaluated nothing shows exit code 2."""
    empty = structs.replace(
        build.passing_invocation().invocation, verdict="inconclusive", sentence="nothing was judged", scenarios=(), runs=()
    )
    assert "exit 2" in format_verdict_table(empty, colour=False, width=80)


def test_progress_tracks_active_faults() -> None:
    """A fault is listed from its intent until its revert is done, and the clock never goes backwards."""
    progress, seen = Progress(), []
    for entry in build.passing_run().record.entries:
        progress = apply_entry(progress, entry)
        seen.append((progress.phase, [text for _, text in progress.faults]))
    assert ("hold", ["kill etcd-2 (leader)"]) in seen
    assert ("settle", []) in seen
    assert progress.outcome == "completed"
    assert progress.elapsed == pytest.approx(21.4)
    assert advance_clock(progress, 0).now == progress.now


def test_without_a_terminal_the_live_view_gives_plain_lines() -> None:
    """Without a terminal, the live view prints the same lines as the plain formatter."""
    out: list[str] = []
    with LiveView(echo=out.append) as view:
        for entry in build.passing_run().record.entries:
            view.add_entry("leader-killed", entry)
    assert out == format_progress_lines(build.passing_run().record.entries)


def test_on_a_terminal_the_live_view_draws_phase_fault_and_indicators() -> None:
    """On a terminal, each scenario has a block that is redrawn for each entry."""
    screen = io.StringIO()
    console = Console(file=screen, force_terminal=True, width=100, height=30, color_system=None)
    with LiveView(echo=pytest.fail, console=console) as view:
        for entry in build.passing_run().record.entries:
            view.add_entry("leader-killed", entry)
    drawn = screen.getvalue()
    assert "kill etcd-2 (leader)" in drawn
    assert "✗ leaders bad" in drawn
    assert "completed" in drawn


def test_indicators_are_kept_by_name() -> None:
    """Only the latest state of each indicator is shown."""
    progress = Progress()
    for state in ("bad", "good"):
        changed = ev.IndicatorChanged(indicator="a", state=state, detail="")
        progress = apply_entry(progress, ev.Entry(seq=0, t=0, event=changed))
    assert progress.indicators == (("a", "good"),)


def test_a_failure_shows_no_time_of_a_passed_objective() -> None:
    """An objective can fail without a measurement, for example because data was lost."""
    invocation = build.mixed_invocation().invocation
    passed = next(one for one in invocation.scenarios if one.verdict == "pass")
    runs = [run for run in invocation.runs if run.scenario == passed.scenario]
    assert find_key_measurement(passed, runs) is not None
    assert find_key_measurement(structs.replace(passed, verdict="fail"), runs) is None
