"""Network faults, which affect the packets that a member sends or receives.

Each fault is one layer on its targets' links, named after the injection. Layers can overlap, and each is removed independently.
A fault counts as having taken effect only if its layer is active and affected packets were counted.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import Final, cast

from msgspec import structs

from meshkit_chaos.faults.fault import Aim, Calls, Effect, Fault, States
from meshkit_chaos.faults.levers import LeverCall, Shape, Unshape
from meshkit_chaos.faults.links import SWITCH, Distribution, LinkPolicy, PacketCounts
from meshkit_chaos.faults.parameters import Parameter
from meshkit_chaos.faults.which_links import ALL_LINKS, LINKS, OUT_WAY, PEERS, WAY, Links, links_across, links_of_targets

Lack = Callable[[PacketCounts], str | None]
"""Checks packet counts. Returns None if packets were affected, or else what is missing."""


def _share(name: str, doc: str) -> Parameter:
    """Define a fault parameter for a share of packets."""
    return Parameter(name=name, type="ratio", doc=doc, minimum=0.0001, maximum=1)


def _delay(doc: str, *, default: str | None = None) -> Parameter:
    """Define the ``delay`` parameter of a network fault."""
    return Parameter(name="delay", type="duration", doc=doc, default=default, minimum=0.001, maximum=60)


def shape(links: Callable[[Aim], Links], policy: Callable[[Aim], LinkPolicy]) -> Calls:
    """Return a network fault's ``inject`` function, which applies the policy to each link as one layer."""

    def calls(aim: Aim) -> tuple[LeverCall, ...]:
        """Return one ``Shape`` call for each sender of the affected links."""
        suffers = policy(aim)
        return tuple(
            Shape(
                member=sender,
                towards=receivers,
                policy=structs.replace(suffers, seed=_seed(aim, sender)),
                layer=aim.node,
                lasting=aim.lasting,
            )
            for sender, receivers in links(aim)
            if receivers
        )

    return calls


def _seed(aim: Aim, sender: str) -> int:
    """Return a reproducible random seed for one sender in one injection."""
    return int.from_bytes(hashlib.sha256(f"{aim.seed}/{aim.node}/{sender}".encode()).digest()[:4], "big")


def unshape(links: Callable[[Aim], Links]) -> Calls:
    """Return a network fault's ``revert`` function, which removes its layer from each link."""
    return lambda aim: tuple(Unshape(member=sender, layer=aim.node) for sender, receivers in links(aim) if receivers)


def counted(links: Callable[[Aim], Links], lack: Lack) -> Effect:
    """Return an effect function that requires the layer on all of a target's links, and packet counts that pass ``check``."""

    def effect(aim: Aim, member: str, before: States, after: States) -> str | None:
        """Return None if the network fault took effect on the member, or else the reason why not."""
        del before
        if SWITCH in after and not after[SWITCH].up:
            return f"{SWITCH} has crashed, so the members' network and all network faults on it are gone"
        seen: list[PacketCounts] = []
        for sender, receivers in links(aim):
            if member != sender and member not in receivers:
                continue
            if aim.node not in after[sender].layers:
                return f"the network fault is not active on the packets that {sender} sends"
            if (counts := after[sender].counts.get(aim.node)) is not None:
                seen.append(counts)
        missing = lack(_sum(seen))
        return "no packet counts are available for the member's links" if missing and not seen else missing

    return effect


def _sum(counts: list[PacketCounts]) -> PacketCounts:
    def total(name: str) -> int | None:
        """Return the sum of one counter, or None if any link does not report it."""
        numbers = [getattr(one, name) for one in counts]
        return None if any(number is None for number in numbers) else sum(numbers)

    return PacketCounts(
        seen=total("seen") or 0,
        dropped=total("dropped") or 0,
        **{name: total(name) for name in ("delayed", "duplicated", "reordered", "corrupted")},
    )


def _met(counts: PacketCounts) -> str | None:
    """Return a message if no packet matched the fault's rules, otherwise None."""
    return (
        None
        if counts.seen
        else "no packet was affected: the member neither sent nor received any packet that the fault applies to"
    )


