"""Tests for the fault catalogue: the actions of each fault, the members they affect, and the targets it rejects."""

from itertools import chain

import pytest

from meshkit_chaos.faults import (
    CATALOGUE,
    Aim,
    Fault,
    MemberState,
    PacketCounts,
    Parameter,
    Shape,
    Unshape,
    lever_name,
    parse_rate,
)
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.slo import Duration

FIVE_MEMBERS = ("a", "b", "c", "d", "e")
REQUIRED_PARAMETERS = {
    "cpu-pressure": {"share": "20%"},
    "memory-pressure": {"left": "8mb"},
    "io-pressure": {"operations": 5.0},
    "corrupt-file": {"path": "*"},
    "lever": {"name": "drained"},
    "act": {"name": "switchover"},
    "latency": {"delay": "50ms"},
    "packet-loss": {"loss": "5%"},
    "corruption": {"share": "5%"},
    "duplication": {"share": "5%"},
    "reordering": {"share": "5%"},
    "bandwidth": {"rate": "1mbit"},
    "port-blocked": {"port": "client"},
    "clock-jump": {"by": "1h"},
    "clock-skew": {"drift": "20%"},
}


def make_aim(
    kind: str,
    *targets: str,
    clients: tuple[str, ...] = (),
    members: tuple[str, ...] = FIVE_MEMBERS,
    roles: dict[str, frozenset[str]] | None = None,
    **given: str | float,
) -> Aim:
    parameters = CATALOGUE[kind].completed({**REQUIRED_PARAMETERS.get(kind, {}), **given})
    return Aim(
        node="it",
        targets=targets or ("a",),
        members=members,
        clients=clients,
        parameters=parameters,
        roles=roles or {},
        seed=7,
        lasting=Duration.parse("1m"),
    )


def shaped_links(kind: str, aimed: Aim) -> set[tuple[str, str]]:
    """Return the (sender, receiver) pairs whose traffic the fault cuts or degrades."""
    calls = [call for call in CATALOGUE[kind].inject(aimed) if isinstance(call, Shape)]
    return {(call.member, other) for call in calls for other in call.towards}


def links_between(one: str, others: str) -> set[tuple[str, str]]:
    return {pair for mine in one for other in others for pair in ((mine, other), (other, mine))}


@pytest.mark.parametrize("kind", CATALOGUE)
def test_fault_uses_exactly_the_actions_it_declares(kind: str) -> None:
    """A fault uses exactly its declared actions, and its revert covers every member that its injection touched."""
    fault, aimed = CATALOGUE[kind], make_aim(kind, "a", "b", clients=("load",))
    calls, undo = fault.inject(aimed), fault.revert(aimed)
    assert {lever_name(call) for call in calls} == set(fault.pulls)
    assert {lever_name(call) for call in undo} == set(fault.undone_by)
    assert {call.member for call in calls} == {call.member for call in undo}


@pytest.mark.parametrize("kind", CATALOGUE)
def test_an_example_passes_lint(kind: str) -> None:
    """Each fault's example in the reference is a step that passes lint."""
    steps = "\n".join("      " + line for line in CATALOGUE[kind].example.splitlines())
    text = f"""version: 1
indicators: {{up: {{promql: sum(up), good: "== 3"}}}}
scenarios:
  - id: example
    title: The example
    steady_state: {{for: 2s, indicators: [up]}}
    blast_radius: {{members: 3}}
    steps:
{steps}
    objectives: [{{converge: up, within: 5s}}]
"""
    rules = [problem.rule for problem in load_scenarios(text.encode(), path="x.yaml").problems]
    assert rules == (["MC160"] if kind == "certificate-rotated" else [])  # that step needs an objective of its own


@pytest.mark.parametrize("kind", [kind for kind, fault in CATALOGUE.items() if "shape" in fault.pulls])
def test_a_layer_is_named_after_its_injection_and_ends_by_itself(kind: str) -> None:
    """Each layer has its step's name, so that it can be removed alone, and expires at the injection's deadline."""
    calls = [call for call in CATALOGUE[kind].inject(make_aim(kind)) if isinstance(call, Shape)]
    assert {(call.layer, call.lasting) for call in calls} == {("it", Duration.parse("1m"))}
    assert all(call.member not in call.towards for call in calls)
    assert all(isinstance(call, Unshape) and call.layer == "it" for call in CATALOGUE[kind].revert(make_aim(kind)))


