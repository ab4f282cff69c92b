"""Tests that queries mean what they do in Prometheus (Unix time, target labels), and that empty results are explained."""

from dataclasses import replace

import pytest
from msgspec import structs

from meshkit_chaos.slo.promql import Series, make_labels
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.journal.samples import Samples
from tests.support.verdict.synthetic_queries import HOLD, WALL_S, point_in_hold, query_states, record_of
from tests.support.verdict.synthetic_run import SERVER_DESCRIBED, T0, S, Value, with_events

PAGE: dict[str, Value] = {
    "ready": lambda member, at: 1.0,
    "synced_at": lambda member, at: WALL_S + min(at, 3 * S) / S,
    "process_start_time_seconds": lambda member, at: WALL_S - 60,
    'peer_alive{exported_member="m1"}': lambda member, at: 1.0,
    'peer_alive{exported_member="m2"}': lambda member, at: 0.0,
    'tasks{job="backup"}': lambda member, at: 4.0,
    'proxied{exported_instance="db:5432"}': lambda member, at: 1.0,
}


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("max(time() - synced_at)", HOLD / S - 3),
        ("min(time() - process_start_time_seconds)", 60 + HOLD / S),
        ("max(timestamp(ready) - synced_at)", HOLD / S - 3),
        ("max(timestamp(ready * 1))", WALL_S + HOLD / S),
        ("max(time() - timestamp(ready))", 0),
        ("max(ready) * max_over_time(vector(time())[10s:7s]) % 7", 0),
        ("max(ready) * year()", 2026),
        ("max(ready) * hour()", 13),
        ("max(minute(synced_at))", 37),
    ],
)
def test_time_counts_from_1970(query: str, expected: float) -> None:
    """Time functions and subquery steps use the wall clock of the run, which every record has."""
    assert point_in_hold(record_of(PAGE), query).value == pytest.approx(expected, abs=1e-3)


def test_time_is_that_of_the_server_that_scrapes() -> None:
    """Behind a Prometheus whose clock is ahead, time() is ahead by as much."""
    record = with_events(record_of(PAGE), (S // 2, structs.replace(SERVER_DESCRIBED, offset=30 * S)))
    assert point_in_hold(record, "max(time() - synced_at)").value == pytest.approx(30 + HOLD / S - 3)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        # m1 is dead, so two members respond.
        ('count(ready{job="lab"})', 2),
        ('count(up{job=~".*la.*"})', 3),
        ("count(sum by (job) (ready))", 1),
        ('count(ready and on (job) label_replace(vector(1), "job", "lab", "", ""))', 2),
        ('count(ready{instance=~".*:2379"})', 2),
        ('count(ready{instance="10.0.0.2:2379"})', 1),
        ('count(ready{instance!="10.0.0.2:2379"})', 1),
        ('count(ready{instance="m2"})', 1),
        ('count(ready{instance!="m2"})', 1),
        ('count(ready{member=~"m[12]"})', 1),
        ('count(sum by (host) (label_replace(ready, "host", "$1", "instance", "(.*):.*")))', 2),
        ("count(ready * on (instance) synced_at)", 2),
        ("count(ready * on (member) synced_at)", 2),
        ("sum without (instance) (ready)", 2),
        ("count(ready * ignoring (instance) group_left sum(ready))", 2),
        ("count(max by (member) (peer_alive) == 1)", 1),
        ('max(peer_alive{member="m2"})', 0),
        ("count(sum without (instance) (peer_alive))", 2),
        ('count(peer_alive{member="m3", exported_member="m1"})', 1),
        ('sum(tasks{job="backup"})', 8),
        ('sum(tasks{job="lab"})', 8),
        ('sum(tasks{job="lab", exported_job="backup"})', 8),
        ('count(proxied{exported_instance="db:5432"})', 2),
    ],
)
def test_labels_are_those_of_a_prometheus(query: str, expected: float) -> None:
    """Queries see ``job``, ``instance`` and a target's own labels, and can still select members by name."""
    assert point_in_hold(record_of(PAGE), query).value == expected


@pytest.mark.parametrize("query", ["errors_total", 'errors_total{job="lab"}', 'errors_total{member="peer"}'])
def test_an_event_counter_belongs_to_the_member_that_exports_it(query: str) -> None:
    """The counter of a killed member may vanish, whatever labels the query sees."""
    record = record_of({'errors_total{exported_member="peer"}': lambda member, at: 0.0})
    assert query_states(record, query, kind="event") == {"good"}


