"""Tests Grafana annotations of fault windows: opened at injection, closed at revert, and left open after a crash."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib.resources import files

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.network.loopback_server import HttpResponse
from meshkit_chaos.environments.sampling.servers.annotations import Annotator
from meshkit_chaos.environments.sampling.servers.requests import ServerSession
from meshkit_chaos.plan import Capabilities, make_plan
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.sampling.fake_grafana import FakeGrafana
from tests.support.environments.sampling.fake_prometheus import FakePrometheus
from tests.support.environments.sampling.grafana_access import SOURCES, TOKEN, with_token
from tests.support.environments.sampling.metric_source_harness import SECOND, make_server_client

DEMO = files("meshkit_chaos") / "demo"
CLOCK = ManualClock(monotonic_ns=50 * SECOND)


def make_run_started() -> ev.RunStarted:
    environment = load_environment((DEMO / "etcd-lab.yaml").read_bytes(), path="etcd-lab.yaml").value
    assert environment is not None
    scenarios = load_scenarios((DEMO / "chaos-scenarios.yaml").read_bytes(), path="s.yaml", environment=environment).value
    assert scenarios is not None
    able = Capabilities(members=("etcd-1", "etcd-2", "etcd-3"), levers=("kill", "start", "pause", "resume"), roles=("leader",))
    plan = make_plan(scenarios.scenarios[0], environment, able, seed=1)
    return ev.RunStarted(
        schema=1, run="01J", plan=plan, tool="0", python="3", platform="x", environment_class="c", subject={}, repeat=1,
        wall_ns=CLOCK.wall_ns(), boot="b", owner=0, pid=1, deployed=True, environment_id="lab", environment_folder="e",
    )  # fmt: skip


def entry(event: ev.AnyEvent, at_s: float) -> ev.Entry:
    return ev.Entry(seq=0, t=50 * SECOND + round(at_s * SECOND), event=event)


INTENDED = ev.FaultIntended(node="leader-dies", fault="kill", members=("etcd-2",), calls=(), undo=(), deadline=0)
REVERTED = ev.RevertDone(node="leader-dies")


def annotate_events(*events: tuple[ev.AnyEvent, float], refuse: tuple[HttpResponse, ...] = ()) -> tuple[FakeGrafana, list[str]]:
    """Pass timed events to an annotator, and return the fake Grafana and the reported problems."""
    grafana = FakeGrafana(
        upstream=FakePrometheus(CLOCK).handle, clock=CLOCK, token=TOKEN, datasources=SOURCES, queued_responses=[*refuse]
    )
    notes: list[str] = []

    @asynccontextmanager
    async def connect() -> AsyncIterator[ServerSession]:
        way = make_server_client(with_token(grafana.handle))
        async with way.client:
            yield ServerSession(way, CLOCK)

    async def main() -> None:
        annotator = Annotator(connect)
        annotator.set_problem_handler(notes.append)
        for event, at in events:
            annotator.read(entry(event, at))
        annotator.stop()
        await annotator.run()

    asyncio.run(main())
    assert not grafana.wrong
    return grafana, notes


def test_a_fault_window_is_a_region_from_injection_to_revert(golden) -> None:
    """The annotation has wall-clock times in ms, and tags for the run, scenario, environment and fault."""
    grafana, notes = annotate_events((make_run_started(), 0), (INTENDED, 2.5), (REVERTED, 6.75))
    (mark,) = grafana.annotations.values()
    zero = CLOCK.wall_ns() // 10**6
    assert (mark.time, mark.end) == (zero + 2500, zero + 6750)
    assert mark.text == golden
    assert mark.tags == ("meshkit-chaos", "run:01J", "scenario:leader-killed", "environment:lab", "fault:kill")
    assert not notes


def test_crash_leaves_an_open_annotation() -> None:
    """An annotation has no end time if no revert was recorded."""
    grafana, _ = annotate_events((make_run_started(), 0), (INTENDED, 2))
    (mark,) = grafana.annotations.values()
    assert mark.end is None


def test_failed_injection_closes_the_annotation_with_a_note(golden) -> None:
    """The fault may have been active briefly, so the annotation is closed and states that the injection failed."""
    failed = ev.FaultFailed(node="leader-dies", reason="no such process")
    grafana, _ = annotate_events((make_run_started(), 0), (INTENDED, 2), (failed, 3))
    (mark,) = grafana.annotations.values()
    assert mark.end is not None
    assert mark.text == golden


def test_rate_limited_request_is_retried() -> None:
    """After a 429 response from Grafana, the annotation is written on a retry."""
    later = HttpResponse.from_json({"message": "later"}, status=429, Retry_After="0")
    grafana, notes = annotate_events((make_run_started(), 0), (INTENDED, 2), (REVERTED, 3), refuse=(later, later))
    (mark,) = grafana.annotations.values()
    assert mark.end is not None
    assert not notes


def test_rejected_annotation_is_reported_once(golden) -> None:
    """A permission error is reported once, and the run continues."""
    denied = HttpResponse.from_json({"message": "Permission denied"}, status=403)
    grafana, notes = annotate_events((make_run_started(), 0), (INTENDED, 2), (REVERTED, 3), refuse=(denied,))
    assert not grafana.annotations
    assert notes == golden


def test_missing_token_is_reported(golden) -> None:
    """Without credentials, nothing is written and the reason is reported."""
    notes: list[str] = []

    @asynccontextmanager
    async def connect() -> AsyncIterator[ServerSession]:
        raise CannotRun("the token: the environment variable GRAFANA_TOKEN is not set")
        yield

    annotator = Annotator(connect)
    annotator.set_problem_handler(notes.append)
    annotator.stop()
    asyncio.run(annotator.run())
    assert notes == golden


@pytest.mark.parametrize("event", [ev.PhaseEntered(phase="hold"), ev.RevertDone(node="unknown")])
def test_other_events_create_no_annotation(event: ev.AnyEvent) -> None:
    """Only faults are annotated, and the revert of an unknown fault is ignored."""
    grafana, notes = annotate_events((make_run_started(), 0), (event, 1))
    assert not grafana.annotations
    assert not notes