def test_partition_variants_cut_the_expected_links() -> None:
    """A partition can isolate one member or a group, separate each target, cut one way, or leave a bridge."""
    assert shaped_links("partition", make_aim("partition", "a")) == links_between("a", "bcde")
    assert shaped_links("partition", make_aim("partition", "a", "b")) == links_between("ab", "cde")
    assert shaped_links("partition", make_aim("partition", "a", "b", sides="each")) == links_between(
        "ab", "cde"
    ) | links_between("a", "b")
    assert shaped_links("partition", make_aim("partition", "a", way="out")) == {("a", other) for other in "bcde"}
    assert shaped_links("partition", make_aim("partition", "a", way="in")) == {(other, "a") for other in "bcde"}
    bridged = shaped_links("partition", make_aim("partition", "a", "b", bridges=1.0))
    (bridge,) = set("cde") - set(chain.from_iterable(bridged))
    assert bridged == links_between("ab", "".join(sorted(set("cde") - {bridge})))
    assert bridged == shaped_links("partition", make_aim("partition", "a", "b", bridges=1.0)), (
        "drawn by the seed, not by chance"
    )


def test_the_other_side_and_the_bridge_can_be_named() -> None:
    """``peers`` cuts only the named links and ``bridge`` spares them. Names can be members, clients or roles."""
    leader = {"leader": frozenset({"c"})}
    assert shaped_links("partition", make_aim("partition", "a", peers="c")) == links_between("a", "c")
    assert shaped_links("partition", make_aim("partition", "a", peers="leader, load", roles=leader, clients=("load",))) == {
        *links_between("a", "c"),
        *(("a", "load"), ("load", "a")),
    }
    assert shaped_links("partition", make_aim("partition", "a", "b", bridge="c")) == links_between("ab", "de")
    assert shaped_links("partition", make_aim("partition", "a", "b", bridge="leader", roles=leader)) == links_between(
        "ab", "de"
    )
    assert shaped_links("latency", make_aim("latency", "a", peers="d")) == {("a", "d")}
    for given, pattern in (
        ({"peers": "a"}, "no link to affect"),
        ({"bridge": "a"}, "is a target"),
        ({"peers": "z"}, "'z' is not a member"),
    ):
        with pytest.raises(ValueError, match=pattern):
            CATALOGUE["partition"].inject(make_aim("partition", "a", **given))


@pytest.mark.parametrize("selection", [{"peers": "load"}, {"links": "clients"}])
@pytest.mark.parametrize(("way", "links"), [("in", {("load", "a")}), ("both", {("load", "a"), ("a", "load")})])
def test_incoming_packets_of_selected_peers_are_affected(selection: dict, way: str, links: set) -> None:
    """The target receives under the fault although it is not one of the selected peers."""
    assert shaped_links("packet-loss", make_aim("packet-loss", "a", clients=("load",), way=way, **selection)) == links


def test_port_block_applies_to_the_targets_own_port() -> None:
    """Traffic to and from the targets' port is dropped on all their links, but their own calls to others pass."""
    calls = CATALOGUE["port-blocked"].inject(make_aim("port-blocked", "a", "b", clients=("load",)))
    policies = {call.policy for call in calls if isinstance(call, Shape)}
    assert {(one.cut, one.only, one.port, one.port_of) for one in policies} == {(True, "port", "client", ("a", "b"))}
    assert shaped_links("port-blocked", make_aim("port-blocked", "a", clients=("load",))) == links_between("a", "bcde") | {
        ("a", "load"),
        ("load", "a"),
    }


def test_fault_without_any_link_to_affect_is_rejected(golden) -> None:
    """A network fault that would affect no link is an error."""
    for aimed in (
        make_aim("partition", *FIVE_MEMBERS),
        make_aim("partition", "a", bridges=4.0),
        make_aim("latency", members=("a",)),
    ):
        with pytest.raises(ValueError) as raised:
            CATALOGUE["partition" if "sides" in aimed.parameters else "latency"].inject(aimed)
        assert str(raised.value) == golden


def test_faults_can_affect_links_to_clients() -> None:
    """A fault can affect links to clients, to members or to both. By default, a partition leaves clients alone."""
    clients = ("load",)
    assert shaped_links("partition", make_aim("partition", "a", clients=clients)) == links_between("a", "bcde")
    assert shaped_links("partition", make_aim("partition", "a", clients=clients, links="clients")) == {
        ("a", "load"),
        ("load", "a"),
    }
    assert shaped_links("udp-blocked", make_aim("udp-blocked", "a", clients=clients)) >= {
        ("a", "load"),
        ("load", "a"),
        ("a", "b"),
    }


def states_with_counts(**counts: int | None) -> dict[str, MemberState]:
    up = MemberState(up=True, paused=False)
    seen = PacketCounts(**{"seen": 10, "dropped": 0, **counts})  # type: ignore[arg-type]  # matches the field types
    shaped = MemberState(up=True, paused=False, layers=("it",), counts={"it": seen})
    return {**dict.fromkeys(FIVE_MEMBERS, up), "a": shaped}


