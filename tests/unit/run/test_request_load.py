"""Tests of request loads in whole runs: their schedule, their verdicts, and the commands that handle them."""

import asyncio
import resource
import time

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.gate.decision.strictness import find_relaxations
from meshkit_chaos.run.workloads.load import RunningLoad
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.scenario.to_yaml import scenario_to_yaml
from meshkit_chaos.slo import Duration, HttpCheck
from meshkit_chaos.slo.workload import Reply, RequestLoad, Workload
from tests.support.run.load_scenarios import BALANCER, KILL, MEMBERS, MS, build_file, build_scenario, project

__all__ = ["project"]  # fixtures


@pytest.mark.parametrize(
    "load", [MEMBERS, {"grpc": {"address": "a:1", "tls": True}}, {"tcp": {"address": "a:1", "expect": "b"}}]
)
def test_a_load_is_written_back(load):
    """``shrink`` writes scenario files."""
    scenario = build_scenario({"failed": 0, "latency": "1ms"}, load)
    assert load_scenarios(scenario_to_yaml(scenario, environment=None).encode(), path="b").value.scenarios[0] == scenario


@pytest.mark.parametrize(
    ("objective", "load", "rule"),
    [
        ({}, {}, "MC144"),
        ({}, BALANCER | {"grpc": {"address": "a:1"}}, "MC144"),
        ({}, BALANCER | {"clients": 3}, "MC144"),
        ({}, {"tcp": {"address": "a:1"}}, "MC144"),
        ({}, {"grpc": {"address": "a"}}, "MC126"),
        ({}, {"model": "set", "rate": None, "program": {"command": ["a"], "operations": ["add", "read"]}}, "MC144"),
        ({"latency": "1s"}, BALANCER, "MC144"),
        ({"failed": "100%"}, BALANCER, "MC105"),
        ({"during": "baseline"}, BALANCER, "MC108"),
    ],
)
def test_lint_rejects_a_load_that_proves_nothing(objective, load, rule):
    """Each file has exactly one mistake."""
    text = build_file(objective, load).replace("    rate: null\n", "")
    assert [problem.rule for problem in load_scenarios(text.encode(), path="a").problems] == [rule]


def test_lint_notices_that_a_load_bypasses_a_fault_on_clients():
    """Without ``from``, requests start inside the member's own network."""
    text = build_file(steps=[KILL | {"fault": "partition", "with": {"links": "clients"}}])
    assert [problem.rule for problem in load_scenarios(text.encode(), path="a").problems] == ["MC138"]


@pytest.mark.parametrize(
    ("strict", "lax"),
    [
        ({"objective": {"failed": 0}}, {"objective": {"failed": 1}}),
        ({"objective": {"failed": "1%"}}, {"objective": {"failed": "2%"}}),
        ({"objective": {"failed": 0, "latency": "9ms"}}, {"objective": {"latency": "9ms"}}),
        ({"objective": {"failed": 0, "latency": "9ms"}}, {"objective": {"failed": 0}}),
        ({"objective": {"latency": "9ms"}}, {"objective": {"latency": "10ms"}}),
        ({"objective": {"latency": "9ms"}}, {"objective": {"latency": "9ms", "percentile": 95}}),
        ({}, {"load": BALANCER | {"rate": 49}}),
    ],
)
def test_the_gate_notices_a_laxer_load(strict, lax):
    """The opposite change is no relaxation."""
    old, new = build_scenario(**strict), build_scenario(**lax)
    assert (bool(find_relaxations(old, new)), find_relaxations(new, old)) == (True, ())


@pytest.mark.parametrize(("objective", "dilutes"), [({"failed": "1%"}, True), ({"latency": "9ms"}, True), ({}, False)])
@pytest.mark.parametrize("longer", [{"baseline": "9s"}, {"steps": [KILL | {"hold": "1m"}]}])
def test_a_longer_run_dilutes_a_share(objective, dilutes, longer):
    """A count only gets harder to meet."""
    assert bool(find_relaxations(build_scenario(objective), build_scenario(objective, **longer))) == dilutes


class StallingClient:
    """Answers after 10 ms, and blocks the whole event loop once, as a stalled runner does."""

    def __init__(self, stall_s):
        self.stall_s, self.sent = stall_s, 0

    async def prepare(self):
        pass

    close = prepare

    async def send(self, member, request):
        self.sent += 1
        if self.sent == 5:
            time.sleep(self.stall_s)  # noqa: ASYNC251  # this is the stall
        await asyncio.sleep(0.01)
        return Reply("ok")


def run_load(client, *, loads=1):
    """Return the first 30 or more outcomes of a load of 200 requests a second, whose timeout is 100 ms."""
    workload = Workload(name="a", model="requests", operations=(), timeout=Duration(100 * MS))
    workload = structs.replace(workload, load=RequestLoad(check=HttpCheck(url=""), rate=200))

    async def main():
        load = RunningLoad(workload, ("a",), SystemClock(), virtual=False, loads=loads)
        task = asyncio.create_task(load.run(client, Redactor()))
        while len(load.completed) < 30:  # noqa: ASYNC110  # the load has no event for this
            await asyncio.sleep(0.01)
        load.stopping = True
        await task
        return load.completed

    return asyncio.run(main())


def test_a_stall_of_the_runner_is_not_the_systems():
    """No request times out, the lost time is recorded as the tool's, and requests that are too late are left out."""
    requests = run_load(StallingClient(0.6))
    assert {request.outcome for request in requests} == {"ok", "unknown", "unsent"}
    assert max(request.latency for request in requests) > 500 * MS
    assert all(request.latency - request.delay < 100 * MS for request in requests)


def test_a_load_leaves_the_runner_enough_open_files():
    """With room for one request at a time, every other request is left out."""
    requests = run_load(StallingClient(0), loads=resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 4)
    assert any(request.outcome == "unsent" and "ulimit" in request.error for request in requests)
