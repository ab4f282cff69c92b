"""Tests that the MeshKit stand-in responds as real nodes did: the same keys, value types, metrics, units and labels."""

import contextlib
import json
import os
import re
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.environments.kinds.process.specs import free_ports
from tests.support.packs.meshkit_pack import write_pack
from tests.support.paths import SUPPORT

RECORDED_RESPONSES = SUPPORT / "packs/meshkit_answers"
JSON = {"Content-Type": "application/json"}
WITHIN_S = 60.0
SAMPLE_LINE = re.compile(r"^(\w+)\{(.*)\} \S+ \d{13}$")


@pytest.fixture(scope="module")
def mesh(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    with running_mesh(tmp_path_factory.mktemp("mesh"), nodes=3) as addresses:
        yield addresses


def wait_until(condition: Callable[[], bool]) -> None:
    until = time.monotonic() + WITHIN_S
    while not condition():
        assert time.monotonic() < until
        time.sleep(0.05)


@contextlib.contextmanager
def running_mesh(folder: Path, *, nodes: int) -> Iterator[dict[str, str]]:
    """Start stand-ins at sixteen times normal speed, with their store, and yield each node's control API URL."""
    write_pack(folder)
    store, *ports = free_ports(1 + 3 * nodes)
    seeds = ",".join(f"127.0.0.1:{port}" for port in ports[::3])
    common = {**os.environ, "MESH_SEEDS": seeds, "MESH_LEASES": f"127.0.0.1:{store}", "MESH_FASTER": "16"}
    started = [subprocess.Popen([sys.executable, "lease_store.py", "127.0.0.1", str(store), "leases.json"], cwd=folder)]
    for number in range(nodes):
        gossip, control, metrics = map(str, ports[3 * number : 3 * number + 3])
        own = {
            "MESH_NODE": f"node-{number + 1}",
            "MESH_GOSSIP_PORT": gossip,
            "MESH_CONTROL_PORT": control,
            "MESH_METRICS_PORT": metrics,
        }
        started.append(subprocess.Popen([sys.executable, "meshkit_stand_in.py"], cwd=folder, env={**common, **own}))
    addresses = {f"node-{number + 1}": f"http://127.0.0.1:{ports[3 * number + 1]}" for number in range(nodes)}
    try:
        wait_until(lambda: all(is_node_settled(address, nodes) for address in addresses.values()))
        yield addresses
    finally:
        for process in started:
            process.kill()
            process.wait()


def fetch_text(address: str, path: str) -> str:
    with urllib.request.urlopen(f"{address}{path}", timeout=5) as answer:
        return str(answer.read().decode())


def is_node_settled(address: str, nodes: int) -> bool:
    """Return whether a node knows all its peers and a leader."""
    try:
        peers = json.loads(fetch_text(address, "/control/peers"))["peers"]
        led = json.loads(fetch_text(address, "/control/leaders"))["tokens"]
    except OSError:
        return False
    return len(
        [peer for peer in peers if peer["status"] == "Alive" and ("rttMs" in peer or peer == peers[0])]
    ) == nodes and bool(led)


def describe_shape(value: Any) -> Any:
    """Return the keys and value types of a JSON value. A list gives the distinct shapes of its items."""
    match value:
        case dict():
            return {key: describe_shape(inner) for key, inner in value.items()}
        case list():
            return [json.loads(one) for one in sorted({json.dumps(describe_shape(inner)) for inner in value})]
        case str() if re.match(r"\d{4}-\d\d-\d\dT", value):
            return "instant"
        case bool():
            return "truth value"
        case int() | float():
            return "number"
    return type(value).__name__


@pytest.mark.parametrize("name", ["leaders", "peers", "upgrade"])
def test_responses_have_the_shape_of_a_real_node(mesh: dict[str, str], name: str) -> None:
    """Each control API response has the same keys and value types as a real node's."""
    real = json.loads((RECORDED_RESPONSES / f"{name}.json").read_text("utf-8"))
    assert describe_shape(json.loads(fetch_text(mesh["node-1"], f"/control/{name}"))) == describe_shape(real)


def parse_event_stream(text: str) -> list[dict[str, Any]]:
    return [json.loads(line.removeprefix("data: ")) for line in text.splitlines() if line.startswith("data: ")]


def test_the_stream_of_events_has_the_keys_of_a_real_node(mesh: dict[str, str]) -> None:
    """The stream starts with the current lease, and its events have the same keys and kind numbers as real ones."""
    real = parse_event_stream((RECORDED_RESPONSES / "events.txt").read_text("utf-8"))
    with urllib.request.urlopen(f"{mesh['node-1']}/control/events/leadership", timeout=30) as stream:
        seen = parse_event_stream("".join(stream.readline().decode() for _ in range(4)))
    assert [describe_shape(event) for event in seen] == [describe_shape(real[0])] * 2
    assert seen[0]["eventKind"] == real[0]["eventKind"] == 0


def parse_metric_families(page: str) -> dict[str, tuple[str, str]]:
    """Return the type and unit of each metric."""
    kinds = dict(re.findall(r"^# TYPE (\S+) (\S+)$", page, re.MULTILINE))
    units = dict(re.findall(r"^# UNIT (\S+) (\S+)$", page, re.MULTILINE))
    return {name: (kind, units.get(name, "")) for name, kind in kinds.items()}


def parse_label_names(page: str) -> dict[str, set[str]]:
    """Return the label names of each series name."""
    found: dict[str, set[str]] = {}
    for line in page.splitlines():
        if (sample := SAMPLE_LINE.match(line)) is not None:
            found.setdefault(sample[1], set()).update(re.findall(r'(\w+)="', sample[2]))
    return found


def test_metrics_have_the_names_units_and_labels_of_a_real_node(mesh: dict[str, str]) -> None:
    """Every stand-in metric exists on a real node with the same type, unit and labels, and only a few real ones are missing."""
    real = "".join((RECORDED_RESPONSES / f"metrics-{who}.txt").read_text("utf-8") for who in ("leader", "follower"))
    pages = [fetch_text(address, "/omnirelay/metrics") for address in mesh.values()]
    page = "".join(pages)
    assert parse_metric_families(page).items() <= parse_metric_families(real).items()
    assert parse_label_names(page).items() <= parse_label_names(real).items()
    assert parse_metric_families(real).keys() - parse_metric_families(page).keys() <= {
        "mesh_leadership_split_brain_total_events_total",  # only if a follower looked before it heard the leader
        "omnirelay_peer_lease_unhealthy",
        "omnirelay_peer_lease_pending_reassignments",
    }
    assert all(one.endswith("# EOF\n") for one in pages)


def post(address: str, path: str, body: object, **headers: str) -> Any:
    request = urllib.request.Request(f"{address}{path}", data=json.dumps(body).encode(), headers=headers)
    with urllib.request.urlopen(request, timeout=5) as answer:
        return json.loads(answer.read())


def test_requests_that_a_real_node_rejects_are_rejected(mesh: dict[str, str]) -> None:
    """A drain needs a JSON content type, and the metrics have only one path."""
    with pytest.raises(urllib.error.HTTPError, match="500") as drain:
        post(mesh["node-1"], "/control/upgrade/drain", {"reason": "test"})
    drain.value.close()
    with pytest.raises(urllib.error.HTTPError, match="404") as scrape:
        fetch_text(mesh["node-1"], "/metrics")
    scrape.value.close()


def test_drained_leader_keeps_its_lease(tmp_path: Path) -> None:
    """A drained node goes on renewing its lease, as a real one does, and can resume."""
    with running_mesh(tmp_path, nodes=1) as addresses:
        node = addresses["node-1"]
        state = post(node, "/control/upgrade/drain", {"reason": "test"}, **JSON)
        assert state["state"] == 2
        drained = state["updatedAt"]
        wait_until(
            lambda: any(token["issuedAt"] > drained for token in json.loads(fetch_text(node, "/control/leaders"))["tokens"])
        )
        assert post(node, "/control/upgrade/resume", {})["state"] == 0


def test_report_of_a_suspect_revives_a_peer_that_has_left(tmp_path: Path) -> None:
    """A node adopts each report about a peer, except that "suspect" turns "left" into "alive"."""
    with running_mesh(tmp_path, nodes=1) as addresses:

        def report(status: str) -> str:
            peer = {
                "status": status,
                "lastSeen": 2**32,
                "metadata": {"endpoint": f"127.0.0.1:{free_ports(1)[0]}"},
            }
            message = {"format": 1, "sender": "other", "peers": {"lost": peer}}
            return str(post(addresses["node-1"], "/mesh/gossip/v1/messages", message)["peers"]["lost"]["status"])

        assert [report(status) for status in ("Suspect", "Left", "Suspect")] == ["Suspect", "Left", "Alive"]
