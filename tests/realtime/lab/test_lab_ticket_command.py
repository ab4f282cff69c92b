"""Tests that a ticket's command shows the failure after the environment from ``env up`` is gone."""

import re
import shlex
import sys

import yaml

HTTP = {"http": {"url": "http://${member.host}:${member.port.http}/"}}
SERVER = """import http.server, sys, time
time.sleep(float(sys.argv[3]))
http.server.ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), http.server.SimpleHTTPRequestHandler).serve_forever()
"""
FILES = {
    "lab.yaml": {
        "name": "lab",
        "kind": "process",
        "members": ["a"],
        "ports": ["http"],
        "vars": {"delay": "0"},
        "command": [sys.executable, "${environment.dir}/server.py", "${member.host}", "${member.port.http}", "${var.delay}"],
        "ready": HTTP,
    },
    "chaos-scenarios.yaml": {
        "indicators": {"serving": {"probe": HTTP | {"every": "500ms", "timeout": "2s"}}},
        "scenarios": [
            {
                "id": "killed",
                "title": "Killed",
                "steady_state": {"for": "1s", "within": "20s", "indicators": ["serving"]},
                "steps": [{"fault": "kill", "hold": "1s", "target": {"names": ["a"]}}],
                "objectives": [{"recover": "serving", "within": "1s"}],
            }
        ],
    },
    "chaos-notify.yaml": {
        "project": "Lab",
        "channels": [{"id": "chat", "webhook": {"url": {"env": "HOOK"}, "secret": {"env": "HOOK_SECRET"}}}],
        "routes": [{"id": "all", "to": ["chat"], "occasions": ["first-failure"]}],
    },
}


def test_the_command_deploys_the_file_with_the_variables_of_env_up(sandbox, tmp_path):
    """The path is relative, so the command works in another checkout too."""
    (tmp_path / "server.py").write_text(SERVER)
    for name, content in FILES.items():
        (tmp_path / name).write_text(yaml.safe_dump({"version": 1} | content))
    assert sandbox.command("env", "up", "lab.yaml", "--name", "shared", "--var", "delay=2")[0] == 0
    assert sandbox.command("run", "--env", "shared", "--out", "out", within=120)[0] == 1
    assert sandbox.command("env", "down", "shared")[0] == 0
    (line,) = set(re.findall(r'"command": ?"([^"]+)"', sandbox.command("notify", "preview", "out")[1]))
    assert "--env lab.yaml --var delay=2" in line
    assert sandbox.command(*shlex.split(line)[1:], "--out", "again", within=120)[0] == 1
