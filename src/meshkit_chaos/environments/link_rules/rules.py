"""Translation of link policies to nftables tables and tc queues, and parsing of their packet counters.

Packets are dropped at the receiver, because a sender is notified when nftables drops its packet, unlike on a real network.
Packets are queued (for delay, rate limits and so on) at the sender. A cut is also enforced at the sender, by a queue that
silently discards packets, so the cut holds while either end restarts and has no rules.

A Kubernetes Service hides the server's address from the client. The server's responses are therefore dropped at the server,
and the client queues the packets that it sends to the Service's address.

Every rule applies to an address set that the kernel empties at the layer's deadline, so a fault ends even if its helper was
killed. Rules contain only numbers, addresses and digests, never user-written text.
"""

import hashlib
import ipaddress
import itertools
import json
import math
import random
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from importlib.resources import files
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.environments.network.isolated.netem import queue_limit
from meshkit_chaos.environments.network.isolated.netem_settings import Netem, settings_by_class
from meshkit_chaos.faults import LinkPolicy, Shape
from meshkit_chaos.faults.link_policy import UNLISTED

NETWORK_HELPER_SCRIPT: Final = files(__package__).joinpath("network_helper.sh").read_text(encoding="utf-8")
"""The script that installs the rules in a network namespace."""
QDISCS_BY_FAULT: Final = {"bandwidth": ("htb",)} | dict.fromkeys(
    ("latency", "duplication", "reordering", "corruption"), ("htb", "netem")
)
"""The queueing disciplines that each fault needs in addition to nftables."""
_PREFIX: Final = "meshkit_chaos_"
_HANDLE: Final = "c4a0"
_DOCKER_DNS: Final = "127.0.0.11"
"""The address of Docker's DNS server inside each container's network namespace."""
_ANYWHERE: Final = ("0.0.0.0/0", "::/0")
_FAMILIES: Final = {4: "ip", 6: "ip6"}
_MILLION: Final = 10**6
_BURSTS_PER_CYCLE: Final = 100
_UNLIMITED_RATE: Final = 32 * 10**9
DISCARD_QUEUE: Final = 0xFFF0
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
    """The IP addresses and named ports at which others reach a container.

    ``published`` has the protocol, container port and host port of each published port. ``listed`` is false for a service that
    the environment file does not list. ``starting`` marks a container that is about to start, and has no rules of its own yet.
    ``discards`` is false if the container cannot have the queue that discards packets.

    For a pod, ``service_ports`` are its ports behind Services. ``service_addresses`` lead only to it, and ``shared_addresses``
    also lead to other pods. ``docker_dns`` is false, because its name server is outside its own namespace.
    """

    addresses: tuple[str, ...]
    ports: Mapping[str, int]
    published: tuple[tuple[str, int, int], ...] = ()
    listed: bool = True
    starting: bool = False
    discards: bool = True
    service_ports: tuple[int, ...] = ()
    service_addresses: tuple[str, ...] = ()
    shared_addresses: tuple[str, ...] = ()
    docker_dns: bool = True


def links_of(layer: LinkLayer, endpoints: Mapping[str, LinkEndpoint]) -> list[tuple[str, str]]:
    """Return the sender and the receiver of each link that a network fault affects."""

    def containers(*names: str) -> list[str]:
        return [name for name, endpoint in endpoints.items() if (name if endpoint.listed else UNLISTED) in names]

    return list(itertools.product(containers(layer.call.member), containers(*layer.call.towards)))


def blocks_own_resolver(layer: LinkLayer, member: str) -> bool:
    """Return whether a network fault keeps a member from its usual name server, which is no member."""
    call = layer.call
    return call.policy.only == "dns" and member in call.policy.port_of and member in (call.member, *call.towards)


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
        sets, rules, flags = "", "", "interval, timeout" if self.addresses == _ANYWHERE else "timeout"
        for version, family in _FAMILIES.items():
            if matching := [address for address in self.addresses if ipaddress.ip_network(address).version == version]:
                elements = ", ".join(f"{address} timeout {seconds}s{ms}ms" for address in matching)
                sets += f"set peers{version} {{ type ipv{version}_addr; flags {flags}; elements = {{ {elements} }}; }}; "
                rules += "".join(f"{family} {self.side} @peers{version} {rule}; " for rule in self.rules)
        priority = -299 if self.queue == DISCARD_QUEUE else -300  # the last choice of a queue wins
        counters = "".join(f"counter {name} {{ }}; " for name in ("seen", "dropped", "detours"))
        chain = f"chain packets {{ type filter hook {self.hook} priority {priority}; {rules}}}"
        return f"table inet {self.name} {{ {counters}{sets}{chain}; }}"


