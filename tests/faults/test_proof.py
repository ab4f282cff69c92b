"""Tests for the rules by which observations show that an injection took effect, using synthetic readings."""

from __future__ import annotations

import pytest

from meshkit_chaos.faults import CATALOGUE, Aim, MemberState, PacketCounts, ParameterValue, Reading
from meshkit_chaos.faults.effect_evidence import InjectionProof
from meshkit_chaos.faults.measurement_names import Figure

SECOND = 10**9
UP = MemberState(up=True, paused=False, identity="first")


def proof(kind: str, node: str = "a", **parameters: ParameterValue) -> InjectionProof:
    return InjectionProof(
        CATALOGUE[kind],
        Aim(node=node, targets=("m",), members=("m", "n"), parameters=CATALOGUE[kind].completed(parameters)),
        {"m": UP},
    )


def seen(reading: Reading | None, *, up: bool = True) -> dict[str, MemberState]:
    return {"m": MemberState(up=up, paused=False, conditions={} if reading is None else {"a": reading})}


def cpu(held_back: float) -> Reading:
    figures = {"share at most": 0.05, "share": 0.05, "seconds": 1, "times held back": held_back, "processes outside": 0}
    return Reading(lever="limit-cpu", figures=figures)


def test_a_toll_stays_proved_when_its_counter_is_reset() -> None:
    """Once a member has been throttled, that still counts after a ramp step resets the counter."""
    it = proof("cpu-pressure", share="10%")
    it.observe(seen(cpu(3)), now=0)
    it.adjust(it.aim)
    it.observe(seen(cpu(0)), now=SECOND)
    assert not it.members["m"].missing


@pytest.mark.parametrize(("alone_s", "proved"), [(0, True), (2, False)])
def test_a_stricter_limit_proves_a_looser_one_only_if_that_had_no_time_of_its_own(alone_s: int, proved: bool) -> None:
    """A limit that the member ran under alone for two seconds without hitting it does not count as effective."""
    it = proof("cpu-pressure", share="90%")
    it.observe(seen(cpu(0)), now=0)
    it.observe(seen(cpu(0)), now=alone_s * SECOND)
    it.observe(seen(cpu(5)), now=3 * SECOND, others=[proof("cpu-pressure", "b", share="5%")])
    assert (not it.members["m"].missing) == proved


@pytest.mark.parametrize(("killed", "proved"), [(True, False), (False, True)])
def test_only_a_death_that_no_other_fault_caused_proves_a_limit(killed: bool, proved: bool) -> None:
    """A member that another fault killed has not hit its memory limit."""
    it = proof("memory-pressure", left="1mb")
    it.observe(seen(Reading(lever="limit-memory"), up=False), now=0, others=[proof("kill", "b")] if killed else [])
    assert (not it.members["m"].missing) == proved


@pytest.mark.parametrize(
    ("reading", "others", "changing", "lost"),
    [
        (None, [], (), True),
        (None, [proof("latency", "b")], (), True),
        (None, [proof("pause", "b")], (), False),
        (None, [proof("descriptors", "b")], (), False),
        (None, [], ("m",), False),
        (Reading(lever="named-lever", figures={Figure.UNOBSERVABLE: 1}), [], (), False),
    ],
)
def test_an_effect_ends_only_where_it_could_have_been_seen(
    reading: Reading | None, others: list[InjectionProof], changing: tuple[str, ...], lost: bool
) -> None:
    """A custom action's check is ignored while the member cannot respond."""
    it = proof("lever", name="drained")
    it.observe(seen(Reading(lever="named-lever")), now=0)
    it.observe(seen(reading), now=SECOND, others=others, changing=changing)
    assert it.members["m"].lost == lost


def test_a_killed_member_that_comes_back_is_noticed_under_any_other_fault() -> None:
    """A pressure fault does not hide that a supervisor has restarted a killed member."""
    it, others = proof("kill"), [proof("cpu-pressure", "b", share="5%")]
    it.observe(seen(None, up=False), now=0, others=others)
    it.observe(seen(None), now=SECOND, others=others)
    assert it.members["m"].lost


@pytest.mark.parametrize(
    ("kind", "parameters", "proved"), [("partition", {}, True), ("latency", {"delay": "1s"}, True), ("udp-blocked", {}, False)]
)
def test_a_cut_is_the_stricter_limit_of_a_link(kind: str, parameters: dict[str, ParameterValue], proved: bool) -> None:
    """An earlier partition drops the packets first, which is evidence for other faults unless they need UDP packets."""
    counts = {"a": PacketCounts(seen=0, dropped=0), "b": PacketCounts(seen=9, dropped=9)}
    states = dict.fromkeys("mn", MemberState(up=True, paused=False, layers=("a", "b"), counts=counts))
    it, cut = proof(kind, "a", **parameters), proof("partition", "b")
    cut.observe(states, now=0, others=[it])
    it.observe(states, now=0, others=[cut])
    assert (not it.members["m"].missing) == proved
