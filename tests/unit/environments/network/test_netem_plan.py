"""Tests for translating link policies into netem settings."""

import pytest

from meshkit_chaos.environments.network.isolated.netem import queue_limit
from meshkit_chaos.environments.network.isolated.netem_settings import Netem, filter_keys, settings_by_class
from meshkit_chaos.faults import LinkPolicy, beyond_netem
from meshkit_chaos.slo import Duration, Ratio


def ms(number: int) -> Duration:
    return Duration(number * 10**6)


def test_layers_become_one_setting() -> None:
    """Delays add up, shares combine as independent ones, and the lowest rate counts."""
    one = LinkPolicy(delay=ms(10), jitter=ms(2), loss=Ratio(0.5), rate=8_000_000)
    other = LinkPolicy(delay=ms(5), loss=Ratio(0.5), duplicate=Ratio(0.1), rate=1_000_000)
    assert settings_by_class([one, other]) == {
        "all": Netem(delay_us=15_000, jitter_us=2000, loss=0.75, duplicate=pytest.approx(0.1), rate=1_000_000)  # type: ignore[arg-type]  # pytest compares it as a float
    }
    assert settings_by_class([]) == {}


def test_cut_becomes_total_loss() -> None:
    """A cut drops every packet, whatever other policies are active."""
    assert settings_by_class([LinkPolicy(cut=True), LinkPolicy(loss=Ratio(0.5))])["all"].loss == 1


def test_packet_classes_get_only_their_own_policies() -> None:
    """Each class of packets gets the policies that apply to it, and no others."""
    found = settings_by_class([LinkPolicy(cut=True, only="udp"), LinkPolicy(delay=ms(7)), LinkPolicy(delay=ms(1), only="dns")])
    assert {name: (one.loss, one.delay_us) for name, one in found.items()} == {
        "udp-dns": (1, 8000),
        "tcp-dns": (0, 8000),
        "udp": (1, 7000),
        "tcp": (0, 7000),
        "rest": (0, 7000),
    }
    assert set(settings_by_class([LinkPolicy(cut=True, only="dns")])) == {"udp-dns", "tcp-dns"}


@pytest.mark.parametrize(
    ("policy", "said"),
    [
        (LinkPolicy(loss=Ratio(0.1), loss_burst=3), "bursts"),
        (LinkPolicy(delay=ms(5), jitter=ms(1), distribution="pareto"), "pareto"),
        (LinkPolicy(delay=ms(5), jitter=ms(1), in_order=True), "keeps the packet order"),
        (LinkPolicy(cut=True, only="port", port="client", port_of=("a",)), "one port"),
        (LinkPolicy(delay=ms(5), jitter=ms(1), loss=Ratio(0.1)), ""),
        (LinkPolicy(delay=ms(5), in_order=True), ""),
        (LinkPolicy(delay=ms(5), distribution="normal"), ""),
    ],
)
def test_policies_that_netem_lacks_are_reported(policy: LinkPolicy, said: str) -> None:
    """A policy that netem cannot implement exactly is rejected instead of being silently approximated."""
    assert said in beyond_netem(policy)
    assert bool(beyond_netem(policy)) is bool(said)


def test_filters_compare_sender_protocol_and_port() -> None:
    """DNS is matched by source or destination port, and a class without a protocol is matched by sender alone."""
    sender = "0x0a010203/0xffffffff+12"
    source = bytes([10, 1, 2, 3])
    assert filter_keys("all", source) == filter_keys("rest", source) == [[sender]]
    assert filter_keys("tcp", source) == [[sender, "0x0006/0x00ff+8"]]
    assert filter_keys("udp-dns", source) == [
        [sender, "0x0011/0x00ff+8", "0x0035/0xffff+20"],
        [sender, "0x0011/0x00ff+8", "0x0035/0xffff+22"],
    ]


def test_a_rate_bounds_the_queue_in_time() -> None:
    """As on the switch, the queue holds 200 ms of typical packets plus those in the delay, and at least ten packets."""
    assert queue_limit(Netem()) == 100_000
    assert queue_limit(Netem(rate=12_000_000)) == 200
    assert queue_limit(Netem(rate=12_000_000, delay_us=100_000)) == 300
    assert queue_limit(Netem(rate=64_000)) == 10