@dataclass(frozen=True, slots=True, kw_only=True)
class DesiredRules:
    """The nftables tables and tc queues that one member's network namespace needs for the active network faults.

    ``queues`` is keyed by tc class number. The queue that discards packets has no settings.
    """

    tables: tuple[NftTable, ...]
    queues: Mapping[int, Netem | None]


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


def build_desired_rules(
    member: str, layers: Sequence[LinkLayer], endpoints: Mapping[str, LinkEndpoint], host: Sequence[str] = ()
) -> DesiredRules:
    """Return the nftables tables and tc queues that a member's network namespace needs for these network faults.

    ``endpoints`` includes the containers that are down, with their last addresses. ``host`` has the addresses of their host.
    """
    tables: list[NftTable] = []
    queued: dict[str, list[LinkLayer]] = {}
    for layer in layers:
        if blocks_own_resolver(layer, member) and (action := _build_loss_action(layer.call.policy, "drop")):
            tables.append(_build_resolver_table(layer, endpoints[member], action))
        for link in (link for link in links_of(layer, endpoints) if member in link):
            tables += _build_drop_tables(member, layer, link, endpoints)
            tables += _build_detour_tables(layer, link[1] if member == link[0] else link[0], endpoints, host)
            if member == link[0] and combine_queue_settings(layer.call.policy):
                queued.setdefault(link[1], []).append(layer)
    queues: dict[int, Netem | None] = {}
    numbers: dict[str, int] = {}
    identities: dict[int, object] = {}
    for receiver, applicable in queued.items():
        queue = combine_queue_settings(*(layer.call.policy for layer in applicable))
        assert queue is not None
        # A fault's receivers share its rate limit. Equal queues are merged, as newer kernels allow only one that duplicates.
        identity = (queue, sorted(layer.key for layer in applicable if layer.call.policy.rate))
        number = 1 + int(_short_hash(identity), 16) % 0x7FFF
        while identities.setdefault(number, identity) != identity:
            number += 1
        queues[number], numbers[receiver] = queue, number
        action = f"counter name seen {_send_to_queue(number)}"
        tables += (_build_link_table(layer, (member, receiver), endpoints, action, queue=number) for layer in applicable)
    tables += _build_service_tables(member, queued, numbers, endpoints)
    if endpoints[member].discards and any(table.queue for table in tables):  # adding it later would rebuild the other queues
        queues[DISCARD_QUEUE] = None
    return DesiredRules(tables=tuple(tables), queues=queues)


def _build_resolver_table(layer: LinkLayer, endpoint: LinkEndpoint, action: str) -> NftTable:
    """Return the table that applies ``action`` to the queries for Docker's DNS server, or to the responses of any other."""
    if endpoint.docker_dns:
        return NftTable(layer=layer, hook=_INGRESS_HOOK, side="daddr", addresses=(_DOCKER_DNS,), rules=(action,))
    rule = f"{_sent_from_ports([53])} {action}"
    return NftTable(layer=layer, hook=_INGRESS_HOOK, side="saddr", addresses=_ANYWHERE, rules=(rule,))


def _build_service_tables(
    member: str, queued: Mapping[str, list[LinkLayer]], numbers: Mapping[str, int], endpoints: Mapping[str, LinkEndpoint]
) -> Iterator[NftTable]:
    """Yield the tables for packets to Services with several pods. ``queued`` and ``numbers`` describe each receiver's queue.

    The sender does not know which pod gets such a packet. Unless all of them have the same faults, it counts as a detour.
    """
    for address in sorted({address for receiver in queued for address in endpoints[receiver].shared_addresses}):
        behind = [name for name, endpoint in endpoints.items() if name != member and address in endpoint.shared_addresses]
        alike = all(queued.get(name) == queued.get(behind[0]) for name in behind)
        queue = numbers[behind[0]] if alike else 0
        rule = f"counter name seen {_send_to_queue(queue)}" if alike else "counter name detours"
        for layer in {layer.key: layer for name in behind for layer in queued.get(name, ())}.values():
            yield NftTable(layer=layer, hook=_EGRESS_HOOK, side="daddr", addresses=(address,), rules=(rule,), queue=queue)


def _sent_from_ports(ports: Sequence[int]) -> str:
    return f"meta l4proto {{ 6, 17 }} th sport {{ {', '.join(map(str, ports))} }}"


def _send_to_queue(number: int) -> str:
    return f'meta priority set "{_HANDLE}:{number:x}"'


