"""Tests Prometheus targets that share a member's name, either in sequence or at the same time."""

from meshkit_chaos.environments.sampling.servers.interface import RawSeries
from meshkit_chaos.environments.sampling.servers.rounds import ClockMap, RoundAssembler, ScrapeSchedule
from meshkit_chaos.slo.promql import evaluate, make_labels, parse, to_single_number
from meshkit_chaos.verdict.journal.sample_store import Recorder

SECOND = 10**9


def make_raw_series(name: str, value: float, seconds: range, **labels: str) -> RawSeries:
    times = tuple(second * SECOND for second in seconds)
    return RawSeries(make_labels(name, {"job": "mesh", "pod": "a", **labels}), times, (value,) * len(times))


def record_series(*series: RawSeries) -> Recorder:
    assembler, recorder = (
        RoundAssembler(ScrapeSchedule(every=SECOND, lag=0, member_label="pod", members={"a": "a"}), begin=0),
        Recorder(),
    )
    assembler.take(series)
    for round_, samples in assembler.emit_due_rounds(12 * SECOND, ClockMap(offset=0, error=0)):
        recorder.add_timed(round_, samples)
    return recorder


def test_the_series_of_a_replaced_target_end() -> None:
    """After a pod got a new address, the last values from its old address are no longer counted."""
    old = [make_raw_series(name, 1.0, range(1, 5), instance="10.0.0.1:80") for name in ("up", "leads")]
    new = [
        make_raw_series("up", 1.0, range(5, 12), instance="10.0.0.2:80"),
        make_raw_series("leads", 0.0, range(5, 12), instance="10.0.0.2:80"),
    ]
    recorder = record_series(*old, *new)
    assert [to_single_number(evaluate(parse("sum(leads)"), recorder, at * SECOND)) for at in (4, 6, 11)] == [1, 0, 0]


def test_unselected_target_with_same_name_does_not_fail_the_member() -> None:
    """A pod with the same name and job that is down in another namespace does not affect the member."""
    ours = [make_raw_series(name, 1.0, range(1, 12), namespace="staging") for name in ("up", "leads")]
    rounds = record_series(*ours, make_raw_series("up", 0.0, range(1, 12), namespace="production")).rounds_of("scrape")
    assert rounds
    assert not any(one.failed for one in rounds)
