"""Tests for actions as values: they round-trip through a record, and impossible link policies are rejected."""

from typing import Any

import pytest

from meshkit_chaos.faults import Kill, LeverCall, LinkPolicy, MemberState, PacketCounts, Shape, Unshape, lever_name
from meshkit_chaos.slo import Duration, Ratio
from meshkit_chaos.slo.json_codec import convert, decode, encode, to_plain_data

LOSSY = LinkPolicy(
    delay=Duration.parse("40ms"), jitter=Duration.parse("5ms"), loss=Ratio(0.25), loss_burst=3, only="udp", seed=7
)
SHAPE = Shape(member="a", towards=("b", "c"), policy=LOSSY, layer="slow", lasting=Duration.parse("30s"))


@pytest.mark.parametrize(
    ("call", "name"), [(SHAPE, "shape"), (Unshape(member="a", layer="slow"), "unshape"), (Kill("a"), "kill")]
)
def test_action_round_trips_through_a_record(call: LeverCall, name: str) -> None:
    """A recorded action decodes to the same action, so any process that reads it does the same thing."""
    assert convert(to_plain_data(call), LeverCall) == call
    assert lever_name(call) == name
    assert to_plain_data(call)["lever"] == name


def test_member_state_from_an_older_journal_has_no_layers() -> None:
    """Member states in journals from before network faults existed can still be read."""
    state = decode(b'{"up":true,"paused":false,"identity":"1@2"}', MemberState)
    assert (state.layers, state.counts) == ((), {})
    now = MemberState(up=True, paused=False, layers=("slow",), counts={"slow": PacketCounts(seen=3, dropped=1)})
    assert decode(encode(now), MemberState) == now


@pytest.mark.parametrize(
    ("policy", "said"),
    [
        ({"delay": Duration(-1)}, "neither may be negative"),
        ({"jitter": Duration(-1)}, "neither may be negative"),
        ({"rate": -1}, "expected 0"),
        ({"reorder": Ratio(0.1)}, "needs a delay for the other packets"),
        ({"loss_burst": 0.5}, "too short for a loss of 0%"),
        ({"loss": Ratio(0.8), "loss_burst": 2}, "at least 4"),
    ],
)
def test_impossible_link_policy_is_rejected(policy: dict[str, Any], said: str) -> None:
    """Negative times and rates are rejected, as is a loss share that is too high for its burst length."""
    with pytest.raises(ValueError, match=said):
        LinkPolicy(**policy)


def test_independent_loss_may_be_any_share() -> None:
    """A burst length of one means that each packet is lost independently, which allows any share."""
    assert LinkPolicy(loss=Ratio(1.0)).loss_burst == 1
