"""The one real run of `make test`: the installed command kills real servers, and the gate decides on the results."""

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

FILES = {
    "servers.yaml": """
version: 1
name: servers
kind: process
members: [a, b]
ports: [http]
command: [sh, "${environment.dir}/start.sh", "${member.dir}", "${member.port.http}"]
ready: {tcp: {address: "127.0.0.1:${member.port.http}"}, within: 60s}
""",
    "chaos-scenarios.yaml": """
version: 1
environment: servers.yaml
indicators:
  answers: {probe: {http: {url: "http://127.0.0.1:${member.port.http}/"}, every: 100ms, timeout: 10s, need: all}}
scenarios:
  - id: killed
    title: A killed server answers again
    steady_state: {for: 1s, within: 60s, indicators: [answers]}
    steps: [{fault: kill, target: {names: [a]}, hold: 1s}]
    objectives: [{recover: answers, within: 8s, settle: 300ms}]
    rollback: {within: 4s}
""",
    "chaos-gate.yaml": "version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: [killed]}]\n",
    ".gitignore": "chaos-results/\nchaos-history/\n",
}
HEALTHY = f'exec {shlex.quote(sys.executable)} -IS -m http.server --bind 127.0.0.1 --directory "$1" "$2"\n'
KEEPS_ITS_LOCK = f'mkdir "$1/lock" || exit 1\n{HEALTHY}'


@pytest.fixture
def shell(tmp_path):
    """A function that runs a command line in a new repository with the files above, and returns the finished process."""
    project = tmp_path / "project"
    project.mkdir()
    for name, text in FILES.items():
        (project / name).write_text(text)
    variables = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "HOME": str(tmp_path),
        "MESHKIT_CHAOS_MACHINE": "ignored",
        **{f"GIT_{who}_{what}": "ada@example.org" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")},
    }

    def run(line, code=0, given=""):
        done = subprocess.run(
            line, shell=True, cwd=project, env=variables, input=given, capture_output=True, text=True, check=False
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done

    run("git init -q -b main")
    return run


def test_a_regression_closes_the_gate_that_the_commit_before_it_opened(shell):
    """A server that restarts after a kill may be released. One that finds its own stale lock is blocked, with that cause."""
    commit = "cat >start.sh && git add -A && git commit -q -m 'Change the start'"
    run = "meshkit-chaos run --subject commit=$(git rev-parse HEAD) --out chaos-results/$(git rev-parse HEAD)"
    store = "meshkit-chaos history import chaos-results/$(git rev-parse HEAD)"
    check = "meshkit-chaos gate check --subject commit=$(git rev-parse HEAD) --format json"

    shell(commit, given=HEALTHY)
    shell(run)
    shell(store)
    assert json.loads(shell(check).stdout)["open"]

    shell(commit, given=KEEPS_ITS_LOCK)
    shell(run, code=1)
    shell(store)
    assert "member.failed-start" in shell(check, code=1).stdout
