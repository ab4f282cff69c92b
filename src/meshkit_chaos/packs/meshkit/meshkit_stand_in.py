"""A stand-in for one MeshKit node, for machines without .NET. It is not MeshKit, and shares no code with it.

It imitates what a real node shows from outside: the control API, the metric names, gossip between processes, and leases with
fencing in a shared store (``lease_store.py``). It has MeshKit's default timings, and its weaknesses, which README.md lists.
It needs only Python's standard library, and is configured by environment variables.
"""

from __future__ import annotations

import contextlib
import functools
import http.client
import json
import math
import os
import queue
import random
import select
import signal
import socketserver
import ssl
import sys
import tempfile
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

# Deliberate bugs: `--var regression=NAME` enables one, and `--var faults=NAME,NAME` several.
KNOWN_BUGS = (
    "ignores-expiry",  # the leader leads after its lease has expired, until the store contradicts it
    "token-restarts-after-release",  # the fence token is 1 again after a leader released its lease
    "token-restarts-after-expiry",  # the fence token is 1 again after a lease expired
    "late-step-down",  # a leader that finds its lease expired steps down 0.6 s later
    "slow-suspicion",  # a silent peer becomes suspect after 15 s instead of 5 s
    "never-left",  # a suspect is never marked as left
    "no-step-down",  # a leader never steps down
    "repeated-token",  # every leader gets the same fence token
    "late-writes",  # a leader writes to the fenced test store after it found its lease expired
    "drain-ignored",  # a leader keeps its lease when it exits
    "any-certificate",  # gossip accepts any certificate, or none
    "stale-last-seen",  # gossip reaches one peer per round, so outdated last-seen times make healthy nodes suspect
)
WIRE_FORMAT = 1
"""A node ignores gossip in another format. Change the number to see a release that cannot be rolled out."""
SCOPE = "global-control"
SNAPSHOT, OBSERVED, ELECTED, RENEWED, LOST, EXPIRED, STEPPED_DOWN = range(7)
TRANSITIONS = ("snapshot", "observed", "elected", "renewed", "lost", "expired", "steppedDown")
ALIVE, SUSPECT, LEFT = "Alive", "Suspect", "Left"
BOUNDS = (0, 5, 10, 25, 50, 75, 100, 250, 500, 750, 1000, 2500, 5000, 7500, 10000)
REQUEST_ERRORS = (OSError, ValueError, http.client.HTTPException)
IDLE_CONNECTIONS: dict[str, http.client.HTTPConnection] = {}
Json = dict[str, Any]


def setting(name: str, default: str = "") -> str:
    """Return the environment variable ``MESH_<name>``."""
    return os.environ.get(f"MESH_{name}", default)


NODE, HOST = setting("NODE"), setting("HOST", "127.0.0.1")
BUGS = frozenset(f"{setting('REGRESSION')},{setting('FAULTS')}".split(",")) - {""}

SECOND = 1 / float(setting("FASTER", "1"))  # MESH_FASTER=4 makes everything four times as fast
LEASE = float(setting("LEASE", "8")) * SECOND
RENEW_AT = float(setting("RENEW_AT", "3")) * SECOND
CHECK_EVERY = (0.775 * SECOND, 0.875 * SECOND)
GOSSIP_EVERY = 1 * SECOND
TIMEOUT = 2 * SECOND
SUSPECT_AFTER = (15 if "slow-suspicion" in BUGS else 5) * SECOND
LEFT_AFTER = math.inf if "never-left" in BUGS else SUSPECT_AFTER + 3 * TIMEOUT


def sleep(seconds: float) -> None:
    """Wait without ``time.sleep``, which some versions of libfaketime break."""
    threading.Event().wait(seconds)


def stamp(seconds: float) -> str:
    """Format a Unix time in seconds as an ISO 8601 timestamp in UTC."""
    return datetime.fromtimestamp(seconds, UTC).isoformat()


def read_pkcs12(pfx: bytes) -> str:
    """Return the key and certificate of an unencrypted PKCS#12 file in PEM format, the only one that ``ssl`` loads."""

    def value_after(identifier: str, *, wrappers: int) -> bytes:
        rest = pfx.partition(bytes.fromhex(identifier))[2]
        if not rest:
            raise ValueError("MESH_CERT must name a PKCS#12 file without a password, such as ${certificate.pfx}")
        for _ in range(wrappers):  # in DER, a value follows a tag and a length of one or more bytes
            start = 2 + (rest[1] - 128 if rest[1] > 128 else 0)
            rest = rest[start : start + (int.from_bytes(rest[2:start], "big") or rest[1])]
        return rest

    key = value_after("060b2a864886f70d010c0a0101", wrappers=1)  # keyBag in RFC 7292
    certificate = value_after("060a2a864886f70d01091601", wrappers=2)  # x509Certificate
    return ssl.DER_cert_to_PEM_cert(key).replace(" CERTIFICATE-", " PRIVATE KEY-") + ssl.DER_cert_to_PEM_cert(certificate)


