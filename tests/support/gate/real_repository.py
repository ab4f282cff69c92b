"""A git repository with committed scenario files and ``origin/*`` refs, for tests of the gate commands."""

import json
import shlex
from pathlib import Path

import pytest

from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from tests.support.gate.gate_repository import git, init_repository
from tests.support.gate.life_model import FAST, MESH, POLICY, SCENARIO, SCENARIOS, STRICT
from tests.support.gate.life_oracle import Scenario
from tests.support.run.in_process_cli import command

REFS = ("--policy-ref", "origin/main", "--overrides-ref", "origin/main")
APPROVAL_OPTIONS = ("--reason", "r", "--ticket", "t", "--author", "ann", "--approver", "bo")


def start_repository(folder, monkeypatch, policy=""):
    """Create the repository and return its first pushed commit, which has the scenario ``a``."""
    init_repository(folder, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY + policy)
    Path("mesh.yaml").write_text(MESH % FAST)
    write_scenarios("a")
    return commit_and_push()


def write_scenarios(*ids, limit=STRICT, file="chaos-scenarios.yaml", more=""):
    """Write a scenario file with the given ids. ``more`` is YAML that is appended to the last scenario."""
    Path(file).parent.mkdir(exist_ok=True)
    head = SCENARIOS.replace("mesh.yaml", "../" * file.count("/") + "mesh.yaml")
    Path(file).write_text(head + "".join(SCENARIO.format(one=Scenario(0, name, limit)) for name in ids) + more)


def commit_and_push():
    """Commit all changes, update the branch's ``origin`` ref and return the commit hash."""
    git("add", "-A")
    git("commit", "-q", "--allow-empty", "-m", f"after {git('rev-parse', 'HEAD')}")
    git("update-ref", f"refs/remotes/origin/{git('branch', '--show-current')}", "HEAD")
    return git("rev-parse", "HEAD")


def commit_fix():
    """Commit a change to the system, so that no earlier failure stays with the new build."""
    Path("code").write_text(git("rev-parse", "HEAD"))
    return commit_and_push()


def imported_run(*words, commit="HEAD", branch="main"):
    """Run the scenarios, import the results and return the results directory."""
    return run_and_import("run", *words, "--subject", f"commit={commit}", "--subject", f"branch={branch}")


def run_and_import(*words):
    out = f"results/{len(list(Path('results').glob('*')))}"
    ran = command(*words, "--out", out)
    assert ran.code in {0, 1, 2}, ran
    assert command("history", "import", out).code == 0
    return out


def imported_ci_run(*words, **labels):
    """Run as if the project listed the environment file under ``stamps``. Its edits stand for a slower or luckier run."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FilesOfCommit, "read_settings", lambda files: files.committed_settings)
        return imported_run(*words, **labels)


def gate_decision(commit="HEAD", refs=REFS):
    """Run ``gate check`` for a commit and return its JSON output."""
    ended = command("gate", "check", *refs, "--subject", f"commit={commit}", "--format", "json")
    assert ended.out, ended.err
    return json.loads(ended.out)


def blocking_codes(commit="HEAD"):
    """Return the code of each scenario that blocks the gate, by scenario id."""
    return {one["scenario"]: one["code"] for one in gate_decision(commit)["items"] if one["code"] not in {"passed", "waived"}}


def suggested_commands(build="HEAD"):
    return [line for item in gate_decision(build)["items"] for line in item["commands"]]


def follow_advice(build="HEAD"):
    """Make the runs that the gate suggests, whatever is checked out, and return the commands."""
    lines = [line for line in suggested_commands(build) if line.startswith("meshkit-chaos run ")]
    for line in lines:
        run_and_import(*shlex.split(line)[1:])
    return lines


def merge_suggested_override(build):
    """Write and merge the override that the gate suggests, and return whether it needed a second approver."""
    line = next(one for one in suggested_commands(build) if " gate override " in one)
    second = ("--second-approver", "cy") if "--second-approver" in line else ()
    assert command(*shlex.split(line.partition(" --reason")[0])[1:], *APPROVAL_OPTIONS, *second).code == 0
    commit_and_push()
    return bool(second)
