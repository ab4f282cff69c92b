"""Network faults, which affect the packets that a member sends or receives.

Each fault is one layer on its targets' links, named after the injection. Layers can overlap, and each is removed independently.
A fault counts as having taken effect only if its layer is active and affected packets were counted.
"""

import hashlib
from collections.abc import Callable
from typing import Final, cast

from msgspec import structs

from meshkit_chaos.faults.actions import LeverCall, Shape, Unshape
from meshkit_chaos.faults.builtin.links import (
    ALL_LINKS,
    LINKS,
    OUT_WAY,
    PEERS,
    WAY,
    Links,
    links_across_partition,
    links_of_targets,
)
from meshkit_chaos.faults.kind import Aim, Calls, Effect, Fault, States
from meshkit_chaos.faults.link_policy import SWITCH, Distribution, LinkPolicy, PacketCounts
from meshkit_chaos.faults.parameters import Parameter

CountsCheck = Callable[[PacketCounts], str | None]
"""Checks packet counts. Returns None if packets were affected, or else what is missing."""


def _share_parameter(name: str, doc: str) -> Parameter:
    return Parameter(name=name, type="ratio", doc=doc, minimum=0.0001, maximum=1)


def _delay_parameter(doc: str, *, default: str | None = None) -> Parameter:
    return Parameter(name="delay", type="duration", doc=doc, default=default, minimum=0.001, maximum=60)


def make_network_inject(links: Callable[[Aim], Links], policy: Callable[[Aim], LinkPolicy]) -> Calls:
    """Return a network fault's ``inject`` function, which applies packet rules to each affected link.

    ``links`` and ``policy`` compute the links and the rules from an injection's targets and parameters. The rules are named
    after the injection, so that they can be removed independently of other faults.
    """

    def calls(aim: Aim) -> tuple[LeverCall, ...]:
        """Return the actions that apply a network fault's packet rules, one for each sender that the injection affects."""
        link_policy = policy(aim)
        return tuple(
            Shape(
                member=sender,
                towards=receivers,
                policy=structs.replace(link_policy, seed=_derive_seed(aim, sender)),
                layer=aim.node,
                lasting=aim.lasting,
            )
            for sender, receivers in links(aim)
            if receivers
        )

    return calls


def _derive_seed(aim: Aim, sender: str) -> int:
    """Return a reproducible random seed for one sender in one injection."""
    return int.from_bytes(hashlib.sha256(f"{aim.seed}/{aim.node}/{sender}".encode()).digest()[:4], "big")


def make_network_revert(links: Callable[[Aim], Links]) -> Calls:
    """Return a network fault's ``revert`` function, which removes its packet rules from each affected sender.

    ``links`` computes the senders and receivers from an injection's targets and parameters.
    """
    return lambda aim: tuple(Unshape(member=sender, layer=aim.node) for sender, receivers in links(aim) if receivers)


def make_network_effect(links: Callable[[Aim], Links], check: CountsCheck) -> Effect:
    """Return a function that verifies that a network fault took effect on a target.

    The fault's packet rules must be active on all of the target's affected ``links``, and their packet counts must pass
    ``check``.
    """

    def effect(aim: Aim, member: str, before: States, after: States) -> str | None:
        """Return None if the network fault took effect on the member, or else the reason why not."""
        del before
        if SWITCH in after and not after[SWITCH].up:
            return f"{SWITCH} has crashed, so the members' network and all network faults on it are gone"
        link_counts: list[PacketCounts] = []
        for sender, receivers in links(aim):
            if member != sender and member not in receivers:
                continue
            if aim.node not in after[sender].layers:
                prefix = f"{aim.node}: "  # an environment may explain why the layer is not in force
                if reasons := [layer.removeprefix(prefix) for layer in after[sender].layers if layer.startswith(prefix)]:
                    return reasons[0]
                return f"the network fault is not active on the packets that {sender} sends"
            if (counts := after[sender].counts.get(aim.node)) is not None:
                link_counts.append(counts)
        missing = check(_sum_counts(link_counts))
        return "no packet counts are available for the member's links" if missing and not link_counts else missing

    return effect


