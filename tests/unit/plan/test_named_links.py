"""Tests planning network faults that name peers, a bridge or a port. Unknown names are rejected before the run."""

import pytest

from meshkit_chaos.base.errors import CannotRun
from tests.support.run.virtual_runs import ENVIRONMENT, plan_of, scenario_file_text, scenario_text

WITH_CLIENT = ENVIRONMENT.replace("count: 3", "count: 4") + "clients: [{name: load, command: [load]}]\n"


def plan_link_fault(target: str, given: str, *, fault: str = "partition", environment: str = WITH_CLIENT) -> None:
    steps = f"[{{fault: {fault}, id: it, target: {target}, with: {given}, hold: 2s}}]"
    plan_of(scenario_file_text(scenario_text(steps=steps)), environment=environment)


@pytest.mark.parametrize(
    ("target", "given"),
    [
        ("{names: [node-1]}", "{peers: node-3}"),
        ("{names: [node-1]}", '{peers: "node-3, load"}'),
        ("{count: 1}", "{peers: leader}"),
        ("{role: leader}", "{bridge: node-2}"),
        ("{not_role: leader, count: 1}", "{bridge: leader}"),
    ],
)
def test_names_of_members_clients_and_roles_can_be_planned(target: str, given: str) -> None:
    """Peers and bridges can be given as members, clients or roles."""
    plan_link_fault(target, given)


@pytest.mark.parametrize(
    ("target", "given", "said"),
    [
        ("{names: [node-1]}", "{peers: nod-3}", r"no member, client or role 'nod-3' \(did you mean 'node-3'\?\)"),
        ("{names: [node-1]}", "{bridge: leadr}", r"role 'leadr' \(did you mean 'leader'\?\)"),
        ("{names: [node-1]}", "{peers: node-1}", "no link to affect, because node-1 is the target itself"),
        ("{role: leader}", "{peers: leader}", "'leader' is not a member"),
        ("{names: [node-1]}", "{bridge: node-1}", "node-1 is a target, so it cannot also be the bridge"),
        ("{count: 1}", '{peers: "node-1, node-2, node-3, node-4"}', "1 targets, but only 0 members remain besides"),
    ],
)
def test_unknown_or_impossible_names_are_rejected(target: str, given: str, said: str) -> None:
    """An unknown name is rejected with a suggestion, and an empty side of the partition with an explanation."""
    with pytest.raises(CannotRun, match=said):
        plan_link_fault(target, given)


def test_unknown_port_is_rejected(golden) -> None:
    """A port must be one of the names that the environment defines."""
    plan_link_fault("{names: [node-1]}", "{port: client}", fault="port-blocked")
    with pytest.raises(CannotRun) as raised:
        plan_link_fault("{names: [node-1]}", "{port: clint}", fault="port-blocked")
    assert str(raised.value) == golden


@pytest.mark.parametrize(
    ("fault", "given", "said"),
    [
        ("port-blocked", "{port: client}", "the packets of one port"),
        ("latency", "{delay: 9ms, jitter: 5ms, order: kept}", "jitter that keeps the packet order"),
        ("packet-loss", "{loss: 10%, burst: 3}", "loss in bursts"),
    ],
)
def test_options_that_netem_lacks_are_rejected_by_name(fault: str, given: str, said: str) -> None:
    """If the environment selects netem, unsupported options are rejected by the plan instead of failing in the run."""
    real = ENVIRONMENT.replace("kind: simulated", "kind: process\ncommand: [sleep, '9']\nnetwork: {backend: netem}")
    real = real.partition("simulated: {")[0]
    with pytest.raises(CannotRun, match=f"{said} is not supported with netem"):
        plan_link_fault("{names: [node-1]}", given, fault=fault, environment=real)
    plan_link_fault("{names: [node-1]}", given, fault=fault, environment=real.replace("netem", "auto"))
