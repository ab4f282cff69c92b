"""Tests with a real Redis Cluster, whose nodes are ready only after a one-shot ``redis-cli`` client has formed it."""

import shutil
from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command

pytestmark = pytest.mark.skipif(
    not (shutil.which("redis-server") and shutil.which("redis-cli")), reason="needs Redis 7 or later"
)

MESH = """
version: 1
name: redis-cluster
kind: process
members: {count: 3, name: "redis-${index}"}
ports: [client, bus]
command: [redis-server, "${member.dir}/redis.conf"]
files:
  redis.conf: |
    bind ${member.host}
    port ${member.port.client}
    cluster-enabled yes
    cluster-port ${member.port.bus}
    cluster-node-timeout 2000
    save ""
ready:
  tcp:
    address: "${member.host}:${member.port.client}"
    send: "CLUSTER INFO\\r\\nPING\\r\\n"
    expect: "cluster_state:ok"
    until: +PONG
  within: 30s
joined: {nodes: {item: "${member.host}:${member.port.client}", separator: " "}}
clients:
  - name: form
    once: true
    command: [sh, -c, "exec redis-cli --cluster create ${joined.nodes} --cluster-yes"]
"""


def test_one_shot_client_forms_the_cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The client makes the nodes ready and exits, and is not reported as a missing member afterwards."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    file = tmp_path / "redis.yaml"
    file.write_text(MESH, encoding="utf-8")
    try:
        up = command("env", "up", file, "--format", "json")
        assert up.code == 0, up
        assert list(up.data["members"]) == ["redis-1", "redis-2", "redis-3"]
        (status,) = command("env", "status", "--format", "json").data
        assert status["members"] == dict.fromkeys(up.data["members"], "up")
    finally:
        assert command("env", "down", "redis-cluster").code == 0
