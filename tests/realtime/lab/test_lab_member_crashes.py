"""Tests of real members that end by themselves, or by a signal that the run did not send."""

import json
import platform
import sys

MEMBER = """
import os, resource, signal, socket, sys, threading, time
name, port, first = sys.argv[1], int(sys.argv[2]), int(sys.argv[3].split(",")[0])
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
server = socket.create_server(("127.0.0.1", port))
if name.startswith("daemon") and os.fork():
    os._exit(0)

def serve():
    while True:
        with server.accept()[0] as connection:
            connection.sendall(b"ok")

threading.Thread(target=serve, daemon=True).start()
has_seen_first = False
while True:
    try:
        socket.create_connection(("127.0.0.1", first)).close()
        has_seen_first = True
    except OSError:
        if has_seen_first and "-" in name and not os.path.exists("ended"):
            open("ended", "w").close()
            print("the last words of", name, flush=True)
            ending = name.partition("-")[2]
            os._exit(int(ending)) if ending.isdecimal() else os.kill(os.getpid(), signal.Signals["SIG" + ending.upper()])
    time.sleep(0.1)
"""
KNOWS_DAEMONS = tuple(map(int, platform.release().split(".")[:2])) >= (6, 15)
EXPECTED = {
    "child-abrt": ("fail", "crashed with SIGABRT"),
    "child-0": ("fail", "crashed with exit code 0"),
    "child-kill": ("inconclusive", "ended with SIGKILL"),
    "child-term": ("inconclusive", "ended with SIGTERM"),
}
if KNOWS_DAEMONS:
    EXPECTED |= {"daemon-7": ("fail", "crashed with exit code 7"), "daemon-kill": ("inconclusive", "ended with SIGKILL")}


def test_each_ending_gets_its_verdict_and_last_lines(sandbox, tmp_path):
    """When the first member is killed, each other member ends in the way that its name says. One of them is designed to."""
    check = {"tcp": {"address": "${member.host}:${member.port.tcp}", "expect": "ok"}}
    (tmp_path / "member.py").write_text(MEMBER)
    environment = {
        "version": 1,
        "name": "endings",
        "kind": "process",
        "members": [{"name": name} for name in ("first", "second", "worker-1", *EXPECTED)],
        "ports": ["tcp"],
        "joined": {"all": {"item": "${member.port.tcp}"}},
        "command": [
            sys.executable,
            "-IS",
            "${environment.dir}/member.py",
            "${member.name}",
            "${member.port.tcp}",
            "${joined.all}",
        ],
        "ready": check | {"within": "30s"},
        "may_exit": ["worker-*"],
    }
    scenario = {
        "id": "first-killed",
        "title": "The first member is killed",
        "steady_state": {"for": "2s", "within": "20s", "indicators": ["answers"]},
        "steps": [{"fault": "kill", "target": {"names": ["first"]}, "hold": "3s"}],
        "objectives": [{"stay": "answers", "during": "hold"}],
    }
    indicators = {"answers": {"probe": check | {"every": "500ms", "timeout": "2s"}}}
    (tmp_path / "env.yaml").write_text(json.dumps(environment))
    (tmp_path / "chaos-scenarios.yaml").write_text(
        json.dumps({"version": 1, "environment": "env.yaml", "indicators": indicators, "scenarios": [scenario]})
    )
    run = sandbox.run("first-killed")
    assert run.ended(within=120) == 1, run.said()
    deaths = {found.id.removeprefix("member-died-"): found for found in run.verdict().findings if "member-died" in found.id}
    assert deaths.keys() == EXPECTED.keys()
    for name, (verdict, words) in EXPECTED.items():
        assert deaths[name].verdict == verdict
        assert deaths[name].sentence.startswith(f"{name} {words}")
        assert deaths[name].sentence.endswith(f"the last words of {name}")
    assert "the last words of" in run.printed()
