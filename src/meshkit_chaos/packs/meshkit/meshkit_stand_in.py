"""A stand-in for one MeshKit node, for machines without .NET. It is not MeshKit, and shares no code with it.

It imitates what a real node shows from outside: the control API, the metric names, gossip between processes, and leases with
fencing in a shared store (``lease_store.py``). It uses MeshKit's timings, and is configured by environment variables.
``MESH_FAULTS`` enables deliberate bugs, each of which breaks one guarantee:

* ``stale-last-seen``: accepts other nodes' last-seen times even if it has newer ones
* ``local-clock``: expires other nodes' leases by its own clock
* ``no-step-down``: still claims to be the leader after its lease has expired
* ``slow-join``: counts a new node only after five seconds
* ``drain-ignored``: reports that it is drained, but keeps its lease when it exits
* ``deaf-leader``: leads and stands for election although it hears no other node
* ``no-downgrade``: gossips only over HTTP/3, with no fallback
* ``any-certificate``: gossips with peers that present any certificate, or none
* ``repeated-token``: takes the lease with the same fence token as every other leader
* ``late-writes``: keeps writing to the fenced test store for 50 ms after its lease has expired
"""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import queue
import random
import signal
import socket
import ssl
import sys
import threading
import time
import uuid
import zlib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

FAULTS = (
    "stale-last-seen",
    "local-clock",
    "no-step-down",
    "slow-join",
    "drain-ignored",
    "deaf-leader",
    "no-downgrade",
    "any-certificate",
    "repeated-token",
    "late-writes",
)
WIRE_FORMAT = 1
"""A node ignores gossip in another format. Change the number to see a release that cannot be rolled out."""
SCOPE = "global-control"
SNAPSHOT, OBSERVED, ELECTED, RENEWED, LOST, EXPIRED, STEPPED_DOWN = range(7)
TRANSITIONS = ("snapshot", "observed", "elected", "renewed", "lost", "expired", "steppedDown")
ALIVE, SUSPECT, LEFT = "Alive", "Suspect", "Left"
BOUNDS = (0, 5, 10, 25, 50, 75, 100, 250, 500, 750, 1000, 2500, 5000, 7500, 10000)
JOIN_HELD_BACK_S = 5.0
LATE_WRITES_S = 0.05
UNHEARD_GRACE_S = 2.0  # an isolated leader waits this long for gossip before it steps down
LONGEST_DATAGRAM = 1200
SEEKING = 0.2


def setting(name: str, usual: str = "") -> str:
    """Return the environment variable ``MESH_<name>``, or the default ``usual`` if it is unset."""
    return os.environ.get(f"MESH_{name}", usual)


@dataclass(frozen=True)
class Times:
    """MeshKit's intervals and timeouts in seconds. ``MESH_FASTER=4`` makes everything four times as fast."""

    faster: float = float(setting("FASTER", "1"))
    lease: float = float(setting("LEASE", "8")) / faster
    renew_at: float = float(setting("RENEW_AT", "3")) / faster
    check_every: float = 0.75 / faster
    backoff: float = 0.5 / faster
    gossip: float = 1.0 / faster
    suspicion: float = 5.0 / faster
    ping: float = 2.0 / faster
    left: float = (5.0 + 3 * 2.0) / faster
    join: float = JOIN_HELD_BACK_S / faster


def by_tls(*, server: bool) -> ssl.SSLContext | None:
    """Build the TLS context for one new connection, or return None if nodes have no certificates.

    The certificate is loaded each time, so that a replacement takes effect at once.
    """
    if not setting("CERT"):
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    context.load_cert_chain(setting("CERT"), setting("KEY"))
    context.load_verify_locations(setting("AUTHORITY"))
    trusting = "any-certificate" in setting("FAULTS")
    context.check_hostname = not server and not trusting
    context.verify_mode = ssl.CERT_NONE if trusting else ssl.CERT_REQUIRED
    return context


def stamp(seconds: float) -> str:
    """Format a Unix time in seconds as an ISO 8601 timestamp in UTC."""
    return datetime.fromtimestamp(seconds, UTC).isoformat()


