"""Tests for each kind of fault on real etcd: it takes effect and is reverted, or is reported as ineffective."""

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import Sandbox, assert_passed

SCENARIOS = """
  - id: every-link
    title: A follower with every trouble that a link can have does not cost the leader
    timeout: 60s
    steps:
      - {fault: latency, id: slow, target: {names: [etcd-2]}, with: {delay: 5ms, jitter: 2ms}, hold: 600ms}
      - {fault: packet-loss, id: lossy, target: {names: [etcd-2]}, with: {loss: 40%, burst: 2}, hold: 1s}
      - {fault: corruption, id: spoilt, target: {names: [etcd-2]}, with: {share: 40%}, hold: 1s}
      - {fault: duplication, id: twice, target: {names: [etcd-2]}, with: {share: 40%}, hold: 600ms}
      # A packet can only overtake one that is still held, so the delay spans several heartbeats.
      - {fault: reordering, id: mixed, target: {names: [etcd-2]}, with: {share: 40%, delay: 50ms}, hold: 1s}
      - {fault: bandwidth, id: narrow, target: {names: [etcd-2]}, with: {rate: 16kbit}, hold: 1s}
      - {fault: partition, id: one-way, target: {names: [etcd-2]}, with: {way: in}, hold: 600ms}
      - {fault: partition, id: bridged, target: {names: [etcd-2]}, with: {bridges: 1}, hold: 600ms}
    objectives: [{recover: one-leader, within: 4s, settle: 1s, disturbance: optional}]
  - id: named-links
    title: A follower away from the leader alone, from all but one, and shut at the port of its peers
    timeout: 60s
    steps:
      - {fault: partition, id: apart, target: {not_role: leader, count: 1}, with: {peers: leader}, hold: 600ms}
      - {fault: partition, id: bridged, target: {not_role: leader, count: 1}, with: {bridge: leader}, hold: 2s}
      - {fault: port-blocked, id: shut, target: {not_role: leader, count: 1}, with: {port: peer}, hold: 600ms}
      - {fault: latency, id: queued, target: {names: [etcd-2]}, with: {delay: 5ms, jitter: 5ms, order: kept}, hold: 600ms}
    objectives: [{recover: one-leader, within: 4s, settle: 1s, disturbance: optional}]
  - id: sequences
    title: Flapping links, a ramp, and a killed member on a slow link
    timeout: 60s
    steps:
      - {repeat: 3, every: 800ms, steps: [{fault: partition, id: flap, target: {names: [etcd-3]}, hold: 300ms}]}
      - fault: latency
        id: slower
        target: {names: [etcd-2]}
        with: {delay: 1ms}
        ramp: {parameter: delay, to: 9ms, over: 1s, steps: 4}
      - {fault: kill, id: dead, target: {names: [etcd-2]}, hold: 500ms}
      - {revert: slower}
    objectives: [{recover: one-leader, within: 4s, settle: 1s, disturbance: optional}]
  - id: udp-blocked
    title: Etcd speaks no UDP, so that blocking it proves nothing
    timeout: 30s
    steps: [{fault: udp-blocked, id: silent, target: {role: leader}, hold: 1s}]
    objectives: [{converge: one-leader, within: 5s, disturbance: optional}]
"""
ROLLING = """
  - id: rolling
    title: All members can be restarted one after another
    timeout: 60s
    steps:
      - {fault: stop, id: ended, target: {role: leader}, hold: 1s}
      - {fault: rolling-restart, id: roll, target: {share: 100%}, with: {pause: 500ms}}
    objectives: [{recover: one-leader, within: 4s, settle: 1s, disturbance: optional}]
"""


def with_scenarios(etcd_lab: Sandbox, scenarios: str) -> Sandbox:
    path = etcd_lab.folder / "chaos-scenarios.yaml"
    path.write_text(path.read_text(encoding="utf-8").rstrip() + scenarios, encoding="utf-8")
    return etcd_lab


@pytest.mark.sample(1)
@pytest.mark.parametrize("scenario", ["every-link", "named-links", "sequences"])
def test_network_faults_take_effect_on_real_etcd(networked_etcd: Sandbox, scenario: str) -> None:
    """The switch counts affected packets for each fault, each fault is reverted, and the final fingerprint matches."""
    run = with_scenarios(networked_etcd, SCENARIOS).run(scenario)
    assert_passed(run)
    assert run.events(ev.EffectObserved)
    assert [effect for effect in run.events(ev.EffectObserved) if not effect.bit] == []
    assert len(run.events(ev.RevertDone)) == len(run.events(ev.FaultIntended))


def test_fault_without_effect_makes_the_run_invalid(networked_etcd: Sandbox) -> None:
    """etcd sends no UDP, so blocking UDP affects no packet and the run is invalid."""
    run = with_scenarios(networked_etcd, SCENARIOS).run("udp-blocked", "--retries", "0")
    assert run.ended() == 2
    assert run.verdict().verdict == "invalid"
    assert any("no packet was affected" in effect.detail for effect in run.events(ev.EffectObserved))


def test_stop_and_rolling_restart_work_on_real_etcd(etcd_lab: Sandbox) -> None:
    """Each member gets SIGTERM and is restarted, one at a time, without needing an isolated network."""
    run = with_scenarios(etcd_lab, ROLLING).run("rolling")
    assert_passed(run)
    hit = [event.members for event in run.events(ev.FaultIntended) if event.node.startswith("roll")]
    assert sorted(hit) == [("etcd-1",), ("etcd-2",), ("etcd-3",)]
