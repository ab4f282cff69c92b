"""Virtual-time tests for all links together: layers add up, expire and are removed, and no packet leaks through."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.environments.network.isolated import links as fabric_module
from meshkit_chaos.environments.network.isolated.links import Fabric
from meshkit_chaos.faults import LinkPolicy, PacketCounts, Shape, Unshape
from meshkit_chaos.slo import Duration, Ratio
from tests.support.environments.network.synthetic_packets import MS, S, packet, seeded_random
from tests.support.thoroughness import examples

NAMES = ("a", "b", "c")
PACKET = packet()


def shape(
    policy: LinkPolicy, *, member: str = "a", towards: tuple[str, ...] = ("b",), layer: str = "x", lasting: int = 60 * S
) -> Shape:
    return Shape(member=member, towards=towards, policy=policy, layer=layer, lasting=Duration(lasting))


def delay_policy(ms: int) -> LinkPolicy:
    return LinkPolicy(delay=Duration(ms * MS))


def test_only_the_named_direction_is_affected() -> None:
    """Packets from other senders, or to other receivers, arrive immediately."""
    fabric = Fabric(seeded_random)
    fabric.change(shape(LinkPolicy(cut=True)), 0)
    assert fabric.send(("a", "b"), PACKET, 1) == []
    assert fabric.is_shaped(("a", "b"))
    for link in (("b", "a"), ("a", "c"), ("c", "b")):
        assert not fabric.is_shaped(link)
        assert fabric.send(link, PACKET, 1) == [PACKET]


def test_layers_add_up() -> None:
    """Two delays are applied in sequence, and each is counted under its own name."""
    fabric = Fabric(seeded_random)
    fabric.change(shape(delay_policy(10), layer="x"), 0)
    fabric.change(shape(delay_policy(5), layer="y"), 0)
    assert fabric.send(("a", "b"), PACKET, 0) == []
    assert fabric.next_event_at() == 15 * MS
    assert fabric.pop_due(15 * MS - 1) == []
    assert fabric.pop_due(15 * MS) == [("b", PACKET)]
    counts = fabric.active_layers(20 * MS)["a"]
    assert [counts[name].delayed for name in ("x", "y")] == [1, 1]


def test_reapplying_a_layer_extends_or_replaces_it() -> None:
    """Repeating a call only extends the layer. A new policy under the same name replaces it and resets the counts."""
    fabric = Fabric(seeded_random)
    fabric.change(shape(delay_policy(10), lasting=S), 0)
    fabric.send(("a", "b"), PACKET, 0)
    fabric.change(shape(delay_policy(10), lasting=S), S // 2)
    assert fabric.active_layers(S)["a"]["x"].seen == 1
    assert fabric.active_layers(S + S // 2) == {}
    fabric.change(shape(LinkPolicy(cut=True), lasting=S), S // 2)
    assert fabric.active_layers(S)["a"]["x"] == PacketCounts(
        seen=0, dropped=0, delayed=0, duplicated=0, reordered=0, corrupted=0
    )
    assert fabric.send(("a", "b"), PACKET, S // 2) == []


def test_a_layer_ends_by_itself() -> None:
    """A layer expires without being removed, and the fabric reports its expiry as the next event."""
    fabric = Fabric(seeded_random)
    fabric.change(shape(LinkPolicy(cut=True), lasting=S), 0)
    assert fabric.next_event_at() == S
    assert fabric.send(("a", "b"), PACKET, S - 1) == []
    fabric.pop_due(S)
    assert fabric.send(("a", "b"), PACKET, S) == [PACKET]
    assert fabric.active_layers(S) == {}
    assert fabric.next_event_at() is None


def test_lifting_is_idempotent_and_delivers_what_was_held() -> None:
    """Packets held by a removed layer arrive immediately. Removing it again, or removing an unknown layer, does nothing."""
    fabric = Fabric(seeded_random)
    fabric.change(shape(delay_policy(1000)), 0)
    fabric.send(("a", "b"), PACKET, 0)
    fabric.change(Unshape(member="a", layer="x"), 5 * MS)
    fabric.change(Unshape(member="a", layer="x"), 5 * MS)
    fabric.change(Unshape(member="c", layer="never"), 5 * MS)
    assert fabric.pop_due(5 * MS) == [("b", PACKET)]
    assert fabric.pop_due(2 * S) == []


def test_removing_one_layer_keeps_the_delay_of_another() -> None:
    """A packet delayed by two layers loses only the delay of the layer that was removed."""
    for lifted, due in (("x", 50 * MS), ("y", 800 * MS)):
        fabric = Fabric(seeded_random)
        fabric.change(shape(delay_policy(800), layer="x"), 0)
        fabric.change(shape(delay_policy(50), layer="y"), 0)
        fabric.send(("a", "b"), PACKET, 0)
        fabric.change(Unshape(member="a", layer=lifted), 10 * MS)
        assert (fabric.pop_due(due - 1), fabric.pop_due(due)) == ([], [("b", PACKET)])


def test_changing_a_layer_does_not_release_held_packets() -> None:
    """A ramp affects only later packets. Packets in flight arrive on schedule, or when the layer is removed."""
    fabric = Fabric(seeded_random)
    fabric.change(shape(delay_policy(500)), 0)
    fabric.send(("a", "b"), PACKET, 0)
    fabric.change(shape(delay_policy(600)), 100 * MS)
    assert (fabric.pop_due(500 * MS - 1), fabric.pop_due(500 * MS)) == ([], [("b", PACKET)])
    fabric.send(("a", "b"), PACKET, 500 * MS)
    fabric.change(shape(delay_policy(700)), 600 * MS)
    fabric.change(Unshape(member="a", layer="x"), 650 * MS)
    assert fabric.pop_due(650 * MS) == [("b", PACKET)]


def test_the_links_of_a_sender_share_its_rate() -> None:
    """A member limited to 8 kbit per second can send no more to two receivers than to one."""
    fabric = Fabric(seeded_random)
    fabric.change(shape(LinkPolicy(rate=8_000), towards=("b", "c")), 0)
    big = packet(size=500)
    for receiver in ("b", "c"):
        assert fabric.send(("a", receiver), big, 0) == []
    assert [fabric.pop_due(at) for at in (S // 2, S - 1, S)] == [[("b", big)], [], [("c", big)]]


def test_packets_in_flight_are_dropped_by_a_cut() -> None:
    """Once a cut has taken effect, no packet gets through, not even one that was already delayed."""
    fabric = Fabric(seeded_random)
    fabric.change(shape(delay_policy(50), layer="slow"), 0)
    fabric.send(("a", "b"), PACKET, 0)
    fabric.change(shape(LinkPolicy(cut=True), layer="cut"), 10 * MS)
    assert fabric.pop_due(S) == []
    assert fabric.active_layers(S)["a"]["cut"].dropped == 1


def test_held_bytes_are_bounded(monkeypatch: object) -> None:
    """A long delay on a fast link cannot exhaust memory, because excess packets are dropped and counted."""
    fabric = Fabric(seeded_random)
    fabric.change(shape(delay_policy(60_000)), 0)
    big = packet(size=60_000)
    count = fabric_module.MAX_HELD_BYTES // len(big)
    for _ in range(count + 10):
        fabric.send(("a", "b"), big, 0)
    assert fabric.active_layers(1)["a"]["x"].dropped == 10


@pytest.mark.parametrize("in_order", [True, False])
def test_a_jitter_may_keep_the_order(in_order: bool) -> None:
    """With ``in_order``, no packet overtakes another, not even after a ramp has shortened the delay."""
    fabric = Fabric(seeded_random)
    late = LinkPolicy(delay=Duration(20 * MS), jitter=Duration(20 * MS), in_order=in_order)
    packets = [packet(ports=(4000, number)) for number in range(1, 101)]
    arrived: list[bytes] = []
    for number, one in enumerate(packets):
        policy = late if number < 50 else structs.replace(late, delay=Duration(2 * MS))
        fabric.change(shape(policy), number * MS)
        arrived += [found for _, found in fabric.pop_due(number * MS)]
        arrived += fabric.send(("a", "b"), one, number * MS)
    arrived += [found for _, found in fabric.pop_due(S)]
    assert sorted(arrived) == packets
    assert (arrived == packets) is in_order


def test_port_filter_matches_only_the_owners_port(golden) -> None:
    """Traffic to and from the member's port is affected, but not the same port number on the other side."""
    fabric = Fabric(seeded_random, {"a": {"client": 4000}, "b": {"client": 4001}})
    cut = LinkPolicy(cut=True, only="port", port="client", port_of=("a",))
    fabric.change(shape(cut), 0)
    fabric.change(shape(cut, member="b", towards=("a",)), 0)
    there, back = packet(ports=(9, 4000)), packet(ports=(4000, 9))
    assert (fabric.send(("b", "a"), there, 1), fabric.send(("a", "b"), back, 1)) == ([], [])
    for link, one in ((("a", "b"), there), (("b", "a"), back), (("a", "b"), packet(ports=(9, 4001)))):
        assert fabric.send(link, one, 1) == [one]
    with pytest.raises(ValueError) as raised:
        fabric.change(shape(structs.replace(cut, port="peer")), 0)
    assert str(raised.value) == golden


