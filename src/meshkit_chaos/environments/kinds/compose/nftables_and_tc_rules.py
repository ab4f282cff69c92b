"""Translation of link policies to nftables tables and tc queues, and parsing of their packet counters.

Packets are dropped at the receiver, because a sender is notified when its own kernel drops a packet, unlike on a real network.
Packets are queued (for delay, rate limits and so on) at the sender. Every rule applies to an address set that the kernel
empties at the layer's deadline, so a fault ends even if its helper was killed. Rules contain only numbers, addresses and
digests, never user-written text.
"""

from __future__ import annotations

import hashlib
import ipaddress
import json
import math
import random
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.faults import LinkPolicy, Shape
from meshkit_chaos.network.netem import queue_limit
from meshkit_chaos.network.netem_settings import Netem, settings_by_class

_PREFIX: Final = "meshkit_chaos_"
_HANDLE: Final = "c4a0"
_DOCKER_DNS: Final = "127.0.0.11"
"""The address of Docker's DNS server inside each container's network namespace."""
_FAMILIES: Final = {4: "ip", 6: "ip6"}
_MILLION: Final = 10**6
_BURSTS_PER_CYCLE: Final = 100
_UNLIMITED_RATE: Final = 32 * 10**9
_INGRESS_HOOK: Final = "prerouting"
_EGRESS_HOOK: Final = "postrouting"


class LinkLayer(Struct, frozen=True):
    """One active network fault: the ``Shape`` request that injected it, and its expiry in wall-clock nanoseconds."""

    call: Shape
    until: int

    @property
    def key(self) -> str:
        """The short hash that identifies this network fault in nftables table names and undo records."""
        return layer_key(self.call.member, self.call.layer)


def layer_key(member: str, layer: str) -> str:
    """Return a short hash of a member's name and a fault's id (``layer``), for use in file and nftables table names."""
    return _short_hash((member, layer))


def _short_hash(value: object) -> str:
    return hashlib.sha256(repr(value).encode()).hexdigest()[:12]


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkEndpoint:
    """The IP addresses and named ports at which other members reach a member."""

    addresses: tuple[str, ...]
    ports: Mapping[str, int]


