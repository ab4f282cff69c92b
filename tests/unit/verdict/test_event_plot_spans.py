"""Tests that a counter's increases are plotted at the time when they happened."""

from meshkit_chaos.report.charts.indicator import find_state_periods
from meshkit_chaos.report.data import build_run_report
from meshkit_chaos.verdict.evaluation import judge
from tests.support.verdict.synthetic_run import CONVERGE, ERRORS, ONE_LEADER, T0, S, SyntheticRun, leader_killed


def test_a_span_is_drawn_from_its_begin_to_its_end() -> None:
    """Errors between the rounds at 8.9 s and 9.1 s are plotted there, not after the round that reported them."""
    series = {"is_leader": leader_killed(), "errors_total": lambda member, at: 5.0 * (at >= 9 * S)}
    run = SyntheticRun(indicators=(ONE_LEADER, ERRORS), objectives=(CONVERGE,), series=series)
    report = build_run_report(run.record(), judge(run.record()))
    plot = next(plot for plot in report.plots if plot.indicator == "errors")
    bad = [stretch for stretch in find_state_periods(plot.points) if stretch.state == "bad"]
    assert [(round((one.start - T0) / S, 2), round((one.end - T0) / S, 2)) for one in bad] == [(8.9, 9.1)]
