"""Tests for parsing packets and assigning addresses."""

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.environments.network.isolated.messages import MAX_MEMBERS, assign_addresses, hosts_file, pack_address
from meshkit_chaos.environments.network.isolated.packets import (
    destination,
    is_multicast_or_broadcast,
    matches_selector,
    with_flipped_bit,
)
from tests.support.environments.network.synthetic_packets import packet


@given(st.binary(max_size=80), st.sampled_from(["all", "udp", "tcp", "dns"]))
def test_arbitrary_bytes_are_parsed_without_error(data: bytes, only: str) -> None:
    """Any bytes from a device are classified as some kind of packet or as none, and never raise."""
    assert len(destination(data)) in {0, 4}
    assert isinstance(matches_selector(only, data), bool)  # type: ignore[arg-type]  # one of the four valid selectors


def test_a_destination_is_read() -> None:
    """The destination address of an IPv4 packet is returned, and anything else gives empty bytes."""
    assert destination(packet(to="10.1.2.9")) == pack_address("10.1.2.9")
    assert destination(b"\x60" + packet()[1:]) == b""
    assert destination(packet()[:19]) == b""


@pytest.mark.parametrize(
    ("address", "many"), [("10.1.2.3", False), ("10.1.2.255", True), ("224.0.0.5", True), ("239.1.1.1", True)]
)
def test_multicast_and_broadcast_are_recognised(address: str, many: bool) -> None:
    """Multicast addresses and the subnet's broadcast address are recognised as going to all other members."""
    assert is_multicast_or_broadcast(pack_address(address)) is many


def test_a_later_fragment_is_no_dns() -> None:
    """Only the first fragment contains ports, so the bytes of a later fragment are never read as ports."""
    first, later = packet(ports=(53, 4000), fragment=0x2000), packet(ports=(53, 4000), fragment=0x2001)
    assert matches_selector("dns", first)
    assert not matches_selector("dns", later)


@given(st.binary(min_size=1, max_size=60), st.data())
def test_a_bit_flipped_twice_is_as_before(data: bytes, draw: st.DataObject) -> None:
    """Flipping a bit is its own inverse."""
    bit = draw.draw(st.integers(0, len(data) * 8 - 1))
    assert with_flipped_bit(with_flipped_bit(data, bit), bit) == data != with_flipped_bit(data, bit)


@given(st.text(min_size=1, max_size=30))
def test_addresses_are_assigned_from_one_private_subnet(marker: str) -> None:
    """Addresses are private, distinct, in one subnet, and the same for the same marker."""
    names = [f"m-{number}" for number in range(MAX_MEMBERS)]
    found = assign_addresses(marker, names)
    assert found == assign_addresses(marker, names)
    assert len(set(found.values())) == MAX_MEMBERS
    assert len({ipaddress.ip_network(f"{address}/24", strict=False) for address in found.values()}) == 1
    assert all(ipaddress.ip_address(address).is_private for address in found.values())
    assert not any(is_multicast_or_broadcast(pack_address(address)) for address in found.values())


def test_too_many_members_are_rejected(golden) -> None:
    """Assigning more addresses than the subnet holds is an error."""
    with pytest.raises(ValueError) as raised:
        assign_addresses("m", [str(number) for number in range(251)])
    assert str(raised.value) == golden


def test_hosts_file_lists_every_member() -> None:
    """All member names are in the hosts file, which resolvers read first."""
    assert hosts_file({"a": "10.0.0.1", "b": "10.0.0.2"}) == "127.0.0.1 localhost\n10.0.0.1 a\n10.0.0.2 b\n"