def _sum_counts(counts: list[PacketCounts]) -> PacketCounts:
    """Add up the packet counts of a network fault over several links."""

    def total(name: str) -> int | None:
        """Return the sum of the named packet counter over all links, or None if any link does not report it."""
        numbers = [getattr(one, name) for one in counts]
        return None if any(number is None for number in numbers) else sum(numbers)

    return PacketCounts(
        seen=total("seen") or 0,
        dropped=total("dropped") or 0,
        **{name: total(name) for name in ("delayed", "duplicated", "reordered", "corrupted")},
    )


def _check_packets_matched(counts: PacketCounts) -> str | None:
    """Return a message if no packet matched the fault's rules, otherwise None."""
    return (
        None
        if counts.seen
        else "no packet was affected: the member neither sent nor received any packet that the fault applies to"
    )


def make_counter_check(counter: str, verb: str) -> CountsCheck:
    """Return a function that verifies that a network fault affected packets: the named ``counter`` must be above zero.

    If the environment cannot measure that counter, it is enough that packets matched the fault. ``verb``, such as "dropped", is
    used in the message.
    """

    def check(counts: PacketCounts) -> str | None:
        """Return a message if no packet was affected, otherwise None."""
        number = getattr(counts, counter)
        if problem := _check_packets_matched(counts):
            return problem
        return None if number is None or number > 0 else f"none of the {counts.seen} matching packets was {verb}"

    return check


def _check_rate_limited(counts: PacketCounts) -> str | None:
    """Return a message if the bandwidth limit neither delayed nor dropped any packet, otherwise None."""
    if problem := _check_packets_matched(counts):
        return problem
    waited = counts.delayed is None or counts.delayed > 0 or counts.dropped > 0
    return None if waited else f"none of the {counts.seen} packets was delayed, because the traffic never reached the limit"


def _constant_policy(policy: LinkPolicy) -> Callable[[Aim], LinkPolicy]:
    """Return a function that gives the same packet rules for every injection of a network fault."""
    return lambda _: policy


def _blocked_port_policy(aim: Aim) -> LinkPolicy:
    """Build the packet rules that drop all traffic on the targets' port, for one injection of ``port-blocked``."""
    return LinkPolicy(cut=True, only="port", port=aim.text("port"), port_of=aim.targets)


def _latency_policy(aim: Aim) -> LinkPolicy:
    """Build the packet rules (delay and jitter) for one injection of the ``latency`` fault, from its parameters."""
    return LinkPolicy(
        delay=aim.duration("delay"),
        jitter=aim.duration("jitter"),
        distribution=cast("Distribution", aim.text("distribution")),
        in_order=aim.parameters.get("order") == "kept",
    )


def _network_fault(
    kind: str,
    summary: str,
    policy: Callable[[Aim], LinkPolicy],
    parameters: tuple[Parameter, ...],
    *,
    example: str,
    effect: tuple[CountsCheck, str],
    toll: tuple[CountsCheck, str],
    links: Callable[[Aim], Links] = links_of_targets,
) -> Fault:
    """Define a network fault from functions that compute its packet rules (``policy``) and the affected ``links``.

    ``effect`` must be observed soon after the injection. ``toll`` is the impact, such as a dropped packet, which must be
    observed at some time before the revert. Each is a check of packet counts with its description.
    """
    return Fault(
        kind=kind,
        summary=summary,
        inject=make_network_inject(links, policy),
        revert=make_network_revert(links),
        pulls=("shape",),
        undone_by=("unshape",),
        effect=make_network_effect(links, effect[0]),
        effect_doc=effect[1],
        check=policy,
        toll=make_network_effect(links, toll[0]),
        toll_doc=toll[1],
        example=example,
        parameters=(*parameters, PEERS),
        silences=False,
    )


def _reordering_policy(aim: Aim) -> LinkPolicy:
    """Build the packet rules for one injection of the ``reordering`` fault. Raises ValueError for a share of 100%."""
    if aim.ratio("share").value == 1:
        raise ValueError("the share of reordered packets must be below 100%, so that there are packets to overtake")
    return LinkPolicy(reorder=aim.ratio("share"), delay=aim.duration("delay"))


_RULES_IN_PLACE: Final = (lambda _: None, "its network rules are in place on the member's links")
"""An effect that needs no packets, because a quiet member may send them late. Packets are counted before the revert."""