class Metrics:
    """The node's metrics, named as OpenTelemetry's Prometheus exporter does: with the unit and ``_total``.

    To imitate other exporters, ``MESH_NAMES=plain`` omits both suffixes and ``MESH_NAMES=dots`` uses dotted names.
    """

    def __init__(self) -> None:
        """Start with no recorded metrics."""
        self._lock = threading.Lock()
        self._values: dict[str, dict[tuple[str, str], float]] = {}

    def _labels(self, name: str, labels: dict[str, str]) -> str:
        """Format the labels of a series, adding the OpenTelemetry scope of the instrument ``name``."""
        scope = {"otel_scope_name": f"OmniRelay.Core.{INSTRUMENTS[name][2]}"}
        return ",".join(f'{key}="{value}"' for key, value in {**scope, **labels}.items())

    def set(self, name: str, value: float, **labels: str) -> None:
        """Set the gauge ``name`` with the given labels to a value."""
        with self._lock:
            self._values.setdefault(name, {})["", self._labels(name, labels)] = value

    def add(self, name: str, value: float = 1, **labels: str) -> None:
        """Increase the counter ``name`` with the given labels by a value."""
        with self._lock:
            self._add(name, "", self._labels(name, labels), value)

    def _add(self, name: str, ending: str, labels: str, value: float) -> None:
        """Add a value to one metric series. ``ending`` is a name suffix such as ``_sum``. The caller must hold the lock."""
        values = self._values.setdefault(name, {})
        values[ending, labels] = values.get((ending, labels), 0) + value

    def observe(self, name: str, value: float, **labels: str) -> None:
        """Record a value in a histogram."""
        own = self._labels(name, labels)
        with self._lock:
            for bound in (*BOUNDS, "+Inf"):
                self._add(name, "_bucket", f'{own},le="{bound}"', bound == "+Inf" or value <= float(bound))
            self._add(name, "_sum", own, value)
            self._add(name, "_count", own, 1)

    def page(self) -> str:
        """Return all metrics in the Prometheus text format."""
        return "".join(self._lines())

    def _lines(self) -> Iterator[str]:
        """Yield the lines of the Prometheus metrics page."""
        now = int(time.time() * 1000)
        with self._lock:
            for instrument, values in self._values.items():
                kind, unit, _ = INSTRUMENTS[instrument]
                name = exported(instrument)
                quoted = f'"{name}"' if "." in name else name
                yield f"# TYPE {quoted} {kind}\n"
                yield f"# UNIT {quoted} {unit}\n" if unit else ""
                for (ending, labels), value in values.items():
                    series = f'{{"{name}{ending}",{labels}}}' if "." in name else f"{name}{ending}{{{labels}}}"
                    yield f"{series} {value:g} {now}\n"
        yield "# EOF\n"


MEMBERS, VIEW, FANOUT = "mesh_gossip_members", "mesh_gossip_view_size", "mesh_gossip_fanout"
MESSAGES, RTT = "mesh_gossip_messages_total", "mesh_gossip_rtt_ms"
CHANGES, SPLIT = "mesh_leadership_transitions_total", "mesh_leadership_split_brain_total"
ELECTION, HEALTHY = "mesh_leadership_election_duration_ms", "omnirelay_peer_lease_healthy"
INSTRUMENTS = {
    HEALTHY: ("gauge", "", "Peers"),
    CHANGES: ("counter", "events", "Leadership"),
    SPLIT: ("counter", "events", "Leadership"),
    ELECTION: ("histogram", "milliseconds", "Leadership"),
    MEMBERS: ("gauge", "peers", "Gossip"),
    RTT: ("histogram", "milliseconds", "Gossip"),
    MESSAGES: ("counter", "messages", "Gossip"),
    VIEW: ("gauge", "peers", "Gossip"),
    FANOUT: ("histogram", "peers", "Gossip"),
}
METRICS = Metrics()


def exported(instrument: str) -> str:
    """Return the Prometheus metric name of an OpenTelemetry instrument, in the style that ``MESH_NAMES`` selects."""
    kind, unit, _ = INSTRUMENTS[instrument]
    match setting("NAMES", "otel"):
        case "plain":
            return instrument
        case "dots":
            return instrument.replace("_", ".")
        case _:
            pass
    return instrument + (f"_{unit}" if unit else "") + ("_total" if kind == "counter" else "")


@dataclass
class Peer:
    """What a node knows about a peer or itself. ``beat`` is the peer's incarnation and its gossip round count."""

    metadata: dict[str, Any]
    beat: list[int]
    seen: float
    status: str = ALIVE
    rtt: float | None = None
    since: float = field(default_factory=time.monotonic)