POLICIES = st.builds(
    lambda cut, delay, jitter, loss, duplicate, rate: LinkPolicy(
        cut=cut,
        delay=Duration(delay * MS),
        jitter=Duration(jitter * MS),
        loss=Ratio(loss),
        duplicate=Ratio(duplicate),
        rate=rate,
    ),
    st.booleans(),
    st.integers(0, 50),
    st.integers(0, 20),
    st.sampled_from([0.0, 0.2, 1.0]),
    st.sampled_from([0.0, 0.3]),
    st.sampled_from([0, 10**5, 10**7]),
)
CALLS = st.one_of(
    st.builds(
        lambda policy, member, towards, layer, lasting: shape(
            policy, member=member, towards=tuple(towards), layer=layer, lasting=lasting * MS
        ),
        POLICIES,
        st.sampled_from(NAMES),
        st.lists(st.sampled_from(NAMES), unique=True),
        st.sampled_from("xyz"),
        st.integers(1, 100),
    ),
    st.builds(lambda member, layer: Unshape(member=member, layer=layer), st.sampled_from(NAMES), st.sampled_from("xyz")),
)
SENDS = st.tuples(st.sampled_from(NAMES), st.sampled_from(NAMES))


@settings(max_examples=examples(200), deadline=None)
@given(st.lists(st.one_of(CALLS, SENDS), max_size=40))
def test_fabric_always_returns_to_a_clean_state(acts: list[Shape | Unshape | tuple[str, str]]) -> None:
    """After any sequence of changes, all layers expire, no packet stays held, and every link delivers immediately."""
    fabric = Fabric(seeded_random)
    now = 0
    for act in acts:
        now += MS
        fabric.pop_due(now)
        if isinstance(act, tuple):
            fabric.send(act, PACKET, now)
        else:
            fabric.change(act, now)
    while (at := fabric.next_event_at()) is not None:
        assert at >= now or fabric.pop_due(now) is not None
        now = max(now, at)
        fabric.pop_due(now)
    assert fabric.active_layers(now) == {}
    assert all(fabric.send((one, other), PACKET, now) == [PACKET] for one in NAMES for other in NAMES)