PARTITION: Final = _network_fault(
    "partition",
    "Partition the targets from the other members. A single target is isolated. Several targets either stay connected to "
    "each other or are each isolated. In a one-way partition, a member can receive but not send, or the reverse. A bridge is "
    "a member that both sides can still reach. To cut only the link between two members, name the other one with `peers: "
    "node-3`. For a flapping link, put the fault in a `repeat` step with a short `hold`, and set `same: true` in its target.",
    _constant_policy(LinkPolicy(cut=True)),
    (
        WAY,
        LINKS,
        Parameter(
            name="sides",
            type="choice",
            choices=("together", "each"),
            default="together",
            doc="Whether several targets can still reach each other.",
        ),
        Parameter(
            name="bridges",
            type="integer",
            default=0.0,
            minimum=0,
            maximum=1000,
            gentler="more",
            doc="The number of other members that can still reach both sides. They are chosen at random from the run's seed. "
            "To choose them yourself, use `bridge`.",
        ),
        Parameter(
            name="bridge",
            type="names",
            optional=True,
            doc="The members, clients or roles that can still reach both sides, such as `node-2`.",
        ),
    ),
    links=links_across_partition,
    effect=(_RULES_IN_PLACE[0], "the partition is active on the links between the two sides"),
    toll=(make_counter_check("dropped", "dropped"), "packets were dropped on those links while the fault was active"),
    example="- fault: partition\n  target: {role: leader}\n  hold: 10s",
)
LATENCY: Final = _network_fault(
    "latency",
    "Delay the member's packets, as a distant region or a full queue would.",
    _latency_policy,
    (
        _delay_parameter("The delay of each packet."),
        Parameter(name="jitter", type="duration", default="0s", minimum=0, maximum=60, doc="How much the delay varies."),
        Parameter(
            name="distribution",
            type="choice",
            choices=("uniform", "normal", "pareto"),
            default="uniform",
            doc="How the delay varies: uniformly within the jitter, normally distributed with the jitter as the standard "
            "deviation, or with a long tail of large delays (`pareto`).",
        ),
        Parameter(
            name="order",
            type="choice",
            choices=("free", "kept"),
            optional=True,
            doc="Whether jitter lets packets overtake each other (`free`, the default), or keeps them in order, as a single "
            "queue does (`kept`).",
        ),
        OUT_WAY,
        LINKS,
    ),
    effect=_RULES_IN_PLACE,
    toll=(make_counter_check("delayed", "delayed"), "packets were delayed while the fault was active"),
    example="- fault: latency\n  target: {role: leader}\n  with: {delay: 100ms, jitter: 20ms}\n  hold: 10s",
)
PACKET_LOSS: Final = _network_fault(
    "packet-loss",
    "Drop a share of the member's packets, independently or in bursts.",
    lambda aim: LinkPolicy(loss=aim.ratio("loss"), loss_burst=aim.number("burst")),
    (
        _share_parameter("loss", "The share of packets to drop."),
        Parameter(
            name="burst",
            type="number",
            default=1.0,
            minimum=1,
            maximum=1000,
            doc="The average number of consecutive packets that are dropped (Gilbert model). With 1, each packet is dropped "
            "independently.",
        ),
        OUT_WAY,
        LINKS,
    ),
    effect=_RULES_IN_PLACE,
    toll=(make_counter_check("dropped", "lost"), "packets were dropped while the fault was active"),
    example="- fault: packet-loss\n  target: {not_role: leader, count: 1}\n  with: {loss: 20%, burst: 5}\n  hold: 10s",
)
CORRUPTION: Final = _network_fault(
    "corruption",
    "Flip a bit in a share of the member's packets. The receiver discards most of them, because their checksums are wrong.",
    lambda aim: LinkPolicy(corrupt=aim.ratio("share")),
    (_share_parameter("share", "The share of packets to corrupt."), OUT_WAY, LINKS),
    effect=_RULES_IN_PLACE,
    toll=(make_counter_check("corrupted", "corrupted"), "packets were corrupted while the fault was active"),
    example="- fault: corruption\n  target: {count: 1}\n  with: {share: 5%}\n  hold: 10s",
)
DUPLICATION: Final = _network_fault(
    "duplication",
    "Deliver a share of the member's packets twice.",
    lambda aim: LinkPolicy(duplicate=aim.ratio("share")),
    (_share_parameter("share", "The share of packets to duplicate."), OUT_WAY, LINKS),
    effect=_RULES_IN_PLACE,
    toll=(make_counter_check("duplicated", "duplicated"), "packets were duplicated while the fault was active"),
    example="- fault: duplication\n  target: {count: 1}\n  with: {share: 10%}\n  hold: 10s",
)
REORDERING: Final = _network_fault(
    "reordering",
    "Delay the member's packets and let a share of them overtake the others.",
    _reordering_policy,
    (
        _share_parameter("share", "The share of packets that overtake the others. It must be below 100%."),
        _delay_parameter("The delay of all other packets.", default="10ms"),
        OUT_WAY,
        LINKS,
    ),
    effect=_RULES_IN_PLACE,
    toll=(make_counter_check("reordered", "reordered"), "packets were reordered while the fault was active"),
    example="- fault: reordering\n  target: {count: 1}\n  with: {share: 25%}\n  hold: 10s",
)
BANDWIDTH: Final = _network_fault(
    "bandwidth",
    "Limit the member's bandwidth, as a slow or congested link would. The limit on outgoing traffic is shared by all "
    "receivers. Incoming traffic (see `way`) is limited separately for each sender.",
    lambda aim: LinkPolicy(rate=aim.rate("rate")),
    (
        Parameter(
            name="rate",
            type="rate",
            minimum=8_000,
            maximum=100e9,
            gentler="more",
            doc="The bandwidth limit, in bits per second.",
        ),
        OUT_WAY,
        LINKS,
    ),
    effect=_RULES_IN_PLACE,
    toll=(_check_rate_limited, "packets were delayed by the limit while the fault was active"),
    example="- fault: bandwidth\n  target: {role: leader}\n  with: {rate: 256kbit}\n  hold: 10s",
)
DNS_FAILURE: Final = _network_fault(
    "dns-failure",
    "Drop the member's DNS traffic (port 53, UDP and TCP), so that it cannot resolve names. The name server must be a member "
    "or client of the environment, the resolver that Docker builds into each container, or that of a pod.",
    lambda aim: LinkPolicy(cut=True, only="dns", port_of=aim.targets),
    (WAY, ALL_LINKS),
    effect=_RULES_IN_PLACE,
    toll=(make_counter_check("dropped", "dropped"), "DNS packets were dropped while the fault was active"),
    example="- fault: dns-failure\n  target: {count: 1}\n  hold: 10s",
)
UDP_BLOCKED: Final = _network_fault(
    "udp-blocked",
    "Drop the member's UDP packets, as many firewalls do. Gossip over UDP stops, and HTTP/3 must fall back to HTTP/2.",
    _constant_policy(LinkPolicy(cut=True, only="udp")),
    (WAY, ALL_LINKS),
    effect=_RULES_IN_PLACE,
    toll=(make_counter_check("dropped", "dropped"), "UDP packets were dropped while the fault was active"),
    example="- fault: udp-blocked\n  target: {count: 1}\n  hold: 10s",
)
PORT_BLOCKED: Final = _network_fault(
    "port-blocked",
    "Drop all TCP and UDP traffic to and from one port of the member. For example, block clients while the members can still "
    "reach each other, or the reverse.",
    _blocked_port_policy,
    (
        Parameter(name="port", type="port", doc="The name of the port, as defined in the environment's `ports`."),
        WAY,
        ALL_LINKS,
    ),
    effect=_RULES_IN_PLACE,
    toll=(make_counter_check("dropped", "dropped"), "packets to or from that port were dropped while the fault was active"),
    example="- fault: port-blocked\n  target: {role: leader}\n  with: {port: client}\n  hold: 10s",
)

NETWORK_FAULTS: Final = (
    PARTITION,
    LATENCY,
    PACKET_LOSS,
    CORRUPTION,
    DUPLICATION,
    REORDERING,
    BANDWIDTH,
    DNS_FAILURE,
    UDP_BLOCKED,
    PORT_BLOCKED,
)
