"""Tests for the chart of recovery time by injection offset: the marks, the limit and the untested offsets."""

import re

from msgspec import structs

from meshkit_chaos.report.charts.injection_offsets import plot_injection_offsets
from meshkit_chaos.verdict.model import Verdict
from meshkit_chaos.verdict.repeats.injection_offsets import summarize_injections
from tests.support.verdict.synthetic_injections import make_injection_verdict


def draw_offset_chart(*runs: Verdict) -> str:
    found = summarize_injections(runs)
    assert found is not None
    return str(plot_injection_offsets(found))


def test_each_injection_is_drawn_at_its_offset() -> None:
    """Passes and failures look different, later offsets are further right, and longer times are higher."""
    drawing = draw_offset_chart(make_injection_verdict(2, took=7), make_injection_verdict(7, took=3))
    marks = re.findall(r'<rect x="([\d.]+)%" width="0.9%" y="([\d.]+)" [^>]*class="mark (\w+) block"', drawing)
    assert [mark[2] for mark in marks] == ["fail", "pass"]
    (left, high, _), (right, low, _) = marks
    assert float(left) < 20 < float(right) < 70
    assert float(high) < float(low)
    assert "untested offsets from 2 s to 7 s" in drawing
    assert "injected at 2 offsets over 10 s" in drawing


def test_a_time_without_an_end_is_open_to_the_top() -> None:
    """If no recovery was observed, the time is unknown and its mark extends to the top."""
    drawing = draw_offset_chart(make_injection_verdict(2, took=7, seen=False), make_injection_verdict(7, took=3))
    assert re.search(r'y="8" height="[\d.]+" class="mark fail block"', drawing)


def test_without_times_there_is_nothing_to_draw(golden) -> None:
    """Objectives of type `stay` have no recovery time, so there is no chart."""
    run = make_injection_verdict(2, took=7)
    found = summarize_injections(
        [structs.replace(run, findings=tuple(structs.replace(one, measured=None) for one in run.findings))]
    )
    assert found is not None
    assert plot_injection_offsets(found) is None
    assert found.sentence == golden
