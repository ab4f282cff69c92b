"""Simulated runs of a queue: what the final drains show about lost and duplicated messages."""

import asyncio
from itertools import count

import pytest

from meshkit_chaos.environments.kinds.simulated.workload_store import WorkloadStore
from meshkit_chaos.slo.workload import Reply
from tests.support.slo.consistency.workload_runs import make_workload, project, simulate, write_scenarios

__all__ = ["project"]  # fixtures


@pytest.mark.sample(2)
@pytest.mark.parametrize(("batch", "copies"), [(1, 1), (20, 1), (1, 2), (20, 2), (10**6, 2), (100, 3)])
def test_a_drain_that_delivers_a_batch_again_is_not_a_log(monkeypatch, batch, copies):
    """Only the primary answers. The queue is drained to its end, and the second deliveries are the only anomaly."""
    apply, drains = WorkloadStore.apply, count()

    def deliver_in_batches(store, model, member, request, behaviour):
        if request.f != "drain":
            return apply(store, model, member, request, behaviour)
        if not member.endswith("2"):
            return Reply("fail", error="read-only")
        return Reply("ok", store.values[request.key][next(drains) // copies * batch :][:batch])

    monkeypatch.setattr(WorkloadStore, "apply", deliver_in_batches)
    write_scenarios({"consistent": "data"}, workload=make_workload("log"))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, set(finding.history.anomalies)) == (("fail", {"duplicated"}) if copies > 1 else ("pass", set()))


@pytest.mark.sample(2)
@pytest.mark.parametrize(("stuck", "batch"), [(1, 10**6), (1, 20), (5, 50), (100, 10**6)])
def test_messages_that_no_drain_removes_are_duplicates(monkeypatch, stuck, batch):
    """The other messages were delivered, so they are not lost."""
    apply, waiting = WorkloadStore.apply, []

    def keep_first(store, model, member, request, behaviour):
        reply = apply(store, model, member, request, behaviour)
        if request.value is not None or reply.outcome != "ok":
            return reply
        waiting.extend(reply.value)
        taken, waiting[stuck:] = waiting[:batch], waiting[batch:]
        return Reply("ok", taken)

    monkeypatch.setattr(WorkloadStore, "apply", keep_first)
    write_scenarios({"consistent": "data"}, workload=make_workload("log"))
    assert simulate("")["consistent-data"].history.anomalies == {"duplicated": stuck}


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("batch", "pause_s", "dropped", "verdict"),
    [(50, 0.1, 0, "pass"), (200, 2, 0, "pass"), (1, 2, 0, "inconclusive"), (50, 0.1, 7, "fail")],
)
def test_an_empty_batch_does_not_end_a_drain(monkeypatch, batch, pause_s, dropped, verdict):
    """The queue hands out one batch at a time, and nothing in between."""
    apply, waiting, ready = WorkloadStore.apply, [], [0]

    def pace(store, model, member, request, behaviour):
        reply = apply(store, model, member, request, behaviour)
        if request.value is not None or reply.outcome != "ok":
            return reply
        waiting.extend(reply.value[dropped:])
        if (now := asyncio.get_running_loop().time()) < ready[0]:
            return Reply("ok", [])
        ready[0], taken, waiting[:] = now + pause_s, waiting[:batch], waiting[batch:]
        return Reply("ok", taken)

    monkeypatch.setattr(WorkloadStore, "apply", pace)
    write_scenarios({"consistent": "data"}, workload=make_workload("log"))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, finding.history.anomalies.get("lost", 0)) == (verdict, dropped)


@pytest.mark.sample(2)
@pytest.mark.parametrize(("batch", "left"), [(7, 0), (50, 0), (200, 0), (50, 60)])
def test_an_unanswered_drain_may_have_taken_the_last_batch(monkeypatch, batch, left):
    """The response is lost for the batches after which at most ``left`` messages remain."""
    apply, waiting = WorkloadStore.apply, []

    def lose_response(store, model, member, request, behaviour):
        reply = apply(store, model, member, request, behaviour)
        if request.value is not None or reply.outcome != "ok":
            return reply
        waiting.extend(reply.value)
        taken, waiting[:] = waiting[:batch], waiting[batch:]
        return Reply("unknown") if taken and len(waiting) <= left else Reply("ok", taken)

    monkeypatch.setattr(WorkloadStore, "apply", lose_response)
    write_scenarios({"consistent": "data"}, workload=make_workload("log"))
    assert simulate("")["consistent-data"].verdict == "inconclusive"