@pytest.mark.parametrize(
    ("query", "named"),
    [
        ('min(ready{job="etcd"})', ('job="etcd"', '"lab"', "`job`")),
        ('min(ready{job="lab", namespace="prod"})', ('matches namespace="prod"', "no label namespace")),
        ('min(ready{instance=~".*:9100"})', ('instance=~".*:9100"', "10.0.0.2:2379")),
        ('min(ready) + min(tasks{job="$job"})', ("$job", "Grafana")),
        ('scalar(ready{member="m9"})', ('member="m9"',)),
        ('sum(rate(peer_alive{member="m7"}[2s]))', ('member="m7"',)),
        ("min(ready * peer_alive)", ("'*'", "labels")),
        ("sum(rate(ready[100ms]))", ("rate()", "too few")),
        ("min(ready offset 1h)", ("1h",)),
    ],
)
def test_an_empty_query_names_what_emptied_it(query: str, named: tuple[str, ...]) -> None:
    """The reason of the unknown round names the matcher, the join or the range."""
    point = point_in_hold(record_of(PAGE), query)
    assert point.state == "unknown"
    assert all(part in point.reason for part in named), point.reason


def test_an_empty_event_counter_names_its_matcher() -> None:
    """Event indicators explain an empty selection too."""
    assert 'matches code="500"' in point_in_hold(record_of(PAGE), 'ready{code="500"}', kind="event").reason


STAGING = {"job": "mesh", "instance": "10.0.0.2:80", "namespace": "staging"}
PRODUCTION = {"job": "mesh", "instance": "10.0.1.2:80", "namespace": "production"}
WHOLE, EARLY, LATE = range(S, 14 * S, S), range(S, 4 * S, S), range(4 * S, 14 * S, S)


def make_target_series(target: dict[str, str], *metrics: str, times: range = WHOLE) -> list[Series]:
    ticks = tuple(T0 + at for at in times)
    return [Series(make_labels(name, {**target, "member": "m2"}), ticks, (1.0,) * len(ticks)) for name in ("up", *metrics)]


@pytest.mark.parametrize(
    ("query", "other", "label"),
    [
        ("max(ready)", make_target_series(PRODUCTION, "ready"), "namespace"),
        ("max(up)", make_target_series(PRODUCTION), "namespace"),
        ("max(errors)", make_target_series(PRODUCTION, "errors"), "namespace"),
        ("max(ready)", make_target_series(PRODUCTION, "ready", times=EARLY), "namespace"),
        ("max(ready)", make_target_series({**STAGING, "cluster": "eu"}, "ready"), "cluster"),
        ("max(ready)", make_target_series({**STAGING, "job": "mesh-prod"}, "ready"), "job"),
        ("max(ready)", make_target_series({**STAGING, "instance": "10.0.0.2:81"}, "ready"), "instance"),
        ('max(ready{namespace="staging"})', make_target_series(PRODUCTION, "ready"), ""),
        ("max(ready) * max(load)", make_target_series({**STAGING, "job": "node", "instance": "10.0.0.2:9100"}, "load"), ""),
        ("max(ready)", make_target_series({**STAGING, "instance": "10.0.0.2:15090", "container": "proxy"}), ""),
    ],
)
def test_targets_that_share_a_name_are_not_mixed(query: str, other: list[Series], label: str) -> None:
    """A query that can read two targets of one member is unknown, and the reason names the label that distinguishes them."""
    point = point_in_hold(record_from_server([*make_target_series(STAGING, "ready"), *other]), query)
    assert point.state == ("unknown" if label else "good")
    assert not label or f"select: '{label}=" in point.reason


def test_a_target_that_replaces_another_is_no_duplicate() -> None:
    """A pod that comes back with a new address is still one member."""
    moved = {**STAGING, "instance": "10.0.0.9:80"}
    record = record_from_server(
        [*make_target_series(STAGING, "ready", times=EARLY), *make_target_series(moved, "ready", times=LATE)]
    )
    assert point_in_hold(record, "max(ready)").state == "good"


def record_from_server(series: list[Series]) -> Record:
    record = with_events(record_of({}), (S // 2, SERVER_DESCRIBED))
    names = {dict(one.labels)["__name__"] for one in series}
    by_name = {name: tuple(one for one in series if dict(one.labels)["__name__"] == name) for name in names}
    return replace(record, samples=Samples(rounds=record.samples.rounds, series=by_name))
