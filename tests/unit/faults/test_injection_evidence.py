"""Tests for the rules by which observations show that an injection took effect, using synthetic readings."""

import pytest

from meshkit_chaos.faults import CATALOGUE, Aim, MemberState, PacketCounts, ParameterValue, Reading
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.faults.evidence import InjectionProof
from meshkit_chaos.run.engine.injections import ActiveInjections

SECOND = 10**9
UP = MemberState(up=True, paused=False, identity="first")


def make_proof(kind: str, node: str = "a", **parameters: ParameterValue) -> InjectionProof:
    return InjectionProof(
        CATALOGUE[kind],
        Aim(node=node, targets=("m",), members=("m", "n"), parameters=CATALOGUE[kind].completed(parameters)),
        {"m": UP},
    )


def observed_state(reading: Reading | None, *, up: bool = True) -> dict[str, MemberState]:
    return {"m": MemberState(up=up, paused=False, conditions={} if reading is None else {"a": reading})}


def cpu_reading(held_back: float) -> Reading:
    figures = {"share at most": 0.05, "share": 0.05, "seconds": 1, "times held back": held_back, "processes outside": 0}
    return Reading(lever="limit-cpu", figures=figures)


def test_evidence_survives_a_counter_reset() -> None:
    """Once a member has been throttled, that still counts after a ramp step resets the counter."""
    it = make_proof("cpu-pressure", share="10%")
    it.observe(observed_state(cpu_reading(3)), now=0)
    it.adjust(it.aim)
    it.observe(observed_state(cpu_reading(0)), now=SECOND)
    assert not it.members["m"].missing


@pytest.mark.parametrize(("alone_s", "proved"), [(0, True), (2, False)])
def test_stricter_limit_counts_only_if_looser_never_ran_alone(alone_s: int, proved: bool) -> None:
    """A limit that the member ran under alone for two seconds without hitting it does not count as effective."""
    it = make_proof("cpu-pressure", share="90%")
    it.observe(observed_state(cpu_reading(0)), now=0)
    it.observe(observed_state(cpu_reading(0)), now=alone_s * SECOND)
    it.observe(observed_state(cpu_reading(5)), now=3 * SECOND, others=[make_proof("cpu-pressure", "b", share="5%")])
    assert (not it.members["m"].missing) == proved


@pytest.mark.parametrize(("killed", "proved"), [(True, False), (False, True)])
def test_death_from_another_fault_is_not_evidence_for_a_limit(killed: bool, proved: bool) -> None:
    """A member that another fault killed has not hit its memory limit."""
    it = make_proof("memory-pressure", left="1mb")
    it.observe(
        observed_state(Reading(lever="limit-memory"), up=False), now=0, others=[make_proof("kill", "b")] if killed else []
    )
    assert (not it.members["m"].missing) == proved


@pytest.mark.parametrize(
    ("reading", "others", "changing", "lost"),
    [
        (None, [], (), True),
        (None, [make_proof("latency", "b")], (), True),
        (None, [make_proof("pause", "b")], (), False),
        (None, [make_proof("descriptors", "b")], (), False),
        (None, [], ("m",), False),
        (Reading(lever="named-lever", figures={Figure.UNOBSERVABLE: 1}), [], (), False),
    ],
)
def test_effect_counts_as_lost_only_when_observable(
    reading: Reading | None, others: list[InjectionProof], changing: tuple[str, ...], lost: bool
) -> None:
    """A custom action's check is ignored while the member cannot respond."""
    it = make_proof("lever", name="drained")
    it.observe(observed_state(Reading(lever="named-lever")), now=0)
    it.observe(observed_state(reading), now=SECOND, others=others, changing=changing)
    assert it.members["m"].lost == lost


def test_a_killed_member_that_comes_back_is_noticed_under_any_other_fault() -> None:
    """A pressure fault does not hide that a supervisor has restarted a killed member."""
    it, others = make_proof("kill"), [make_proof("cpu-pressure", "b", share="5%")]
    it.observe(observed_state(None, up=False), now=0, others=others)
    it.observe(observed_state(None), now=SECOND, others=others)
    assert it.members["m"].lost


@pytest.mark.parametrize(
    ("kind", "parameters", "proved"), [("partition", {}, True), ("latency", {"delay": "1s"}, True), ("udp-blocked", {}, False)]
)
def test_partition_counts_as_the_stricter_link_fault(kind: str, parameters: dict[str, ParameterValue], proved: bool) -> None:
    """An earlier partition drops the packets first, which is evidence for other faults unless they need UDP packets."""
    counts = {"a": PacketCounts(seen=0, dropped=0), "b": PacketCounts(seen=9, dropped=9)}
    states = dict.fromkeys("mn", MemberState(up=True, paused=False, layers=("a", "b"), counts=counts))
    it, cut = make_proof(kind, "a", **parameters), make_proof("partition", "b")
    cut.observe(states, now=0, others=[it])
    it.observe(states, now=0, others=[cut])
    assert (not it.members["m"].missing) == proved


@pytest.mark.parametrize("may_exit", [(), ("m",), ("n",)])
@pytest.mark.parametrize(
    ("up", "identity", "exited"), [(False, "", True), (True, "second", True), (True, "first", False), (True, "", False)]
)
def test_only_an_allowed_exit_may_end_a_pause(may_exit: tuple[str, ...], up: bool, identity: str, exited: bool) -> None:
    """A member that was merely resumed has escaped the fault."""
    proof = InjectionProof(CATALOGUE["pause"], make_proof("pause").aim, {"m": UP}, may_exit=may_exit)
    proof.observe({"m": MemberState(up=True, paused=True, identity="first")}, now=0)
    proof.observe({"m": MemberState(up=up, paused=False, identity=identity)}, now=SECOND)
    assert proof.members["m"].lost != (exited and "m" in may_exit)


@pytest.mark.parametrize("kind", ["kill", "stop", "pause"])
def test_an_overtaken_observation_does_not_end_a_fault(kind: str) -> None:
    """Of two concurrent observations, the older one arrives last. Only one that begins later can show the fault's end."""
    active = ActiveInjections(environment=None)
    proof = active.proofs["fault"] = InjectionProof(CATALOGUE[kind], make_proof(kind).aim, {"m": UP})
    began = active.revision
    active.observe({"m": MemberState(up=kind == "pause", paused=kind == "pause", identity=UP.identity)}, revision=began, now=1)
    active.observe({"m": UP}, revision=began, now=2)
    assert not proof.members["m"].lost
    active.observe({"m": UP}, revision=active.revision, now=3)
    assert proof.members["m"].lost