@dataclass(frozen=True, slots=True, kw_only=True)
class NftTable:
    """The nftables table that implements one network fault on the traffic between two members.

    ``rules`` apply to packets whose ``side`` (``saddr`` or ``daddr``) is one of ``addresses``.
    """

    layer: LinkLayer
    hook: str
    side: str
    addresses: tuple[str, ...]
    rules: tuple[str, ...]
    queue: int = 0

    @property
    def name(self) -> str:
        """The table's name, derived from its content, so that an unchanged table can stay and keep its counters."""
        return f"{_PREFIX}{self.layer.key}_{_short_hash((self.layer, self.hook, self.addresses, self.rules))}"

    def text(self, now: int) -> str:
        """Return the table's definition as one line of ``nft`` input, with timeouts counted from ``now``."""
        seconds, ms = divmod(max(1, (self.layer.until - now) // _MILLION), 1000)
        sets, rules = "", ""
        for version, family in _FAMILIES.items():
            if matching := [address for address in self.addresses if ipaddress.ip_address(address).version == version]:
                elements = ", ".join(f"{address} timeout {seconds}s{ms}ms" for address in matching)
                sets += f"set peers{version} {{ type ipv{version}_addr; flags timeout; elements = {{ {elements} }}; }}; "
                rules += "".join(f"{family} {self.side} @peers{version} {rule}; " for rule in self.rules)
        chain = f"chain packets {{ type filter hook {self.hook} priority -300; {rules}}}"
        return f"table inet {self.name} {{ counter seen {{ }}; counter dropped {{ }}; {sets}{chain}; }}"


@dataclass(frozen=True, slots=True, kw_only=True)
class DesiredRules:
    """The nftables tables and tc queues that one member's network namespace needs for the active network faults.

    ``queues`` is keyed by tc class number.
    """

    tables: tuple[NftTable, ...]
    queues: Mapping[int, Netem]


@dataclass(frozen=True, slots=True, kw_only=True)
class InstalledRules:
    """The nftables tables and tc queues for network faults that currently exist in one member's network namespace.

    ``tables`` holds each table's counters. ``queues`` holds how many packets each queue delayed and dropped.
    """

    tables: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    queues: Mapping[int, tuple[int, int]] = field(default_factory=dict)
    has_root: bool = False

    def has(self, table: NftTable) -> bool:
        """Return whether an nftables table is installed, together with its tc queue if it needs one."""
        return table.name in self.tables and (not table.queue or table.queue in self.queues)


def layer_key_of_table(name: str) -> str:
    """Extract the key of the network fault that an nftables table belongs to from the table's name."""
    return name.removeprefix(_PREFIX).partition("_")[0]


def combine_queue_settings(*policies: LinkPolicy) -> Netem | None:
    """Merge the delay, rate limit and other effects of several network faults into the settings of one tc queue.

    Returns None if the faults only drop packets, which needs no queue.
    """
    combined = structs.replace(
        settings_by_class([structs.replace(policy, only="all", port="") for policy in policies])["all"], loss=0.0
    )
    return combined if combined != Netem() else None


def needs_netem(queue: Netem) -> bool:
    """Return whether a queue needs netem. A plain rate limit needs only htb."""
    return queue != Netem(rate=queue.rate)


def build_desired_rules(member: str, layers: Sequence[LinkLayer], endpoints: Mapping[str, LinkEndpoint]) -> DesiredRules:
    """Return the nftables tables and tc queues that a member's network namespace needs for these network faults.

    ``endpoints`` contains the members that are up.
    """
    tables = [table for layer in layers for table in _build_drop_tables(member, layer, endpoints)]
    queues: dict[int, Netem] = {}
    queued = [layer for layer in layers if layer.call.member == member and combine_queue_settings(layer.call.policy)]
    for receiver, endpoint in endpoints.items():
        applicable = [layer for layer in queued if receiver in layer.call.towards]
        if not applicable or (queue := combine_queue_settings(*(layer.call.policy for layer in applicable))) is None:
            continue
        # Each link has its own rate limit. Other queues are shared, because newer kernels allow only one that duplicates.
        number = 1 + int(_short_hash((queue, receiver if queue.rate else "")), 16) % 0x7FFF
        while number in queues and (queue.rate or queues[number] != queue):
            number += 1
        queues[number] = queue
        for layer in applicable:
            action = f'counter name seen meta priority set "{_HANDLE}:{number:x}"'
            rules = tuple(f"{packets} {action}" for packets in _build_packet_matches(layer.call, receiver, endpoints))
            tables.append(
                NftTable(layer=layer, hook=_EGRESS_HOOK, side="daddr", addresses=endpoint.addresses, rules=rules, queue=number)
            )
    return DesiredRules(tables=tuple(tables), queues=queues)


def _build_drop_tables(member: str, layer: LinkLayer, endpoints: Mapping[str, LinkEndpoint]) -> Iterator[NftTable]:
    """Yield the nftables tables that drop the packets of one network fault (``layer``) as they arrive at a member."""
    call, policy = layer.call, layer.call.policy
    share = _MILLION if policy.cut else round(policy.loss.value * _MILLION)
    if not share or call.member not in endpoints:
        return
    random_match = f"numgen random mod {_MILLION} < {share}" if policy.loss_burst == 1 else ""
    action = (
        f"counter name seen {(random_match or _build_burst_loss_match(policy)) if share < _MILLION else ''} counter name "
        "dropped drop"
    )
    if member in call.towards:
        rules = tuple(f"{packets} {action}" for packets in _build_packet_matches(call, member, endpoints))
        yield NftTable(layer=layer, hook=_INGRESS_HOOK, side="saddr", addresses=endpoints[call.member].addresses, rules=rules)
    if policy.only == "dns" and member in policy.port_of and member in (call.member, *call.towards):
        yield NftTable(layer=layer, hook=_INGRESS_HOOK, side="daddr", addresses=(_DOCKER_DNS,), rules=(action,))


def _build_burst_loss_match(policy: LinkPolicy) -> str:
    """Return an nftables match expression that selects packets to lose in bursts.

    A rule cannot hold the state of the Gilbert model, but it can count. The seed therefore chooses which packets of a long
    cycle are lost.
    """
    rng, loss = random.Random(policy.seed), policy.loss.value  # noqa: S311  # not used for security

    def sample_lengths(mean: float) -> list[int]:
        """Return shuffled quantiles of a geometric distribution, so that even a few values have the given mean."""
        stay = math.log(max(1 - 1 / mean, 1e-9))
        return rng.sample(
            [math.ceil(math.log((rank + 0.5) / _BURSTS_PER_CYCLE) / stay) for rank in range(_BURSTS_PER_CYCLE)],
            _BURSTS_PER_CYCLE,
        )

    position, lost = 0, []
    for gap, burst in zip(
        sample_lengths(policy.loss_burst * (1 - loss) / loss), sample_lengths(policy.loss_burst), strict=True
    ):
        lost.append(f"{position + gap}-{position + gap + burst - 1}" if burst > 1 else str(position + gap))
        position += gap + burst
    return f"numgen inc mod {position} {{ {', '.join(lost)} }}"


def _build_packet_matches(call: Shape, receiver: str, endpoints: Mapping[str, LinkEndpoint]) -> list[str]:
    """Return the nftables match expressions, one per rule, that select the packets which a network fault affects.

    The fault may be limited to a protocol, to DNS or to a named port of the sender or the ``receiver``.
    """
    policy = call.policy
    match policy.only:
        case "all":
            return [""]
        case "udp" | "tcp":
            return [f"meta l4proto {17 if policy.only == 'udp' else 6}"]
        case "dns":
            ports = {"sport": 53, "dport": 53}
        case "port":
            sides = {"sport": call.member, "dport": receiver}
            ports = {side: endpoints[member].ports[policy.port] for side, member in sides.items() if member in policy.port_of}
    return [f"meta l4proto {{ 6, 17 }} th {side} {number}" for side, number in ports.items()]


def build_update_commands(installed: InstalledRules, desired: DesiredRules, now: int) -> list[str]:
    """Return the shell commands that turn a member's installed nftables and tc rules into the desired rules.

    The commands are for a helper container. All nftables tables change in one transaction.
    """
    commands = []
    if installed.queues.keys() != desired.queues.keys() or installed.has_root != bool(desired.queues):
        commands.append("remove_queues")
        if desired.queues:
            lines = [f"tc qdisc add dev $device root handle {_HANDLE}: htb"]
            lines += [line for number, queue in desired.queues.items() for line in _build_queue_commands(number, queue)]
            commands.append(f"(for device in $(devices); do {' && '.join(lines)} || exit; done)")
    tables = {table.name: table for table in desired.tables}
    script = [f"delete table inet {name}" for name in installed.tables if name not in tables]
    script += [table.text(now) for name, table in tables.items() if name not in installed.tables]
    return [*commands, f"echo '{'; '.join(script)}' | nft --file -"] if script else commands


def _build_queue_commands(number: int, queue: Netem) -> Iterator[str]:
    """Yield the ``tc`` commands that create one traffic class and its queue."""
    rate, name = queue.rate or _UNLIMITED_RATE, f"{_HANDLE}:{number:x}"
    burst = max(1600, rate // 8 // 250)  # one packet, or the traffic of one kernel tick
    htb = f"htb rate {rate}bit burst {burst} cburst {burst} quantum 1514"
    yield f"tc class add dev $device parent {_HANDLE}: classid {name} {htb}"
    shares = {"duplicate": queue.duplicate, "reorder": queue.reorder, "corrupt": queue.corrupt}
    netem = f"netem delay {queue.delay_us}us {queue.jitter_us}us"
    netem += "".join(f" {option} {share:.4%}" for option, share in shares.items() if share)
    yield f"tc qdisc add dev $device parent {name} {netem if needs_netem(queue) else 'pfifo'} limit {queue_limit(queue)}"


def parse_installed_rules(output: str) -> InstalledRules:
    """Parse a member's installed network fault rules and counters from the output of a helper container.

    The output of the helper's ``show`` command is a line of JSON from ``nft``, then text from ``tc``.
    """
    tables: dict[str, dict[str, int]] = {}
    for entry in json.JSONDecoder().raw_decode(output, output.index('{"nftables"'))[0]["nftables"]:
        if (counter := entry.get("counter")) and re.fullmatch(f"{_PREFIX}[0-9a-f_]+", counter["table"]):
            tables.setdefault(counter["table"], {})[counter["name"]] = counter["packets"]
    queues: dict[int, tuple[int, int]] = {}
    for number, dropped, delayed in re.findall(rf"class htb {_HANDLE}:(\w+) .*\n.*dropped (\d+), overlimits (\d+)", output):
        before = queues.get(int(number, 16), (0, 0))  # from another device
        queues[int(number, 16)] = (before[0] + int(delayed), before[1] + int(dropped))
    return InstalledRules(tables=tables, queues=queues, has_root=f"qdisc htb {_HANDLE}:" in output)