def _build_link_table(
    layer: LinkLayer, link: tuple[str, str], endpoints: Mapping[str, LinkEndpoint], action: str, *, queue: int = 0
) -> NftTable:
    """Return the table that applies ``action`` to a link: at the sender if it uses a queue, or else at the receiver."""
    rules = tuple(f"{packets} {action}" for packets in _build_packet_matches(layer.call.policy, *link, endpoints))
    hook, side, peer = (_EGRESS_HOOK, "daddr", link[1]) if queue else (_INGRESS_HOOK, "saddr", link[0])
    # A packet from a Service's address is a response, to which its sender has already applied the fault.
    addresses = endpoints[peer].addresses + (endpoints[peer].service_addresses if queue else ())
    return NftTable(layer=layer, hook=hook, side=side, addresses=addresses, rules=rules, queue=queue)


def _build_drop_tables(
    member: str, layer: LinkLayer, link: tuple[str, str], endpoints: Mapping[str, LinkEndpoint]
) -> Iterator[NftTable]:
    """Yield the nftables tables that drop a link's packets at the end where ``member`` is."""
    policy, (sender, receiver) = layer.call.policy, (endpoints[name] for name in link)
    responses = _sent_from_ports(sender.service_ports) if sender.service_ports and not policy.cut else ""
    if member == link[1]:
        if action := _build_loss_action(policy, "drop"):
            table = _build_link_table(layer, link, endpoints, action)
            yield replace(table, rules=(f"{responses} accept", *table.rules)) if responses else table
        if sender.starting and combine_queue_settings(policy):  # no packet may arrive before the sender has its queue
            yield _build_link_table(layer, link, endpoints, "drop")
    elif (
        sender.discards
        and (policy.cut or receiver.starting or responses)
        and (action := _build_loss_action(policy, _send_to_queue(DISCARD_QUEUE)))
    ):
        yield _build_link_table(layer, link, endpoints, f"{responses} {action}".lstrip(), queue=DISCARD_QUEUE)


def _build_detour_tables(
    layer: LinkLayer, peer: str, endpoints: Mapping[str, LinkEndpoint], host: Sequence[str]
) -> Iterator[NftTable]:
    """Yield a table that counts the packets which reach ``peer`` through a port of the host, and so escape the fault."""
    policy, endpoint = layer.call.policy, endpoints[peer]
    named = endpoint.ports.get(policy.port) if peer in policy.port_of else None
    rules = tuple(
        f"{protocol} dport {host_port} counter name detours"
        for protocol, port, host_port in endpoint.published
        if policy.only in {"all", protocol} or port == named
    )
    if rules and host:
        yield NftTable(layer=layer, hook=_EGRESS_HOOK, side="daddr", addresses=tuple(host), rules=rules)


def _build_loss_action(policy: LinkPolicy, verdict: str) -> str:
    """Return the end of a rule that applies ``verdict`` to the packets that a policy loses, or "" if it loses none."""
    share = _MILLION if policy.cut else round(policy.loss.value * _MILLION)
    if share in {0, _MILLION}:
        return f"counter name seen counter name dropped {verdict}" if share else ""
    match = f"numgen random mod {_MILLION} < {share}" if policy.loss_burst == 1 else _build_burst_loss_match(policy)
    return f"counter name seen {match} counter name dropped {verdict}"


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


def _build_packet_matches(policy: LinkPolicy, sender: str, receiver: str, endpoints: Mapping[str, LinkEndpoint]) -> list[str]:
    """Return the nftables match expressions, one per rule, that select the packets which a network fault affects.

    The fault may be limited to a protocol, to DNS or to a named port of the sender or the ``receiver``.
    """
    match policy.only:
        case "all":
            return [""]
        case "udp" | "tcp":
            return [f"meta l4proto {17 if policy.only == 'udp' else 6}"]
        case "dns":
            ports = {"sport": 53, "dport": 53}
        case "port":
            sides = {"sport": sender, "dport": receiver}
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


def _build_queue_commands(number: int, queue: Netem | None) -> Iterator[str]:
    """Yield the ``tc`` commands that create one traffic class and its queue."""
    rate, name = (queue.rate if queue else 0) or _UNLIMITED_RATE, f"{_HANDLE}:{number:x}"
    burst = max(1600, rate // 8 // 250)  # one packet, or the traffic of one kernel tick
    htb = f"htb rate {rate}bit burst {burst} cburst {burst} quantum 1514"
    yield f"tc class add dev $device parent {_HANDLE}: classid {name} {htb}"
    if queue is None:
        yield f"tc qdisc add dev $device parent {name} blackhole"
        return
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