class Gossip:
    """This node's gossip protocol and its view of the membership.

    All times come from the local monotonic clock, so other nodes' clocks do not matter.
    """

    def __init__(self, name: str, times: Times, faults: frozenset[str]) -> None:
        """Set up gossip for the node ``name``, which knows only itself at first.

        ``times`` holds the protocol's intervals, and ``faults`` the deliberate bugs to enable.
        """
        self.name, self.times, self.faults = name, times, faults
        endpoint = f"{setting('HOST', '127.0.0.1')}:{setting('GOSSIP_PORT')}"
        self.seeds = [seed for seed in setting("SEEDS").split(",") if seed not in {"", endpoint}]
        metadata = {
            "role": "control-plane", "clusterId": "cluster-a", "region": "local", "meshVersion": "stand-in",
            "http3Support": True, "endpoint": endpoint, "metadataVersion": 1, "labels": {},
        }  # fmt: skip
        self.peers = {name: Peer(metadata, [int(time.time() * 1000), 0], time.monotonic())}
        self.lock = threading.Lock()
        self.statuses = {ALIVE, SUSPECT}
        self._links: dict[str, http.client.HTTPConnection] = {}
        self._count()

    def message(self) -> bytes:
        """Return this node's view of all members as a JSON gossip message."""
        now = time.monotonic()
        with self.lock:
            self.peers[self.name].seen = now
            members = [
                {"nodeId": name, "status": peer.status, "metadata": peer.metadata, "beat": peer.beat, "age": now - peer.seen}
                for name, peer in self.peers.items()
            ]
        return json.dumps({"format": WIRE_FORMAT, "sender": self.name, "members": members}).encode()

    def take(self, message: dict[str, Any], rtt: float | None = None) -> None:
        """Merge a received gossip message into the membership view, and record the sender's round-trip time in ms.

        A node counts as seen when its heartbeat has increased, whichever peer reports that.
        """
        if message.get("format", 1) != WIRE_FORMAT:
            return
        now = time.monotonic()
        with self.lock:
            for entry in message["members"]:
                self._merge_entry(entry, now, direct=entry["nodeId"] == message["sender"])
            if rtt is not None:
                self.peers[message["sender"]].rtt = rtt
        self._count()

    def _merge_entry(self, entry: dict[str, Any], now: float, *, direct: bool) -> None:
        """Merge one member's entry from a gossip message. ``direct`` is set if that member is the sender."""
        name, own = entry["nodeId"], self.peers[self.name]
        if name == self.name:
            if entry["beat"][0] > own.beat[0]:  # an earlier incarnation whose clock was ahead
                own.beat = [entry["beat"][0] + 1, 0]
            return
        known = self.peers.get(name)
        if known is None:
            self.peers[name] = Peer(entry["metadata"], entry["beat"], now - entry["age"], entry["status"])
        elif "stale-last-seen" in self.faults:
            known.metadata, known.status = entry["metadata"], entry["status"]
            known.seen = now if direct else now - entry["age"]
        elif entry["beat"] > known.beat:
            known.since = now if entry["beat"][0] > known.beat[0] else known.since
            known.metadata, known.beat, known.seen, known.status = entry["metadata"], entry["beat"], now, ALIVE

    def sweep(self) -> None:
        """Mark peers that have not been seen recently as suspect, or as left after a longer time."""
        now = time.monotonic()
        with self.lock:
            for name, peer in self.peers.items():
                if name != self.name and now - peer.seen > self.times.suspicion:
                    peer.status = LEFT if now - peer.seen >= self.times.left else SUSPECT
        self._count()

    def alive(self) -> list[str]:
        """Return the sorted names of the live nodes. With the deliberate bug ``slow-join``, new nodes appear late."""
        known_for = self.times.join if "slow-join" in self.faults else 0
        now = time.monotonic()
        with self.lock:
            reachable = [(name, peer) for name, peer in self.peers.items() if peer.status == ALIVE]
            return sorted(name for name, peer in reachable if name == self.name or now - peer.since >= known_for)

    def _count(self) -> None:
        """Update the gauges that count members by status."""
        alive = len(self.alive())
        with self.lock:
            self.statuses |= {peer.status for peer in self.peers.values()}
            count = {status: sum(peer.status == status for peer in self.peers.values()) for status in self.statuses}
        for status, number in {**count, ALIVE: alive}.items():
            METRICS.set(MEMBERS, number, mesh_status=status.lower())
        METRICS.set(VIEW, alive - 1, mesh_status="active")
        METRICS.set(HEALTHY, alive)

    def targets(self) -> list[str]:
        """Start a gossip round: increment this node's heartbeat, and return the endpoints of up to three live peers."""
        reachable = self._reachable_endpoints()
        with self.lock:
            self.peers[self.name].beat[1] += 1
        fanout = 1 if "stale-last-seen" in self.faults else 3  # spreads stale times as slowly as real nodes
        chosen = random.sample(reachable, min(fanout, len(reachable)))
        METRICS.observe(FANOUT, len(chosen), mesh_fanout_attempted=str(len(chosen)), mesh_fanout_computed=str(len(chosen)))
        return chosen

    def _reachable_endpoints(self) -> list[str]:
        """Return the endpoints of the other live nodes."""
        with self.lock:
            alive = [name for name, peer in self.peers.items() if name != self.name and peer.status == ALIVE]
            return [self.peers[name].metadata["endpoint"] for name in alive]

    def seek(self) -> None:
        """Gossip with a random seed node that is not known to be alive, in case it is back.

        A node that has live peers does this only occasionally.
        """
        reachable = self._reachable_endpoints()
        lost = [seed for seed in self.seeds if seed not in reachable]
        if lost and (not reachable or random.random() < SEEKING):
            self.send_gossip(random.choice(lost))

    def send_gossip(self, endpoint: str) -> None:
        """Exchange gossip with one peer over UDP (imitating HTTP/3), falling back to TCP (imitating HTTP/2)."""
        began = time.monotonic()
        try:
            answer = self._by_udp(endpoint) or self._by_tcp(endpoint)
        except (OSError, ValueError, http.client.HTTPException):
            METRICS.add(MESSAGES, mesh_direction="outbound", mesh_outcome="failure")
            return
        rtt = (time.monotonic() - began) * 1000
        self.take(answer, rtt)
        METRICS.observe(RTT, rtt, mesh_peer=answer["sender"])
        METRICS.add(MESSAGES, mesh_direction="outbound", mesh_outcome="success")

    def _by_udp(self, endpoint: str) -> dict[str, Any] | None:
        """Exchange gossip over UDP, and return the peer's reply, or None if UDP is unusable or there is no reply."""
        if setting("CERT"):  # UDP is not encrypted here
            return None
        host, port = endpoint.split(":")
        message = zlib.compress(self.message())
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link, contextlib.suppress(OSError, zlib.error):
            link.settimeout(self.times.ping / 8)
            link.connect((host, int(port)))
            if len(message) <= LONGEST_DATAGRAM:
                link.send(message)
                return dict(json.loads(zlib.decompress(link.recv(65535))))
        return None

    def _by_tcp(self, endpoint: str) -> dict[str, Any]:
        """Exchange gossip over HTTP on TCP, and return the peer's reply. Connections stay open, as in MeshKit."""
        if "no-downgrade" in self.faults:
            raise OSError("only HTTP/3 is accepted")
        if (link := self._links.pop(endpoint, None)) is None:
            context = by_tls(server=False)
            new = http.client.HTTPConnection if context is None else partial(http.client.HTTPSConnection, context=context)
            link = new(endpoint, timeout=self.times.ping)
        try:
            link.request("POST", "/mesh/gossip/v1/messages", self.message(), {"Content-Type": "application/json"})
            answer = dict(json.loads(link.getresponse().read()))
        except BaseException:
            link.close()
            raise
        self._links[endpoint] = link
        return answer

    def listen(self) -> None:
        """Receive and answer gossip messages over UDP forever."""
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link:
            link.bind((setting("HOST", "127.0.0.1"), int(setting("GOSSIP_PORT"))))
            while True:
                with contextlib.suppress(OSError, ValueError, zlib.error):
                    message, sender = link.recvfrom(65535)
                    self.take(json.loads(zlib.decompress(message)))
                    METRICS.add(MESSAGES, mesh_direction="inbound", mesh_outcome="success")
                    link.sendto(zlib.compress(self.message()), sender)


