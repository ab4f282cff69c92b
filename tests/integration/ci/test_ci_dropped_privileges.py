"""The code under test gets neither the job's tokens nor a privilege that its scenarios do not need."""

import os
import subprocess
import sys

import pytest

from meshkit_chaos.ci.jobs import sudo
from meshkit_chaos.ci.jobs.variables import TOKEN_VARIABLES

ENVIRONMENT = """\
version: 1
name: web
kind: process
members: {count: 1, name: web}
ports: [http]
command: ["${binary.server}"]
binaries: {server: {path: seen, build: [sh, -c, 'cat /proc/$(cat pid)/environ > seen; exit 1']}}
"""
SCENARIOS = """\
version: 1
environment: web.yaml
indicators: {up: {probe: {tcp: {address: "${member.host}:${member.port.http}"}, need: all}}}
scenarios:
  - id: hit
    title: The server returns
    steady_state: {for: 1s, indicators: [up]}
    steps: [{fault: kill, target: {count: 1}, hold: 1s}]
    objectives: [{recover: up, within: 9s}]
"""


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_the_job_restarts_without_its_tokens_after_fetching(tmp_path):
    """A build command reads the job's variables from /proc. The trusted branch is fetched once, while the job has its token."""
    origin, work = tmp_path / "origin", tmp_path / "work"
    origin.mkdir()
    (origin / "web.yaml").write_text(ENVIRONMENT)
    (origin / "chaos-scenarios.yaml").write_text(SCENARIOS)
    (origin / "chaos-project.yaml").write_text("version: 1\n")
    script = "git init -qb main; git add .; git -c user.name=a -c user.email=a@b commit -qm a; git clone -q . ../work"
    subprocess.run(["sh", "-ec", f"{script}; git -C ../work switch -qc other"], cwd=origin, check=True)
    command = (sys.executable, "-m", "meshkit_chaos", "ci", "run", "--trusted-branch=main", "--holds-secrets", "--native")
    done = subprocess.run(
        ["sh", "-c", 'echo $$ > pid; exec "$@"', "-", *command],
        cwd=work,
        env={"PATH": os.environ["PATH"], "HOME": str(tmp_path), "OTHER": "kept", **dict.fromkeys(TOKEN_VARIABLES, "made-up")},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stderr.count("fetching the branches") == 1, done.stderr
    assert (work / "seen").exists(), done.stderr
    seen = (work / "seen").read_text()
    assert ("OTHER=kept" in seen, "made-up" in seen) == (True, False)


def test_root_does_not_replace_a_delegated_cgroup(monkeypatch, caplog):
    """The members would run as root. The job continues as it is, and its resource scenarios report what they lack."""
    monkeypatch.setattr(sudo, "_can_delegate", lambda: False)
    monkeypatch.setattr(os, "geteuid", lambda: 4321)
    monkeypatch.setattr(sudo, "_supervise", lambda *_: pytest.fail("the job was restarted"))
    assert sudo.restart_with({"cgroup"}) is None
    assert "Use another runner" in caplog.text
