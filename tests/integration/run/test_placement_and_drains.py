"""Targets by node, zone and label, and drains, on a simulated cluster that is given nodes."""

import asyncio

import httpx2
import pytest
from msgspec import structs

from meshkit_chaos.environments.kinds.simulated.driver import SimulatedDriver
from meshkit_chaos.faults import Impose, Kill, Lift, Reading, Start
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.gate.policy.fault_coverage import can_repeat_faults
from meshkit_chaos.plan import Placement
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.scenario.model import Target
from meshkit_chaos.scenario.to_yaml import scenario_to_yaml
from meshkit_chaos.slo.json_codec import to_plain_data
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import fault_windows
from tests.support.run import virtual_runs
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import (
    Staged,
    parse_test_environment,
    parse_test_scenarios,
    run_virtual,
    scenario_file_text,
    scenario_text,
)

PLACES = {"node-1": ("a", "z1", "db"), "node-2": ("b", "z2", "db"), "node-3": ("c", "z2", "proxy")}


class Cluster(virtual_runs._RewritingEnvironment):
    """Evicted members stay down, or start elsewhere after a second with ``moves``."""

    moves = False
    pods_left = 0

    def __init__(self, *given, **named):
        super().__init__(*given, **named)
        self.drained, self.started, self.read_zones = {}, {}, False

    async def placements(self, *, zones):
        self.read_zones |= zones
        return {
            name: Placement(node=node, zone=zone * zones, labels={"app": app}) for name, (node, zone, app) in PLACES.items()
        }

    def later(self, seconds, call):
        asyncio.get_running_loop().call_later(seconds, lambda: self.mesh.change(call, self._clock.monotonic_ns()))

    def running_since(self, member):
        return self.started.get(member)

    async def pull(self, call):
        if isinstance(call, Impose):
            self.drained[call.member] = call.layer
            await super().pull(Kill(call.member))
            if self.moves:
                self.later(1, Start(call.member))
                self.started[call.member] = self._clock.monotonic_ns() + 10**9
        elif isinstance(call, Lift):
            self.drained.pop(call.member, None)
        else:
            await super().pull(call)

    async def observe(self):
        states, reading = await super().observe(), Reading.of("drain-node", {Figure.PODS_ON_DRAINED_NODES: self.pods_left})
        return states | {
            name: structs.replace(states[name], conditions={layer: reading}) for name, layer in self.drained.items()
        }


@pytest.fixture
def nodes(monkeypatch):
    kind = type(kind_of(parse_test_environment()))
    monkeypatch.setattr(kind, "places_members", True)
    monkeypatch.setattr(kind, "supported_conditions", lambda *_: ("drain-node",))
    monkeypatch.setattr(virtual_runs, "_RewritingEnvironment", Cluster)


def text(fault, target, radius=2):
    steps = f"[{{fault: {fault}, target: {{{target}}}, hold: 6s}}]"
    objectives = "[{stay: one-leader, during: hold}]"
    return scenario_file_text(scenario_text(steps=steps, objectives=objectives, more=f"blast_radius: {{members: {radius}}}"))


@pytest.mark.usefixtures("nodes")
@pytest.mark.parametrize(
    ("fault", "target", "members"),
    [
        ("kill", "node: b", ("node-2",)),
        ("kill", "zone: z2", ("node-2", "node-3")),
        ("kill", "zone: z2, labels: {app: db}, share: 100%", ("node-2",)),
        ("drain-node", "names: [node-3]", ("node-3",)),
        ("zone-outage", "names: [node-3]", ("node-2", "node-3")),
    ],
)
def test_targets_follow_the_placement(tmp_path, fault, target, members):
    """All matches are targeted, a drain adds their neighbours, and zones are read only if needed."""
    ran = run_virtual(tmp_path, text(fault, target))
    assert fault_windows(ran.record)[0].members == members
    assert ran.staged.mesh.read_zones == ("zone" in fault + target)
    assert ran.verdict.verdict == ("pass" if len(members) == 1 else "fail")


@pytest.mark.usefixtures("nodes")
@pytest.mark.parametrize(
    ("fault", "target"), [("kill", "node: x, zone: x"), ("kill", "labels: {app: x, tier: x}"), ("zone-outage", "node: c")]
)
def test_impossible_target_injects_nothing(tmp_path, fault, target, golden):
    """The error lists the existing values, or the blast radius that the whole zone would exceed."""
    ran = run_virtual(tmp_path, text(fault, target, radius=1))
    assert not fault_windows(ran.record)
    assert ran.record.last(ev.FaultFailed)[1].reason == golden