class Leadership:
    """Leader election through the control plane's single lease, which the lease store expires by its own clock."""

    def __init__(self, gossip: Gossip, times: Times, faults: frozenset[str]) -> None:
        """Set up leader election for a node that knows no lease yet.

        ``times`` holds the protocol's intervals, and ``faults`` the deliberate bugs to enable.
        """
        self.gossip, self.name, self.times, self.faults = gossip, gossip.name, times, faults
        self.token: dict[str, Any] | None = None
        self.until = self.refused = self.last_heard = 0.0
        self.changed = time.time()
        self.drained: str | None = None
        self.listeners: list[queue.SimpleQueue[dict[str, Any]]] = []
        self._lock = threading.RLock()

    def tokens(self) -> list[dict[str, Any]]:
        """Return the current leader lease as a list of at most one item, for the endpoint ``/control/leaders``.

        The list is empty once the lease has expired, even while a request to the store is pending.
        """
        known = self.token
        return [known] if known is not None and not self._over() else []

    def _over(self) -> bool:
        """Return whether this node considers the current lease expired."""
        mine = self.token is not None and self.token["leaderId"] == self.name
        if mine and "no-step-down" in self.faults:
            return False
        return self._left() <= 0

    def _left(self) -> float:
        """Return the seconds until the leader lease expires, according to the lease store.

        With the deliberate bug ``local-clock``, the node's own clock is used instead.
        """
        if "local-clock" in self.faults and self.token is not None:
            return datetime.fromisoformat(self.token["expiresAt"]).timestamp() - time.time()
        return self.until - time.monotonic()

    def check_lease(self) -> None:
        """Perform one election step: acquire, renew or release the lease, or fetch its current holder."""
        with self._lock:
            if self.token is not None and self._over():
                if "late-writes" in self.faults and self.token["leaderId"] == self.name:
                    self._write_for(LATE_WRITES_S)
                self._publish_event(EXPIRED, "lease expired")
                self.token = None
            alone = self.gossip.alive() == [self.name] and len(self.gossip.peers) > 1 and "deaf-leader" not in self.faults
            if not alone:
                self.last_heard = time.monotonic()
            elif self.token is not None and time.monotonic() - self.last_heard < UNHEARD_GRACE_S:
                alone = False
            may_lead = self.drained is None and not alone
            if self.token is None:
                if may_lead and time.monotonic() - self.refused >= self.times.backoff:
                    self._ask("acquire")
                else:
                    self._ask("get")
            elif self.token["leaderId"] != self.name:
                if self.token["leaderId"] not in self.gossip.alive():
                    METRICS.add(SPLIT, mesh_leader=self.token["leaderId"], mesh_scope=SCOPE)
                self._ask("get")
            elif not may_lead and (self.drained is not None or "no-step-down" not in self.faults):
                self.give_back("not heard by anybody" if alone else "drained")
            elif self._left() <= self.times.renew_at:
                self._ask("renew")
            else:
                self._ask("write")

    def _write_for(self, seconds: float) -> None:
        """Write to the fenced test store again and again, without checking the lease."""
        ends = time.monotonic() + seconds
        for _ in range(2):
            self._ask("write")
        while time.monotonic() < ends:
            self._ask("write")

    def give_back(self, reason: str) -> None:
        """Release the lease if this node is the leader, so that the next leader need not wait for it to expire."""
        with self._lock:
            if self.token is not None and self.token["leaderId"] == self.name and "drain-ignored" not in self.faults:
                self._ask("release")
                self._publish_event(STEPPED_DOWN, reason)
                self.token = None

    def _ask(self, action: str) -> None:
        """Send a lease action to the store, and update this node's state from the response.

        If the store is unreachable, the known lease stays valid until it expires.
        """
        began, lease_request = time.monotonic(), {"scope": SCOPE, "leaderId": self.name, "lasting": self.times.lease}
        if "local-clock" in self.faults:
            lease_request["now"] = time.time()
        if action == "write" and self.token is not None:
            lease_request["fenceToken"] = self.token["fenceToken"]
        elif "repeated-token" in self.faults:
            lease_request["fenceToken"] = 7
        try:
            with contextlib.closing(http.client.HTTPConnection(setting("LEASES"), timeout=self.times.ping)) as link:
                link.request("POST", f"/{action}", json.dumps(lease_request))
                lease = json.loads(link.getresponse().read())
        except (OSError, ValueError, http.client.HTTPException) as error:
            print(f"the store of the leases does not answer: {error or type(error).__name__}", flush=True)
            return
        if action not in {"release", "write"}:
            self._learn(lease, action, began)

    def _learn(self, lease: dict[str, Any], action: str, began: float) -> None:
        """Update this node's state from a lease that the store returned, and publish any leadership change.

        ``began`` is the monotonic time at which the request started.
        """
        known, left = self.token, lease.pop("left", 0.0)
        mine = lease.get("leaderId") == self.name
        if known is not None and known["leaderId"] == self.name and not mine:
            if "no-step-down" in self.faults:
                return
            self._publish_event(LOST, "lease revoked")
        if action == "acquire" and not mine:
            self.refused = began
        self.token, self.until = (lease, began + left) if left > 0 else (None, 0.0)
        if self.token is None or self.token == known:
            return
        self.changed = time.time()
        if mine and action == "acquire":
            self._publish_event(ELECTED, "acquired")
            METRICS.observe(ELECTION, (time.monotonic() - began) * 1000, mesh_scope=SCOPE, mesh_scope_kind="global")
        else:
            self._publish_event(RENEWED, "lease renewed") if mine else self._publish_event(OBSERVED, "observed incumbent")

    def _publish_event(self, kind: int, reason: str) -> None:
        """Publish a leadership event to the listeners, and count and log it unless it is only an observation."""
        assert self.token is not None
        leader = self.token["leaderId"]
        if kind != OBSERVED:
            labels = {"mesh_leader": leader, "mesh_scope": SCOPE, "mesh_scope_kind": "global"}
            METRICS.add(CHANGES, **labels, mesh_transition=TRANSITIONS[kind])
            print(f"{TRANSITIONS[kind]}: {leader} with fence token {self.token['fenceToken']} ({reason})", flush=True)
        for listener in self.listeners:
            listener.put(self.event(kind, reason))

    def event(self, kind: int, reason: str) -> dict[str, Any]:
        """Build a leadership event for the event stream from the current lease."""
        known = self.token or {}
        correlation = str(uuid.UUID(int=0) if kind in {SNAPSHOT, OBSERVED} else uuid.uuid4())
        return {
            "eventKind": kind, "scope": SCOPE, "leaderId": known.get("leaderId"), "token": self.token, "reason": reason,
            "correlationId": correlation, "occurredAt": stamp(time.time()),
        }  # fmt: skip