def suffered(name: str, done: str) -> Lack:
    """Return a check that the named packet counter is above zero.

    If the environment cannot measure that counter, it is enough that packets matched the fault. ``verb`` is used in the
    message.
    """

    def lack(counts: PacketCounts) -> str | None:
        """Return a message if no packet was affected, otherwise None."""
        number = getattr(counts, name)
        if nothing := _met(counts):
            return nothing
        return None if number is None or number > 0 else f"none of the {counts.seen} matching packets was {done}"

    return lack


def _slowed_by_rate(counts: PacketCounts) -> str | None:
    """Return a message if the bandwidth limit neither delayed nor dropped any packet, otherwise None."""
    if nothing := _met(counts):
        return nothing
    waited = counts.delayed is None or counts.delayed > 0 or counts.dropped > 0
    return None if waited else f"none of the {counts.seen} packets was delayed, because the traffic never reached the limit"


def _always(policy: LinkPolicy) -> Callable[[Aim], LinkPolicy]:
    """Return a function that gives the same link policy for every injection."""
    return lambda _: policy


def _port(aim: Aim) -> LinkPolicy:
    return LinkPolicy(cut=True, only="port", port=aim.text("port"), port_of=aim.targets)


def _late(aim: Aim) -> LinkPolicy:
    return LinkPolicy(
        delay=aim.duration("delay"),
        jitter=aim.duration("jitter"),
        distribution=_distribution(aim),
        in_order=aim.parameters.get("order") == "kept",
    )


def _distribution(aim: Aim) -> Distribution:
    """Return the ``distribution`` parameter of a latency fault."""
    return cast("Distribution", aim.text("distribution"))  # one of the parameter's choices


def _fault(
    kind: str,
    summary: str,
    policy: Callable[[Aim], LinkPolicy],
    parameters: tuple[Parameter, ...],
    *,
    example: str,
    at_once: tuple[Lack, str],
    over_time: tuple[Lack, str],
    links: Callable[[Aim], Links] = links_of_targets,
) -> Fault:
    """Define a network fault from its link policy and the links that it affects.

    ``effect`` must be observed soon after the injection, and ``toll`` at some time before the revert. Each is a check with its
    description.
    """
    return Fault(
        kind=kind,
        summary=summary,
        inject=shape(links, policy),
        revert=unshape(links),
        pulls=("shape",),
        undone_by=("unshape",),
        effect=counted(links, at_once[0]),
        effect_doc=at_once[1],
        check=policy,
        toll=counted(links, over_time[0]),
        toll_doc=over_time[1],
        example=example,
        parameters=(*parameters, PEERS),
        silences=False,
    )


def _overtaking(aim: Aim) -> LinkPolicy:
    if aim.ratio("share").value == 1:
        raise ValueError("the share of reordered packets must be below 100%, so that there are packets to overtake")
    return LinkPolicy(reorder=aim.ratio("share"), delay=aim.duration("delay"))


_IN_FORCE: Final = (lambda _: None, "its network rules are in place on the member's links")
"""An effect that needs no packets, because a quiet member may send them late. Packets are counted before the revert."""