def tls_context(*, server: bool) -> ssl.SSLContext | None:
    """Return the TLS context for the current certificate files, or None if nodes have no certificates."""
    if not setting("CERT"):
        return None
    return _load_tls_context(Path(setting("CERT")).read_bytes(), Path(setting("AUTHORITY")).read_text("ascii"), server=server)


@functools.cache
def _load_tls_context(pfx: bytes, authority: str, *, server: bool) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    with tempfile.NamedTemporaryFile("w", dir=Path(setting("CERT")).parent) as pem:
        print(read_pkcs12(pfx), file=pem, flush=True)
        context.load_cert_chain(pem.name)
    context.load_verify_locations(cadata=authority)
    context.check_hostname = not server and "any-certificate" not in BUGS
    context.verify_mode = ssl.CERT_NONE if "any-certificate" in BUGS else ssl.CERT_REQUIRED
    return context


def post(endpoint: str, path: str, body: Json, *, tls: bool) -> Json:
    """Send a JSON request, and return the reply. Connections stay open, as in MeshKit. Raises one of ``REQUEST_ERRORS``."""
    link = IDLE_CONNECTIONS.pop(endpoint, None)
    if link is None or select.select([link.sock], [], [], 0)[0]:  # an idle connection is readable once it was closed
        context = tls_context(server=False) if tls else None
        link = (
            http.client.HTTPSConnection(endpoint, timeout=TIMEOUT, context=context)
            if context
            else http.client.HTTPConnection(endpoint, timeout=TIMEOUT)
        )
    link.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
    reply = dict(json.loads(link.getresponse().read()))
    if link.sock is not None:
        IDLE_CONNECTIONS[endpoint] = link
    return reply


class Metrics:
    """The node's metrics, named as OpenTelemetry's Prometheus exporter does: with the unit and ``_total``."""

    def __init__(self) -> None:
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

    def lines(self) -> Iterator[str]:
        """Yield the lines of the Prometheus metrics page."""
        now = int(time.time() * 1000)
        with self._lock:
            for instrument, values in self._values.items():
                kind, unit, _ = INSTRUMENTS[instrument]
                name = instrument + (f"_{unit}" if unit else "") + ("_total" if kind == "counter" else "")
                yield f"# TYPE {name} {kind}\n"
                yield f"# UNIT {name} {unit}\n" if unit else ""
                for (ending, labels), value in values.items():
                    yield f"{name}{ending}{{{labels}}} {value:g} {now}\n"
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


