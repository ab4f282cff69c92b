"""Differential test of indicators against a real Prometheus that holds the same scrapes, with its labels and Unix times."""

import math
import random
import shutil
from collections.abc import Iterator
from functools import cache

import pytest

from meshkit_chaos.slo.promql import Series
from tests.support.slo.promql.prometheus_server import PrometheusServer
from tests.support.verdict.synthetic_queries import WALL_S, query_points, record_of
from tests.support.verdict.synthetic_run import T0, S, Value

pytestmark = pytest.mark.skipif(shutil.which("prometheus") is None, reason="no prometheus on PATH")


@cache
def noise(*key: object) -> float:
    return random.Random(repr(key)).random()


def counter(name: str) -> Value:
    """Return a counter that rises in about one second of three, but not while m1 is down, where the two differ on purpose."""
    seconds = (0, 1, 2, 8, 9, 10, 11, 12, 13)
    return lambda member, at: (
        9.0 * sum(noise(name, member, second) < 0.4 for second in seconds if second * S <= at - S // 2 * (second > 2))
    )


PAGE: dict[str, Value] = {
    "has_leader": lambda member, at: float(noise("leader", member, at // S) < 0.8),
    "queue": lambda member, at: round(100 * noise("queue", member, at)),
    "synced_at": lambda member, at: WALL_S + at // (3 * S) * 3,
    'peer_alive{exported_member="a"}': lambda member, at: float(noise("a", at // S) < 0.7),
    'peer_alive{exported_member="b"}': lambda member, at: float(noise("b", member, at // S) < 0.7),
    'requests_total{code="200"}': counter("200"),
    'requests_total{code="500"}': counter("500"),
}
RECORD = record_of(PAGE)
ALERTS = [
    'has_leader{job=~".*lab.*"} == 0',
    'has_leader{instance="10.0.0.2:2379"} == 0',
    'up{job="lab"} == 0',
    'absent(up{instance=~".*1:2379"} == 1)',
    "absent(has_leader == 0)",
    "sum without (instance) (has_leader) < count without (instance) (up)",
    "sum by (job) (has_leader) < on (job) count by (job) (up) - 1",
    "queue > 50 and on (instance) has_leader == 1",
    "queue > 80 unless has_leader == 0",
    "queue > ignoring (instance) group_left 1.5 * avg without (instance) (queue)",
    'sum by (host) (label_replace(queue, "host", "$1", "instance", "(.*):.*")) > 85',
    "time() - synced_at > 2",
    "timestamp(queue) - synced_at > 2",
    "queue > 80 and on () (hour() == 13 and day_of_week() == 4 and days_in_month() == 31)",
    "queue > 80 and minute(synced_at) + month(synced_at) + day_of_month(synced_at) + day_of_year(synced_at) == 40",
    "count(max by (member) (peer_alive) == 1) < 2 or absent(peer_alive == 1)",
    'peer_alive{member="b"} == 0',
    "increase(requests_total[1100ms]) > 0",
    'sum(rate(requests_total{code="500"}[1100ms])) / sum(rate(requests_total[1100ms])) > 0.4',
    "changes(has_leader{instance!~'.*1:2379'}[1100ms]) > 0",
    "predict_linear(queue[1100ms], 1) > 150",
    'count(count_values("value", has_leader)) > 1',
    'count_values("value", has_leader / 8) and on (value) label_replace(vector(1), "value", "0", "", "")',
    "sort_desc(queue > 90)",
    "min_over_time(sum(queue)[2050ms:700ms]) < 80",
]


def unix(at_ns: int) -> int:
    return at_ns - T0 + WALL_S * S


def as_prometheus_stores(series: Series) -> Series:
    labels = dict(series.labels)
    labels |= {"job": "lab", "instance": f"10.0.0.{labels.pop('member')[1]}:2379"}
    if "exported_member" in labels:
        labels["member"] = labels.pop("exported_member")
    return Series(tuple(sorted(labels.items())), tuple(map(unix, series.times)), series.values)


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PrometheusServer]:
    with PrometheusServer(tmp_path_factory.mktemp("prometheus")) as started:
        started.write(map(as_prometheus_stores, RECORD.samples.named("")))
        yield started


@pytest.mark.parametrize("alert", ALERTS)
def test_an_alert_is_bad_exactly_when_prometheus_returns_series(server: PrometheusServer, alert: str) -> None:
    """Once ranges have samples every round is decided, and its value is the number of series that Prometheus returns."""
    ours = query_points(RECORD, alert, alert=True)[4:]
    theirs = [server.query(alert, unix(point.tick)) for point in ours]
    assert [point.value for point in ours] == [len(answer) if isinstance(answer, dict) else math.nan for answer in theirs]
    assert {point.state for point in ours} == {"good", "bad"}
