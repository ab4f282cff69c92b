"""Targets by node, zone and label, and drains, on a simulated cluster that is given nodes."""

import httpx2
import pytest

from meshkit_chaos.faults import Kill
from meshkit_chaos.gate.policy.fault_coverage import can_repeat_faults
from meshkit_chaos.scenario.model import Target
from meshkit_chaos.scenario.to_yaml import scenario_to_yaml
from meshkit_chaos.slo.json_codec import to_plain_data
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import fault_windows
from tests.support.run import virtual_runs
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.placed_members import Cluster, nodes, text
from tests.support.run.virtual_runs import (
    Staged,
    parse_test_environment,
    parse_test_scenarios,
    run_virtual,
)

__all__ = ["nodes"]  # fixtures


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