class Gossip:
    """This node's view of the membership. As in MeshKit, it uses the wall clock and believes every report."""

    def __init__(self) -> None:
        endpoint = f"{HOST}:{setting('GOSSIP_PORT')}"
        self.seeds = set(setting("SEEDS").split(",")) - {"", endpoint}
        metadata = {
            "role": "control-plane", "clusterId": "cluster-a", "region": "local", "meshVersion": "stand-in",
            "http3Support": True, "endpoint": endpoint, "metadataVersion": 1, "labels": {},
        }  # fmt: skip
        self._peers: dict[str, Json] = {NODE: {"status": ALIVE, "lastSeen": time.time(), "metadata": metadata}}
        self._seed_of: dict[str, str] = {}  # a seed may be another name for a known node, or for this one
        self._rtt_ms: dict[str, float] = {}
        self._statuses: set[str] = set()
        self._lock = threading.Lock()

    def view(self) -> dict[str, Json]:
        """Return a copy of what this node knows about each node."""
        with self._lock:
            return {name: dict(peer) for name, peer in self._peers.items()}

    def message(self) -> Json:
        """Return this node's view as a gossip message."""
        return {"format": WIRE_FORMAT, "sender": NODE, "peers": self.view()}

    def describe(self) -> Json:
        """Return the body of ``/control/peers``: the known nodes, starting with this one."""
        peers = [
            {"nodeId": name, "status": peer["status"], "lastSeen": stamp(peer["lastSeen"])}
            | ({"rttMs": round(self._rtt_ms[name], 4)} if name in self._rtt_ms else {})
            | {"metadata": peer["metadata"]}
            for name, peer in sorted(self.view().items(), key=lambda item: (item[0] != NODE, item[0]))
        ]
        return {"schemaVersion": "v1", "generatedAt": stamp(time.time()), "localNodeId": NODE, "peers": peers}

    def merge(self, message: Json) -> None:
        """Adopt a peer's reports, even those that are older than this node's own knowledge."""
        if message["format"] != WIRE_FORMAT:
            return
        with self._lock:
            for name, report in message["peers"].items():
                if name == NODE:
                    self._peers[NODE]["lastSeen"] = time.time()
                    continue
                revived = report["status"] == SUSPECT and self._peers.get(name, report)["status"] == LEFT  # as on real nodes
                self._peers[name] = report | ({"status": ALIVE} if revived else {})

    def sweep(self) -> None:
        """Mark peers that have not been seen recently as suspect, or as left after a longer time."""
        with self._lock:
            for name, peer in self._peers.items():
                if name != NODE and (silence := time.time() - peer["lastSeen"]) > SUSPECT_AFTER:
                    peer["status"] = LEFT if silence >= LEFT_AFTER else SUSPECT
        self.update_gauges()

    def update_gauges(self) -> None:
        """Count the members by status. A status has a series from its first member on."""
        with self._lock:
            counts = Counter(peer["status"] for peer in self._peers.values())
            self._statuses.update(counts)
            for status in self._statuses:
                METRICS.set(MEMBERS, counts[status], mesh_status=status.lower())
        METRICS.set(VIEW, counts[ALIVE] - 1, mesh_status="active")
        METRICS.set(HEALTHY, counts[ALIVE])

    def run_round(self) -> None:
        """Send one message to some seeds and live peers in turn, so that a silent peer delays the others."""
        message = self.message()
        alive = {
            self._seed_of.get(name, peer["metadata"]["endpoint"])
            for name, peer in message["peers"].items()
            if name != NODE and peer["status"] == ALIVE
        }
        candidates = sorted((alive | self.seeds) - {self._seed_of.get(NODE)})
        fanout = 1 if "stale-last-seen" in BUGS else max(3, math.ceil(1.5 * math.log2(len(message["peers"]))))
        targets = random.sample(candidates, min(fanout, len(candidates)))
        METRICS.observe(FANOUT, len(targets), mesh_fanout_attempted=str(len(targets)), mesh_fanout_computed=str(fanout))
        for endpoint in targets:
            began = time.monotonic()
            try:
                reply = post(endpoint, "/mesh/gossip/v1/messages", message, tls=True)
            except REQUEST_ERRORS:
                METRICS.add(MESSAGES, mesh_direction="outbound", mesh_outcome="failure")
                continue
            self._rtt_ms[reply["sender"]] = rtt = (time.monotonic() - began) * 1000
            if endpoint in self.seeds:
                self._seed_of[reply["sender"]] = endpoint
            self.merge(reply)
            METRICS.observe(RTT, rtt, mesh_peer=reply["sender"])
            METRICS.add(MESSAGES, mesh_direction="outbound", mesh_outcome="success")
        self.update_gauges()


