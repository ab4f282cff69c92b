"""Tests that a killed or cancelled job leaves nothing behind."""

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from tests.support.gate.git_repository import git


def test_the_next_job_removes_the_checkout_of_a_killed_job(team):
    """SIGKILL arrives while the job pulls the history. A job that is only stopped keeps its checkout, and finishes."""
    (scratch := team.folder / "scratch").mkdir()
    team.git("worktree", "add", "--quiet", "--detach", str(team.folder / "unmounted"))
    shutil.rmtree(team.folder / "unmounted")
    command, variables = (
        [sys.executable, "-m", "meshkit_chaos", "ci", "start", "--trusted-branch=main"],
        {"TMPDIR": str(scratch)},
    )

    def start_and_signal(number):
        job = subprocess.Popen(command, env=os.environ | variables, stderr=subprocess.PIPE, text=True)
        next(line for line in job.stderr if "history pull" in line)
        job.send_signal(number)
        return job

    def count_leftovers():
        return len(list(scratch.glob("*-trusted-*"))), len(team.git("worktree", "list").splitlines()) - 2

    with start_and_signal(signal.SIGSTOP) as live:
        try:
            with start_and_signal(signal.SIGKILL):
                assert count_leftovers() == (2, 2)
            subprocess.run(command, env=os.environ | variables, check=True)
            assert count_leftovers() == (1, 1)
        finally:
            live.send_signal(signal.SIGCONT)
            live.communicate()
    assert (live.returncode, count_leftovers()) == (0, (0, 0))


def test_a_cancelled_job_removes_its_temporary_checkout(team):
    """SIGTERM arrives while the job pulls the history."""
    (scratch := team.folder / "scratch").mkdir()
    command = [sys.executable, "-m", "meshkit_chaos", "ci", "gate", "--trusted-branch=main"]
    with subprocess.Popen(command, env=os.environ | {"TMPDIR": str(scratch)}, stderr=subprocess.PIPE, text=True) as job:
        next(line for line in job.stderr if "history pull" in line)
        job.terminate()
        job.communicate()
    assert job.returncode != 0
    assert (list(scratch.iterdir()), len(team.git("worktree", "list").splitlines())) == ([], 1)


def test_the_next_job_removes_the_worktree_of_a_killed_job(team):
    """SIGKILL arrives between two scenario files, when no run needs a rollback."""
    Path("more.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("leader-killed", "other"))
    team.edit("chaos-gate.yaml", "requirements:\n", "requirements:\n  - {id: more, scenarios: [other]}\n")
    commit = team.push()
    team.push()
    team.start_job()
    (scratch := team.folder / "scratch").mkdir()
    command = [sys.executable, "-m", "meshkit_chaos", "ci", "run", "--trusted-branch=main", f"--build={commit}"]
    variables = os.environ | {"TMPDIR": str(scratch)}
    with subprocess.Popen(command, env=variables, stderr=subprocess.PIPE, text=True) as job:
        next(line for line in job.stderr if "--file=more.yaml" in line)
        job.kill()
    assert (len(list(scratch.glob("*-build-*"))), len(git("worktree", "list").splitlines())) == (1, 2)
    subprocess.run(command, env=variables, check=False)
    assert (len(list(scratch.glob("*-build-*"))), len(git("worktree", "list").splitlines())) == (0, 1)


NATIVE = """\
kind: process
command: ["${binary.mesh}"]
binaries: {mesh: {path: mesh, build: [cc, -o, mesh, mesh.c]}}
"""


def test_a_build_does_not_outlive_a_killed_job(team):
    """The pipe is closed only when the build and its child have both ended."""
    mesh = Path("simulated-mesh.yaml").read_text().replace("kind: simulated", NATIVE).partition("\nsimulated:")[0]
    script = "exec >pipe; sleep 1; echo started; (sleep 60; echo survived) & wait"
    Path("mesh.yaml").write_text(re.sub(r"build: \[.*?\]", f'build: [sh, -c, "{script}"]', mesh))
    os.mkfifo("pipe")
    command = [sys.executable, "-m", "meshkit_chaos", "ci", "run", "--native", "--env=mesh.yaml"]
    with subprocess.Popen(command) as job, Path("pipe").open() as pipe:
        assert pipe.readline() == "started\n"
        job.kill()
        assert pipe.read() == ""
