"""Real git repositories in the working directory. Each kind is built once per process, and then copied.

``origin/*`` are plain refs, so that pushing starts no process.
"""

import atexit
import contextlib
import itertools
import os
import re
import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path

from tests.support.gate.sample_project import write_sample_project

LEADER_POLICY = (
    "version: 1\nmatch: commit\nsimulated: accepted\nrequirements:\n  - {id: leadership, scenarios: [leader-killed]}\n"
)
_VARIABLES = {f"GIT_{who}_{what}": "x@example" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")}
_VARIABLES |= {"GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_SYSTEM": os.devnull}
_numbers = itertools.count()


def git(*words, folder="."):
    """Run git with a fixed identity and without the machine's configuration, and return its output."""
    settings = ("-c", "maintenance.auto=false", "-c", "core.abbrev=no")  # each saves a process for each commit
    done = subprocess.run(
        ["git", *settings, *words], cwd=folder, capture_output=True, text=True, check=False, env=os.environ | _VARIABLES
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def commit_all(message, folder="."):
    """Commit all changes, and return the commit's hash."""
    git("add", "-A", folder=folder)
    amend = ()
    # Tests name their builds c1, c2 and so on. Avoid hashes that the gate would match to such a name by prefix.
    while True:
        printed = git("commit", "--allow-empty", *amend, "-m", f"{message} ({next(_numbers)})", folder=folder)
        if not (commit := re.search(r"[0-9a-f]{40}", printed)[0]).startswith("c"):
            return commit
        amend = ("--amend",)


def commit_and_push():
    """Commit all changes, update the branch's ``origin`` ref and return the commit's hash."""
    commit = commit_all("Change")
    ref = Path(".git", Path(".git/HEAD").read_text().strip().replace("ref: refs/heads/", "refs/remotes/origin/"))
    ref.parent.mkdir(parents=True, exist_ok=True)
    ref.write_text(f"{commit}\n")
    return commit


def commit_fix():
    """Commit a change to the system, so that no earlier failure stays with the new build."""
    Path("code").write_text(git("rev-parse", "HEAD"))
    return commit_and_push()


def copy_template(build, folder, *arguments):
    """Copy the files that ``build`` writes in an empty working directory, and return its result."""
    template, result = _build_template(build, *arguments)
    shutil.copytree(template, folder, dirs_exist_ok=True)
    return result


@cache
def _build_template(build, *arguments):
    folder = tempfile.mkdtemp(prefix="template-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    with contextlib.chdir(folder):
        return folder, build(*arguments)


def init_repository(folder, monkeypatch):
    """Change into a new repository whose only file is ``LEADER_POLICY``, and return its directory."""
    _enter(folder, monkeypatch)
    copy_template(_commit_policy, folder)
    return folder


def start_repository(folder, monkeypatch, policy=""):
    """Change into a new repository with the sample project, and return its pushed commit."""
    _enter(folder, monkeypatch)
    return copy_template(_commit_sample_project, folder, policy)


def _enter(folder, monkeypatch):
    monkeypatch.chdir(folder)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(folder / "state"))
    for name in ("MESHKIT_CHAOS_HISTORY", "MESHKIT_CHAOS_ARTIFACTS", "MESHKIT_CHAOS_GATE_LOG", "GIT_DIR", "GIT_WORK_TREE"):
        monkeypatch.delenv(name, raising=False)


def _commit_policy():
    git("init", "-q", "-b", "main", "--template=")
    Path("chaos-gate.yaml").write_text(LEADER_POLICY)
    commit_all("Add a policy")
    Path(".gitignore").write_text("results/\nchaos-history/\ndocs/\nstate/\n")


def _commit_sample_project(policy):
    copy_template(_commit_policy, ".")
    write_sample_project(policy)
    return commit_and_push()