@pytest.mark.parametrize(
    ("kind", "good", "bad"),
    [
        ("latency", {"delayed": 1}, {"delayed": 0}),
        ("packet-loss", {"dropped": 1}, {"dropped": 0}),
        ("corruption", {"corrupted": 1}, {"corrupted": 0}),
        ("duplication", {"duplicated": 1}, {"duplicated": 0}),
        ("reordering", {"reordered": 1}, {"reordered": 0}),
        ("bandwidth", {"delayed": 1}, {"delayed": 0}),
    ],
)
def test_network_fault_takes_effect_only_on_affected_packets(
    kind: str, good: dict[str, int], bad: dict[str, int], golden
) -> None:
    """An active layer is not enough: a packet must be affected. If the backend cannot count that, seen packets suffice."""
    fault, aimed = CATALOGUE[kind], make_aim(kind, "a")

    def missing_evidence(after: dict[str, MemberState]) -> str | None:
        return fault.effect(aimed, "a", {}, after) or (fault.toll(aimed, "a", {}, after) if fault.toll else None)

    assert missing_evidence(states_with_counts(**good)) is None
    assert str(missing_evidence(states_with_counts(**bad))) == golden
    assert str(missing_evidence(states_with_counts(seen=0))) == golden
    assert str(missing_evidence({**states_with_counts(**good), "a": MemberState(up=True, paused=False)})) == golden
    if kind != "packet-loss":
        assert missing_evidence(states_with_counts(**dict.fromkeys(bad))) is None, "a backend that cannot count it"


def test_inbound_partition_is_verified_on_the_senders(golden) -> None:
    """For an inbound partition, the other members' counters are checked, because the packets are dropped there."""
    aimed = make_aim("partition", "a", way="in")
    shaped = MemberState(up=True, paused=False, layers=("it",), counts={"it": PacketCounts(seen=3, dropped=3)})
    after = {**dict.fromkeys(FIVE_MEMBERS, shaped), "a": MemberState(up=True, paused=False)}
    assert CATALOGUE["partition"].effect(aimed, "a", {}, after) is None
    after["c"] = MemberState(up=True, paused=False)
    assert str(CATALOGUE["partition"].effect(aimed, "a", {}, after)) == golden


@pytest.mark.parametrize(
    ("parameter", "first", "last", "middle"),
    [
        (Parameter(name="p", type="duration", doc=""), "10ms", "20ms", "15ms"),
        (Parameter(name="p", type="ratio", doc=""), "0%", "50%", "25%"),
        (Parameter(name="p", type="rate", doc=""), "1mbit", "2mbit", "1500kbit"),
        (Parameter(name="p", type="integer", doc=""), 1.0, 4.0, 2.0),
        (Parameter(name="p", type="number", doc=""), 1.0, 2.0, 1.5),
    ],
)
def test_ramp_interpolates_linearly(parameter: Parameter, first: str | float, last: str | float, middle: str | float) -> None:
    """Halfway through a ramp, the value is the midpoint, formatted as it would be written in YAML."""
    assert parameter.between(first, last, 0.5) == middle
    assert parameter.number(parameter.between(first, last, 1)) == parameter.number(last)


def test_limits_are_reported_in_their_units(golden) -> None:
    """A value outside a parameter's limits is reported in the units that the user would write."""
    delay = next(one for one in CATALOGUE["latency"].parameters if one.name == "delay")
    assert delay.reason_against("2m") == "2m is above the maximum of 1m"
    assert delay.limits == "1ms to 1m"
    rate = next(one for one in CATALOGUE["bandwidth"].parameters if one.name == "rate")
    assert rate.reason_against("1kbit") == golden
    assert parse_rate("1.5mbit") == 1_500_000


def test_every_fault_is_documented() -> None:
    """Each fault has a summary and describes its effect, and also its toll if it has one."""
    for fault in CATALOGUE.values():
        assert isinstance(fault, Fault)
        assert fault.summary.endswith(".")
        assert fault.effect_doc
        assert bool(fault.toll) == bool(fault.toll_doc)


@pytest.mark.parametrize(("identity", "said"), [("pid 7", "the same process is still running"), ("", "still appears to be up")])
def test_kill_without_identity_does_not_claim_the_same_process(identity: str, said: str) -> None:
    """A member that is up after a kill may be a new process, which cannot be known without an identity."""
    seen = {"a": MemberState(up=True, paused=False, identity=identity)}
    assert said in str(CATALOGUE["kill"].effect(make_aim("kill"), "a", seen, seen))


def test_integer_parameters_reach_a_fault_as_integers():
    """A file's numbers are read as floats, which a plug-in could not pass to ``range``."""
    values = [
        fault.aim_parameters({one.name: 3.0})[one.name]
        for fault in CATALOGUE.values()
        for one in fault.parameters
        if one.type == "integer"
    ]
    assert set(map(type, values)) == {int}
