"""Tests for the charts: axes, downsampling, and robustness against any data."""

import math
import re
from itertools import pairwise
from xml.etree import ElementTree as ET

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.report.charts.axes import TimeAxis, fit_value_axis, nice_step, nice_ticks
from meshkit_chaos.report.charts.indicator import (
    MAX_COLUMNS,
    PlotMark,
    describe_plot,
    downsample,
    draw_indicator,
    find_state_periods,
    simplify_periods,
    split_step_segments,
)
from meshkit_chaos.report.charts.timeline import draw_interval_bar, draw_timeline
from meshkit_chaos.report.data import Plot
from meshkit_chaos.slo import Band
from meshkit_chaos.verdict.journal.record import fault_windows, phase_spans
from tests.support.report import report_builder as build
from tests.support.thoroughness import examples

AXIS = TimeAxis(start=0, end=10 * 10**9, zero=2 * 10**9)
values = st.none() | st.floats(allow_nan=True, allow_infinity=True)
bands = st.sampled_from([Band.parse(text) for text in ("== 1", "!= 0", "<= 0.5", "> 3", "between 1 and 2", ">= 1e30", "< -4")])


def make_plot(shown: list[float | None], band: Band, *, every: int = 10**8, start: int = 0) -> Plot:
    points = tuple(
        build.Point(
            tick=start + index * every,
            start=start + index * every,
            end=start + index * every + 10**6,
            value=value,
            state=band.assess(value),
        )
        for index, value in enumerate(shown)
    )
    return Plot(indicator="i", query="q", band=band, points=points)


@settings(deadline=None, max_examples=examples(200))
@given(
    st.lists(values, max_size=40),
    bands,
    st.lists(st.tuples(st.integers(-(10**10), 10**11), st.integers(0, 10**11), st.none() | st.integers(0, 10**11)), max_size=2),
)
def test_any_data_gives_finite_coordinates(
    shown: list[float | None], band: Band, spans: list[tuple[int, int, int | None]]
) -> None:
    """Empty data, equal values, NaN, infinities and times outside the axis all give finite coordinates."""
    marks = [
        PlotMark(
            name="m",
            verdict="fail",
            acted=(start, start + lo),
            lo=start + lo,
            hi=None if hi is None else start + lo + hi,
            limit_ns=lo,
            text="t",
            limit="l",
        )
        for start, lo, hi in spans
    ]
    drawing = draw_indicator(make_plot(shown, band), axis=AXIS, marks=marks, windows=[(0, 10**12)])
    root = ET.fromstring(str(drawing))
    for element in root.iter():
        for name, value in element.attrib.items():
            if name in {"x", "y", "x1", "x2", "y1", "y2", "width", "height"}:
                number = float(value.removesuffix("%"))
                assert math.isfinite(number)
                assert not (name in {"width", "height"} and number < 0)
            assert name != "d" or not re.search("nan|inf", value)


def test_chart_has_a_text_description(golden) -> None:
    """The description lists the bad and unknown periods with their times."""
    plot = make_plot([1, 1, 0, 0, None, 1], Band.parse("== 1"), every=10**9)
    assert describe_plot(plot, axis=AXIS) == golden
    assert "no data" in describe_plot(make_plot([], Band.parse("== 1")), axis=AXIS)


def test_empty_chart_says_no_data() -> None:
    """An empty plot is labelled as having no data, and is not drawn as good."""
    assert "no data in this period" in str(draw_indicator(make_plot([], Band.parse("== 1")), axis=AXIS))
    assert "ribbon good" not in str(draw_indicator(make_plot([], Band.parse("== 1")), axis=AXIS))


def test_very_many_points_stay_a_small_drawing() -> None:
    """A very long series is reduced to at most four points per column, and its extremes survive."""
    band = Band.parse("<= 50")
    shown: list[float | None] = [float(index % 7) for index in range(100_000)]
    shown[54_321] = 99.0
    plot = make_plot(shown, band, every=10**5)
    kept = downsample(plot.points, AXIS)
    assert len(kept) <= 4 * (MAX_COLUMNS + 1)
    assert max(point.value or 0 for point in kept) == 99.0
    drawing = str(draw_indicator(plot, axis=AXIS))
    assert len(drawing) < 120_000
    assert "ribbon bad" in drawing


@given(st.lists(st.floats(-10, 10), min_size=1, max_size=300), st.integers(10**4, 10**8))
def test_downsampling_keeps_extremes_of_every_column(shown: list[float], every: int) -> None:
    """In each column the first, lowest, highest and last value stay, so the step line covers the same pixels."""
    plot = make_plot(list(shown), Band.parse("== 1"), every=every)
    kept = downsample(plot.points, AXIS)

    def columns(points: tuple[build.Point, ...]) -> dict[int, tuple[float, float, float, float]]:
        found: dict[int, list[float]] = {}
        for point in points:
            if AXIS.contains(point.tick):
                found.setdefault(int(AXIS.at(point.tick) * MAX_COLUMNS / 100), []).append(point.value or 0.0)
        return {column: (several[0], min(several), max(several), several[-1]) for column, several in found.items()}

    assert columns(kept) == columns(plot.points)  # type: ignore[arg-type]  # the builder's points pass through unchanged