class Leadership:
    """Leader election through one lease in the shared store.

    As in MeshKit, a node compares the lease's expiry with its own wall clock, and only once per step. It keeps its lease when
    it is drained, and when no peer hears it.
    """

    def __init__(self, gossip: Gossip) -> None:
        self.gossip = gossip
        self.lease: Json | None = None
        self.changed = time.time()
        self.listeners: list[queue.SimpleQueue[Json]] = []
        self._due = math.inf  # when the current step or pause ends at the latest, unless the node is frozen
        self._stepping, self._expiring = threading.Lock(), threading.Lock()

    def tokens(self) -> list[Json]:
        """Return the lease as the last step saw it, in a list. It may have expired while a step waits for the store."""
        self._catch_up()
        return [lease] if (lease := self.lease) else []

    def _catch_up(self) -> None:
        """After a freeze, check the expiry first. A real node nearly always wins that race, but Python's threads would not."""
        if time.monotonic() > self._due and "late-step-down" not in BUGS:
            self._drop_if_expired()

    def run(self) -> None:
        """Take election steps forever."""
        while True:
            with self._stepping:
                self._drop_if_expired()
                self._due = time.monotonic() + 2 * TIMEOUT
                with contextlib.suppress(*REQUEST_ERRORS):
                    self._step()
                self._catch_up()
            pause = random.uniform(*CHECK_EVERY)
            self._due = time.monotonic() + pause
            sleep(pause)

    def _drop_if_expired(self) -> None:
        with self._expiring:
            lease = self.lease
            if lease is None or seconds_left(lease) > 0:
                return
            if is_mine(lease) and BUGS & {"ignores-expiry", "no-step-down"}:
                return
            if is_mine(lease) and "late-step-down" in BUGS:
                sleep(0.6 * SECOND)
            self._change(None, EXPIRED, "lease expired")
        if is_mine(lease) and "late-writes" in BUGS:
            for _ in range(5):
                write(lease)

    def _step(self) -> None:
        """Acquire the lease if none is known, renew this node's own in time, or else look up its holder."""
        known, began = self.lease, time.monotonic()
        if known is None:
            granted, lease = ask_store("acquire")
            if granted:
                self._change(lease, ELECTED, "acquired")
                METRICS.observe(ELECTION, (time.monotonic() - began) * 1000, mesh_scope=SCOPE, mesh_scope_kind="global")
                return
        elif not is_mine(known):
            if self.gossip.view().get(known["leaderId"], {}).get("status") != ALIVE:  # also before the first gossip round
                METRICS.add(SPLIT, mesh_leader=known["leaderId"], mesh_scope=SCOPE)
            _, lease = ask_store("get")
        elif seconds_left(known) > RENEW_AT:
            return
        else:
            granted, lease = ask_store("renew", known)
            if granted:
                self._change(lease, RENEWED, "lease renewed")
            if granted or "no-step-down" in BUGS:
                return
            self._change(None, LOST, "renewal rejected")
        if lease != self.lease:
            self._change(lease, OBSERVED, "observed incumbent" if lease else "observed release")

    def stop(self) -> None:
        """End the election steps, and release this node's lease so that the next leader need not wait for its expiry."""
        self._stepping.acquire()
        if (lease := self.lease) and is_mine(lease) and "drain-ignored" not in BUGS:
            self._change(None, STEPPED_DOWN, "shutdown")
            with contextlib.suppress(*REQUEST_ERRORS):
                ask_store("release", lease)

    def _change(self, new: Json | None, kind: int, reason: str) -> None:
        """Replace the known lease and publish the event. Count and log it, unless it is only an observation."""
        lease, self.lease, self.changed = new or self.lease or {}, new, time.time()
        if kind != OBSERVED:
            labels = {"mesh_leader": lease["leaderId"], "mesh_scope": SCOPE, "mesh_scope_kind": "global"}
            METRICS.add(CHANGES, **labels, mesh_transition=TRANSITIONS[kind])
            print(f"{TRANSITIONS[kind]}: {lease['leaderId']} with fence token {lease['fenceToken']} ({reason})", flush=True)
        for listener in self.listeners:
            listener.put(event(kind, lease, reason))


def is_mine(lease: Json) -> bool:
    return bool(lease["leaderId"] == NODE)


def seconds_left(lease: Json) -> float:
    """Return the time until a lease expires, by this node's wall clock."""
    return datetime.fromisoformat(lease["expiresAt"]).timestamp() - time.time()


def event(kind: int, lease: Json, reason: str) -> Json:
    """Build an entry of the stream of leadership events."""
    correlation = str(uuid.UUID(int=0) if kind in {SNAPSHOT, OBSERVED} else uuid.uuid4())
    return {
        "eventKind": kind, "scope": SCOPE, "leaderId": lease["leaderId"], "token": lease, "reason": reason,
        "correlationId": correlation, "occurredAt": stamp(time.time()),
    }  # fmt: skip


def ask_store(action: str, held: Json | None = None) -> tuple[bool, Json | None]:
    """Return whether the store granted an action, and its current lease. Logs and raises one of ``REQUEST_ERRORS``."""
    request = {"scope": SCOPE, "leaderId": NODE, "fenceToken": held and held["fenceToken"], "seconds": LEASE, "bugs": [*BUGS]}
    try:
        reply = post(setting("LEASES"), f"/{action}", request, tls=False)
    except REQUEST_ERRORS as error:
        print(f"the lease store does not answer: {error!r}", flush=True)
        raise
    return reply["granted"], reply["lease"]


def write(lease: Json) -> None:
    """Write to the fenced test store with a lease's token."""
    with contextlib.suppress(*REQUEST_ERRORS):
        ask_store("write", lease)


