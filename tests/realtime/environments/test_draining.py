"""Tests for draining before a stop: the member is asked to drain, awaited, and left running if it rejects that."""

import asyncio
import json
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.members.membership import drain
from meshkit_chaos.faults import Start, Stop
from meshkit_chaos.scenario.environment.model import DrainSettings
from meshkit_chaos.slo import Check, CheckResult, Duration, HttpCheck
from tests.support.environments.sleeping_members import run

__all__ = ["run"]  # fixtures

Run = Callable[..., object]
NODE = """
import http.server, json, signal, sys
drained = 0
class Answers(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        global drained
        drained += drained > 0
        body = json.dumps({"drained": drained > 3}).encode()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body)
    def do_POST(self):
        global drained
        drained = 1
        self.send_response(int(sys.argv[2]))
        self.end_headers()
    def log_message(self, *words):
        pass
def end(*_):
    print("ended", "drained" if drained > 3 else "as it was", flush=True)
    sys.exit()
signal.signal(signal.SIGTERM, end)
http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Answers).serve_forever()
"""
MESH = f"""
version: 1
name: drained
kind: process
members: {{count: 2, name: "node-${{index}}"}}
ports: [http]
files: {{node.py: {json.dumps(NODE)}}}
command: [{sys.executable}, node.py, "${{member.port.http}}", "ANSWER"]
ready: {{http: {{url: "http://${{member.host}}:${{member.port.http}}/"}}}}
drain:
  http: {{method: POST, url: "http://${{member.host}}:${{member.port.http}}/drain"}}
  until: {{http: {{url: "http://${{member.host}}:${{member.port.http}}/", path: drained, equals: true}}}}
  within: 5s
"""


def read_member_log(environment: ProcessEnvironment, member: str) -> str:
    return (Path(environment.data_folder) / member / f"{member}.log").read_text("utf-8")


def test_member_is_drained_before_stop_when_requested(run: Run) -> None:
    """With ``drain``, the member is stopped only after it reports that it has drained. Otherwise it is just stopped."""

    async def work(environment: ProcessEnvironment) -> None:
        await environment.pull(Stop("node-1", drain=True))
        await environment.pull(Stop("node-1", drain=True))  # already down, so no drain request is sent
        await environment.pull(Stop("node-2"))
        assert read_member_log(environment, "node-1") == "ended drained\n"
        assert read_member_log(environment, "node-2") == "ended as it was\n"
        await environment.pull(Start("node-1"))

    run(work, MESH.replace("ANSWER", "200"))


def test_member_that_rejects_drain_is_not_stopped(run: Run) -> None:
    """The action fails with the member's response and leaves the member running."""

    async def work(environment: ProcessEnvironment) -> None:
        with pytest.raises(EnvironmentProblem, match="node-1 rejected the request to drain: status 409"):
            await environment.pull(Stop("node-1", drain=True))
        assert (await environment.observe())["node-1"].up

    run(work, MESH.replace("ANSWER", "409"))


def test_drain_timeout_reports_the_last_response(golden) -> None:
    """If the member has not drained within the configured time, the error quotes its last response."""
    checks = (HttpCheck(url="drain"), HttpCheck(url="state"))

    async def ask(member: str, check: Check, within: Duration) -> CheckResult:
        return CheckResult(check == checks[0], "state is 1")

    async def drained() -> None:
        await drain("n1", DrainSettings(check=checks[0], until=checks[1], within=Duration(10**7)), ask)

    with pytest.raises(EnvironmentProblem) as raised:
        asyncio.run(drained())
    assert str(raised.value) == golden
