"""A run that passed only because the build raised a limit keeps blocking that build."""

import json
import shlex
from pathlib import Path

import pytest

from tests.support.gate.gate_repository import git
from tests.support.gate.life_model import FAST, LAX, MESH, SLOW
from tests.support.gate.real_repository import (
    APPROVAL_OPTIONS,
    blocking_codes,
    commit_and_push,
    gate_decision,
    imported_ci_run,
    start_repository,
    write_scenarios,
)
from tests.support.run.in_process_cli import command


def run_with_election(seconds, build):
    """Run with an uncommitted election time, which stands for a slower or a luckier run of the same build."""
    Path("mesh.yaml").write_text((MESH % seconds).replace("rejoin: 200ms", "rejoin: 100ms"))
    out = imported_ci_run(commit=build, branch="feature")
    git("checkout", "-q", "--", ".")
    return out


def rename_objective():
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("{converge:", "{id: elected, converge:"))


@pytest.mark.sample(2)
@pytest.mark.parametrize("first", [SLOW, FAST])
@pytest.mark.parametrize(
    "changes",
    ["", "invalidate", "rename-scenario", "rename-objective", "rename-scenario rename-objective", "rename-scenario invalidate"],
)
def test_a_faster_run_does_not_hide_a_time_over_the_real_limit(tmp_path, monkeypatch, first, changes):
    """If the first run met main's limit too, the gate opens. Otherwise only the suggested override opens it."""
    start_repository(tmp_path, monkeypatch)
    git("checkout", "-q", "-b", "feature")
    write_scenarios("a", limit=LAX)
    if "rename-objective" in changes:
        rename_objective()
    build = commit_and_push()
    out = run_with_election(first, build)
    if "invalidate" in changes:
        run = json.loads(Path(out, "verdict.json").read_text())["runs"][0]["run"]
        assert command("history", "invalidate", run, "--reason", "noisy").code == 0
    git("checkout", "-q", "main")
    name = "z" if "rename-scenario" in changes else "a"
    write_scenarios(name, more="    was: a\n" if name == "z" else "")
    commit_and_push()
    run_with_election(FAST, build)
    assert blocking_codes(build) == ({name: "failed"} if first == SLOW else {})
    too_small = ("gate", "override", name, "converge-one-leader", "--within", "2.5s", "--subject", f"commit={build}")
    assert command(*too_small, "--id", "too-small", *APPROVAL_OPTIONS).code == 0
    commit_and_push()
    assert gate_decision(build)["open"] == (first == FAST)
    for item in gate_decision(build)["items"]:
        for line in item["commands"]:
            assert command(*shlex.split(line.partition(" --reason")[0])[1:], *APPROVAL_OPTIONS).code == 0
    commit_and_push()
    assert gate_decision(build)["open"]