@given(st.lists(st.sampled_from([1.0, 0.0, None]), max_size=60))
def test_state_periods_have_no_gap_or_overlap(shown: list[float | None]) -> None:
    """The periods run from the first point to the end of the last, and neighbours have different states."""
    plot = make_plot(list(shown), Band.parse("== 1"))
    found = find_state_periods(plot.points)
    assert all(one.end == other.start and one.state != other.state for one, other in pairwise(found))
    if plot.points:
        assert (found[0].start, found[-1].end) == (plot.points[0].tick, plot.points[-1].end)


def test_short_bad_period_is_never_hidden() -> None:
    """One bad point among very many good ones is still drawn, and merged short periods take the worst state."""
    plot = make_plot([*[1.0] * 50_000, 0.0, *[1.0] * 50_000], Band.parse("== 1"), every=10**5)
    assert [one.state for one in simplify_periods(find_state_periods(plot.points), AXIS)] == ["good", "bad", "good"]
    flickering = make_plot([1.0, 0.0] * 50_000, Band.parse("== 1"), every=10**5)
    several = simplify_periods(find_state_periods(flickering.points), AXIS)
    assert len(several) <= 2 * MAX_COLUMNS + 2
    assert {one.state for one in several} == {"bad"}


def test_a_line_goes_on_to_the_edge_of_a_close_up() -> None:
    """A value holds until the next point, even if that point is beyond the axis."""
    plot = make_plot([1.0] * 100, Band.parse("== 1"), every=10**9)
    drawing = str(draw_indicator(plot, axis=TimeAxis(start=5 * 10**8, end=25 * 10**8, zero=0)))
    assert re.search(r'd="M0 [\d.]+H\d+V[\d.]+H\d+V[\d.]+H10000', drawing)


def test_a_gap_breaks_the_line() -> None:
    """A missing value splits the line into two segments."""
    assert len(split_step_segments(make_plot([1, 1, None, 1], Band.parse("== 1")).points)) == 2


@given(st.floats(1e-9, 1e12), st.integers(1, 12))
def test_steps_are_round_and_few(span: float, wanted: int) -> None:
    """A step is 1, 2 or 5 times a power of ten, and gives no more parts than wanted."""
    step = nice_step(span, max_parts=wanted)
    mantissa = step / 10 ** math.floor(math.log10(step) + 1e-9)
    assert any(mantissa == pytest.approx(factor) for factor in (1, 2, 5))
    assert span / step <= wanted * (1 + 1e-6)
    assert len(nice_ticks(0, span, max_parts=wanted)) <= wanted + 1


@given(st.lists(st.floats(allow_nan=True, allow_infinity=True), max_size=8).map(tuple))
def test_every_value_has_its_place_within_the_axis(shown: tuple[float, ...]) -> None:
    """All finite values, however large, are placed between the top and the bottom in order."""
    axis = fit_value_axis(shown, top=10, bottom=100)
    places = [axis.at(value) for value in sorted(value for value in shown if math.isfinite(value))]
    assert all(10 <= place <= 100 for place in places)
    assert places == sorted(places, reverse=True)


def test_unreverted_fault_is_drawn_to_the_end() -> None:
    """A fault window without a revert is labelled as never reverted."""
    record = build.passing_run().record
    cut = build.make_record([(t, e) for t, e in build.make_run_events(build.plan(), run="01X000000000") if t < 14])
    axis = TimeAxis(start=build.instant_at(3), end=build.instant_at(14), zero=build.instant_at(8.21))
    assert "never reverted" in str(draw_timeline(phase_spans(cut), windows=fault_windows(cut), axis=axis, roles_by_node={}))
    assert "never reverted" not in str(
        draw_timeline(phase_spans(record), windows=fault_windows(record), axis=axis, roles_by_node={})
    )


def test_interval_bar_has_an_accessible_label() -> None:
    """The bar's label gives the interval, the limit and the verdict for screen readers."""
    bar = str(
        draw_interval_bar(
            [
                (build.make_measurement(1.33, 1.6, limit=5, start=8), "pass"),
                (build.make_measurement(6, None, limit=5, start=8), "fail"),
            ]
        )
    )
    assert 'aria-label="1.33–1.6 s against a limit of 5 s: pass; &gt; 6 s against a limit of 5 s: fail"' in bar
