"""`ci run --sudo` as a user who is not root, with the real sudo. Its rules exist only in the test's mount namespace."""

import json
import os
import pwd
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.process.disk import disks_unavailable_reason

pytestmark = [
    pytest.mark.timeout(300),
    pytest.mark.skipif(bool(disks_unavailable_reason()) or not shutil.which("sudo"), reason="needs root and sudo"),
]


ENVIRONMENT = """\
version: 1
name: web
kind: process
members: {count: 1, name: web}
ports: [http]
disk: 16mb
command: [busybox, httpd, -f, -p, "${member.host}:${member.port.http}"]
ready: {tcp: {address: "${member.host}:${member.port.http}"}}
"""
SCENARIOS = """\
version: 1
environment: web.yaml
indicators:
  serving: {probe: {tcp: {address: "${member.host}:${member.port.http}"}, need: all, every: 250ms}}
scenarios:
  - id: hit
    title: The server returns
    steady_state: {for: 1s, indicators: [serving]}
    steps: [{fault: kill, target: {count: 1}, hold: HOLD}]
    objectives: [{recover: serving, within: 4s}]
"""


class Job:
    """A project that belongs to the user nobody, whose members need root for their disks."""

    def __init__(self, home: Path) -> None:
        self.home, self.work, self.user = home, home / "work", pwd.getpwnam("nobody")
        self.work.mkdir()
        (self.work / "web.yaml").write_text(ENVIRONMENT)
        (self.work / "chaos-project.yaml").write_text("version: 1\nspread: 0s\n")

    def start(self, *words: str, hold: str = "1s", rule: str = "nobody ALL=(ALL) NOPASSWD: ALL") -> subprocess.Popen[str]:
        (self.work / "chaos-scenarios.yaml").write_text(SCENARIOS.replace("HOLD", hold))
        for path in (self.home, self.work, *self.work.glob("*.yaml")):
            os.chown(path, self.user.pw_uid, self.user.pw_gid)
        (self.home.parent / "sudoers").write_text(f"Defaults !fqdn\n{rule}\n")
        (self.home.parent / "root").mkdir(exist_ok=True)
        state = Path(pwd.getpwuid(0).pw_dir, ".local/state")
        state.mkdir(parents=True, exist_ok=True)
        script = f'mount --bind ../../sudoers /etc/sudoers && mount --bind ../../root {state} && exec setpriv "$@"'
        as_user = (f"--reuid={self.user.pw_uid}", f"--regid={self.user.pw_gid}", "--clear-groups")
        return subprocess.Popen(
            ["unshare", "--mount", "sh", "-c", script, "-", *as_user, sys.executable, "-Bm", "meshkit_chaos", "ci", *words],
            cwd=self.work,
            env={"PATH": "/usr/bin:/bin", "HOME": str(self.home), "MESHKIT_CHAOS_MACHINE": "ignored"},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def wait_for_fault(self) -> None:
        while not any('"fault.injected"' in path.read_text() for path in self.work.rglob("journal.jsonl")):
            time.sleep(0.2)

    def files_of_root(self) -> list[Path]:
        return [path for path in self.home.rglob("*") if path.lstat().st_uid == 0]


@pytest.fixture
def job():
    with tempfile.TemporaryDirectory() as folder:  # other users cannot enter pytest's directory
        Path(folder).chmod(0o755)
        Path(folder, "home").mkdir()
        yield Job(Path(folder, "home"))


def test_the_job_gets_root_and_returns_its_files(job):
    """The verdict is printed once, and the user can upload and delete the results."""
    process = job.start("run", "--sudo", "--format=json")
    out, err = process.communicate()
    assert (process.returncode, json.loads(out)["exit_code"]) == (0, 0), err
    assert list(job.work.rglob("verdict.json"))
    assert job.files_of_root() == []


@pytest.mark.sample(1)
@pytest.mark.parametrize(("words", "rule"), [((), "nobody ALL=(ALL) NOPASSWD: ALL"), (("--sudo",), "root ALL=(ALL) ALL")])
def test_without_permission_the_scenario_is_not_run(job, words, rule):
    """The job uses sudo only if both its option and the machine allow that."""
    process = job.start("run", *words, rule=rule)
    out, err = process.communicate()
    assert process.returncode == 2, err
    assert "only root can mount" in out + err


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_cancelled_job_rolls_back_and_returns_its_files(job, number):
    """The runner cannot signal a process of root, so the signal must be passed on."""
    process = job.start("run", "--sudo", hold="100s")
    job.wait_for_fault()
    process.send_signal(number)
    process.communicate(timeout=90)
    recovery = job.start("recover", "--sudo")
    out, err = recovery.communicate()
    assert recovery.returncode == (2 if number == signal.SIGKILL else 0), out + err
    assert '"teardown.done","left":[]' in next(job.work.rglob("journal.jsonl")).read_text()
    assert job.files_of_root() == []