@pytest.mark.usefixtures("nodes")
def test_pod_that_stays_on_the_node_invalidates_the_run(tmp_path, monkeypatch):
    """A member that is down has not necessarily left its node."""
    monkeypatch.setattr(Cluster, "pods_left", 1)
    assert run_virtual(tmp_path, text("drain-node", "node: c")).verdict.verdict == "invalid"


@pytest.mark.usefixtures("nodes")
@pytest.mark.parametrize("trouble", ["", "silent", "crash"])
def test_moved_member_counts_normally(tmp_path, monkeypatch, trouble):
    """The move is no death and does not date the revert back, but later silence or a crash prevents a pass."""
    monkeypatch.setattr(Cluster, "moves", True)
    staged = Staged()
    if trouble == "silent":
        staged.pages = lambda name, _, page, seconds: httpx2.Response(500) if name == "node-3" and 4 < seconds < 7 else page
    if trouble == "crash":
        staged.interfere = virtual_runs.on_nth_event(ev.FaultInjected, lambda run: run.mesh.later(3, Kill("node-3")))
    ran = run_virtual(tmp_path, text("drain-node", "node: c"), staged=staged)
    assert ran.verdict.verdict == {"": "pass", "silent": "inconclusive", "crash": "fail"}[trouble]
    assert bool(ran.record.last(ev.MemberDied)) == (trouble == "crash")
    (window,) = fault_windows(ran.record)
    assert trouble or window.undone >= window.revert_intended


@pytest.mark.parametrize(
    ("fault", "target"), [("kill", "zone: z"), ("drain-node", "count: 1"), ("membership-surge", "node: a")]
)
def test_lint_rejects_unsupported_placements(tmp_path, monkeypatch, fault, target, golden):
    """Kinds without nodes and rolling faults are rejected with a hint."""
    monkeypatch.chdir(tmp_path)
    result = command("lint", write_scenario_files(tmp_path, text(fault, target)).name)
    assert result.code != 0
    assert result.out == golden


@pytest.mark.usefixtures("nodes")
def test_cordon_needs_the_flag(tmp_path):
    """``plan`` mentions the flag, and ``run`` starts nothing without it."""
    file, out = write_scenario_files(tmp_path, text("drain-node", "node: c")), tmp_path / "out"
    assert "--allow-cordon" in command("plan", "--file", file, "--format", "json").data["notes"][0]
    result = command("run", "--file", file, "--out", out)
    assert (result.code, "--allow-cordon" in result.err, out.exists()) == (2, True, False)
    command("run", "--file", file, "--out", out, "--allow-cordon")
    assert out.exists()


@pytest.mark.usefixtures("nodes")
def test_new_writes_and_tests_a_drain_by_label(tmp_path, monkeypatch):
    """Scenario tests work although their simulation has no nodes."""
    monkeypatch.chdir(tmp_path)
    file = write_scenario_files(tmp_path)
    result = command(
        "new",
        "it",
        "--fault",
        "drain-node",
        "--target",
        "labels=app=db,x=1",
        "--slo",
        "one-leader within 5s",
        "--target",
        "role=leader",
    )
    assert result.code == 0, result.err
    assert parse_test_scenarios(file.read_text()).scenarios[-1].steps[0].target.labels == {"app": "db", "x": "1"}


def test_placement_is_written_and_compared_only_if_set():
    """Other targets keep their digests, and the gate does not take one zone for another."""
    assert not {"node", "zone", "labels"} & set(to_plain_data(Target()))
    one, other = (parse_test_scenarios(text("kill", f"zone: {zone}")).scenarios[0] for zone in ("z1", "z2"))
    assert "z1" in scenario_to_yaml(one, environment="lab.yaml")
    assert not can_repeat_faults(one, other, parse_test_environment())


def test_plan_names_the_scenarios_of_each_reason(tmp_path, monkeypatch):
    """A shared reason appears once."""
    monkeypatch.setattr(SimulatedDriver, "find_unsupported_faults", lambda _, plan: ["no netem"] * (plan.scenario.id != "b"))
    file = write_scenario_files(tmp_path, scenario_file_text(*(scenario_text().replace("leader-killed", one) for one in "abc")))
    assert command("plan", "--file", file, "--format", "json").data["cannot_run"] == ["a, c: no netem"]
