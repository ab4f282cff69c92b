"""A user's program, written for the first release. Never adapt it to a change: that is what it is here to prevent.

``store`` leaves results, a history and a mesh that stays up; ``use`` works with them.
"""

import hashlib
import hmac
import json
import socket
import subprocess
import sys
import time
import urllib.request
from contextlib import asynccontextmanager
from pathlib import Path

from meshkit_chaos import conformance as kit
from meshkit_chaos.faults import CATALOGUE, Kill, MemberState, Start
from meshkit_chaos.notify.signing import verified
from meshkit_chaos.plan import Capabilities

TOOL = (sys.executable, "-m", "meshkit_chaos")
SLEEPERS = '{version: 1, name: sleepers, kind: process, members: [a, b], command: [sleep, "600"]}'
POLICY = '{version: 1, match: commit, requirements: [{id: all, scenarios: ["*"]}]}'


def tool(words, code=0):
    done = subprocess.run([*TOOL, *words.split()], capture_output=True, text=True, check=False)
    assert done.returncode == code, (words, done.stdout, done.stderr)
    return json.loads(done.stdout) if words.endswith("json") else done.stdout


def store():
    Path("sleepers.yaml").write_text(SLEEPERS)
    Path("policy.yaml").write_text(POLICY)
    tool("init --simulated mesh")
    tool("run --file mesh/chaos-scenarios.yaml --out results --subject commit=c1 --seed 1")
    tool("history import results")
    tool("env up sleepers.yaml")


def use():
    try:
        assert tool("env status sleepers --format json")[0]["members"] == {"a": "up", "b": "up"}
        assert tool("recover sleepers --format json") == []
    finally:
        tool("env down sleepers")
    tool("lint mesh/chaos-scenarios.yaml")
    tool("lint nowhere.yaml", code=4)
    assert [(one["scenario"], one["verdict"]) for one in tool("judge results --format json")["scenarios"]] == [
        ("leader-killed", "pass")
    ]
    tool("report results")
    assert {"verdict.json", "junit.xml", "report.html"} <= {file.name for file in Path("results").iterdir()}
    tool("history verify")
    tool("gate check --policy policy.yaml --subject commit=c2 --format json", code=2)
    ask_the_dashboard()
    try_an_environment()
    mac = hmac.new(b"secret", b"100.body", hashlib.sha256).hexdigest()
    assert verified("secret", b"body", f"t=100,v1={mac}", now_s=100)
    assert not verified("secret", b"other", f"t=100,v1={mac}", now_s=100)


def ask_the_dashboard():
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]

    def page(path):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}/{path}") as answer:
            return answer.read().decode()

    with subprocess.Popen([*TOOL, "dashboard", "serve", "--port", str(port)]) as server:
        try:
            for _ in range(1200):
                with socket.socket() as probe:
                    if probe.connect_ex(("127.0.0.1", port)) == 0:
                        break
                time.sleep(0.1)
            assert all(page(path) for path in ("", "healthz", "api/openapi.json", "api/v1/invocations"))
            assert all(
                "leader-killed" in page(path)
                for path in ("metrics", "api/v1/scenarios", "api/v1/results?scenario=leader-killed")
            )
        finally:
            server.terminate()


class Switches:
    """An environment of the user's own, whose members are on or off."""

    def __init__(self):
        self.on = {"a": True, "b": True}

    def capabilities(self):
        return Capabilities(members=("a", "b"), levers=("kill", "start"))

    async def pull(self, call):
        self.on[call.member] = {Kill: False, Start: True}[type(call)]

    async def observe(self):
        return {name: MemberState(up=on, paused=False) for name, on in self.on.items()}


def try_an_environment():
    @asynccontextmanager
    async def opened():
        yield Switches()

    case = kit.Case(open=opened, fault=CATALOGUE["kill"], targets=("a",))
    assert kit.checks(case)
    for check in kit.checks(case):
        kit.hold(check, case)


if __name__ == "__main__":
    {"store": store, "use": use}[sys.argv[1]]()