class Answers(BaseHTTPRequestHandler):
    """The HTTP handler for the node's gossip, control and metrics ports."""

    protocol_version = "HTTP/1.1"
    gossip: Gossip
    leadership: Leadership

    def do_GET(self) -> None:  # name required by http.server
        """Serve the metrics and the read-only endpoints of the control API."""
        path, _, query = self.path.removeprefix("/omnirelay").partition("?")
        leadership = self.leadership
        match path:
            case "/metrics":
                self._respond(METRICS.page().encode(), "text/plain; charset=utf-8; version=0.0.4")
            case "/control/leaders":
                tokens = leadership.tokens() if query in {"", f"scope={SCOPE}"} else []
                self._respond({"generatedAt": stamp(leadership.changed), "tokens": tokens})
            case "/control/peers":
                self._respond(self._peers())
            case "/control/upgrade":
                self._respond(self._upgrade())
            case "/control/events/leadership":
                self._stream()
            case _:
                self._respond({"title": "Not Found", "status": 404}, status=404)

    def do_POST(self) -> None:  # name required by http.server
        """Handle gossip messages, and drain and resume requests."""
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        leadership = self.leadership
        match self.path.removeprefix("/omnirelay"):
            case "/mesh/gossip/v1/messages":
                self.gossip.take(json.loads(body))
                METRICS.add(MESSAGES, mesh_direction="inbound", mesh_outcome="success")
                self._respond(self.gossip.message())
            case "/control/upgrade/drain":
                leadership.drained = (json.loads(body or b"{}") or {}).get("reason") or ""
                leadership.check_lease()
                self._respond(self._upgrade())
            case "/control/upgrade/resume":
                leadership.drained = None
                self._respond(self._upgrade())
            case _:
                self._respond({"title": "Not Found", "status": 404}, status=404)

    def _peers(self) -> dict[str, Any]:
        """Return the body of ``/control/peers``: the known nodes, starting with this one."""
        now, wall, gossip = time.monotonic(), time.time(), self.gossip
        with gossip.lock:
            peers = [
                {"nodeId": name, "status": peer.status, "lastSeen": stamp(wall - now + peer.seen)}
                | ({} if peer.rtt is None else {"rttMs": round(peer.rtt, 4)})
                | {"metadata": peer.metadata}
                for name, peer in sorted(gossip.peers.items(), key=lambda one: (one[0] != gossip.name, one[0]))
            ]
        return {"schemaVersion": "v1", "generatedAt": stamp(wall), "localNodeId": gossip.name, "peers": peers}

    def _upgrade(self) -> dict[str, Any]:
        """Return the body of ``/control/upgrade``, which shows whether the node is drained."""
        reason = self.leadership.drained
        why = {"reason": reason} if reason else {}
        return {"state": 0 if reason is None else 2, **why, "updatedAt": stamp(time.time()), "participants": []}

    def _stream(self) -> None:
        """Stream leadership events as server-sent events until the client disconnects."""
        events: queue.SimpleQueue[dict[str, Any]] = queue.SimpleQueue()
        if self.leadership.tokens():
            events.put(self.leadership.event(SNAPSHOT, "snapshot"))
        self.leadership.listeners.append(events)
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Connection", "close")
        self.end_headers()
        try:
            while True:
                self.wfile.write(f"data: {json.dumps(events.get(), separators=(',', ':'))}\n\n".encode())
        except OSError:
            self.leadership.listeners.remove(events)

    def _respond(self, answer: object, kind: str = "application/json; charset=utf-8", *, status: int = 200) -> None:
        """Send an HTTP response with the content type ``kind``, encoding the body as JSON unless it is bytes."""
        data = answer if isinstance(answer, bytes) else json.dumps(answer, separators=(",", ":")).encode()
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *args: object) -> None:
        """Suppress the request log, which would be too large."""


