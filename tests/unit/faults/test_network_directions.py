"""Network faults in one direction."""

import pytest

from meshkit_chaos.faults import CATALOGUE, Aim, MemberState

PARAMETERS = {"partition": {"sides": "each"}, "packet-loss": {"loss": "10%"}, "bandwidth": {"rate": "1mbit"}, "udp-blocked": {}}


@pytest.mark.parametrize("kind", PARAMETERS)
@pytest.mark.parametrize("way", ["in", "out", "both"])
@pytest.mark.parametrize("targets", [("a",), ("a", "b"), ("a", "b", "c")], ids="+".join)
def test_the_injected_rules_are_the_required_evidence(kind, way, targets):
    """With ``way: in``, a single target gets no rules of its own."""
    fault = CATALOGUE[kind]
    aim = Aim(node="it", targets=targets, members=("a", "b", "c"), parameters=fault.completed(PARAMETERS[kind] | {"way": way}))
    before = dict.fromkeys(aim.members, MemberState(up=True, paused=False))
    after = before | {call.member: MemberState(up=True, paused=False, layers=("it",)) for call in fault.inject(aim)}
    assert fault.effect(aim, "a", before, before)
    assert fault.effect(aim, "a", before, after) is None