PARTITION: Final = _fault(
    "partition",
    "Partition the targets from the other members. A single target is isolated. Several targets either stay connected to "
    "each other or are each isolated. In a one-way partition, a member can receive but not send, or the reverse. A bridge is "
    "a member that both sides can still reach. To cut only the link between two members, name the other one with `peers: "
    "node-3`. For a flapping link, put the fault in a `repeat` step with a short `hold`, and set `same: true` in its target.",
    _always(LinkPolicy(cut=True)),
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
    links=links_across,
    at_once=(_IN_FORCE[0], "the partition is active on the links between the two sides"),
    over_time=(suffered("dropped", "dropped"), "packets were dropped on those links while the fault was active"),
    example="- fault: partition\n  target: {role: leader}\n  hold: 10s",
)
LATENCY: Final = _fault(
    "latency",
    "Delay the member's packets, as a distant region or a full queue would.",
    _late,
    (
        _delay("The delay of each packet."),
        Parameter(name="jitter", type="duration", default="0s", minimum=0, maximum=60, doc="How much the delay varies."),
        Parameter(
            name="distribution",
            type="choice",
            choices=("uniform", "normal", "pareto"),
            default="uniform",
            doc="How the delay varies: uniformly within the jitter, or normally distributed with the jitter as the standard "
            "deviation.",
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
    at_once=_IN_FORCE,
    over_time=(suffered("delayed", "delayed"), "packets were delayed while the fault was active"),
    example="- fault: latency\n  target: {role: leader}\n  with: {delay: 100ms, jitter: 20ms}\n  hold: 10s",
)
PACKET_LOSS: Final = _fault(
    "packet-loss",
    "Drop a share of the member's packets, independently or in bursts.",
    lambda aim: LinkPolicy(loss=aim.ratio("loss"), loss_burst=aim.number("burst")),
    (
        _share("loss", "The share of packets to drop."),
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
    at_once=_IN_FORCE,
    over_time=(suffered("dropped", "lost"), "packets were dropped while the fault was active"),
    example="- fault: packet-loss\n  target: {not_role: leader, count: 1}\n  with: {loss: 20%, burst: 5}\n  hold: 10s",
)
CORRUPTION: Final = _fault(
    "corruption",
    "Flip a bit in a share of the member's packets. The receiver discards most of them, because their checksums are wrong.",
    lambda aim: LinkPolicy(corrupt=aim.ratio("share")),
    (_share("share", "The share of packets to corrupt."), OUT_WAY, LINKS),
    at_once=_IN_FORCE,
    over_time=(suffered("corrupted", "corrupted"), "packets were corrupted while the fault was active"),
    example="- fault: corruption\n  target: {count: 1}\n  with: {share: 5%}\n  hold: 10s",
)
DUPLICATION: Final = _fault(
    "duplication",
    "Deliver a share of the member's packets twice.",
    lambda aim: LinkPolicy(duplicate=aim.ratio("share")),
    (_share("share", "The share of packets to duplicate."), OUT_WAY, LINKS),
    at_once=_IN_FORCE,
    over_time=(suffered("duplicated", "duplicated"), "packets were duplicated while the fault was active"),
    example="- fault: duplication\n  target: {count: 1}\n  with: {share: 10%}\n  hold: 10s",
)
REORDERING: Final = _fault(
    "reordering",
    "Delay the member's packets and let a share of them overtake the others.",
    _overtaking,
    (
        _share("share", "The share of packets that overtake the others. It must be below 100%."),
        _delay("The delay of all other packets.", default="10ms"),
        OUT_WAY,
        LINKS,
    ),
    at_once=_IN_FORCE,
    over_time=(suffered("reordered", "reordered"), "packets were reordered while the fault was active"),
    example="- fault: reordering\n  target: {count: 1}\n  with: {share: 25%}\n  hold: 10s",
)
BANDWIDTH: Final = _fault(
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
    at_once=_IN_FORCE,
    over_time=(_slowed_by_rate, "packets were delayed by the limit while the fault was active"),
    example="- fault: bandwidth\n  target: {role: leader}\n  with: {rate: 256kbit}\n  hold: 10s",
)
DNS_FAILURE: Final = _fault(
    "dns-failure",
    "Drop the member's DNS traffic (port 53, UDP and TCP), so that it cannot resolve names. The name server must be a member "
    "or client of the environment, or the resolver that Docker builds into each container.",
    lambda aim: LinkPolicy(cut=True, only="dns", port_of=aim.targets),
    (WAY, ALL_LINKS),
    at_once=_IN_FORCE,
    over_time=(suffered("dropped", "dropped"), "DNS packets were dropped while the fault was active"),
    example="- fault: dns-failure\n  target: {count: 1}\n  hold: 10s",
)
UDP_BLOCKED: Final = _fault(
    "udp-blocked",
    "Drop the member's UDP packets, as many firewalls do. Gossip over UDP stops, and HTTP/3 must fall back to HTTP/2.",
    _always(LinkPolicy(cut=True, only="udp")),
    (WAY, ALL_LINKS),
    at_once=_IN_FORCE,
    over_time=(suffered("dropped", "dropped"), "UDP packets were dropped while the fault was active"),
    example="- fault: udp-blocked\n  target: {count: 1}\n  hold: 10s",
)
PORT_BLOCKED: Final = _fault(
    "port-blocked",
    "Drop all TCP and UDP traffic to and from one port of the member. For example, block clients while the members can still "
    "reach each other, or the reverse.",
    _port,
    (
        Parameter(name="port", type="port", doc="The name of the port, as defined in the environment's `ports`."),
        WAY,
        ALL_LINKS,
    ),
    at_once=_IN_FORCE,
    over_time=(suffered("dropped", "dropped"), "packets to or from that port were dropped while the fault was active"),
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