class GossipServer(ThreadingHTTPServer):
    """The HTTP server for gossip, which uses TLS if nodes have certificates.

    Each handshake runs in its connection's own thread, so that it blocks no other connection.
    """

    def finish_request(self, request: Any, client_address: Any) -> None:
        """Handle one connection, wrapping it in TLS if nodes have certificates."""
        context = by_tls(server=True)
        with contextlib.nullcontext(request) if context is None else context.wrap_socket(request, server_side=True) as link:
            super().finish_request(link, client_address)

    def handle_error(self, _request: Any, client_address: Any) -> None:
        """Print one line about a rejected or broken connection, instead of a traceback."""
        print(f"the connection of {client_address} was refused or broke: {sys.exc_info()[1]}", flush=True)


def repeat(work: Callable[[], object], every: float, ended: threading.Event, spread: float = 0.0) -> None:
    """Call ``work`` at intervals of ``every`` seconds plus up to ``spread`` of jitter, until ``ended`` is set."""
    while not ended.wait(every + random.uniform(0, spread)):
        work()


def main() -> None:
    """Run the node until it receives SIGTERM, and then release the lease."""
    faults, times = frozenset(filter(None, setting("FAULTS").split(","))), Times()
    if unknown := faults - set(FAULTS):
        sys.exit(f"MESH_FAULTS has {', '.join(sorted(unknown))}; it knows {', '.join(FAULTS)}")
    gossip = Gossip(setting("NODE"), times, faults)
    leadership = Leadership(gossip, times, faults)
    Answers.gossip, Answers.leadership = gossip, leadership
    for port, kind in (
        ("GOSSIP_PORT", GossipServer),
        ("CONTROL_PORT", ThreadingHTTPServer),
        ("METRICS_PORT", ThreadingHTTPServer),
    ):
        server = kind((setting("HTTP_HOST", setting("HOST", "127.0.0.1")), int(setting(port))), Answers)
        threading.Thread(target=server.serve_forever, daemon=True).start()
    threading.Thread(target=gossip.listen, daemon=True).start()
    ended = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: ended.set())
    tellers = ThreadPoolExecutor(8)

    def round_of_gossip() -> None:
        """Send this node's view of the membership to a few random live peers, in background threads."""
        for endpoint in gossip.targets():
            tellers.submit(gossip.send_gossip, endpoint)

    for seed in gossip.seeds:
        tellers.submit(gossip.send_gossip, seed)
    for work, every in ((round_of_gossip, times.gossip), (gossip.seek, times.gossip), (gossip.sweep, times.suspicion)):
        threading.Thread(target=repeat, args=(work, every, ended), daemon=True).start()
    repeat(leadership.check_lease, times.check_every, ended, spread=0.1 / times.faster)
    leadership.give_back("shutdown")
    os._exit(0)


if __name__ == "__main__":
    main()
