"""Tests that workloads reach a real Redis in a container, and report the writes that it loses."""

import sys

import pytest

from tests.support.environments.compose.compose_runs import ForkingSandbox
from tests.support.environments.compose.private_docker_engine import PrivateEngine

MESH = r"""
version: 1
name: mesh
kind: compose
compose: {files: [compose.yaml]}
members: [redis]
ports: {main: 6379}
ready: {tcp: {address: "${member.host}:6379", send: "PING\r\n", expect: +PONG}}
"""
SCENARIOS = r"""
version: 1
environment: mesh.yaml
defaults: {owner: team, spread: 0s, steady_state: {for: 2s, within: 30s, indicators: [answers]}}
indicators:
  answers: {probe: {tcp: {address: "${member.host}:6379", send: "PING\r\n", expect: +PONG}, timeout: 2s}}
workloads:
  requests:
    model: set
    clients: 2
    every: 100ms
    timeout: 500ms
    operations:
      add:
        tcp:
          address: ${member.host}:${member.port.main}
          send: "SADD ${key} ${value}\r\n"
          expect: ":1\r\n"
          until: "\r\n"
        fail: ^-(READONLY|NOREPLICAS|LOADING|ERR unknown command)
      read:
        tcp:
          address: ${member.host}:${member.port.main}
          send: "INFO replication\r\nSMEMBERS ${key}\r\nPING\r\n"
          expect: "role:master\r\n"
          until: "+PONG\r\n"
        value: {pattern: '(?m)^([0-9]+)\r$'}
  program: {model: set, clients: 1, every: 300ms, program: {command: [PYTHON, client.py], operations: [add, read]}}
  load: {model: requests, rate: 20, tcp: {address: "${member.host}:6379", send: "PING\r\n", expect: +PONG}}
scenarios:
  - id: trial
    title: No write is lost in a crash
    steps: [{fault: kill, target: {count: 1}, hold: 1s}]
    objectives:
      - {recover: answers, within: 6s, settle: 2s}
      - {consistent: requests}
      - {consistent: program}
      - {serve: load, informational: true}
"""
CLIENT = """
import json, subprocess, sys
for request in map(json.loads, sys.stdin):
    reply = {"type": "ok"}
    if member := request.get("member"):
        words = ["SADD", request["key"], str(request["value"])] if request["f"] == "add" else ["SMEMBERS", request["key"]]
        done = subprocess.run(["redis-cli", "-e", "-h", member["host"], *words], capture_output=True, stdin=subprocess.DEVNULL)
        reply = {"type": "info"} if done.returncode else reply | {"value": list(map(int, done.stdout.split()))}
    print(json.dumps(reply), flush=True)
"""


@pytest.mark.sample(1)
@pytest.mark.parametrize(("durable", "verdict"), [pytest.param("yes", "pass", marks=pytest.mark.nightly), ("no", "fail")])
def test_both_kinds_of_client_find_lost_writes(
    corner: ForkingSandbox, engine: PrivateEngine, durable: str, verdict: str
) -> None:
    """Request templates and a client program agree on whether the crash lost writes."""
    engine.image_of("redis-server")
    command = f"redis-server --protected-mode no --appendonly {durable}"
    files = {
        "compose.yaml": f"services: {{redis: {{image: local/redis-server, command: {command}}}}}",
        "mesh.yaml": MESH,
        "chaos-scenarios.yaml": SCENARIOS.replace("PYTHON", sys.executable),
        "client.py": CLIENT,
    }
    for name, text in files.items():
        (corner.folder / name).write_text(text)
    run = corner.run("trial", "--allow-commands")
    assert run.ended(within=180) == (verdict == "fail"), run.said() + run.printed()
    assert [finding.verdict for finding in run.verdict().findings if finding.history] == [verdict, verdict]
    (load,) = (finding.requests for finding in run.verdict().findings if finding.requests)
    assert 0 < load.failed < load.sent
