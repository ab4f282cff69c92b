"""Tests for the zoom presets: faults, recoveries and the first injection, always within the axis."""

from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.report.charts.axes import TimeAxis
from meshkit_chaos.report.charts.indicator import PlotMark
from meshkit_chaos.report.charts.run import find_zoom_ranges
from meshkit_chaos.verdict.journal.record import FaultWindow

SECOND = 10**9
AXIS = TimeAxis(start=0, end=100 * SECOND, zero=20 * SECOND)


def make_fault_window(start: float, end: float | None) -> FaultWindow:
    reverted = None if end is None else round(end * SECOND)
    return FaultWindow(
        node="n", fault="kill", members=("a",), undo=(), deadline=0, intended=round(start * SECOND), reverted=reverted
    )  # fmt: skip


def make_recovery_mark(start: float, end: float | None, name: str = "r") -> PlotMark:
    acted = (round(start * SECOND), round(start * SECOND) + 1)
    hi = None if end is None else round(end * SECOND)
    return PlotMark(name=name, verdict="pass", acted=acted, lo=acted[1], hi=hi, limit_ns=SECOND, text="", limit="")


def test_a_fault_and_its_recovery_have_a_button() -> None:
    """The fault and its recovery each get a padded range, and another range covers five seconds around the injection."""
    found = find_zoom_ranges([make_fault_window(20, 30)], [make_recovery_mark(20, 22)], axis=AXIS)
    assert [(part.name, part.start, part.end) for part in found] == [
        ("fault", "-1.500", "11.500"),
        ("convergence", "-0.300", "2.300"),
        ("±5 s", "-5.000", "5.000"),
    ]


def test_several_ranges_have_distinct_names() -> None:
    """Faults are numbered and recoveries are named. A recovery that never happened has no range."""
    marks = [make_recovery_mark(20, 22, "one"), make_recovery_mark(40, 43, "two"), make_recovery_mark(40, None, "never")]
    found = find_zoom_ranges([make_fault_window(20, 30), make_fault_window(40, None)], marks, axis=AXIS)
    assert [part.name for part in found] == ["fault 1", "fault 2", "one", "two", "±5 s"]
    assert found[1].end == "80.000"


def test_run_without_fault_has_no_zoom_ranges() -> None:
    """Without a fault, only the whole run can be shown."""
    assert find_zoom_ranges([], [], axis=AXIS) == ()


@given(st.lists(st.tuples(st.floats(-50, 150), st.floats(0, 100)), max_size=9), st.booleans())
def test_zoom_ranges_stay_within_the_axis(spans: list[tuple[float, float]], marked: bool) -> None:
    """For any faults, each range is ordered and lies within the axis."""
    faults = [make_fault_window(start, start + took) for start, took in spans]
    marks = [make_recovery_mark(start, start + took) for start, took in spans] if marked else []
    for part in find_zoom_ranges(faults, marks, axis=AXIS):
        assert -20 <= float(part.start) <= float(part.end) <= 80