class Handler(BaseHTTPRequestHandler):
    """The HTTP handler for the node's gossip, control and metrics ports."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    gossip: Gossip
    leadership: Leadership
    drain: Json

    def do_GET(self) -> None:  # name required by http.server
        """Serve the metrics and the read-only endpoints of the control API."""
        path, _, query = self.path.partition("?")
        match path:
            case "/omnirelay/metrics":
                self._respond("".join(METRICS.lines()).encode(), "text/plain; charset=utf-8; version=0.0.4")
            case "/control/leaders":
                tokens = self.leadership.tokens() if query in {"", f"scope={SCOPE}"} else []
                self._respond({"generatedAt": stamp(self.leadership.changed), "tokens": tokens})
            case "/control/peers" | "/omnirelay/control/peers":
                self._respond(self.gossip.describe())
            case "/control/upgrade":
                self._respond(self.drain)
            case "/control/events/leadership":
                self._stream()
            case _:
                self._respond({"title": "Not Found", "status": 404}, status=404)

    def do_POST(self) -> None:  # name required by http.server
        """Handle gossip messages, and drain and resume requests."""
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        match self.path:
            case "/mesh/gossip/v1/messages":
                self.gossip.merge(json.loads(body))
                self.gossip.update_gauges()
                METRICS.add(MESSAGES, mesh_direction="inbound", mesh_outcome="success")
                self._respond(self.gossip.message())
            case "/control/upgrade/drain" if self.headers.get_content_type() != "application/json":
                self._respond(b"", status=500)
            case "/control/upgrade/drain":
                Handler.drain = drain_state(2, json.loads(body or b"{}").get("reason"))
                self._respond(self.drain)
            case "/control/upgrade/resume":
                Handler.drain = drain_state(0)
                self._respond(self.drain)
            case _:
                self._respond({"title": "Not Found", "status": 404}, status=404)

    def _stream(self) -> None:
        """Stream leadership events as server-sent events until the client disconnects."""
        events: queue.SimpleQueue[Json] = queue.SimpleQueue()
        for lease in self.leadership.tokens():
            events.put(event(SNAPSHOT, lease, "snapshot"))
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


def drain_state(state: int, reason: str | None = None) -> Json:
    """Return the body of ``/control/upgrade``. ``state`` is 0 for an active node, and 2 for a drained one."""
    return {"state": state, **({"reason": reason} if reason else {}), "updatedAt": stamp(time.time()), "participants": []}


class Server(socketserver.ThreadingTCPServer):
    """A server with one thread per connection."""

    allow_reuse_address = daemon_threads = True
    request_queue_size = 128  # connections pile up while the node is frozen

    def handle_error(self, _request: Any, client_address: Any) -> None:
        """Print one line about a rejected or broken connection, instead of a traceback."""
        print(f"the connection of {client_address} was rejected or broke: {sys.exc_info()[1]!r}", flush=True)


class GossipServer(Server):
    """The server for gossip, which uses TLS if nodes have certificates."""

    def finish_request(self, request: Any, client_address: Any) -> None:
        """Handle one connection. The handshake runs in its thread, so that it blocks no other connection."""
        context = tls_context(server=True)
        with context.wrap_socket(request, server_side=True) if context else request as link:
            super().finish_request(link, client_address)


def repeat(work: Callable[[], object], pause: float) -> None:
    """Call ``work`` forever, with a pause before each call, including the first."""
    while True:
        sleep(pause)
        work()


def main() -> None:
    """Run the node until it receives SIGTERM, and then release the lease."""
    if unknown := BUGS.difference(KNOWN_BUGS):
        sys.exit(f"unknown regression or fault {', '.join(map(repr, sorted(unknown)))}: choose from {', '.join(KNOWN_BUGS)}")
    try:
        tls_context(server=True)
    except (OSError, ValueError) as error:
        sys.exit(f"cannot load the certificate {setting('CERT')}: {error}")
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    Handler.gossip = gossip = Gossip()
    Handler.leadership = leadership = Leadership(gossip)
    Handler.drain = drain_state(0)

    def write_if_leader() -> None:
        for lease in filter(is_mine, leadership.tokens()):
            write(lease)

    tasks: list[Callable[[], None]] = [
        leadership.run,
        lambda: repeat(gossip.run_round, GOSSIP_EVERY),
        lambda: repeat(gossip.sweep, SUSPECT_AFTER),
        lambda: repeat(write_if_leader, SECOND),
    ]
    for port, kind in (("GOSSIP_PORT", GossipServer), ("CONTROL_PORT", Server), ("METRICS_PORT", Server)):
        tasks.append(kind((setting("HTTP_HOST", HOST), int(setting(port))), Handler).serve_forever)
    for task in tasks:
        threading.Thread(target=task, daemon=True).start()
    signal.sigwait({signal.SIGTERM})
    leadership.stop()
    os._exit(0)


if __name__ == "__main__":
    main()
