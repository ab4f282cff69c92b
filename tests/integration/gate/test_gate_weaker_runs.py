"""Tests that runs which tested less than required do not count, even if a later run tested everything."""

from pathlib import Path

import pytest

from tests.support.gate.gate_repository import git
from tests.support.gate.life_model import FAST, LAX, MESH, POLICY, SLOW
from tests.support.gate.real_repository import (
    blocking_codes,
    commit_and_push,
    follow_advice,
    gate_decision,
    imported_run,
    run_and_import,
    start_repository,
    write_scenarios,
)
from tests.support.run.in_process_cli import command

SCENARIO_FILE = Path("chaos-scenarios.yaml")
SPREAD = "    spread: 10s\n"
STRICTER_EDITS = {
    "a longer hold": (SCENARIO_FILE, "hold: 5s", "hold: 9s"),
    "a spread": (SCENARIO_FILE, "  - id: a\n", "  - id: a\n" + SPREAD),
    "more members": (Path("mesh.yaml"), "count: 3", "count: 5"),
}


def replace_in_file(file, old, new):
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


@pytest.mark.sample(2)
@pytest.mark.parametrize("stricter", STRICTER_EDITS)
def test_runs_from_before_main_became_stricter_are_not_counted(tmp_path, monkeypatch, stricter):
    """Runs from before main tightened the scenario do not count towards ``runs``, and the advice opens the gate."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], runs: 3'))
    build = commit_and_push()
    imported_run("--repeat", "3")
    replace_in_file(*STRICTER_EDITS[stricter])
    commit_and_push()
    assert blocking_codes(build) == {"a": "no-objective"}
    follow_advice(build)
    assert gate_decision(build)["open"]
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / "state" / "second"))
    command("history", "import", "results/0")
    run_and_import("run", "--build", build)
    assert blocking_codes(build) == {"a": "too-few-runs"}
    follow_advice(build)
    assert gate_decision(build)["open"]


@pytest.mark.parametrize("refs", [("--policy-ref", "origin/main"), ()], ids=["policy from git", "policy from the checkout"])
def test_fixed_offset_does_not_satisfy_an_injection_window(tmp_path, monkeypatch, refs, golden):
    """A run with ``--offset`` does not count for a scenario with ``spread``, but a normal run does."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("a", more=SPREAD)
    commit_and_push()
    imported_run("--offset", "2s")
    (item,) = gate_decision(refs=refs)["items"]
    assert item["code"] == "no-objective"
    assert item["eased"] == golden
    follow_advice(git("rev-parse", "HEAD"))
    assert gate_decision(refs=refs)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("weaker", ["one seed", "a shorter hold", "an earlier build with a shorter hold"])
def test_only_full_runs_at_new_offsets_show_a_fix(tmp_path, monkeypatch, weaker):
    """Eleven passes after a failed night do not show a fix if they repeat a seed or hold the fault for less time."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("a", more=SPREAD)
    Path("mesh.yaml").write_text(MESH % SLOW)
    commit_and_push()
    imported_run()
    Path("mesh.yaml").write_text(MESH % FAST)
    commit_and_push()
    if weaker == "one seed":
        for _ in range(2):
            imported_run("--repeat", "6", "--seed", "1")
    else:
        replace_in_file(SCENARIO_FILE, "hold: 5s", "hold: 4s")
        imported_run("--repeat", "11")
        git("restore", str(SCENARIO_FILE))
    build = commit_and_push() if "earlier" in weaker else git("rev-parse", "HEAD")
    imported_run("--seed", "1")
    assert blocking_codes() == {"a": "failed"}
    follow_advice(build)
    assert gate_decision()["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("weaker", [("hold: 5s", "hold: 4s"), ("within: 2s", "within: 9s")])
def test_full_run_in_another_class_does_not_cover_a_weaker_run(tmp_path, monkeypatch, weaker):
    """A weakened run in the required class blocks, although a later full run passed in another class."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], environment_class: "big*"'))
    Path("big.yaml").write_text(MESH % (SLOW if "within" in weaker[0] else FAST) + "class: big\n")
    commit_and_push()
    replace_in_file(SCENARIO_FILE, *weaker)
    imported_run("--env", "big.yaml")
    git("restore", str(SCENARIO_FILE))
    imported_run()
    assert blocking_codes() == {"a": "failed" if "within" in weaker[0] else "no-objective"}


def test_inconclusive_result_is_also_checked_for_raised_limits(tmp_path, monkeypatch):
    """A raised limit is detected in an inconclusive result too, if the requirement names only the objective that passed."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', "[a], objectives: [converge-one-leader]"))
    Path("mesh.yaml").write_text(MESH % SLOW)
    replace_in_file(SCENARIO_FILE, "within: 2s}", "within: 2s}, {converge: one-leader, id: close, within: 3200ms}")
    commit_and_push()
    replace_in_file(SCENARIO_FILE, "within: 2s", "within: 9s")
    assert command("run", "--out", "results/0", "--subject", "commit=HEAD", "--subject", "branch=main").code == 2
    command("history", "import", "results/0")
    assert blocking_codes() == {"a": "failed"}


def start_with_two_environments(tmp_path, monkeypatch, takes, more=""):
    """Create a repository with the id ``a`` in two files, of which ``other.yaml`` uses the environment ``big.yaml``."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("a", more=more)
    Path("big.yaml").write_text(MESH % takes)
    Path("other.yaml").write_text(SCENARIO_FILE.read_text().replace("mesh.yaml", "big.yaml"))
    return commit_and_push()


def test_passes_of_another_file_do_not_show_a_fix(tmp_path, monkeypatch):
    """Passes of another file with the same id do not count, and the advice names the file that failed."""
    start_with_two_environments(tmp_path, monkeypatch, SLOW, SPREAD)
    imported_run("--file", "other.yaml")
    Path("big.yaml").write_text(MESH % FAST)
    build = commit_and_push()
    imported_run("--file", "other.yaml")
    imported_run("--repeat", "11")
    assert "--file other.yaml" in gate_decision()["items"][0]["commands"][0]
    follow_advice(build)
    assert gate_decision()["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("small", ["added by the build", "already on main", "with a renamed scenario file"])
def test_a_build_cannot_name_a_smaller_environment(tmp_path, monkeypatch, small):
    """Switching to a smaller environment blocks, and the advice uses main's scenario file."""
    start_repository(tmp_path, monkeypatch)
    replace_in_file(Path("mesh.yaml"), "count: 3", "count: 5")
    toy = MESH % FAST
    if small == "already on main":
        Path("toy.yaml").write_text(toy)
    commit_and_push()
    git("checkout", "-qb", "feature")
    Path("toy.yaml").write_text(toy)
    replace_in_file(SCENARIO_FILE, "mesh.yaml", "toy.yaml")
    file = SCENARIO_FILE.rename("other.yaml") if small == "with a renamed scenario file" else SCENARIO_FILE
    build = commit_and_push()
    imported_run("--file", str(file), branch="feature")
    assert blocking_codes(build) == {"a": "no-objective"}
    follow_advice(build)
    assert gate_decision(build)["open"]


def test_unlisted_branch_cannot_relax_a_backported_scenario(tmp_path, monkeypatch):
    """A backported scenario must meet main's limit, but a scenario that only the branch has keeps the branch's limit."""
    start_repository(tmp_path, monkeypatch)
    git("branch", "release/1")
    write_scenarios("a", "b")
    commit_and_push()
    git("checkout", "-q", "release/1")
    write_scenarios("a")
    write_scenarios("b", "c", limit=LAX, file="more.yaml")
    Path("slow.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    imported_run(branch="release/1")
    imported_run("--file", "more.yaml", "--env", "slow.yaml", branch="release/1")
    assert blocking_codes(build) == {"b": "failed"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("environment", ["of a pull request", "of a deleted branch", "renamed since", "of the other file"])
def test_the_advice_does_not_repeat_an_env_option_that_cannot_help(tmp_path, monkeypatch, environment):
    """The advice omits an earlier run's ``--env`` if that file is gone, is not on main, or belongs to another scenario file."""
    start_repository(tmp_path, monkeypatch)
    branch = "main" if environment in ("renamed since", "of the other file") else "feature"
    git("checkout", "-qB", branch)
    Path("big.yaml").write_text((MESH % FAST).replace("count: 3", "count: 5"))
    if environment == "of the other file":
        Path("more.yaml").write_text(SCENARIO_FILE.read_text().replace("mesh.yaml", "big.yaml"))
    commit_and_push()
    if environment == "of the other file":
        imported_run()
        imported_run("--file", "more.yaml", "--env", "mesh.yaml")
    else:
        imported_run("--env", "big.yaml", branch=branch)
        git("checkout", "-q", "main")
        Path("big.yaml").unlink(missing_ok=True)
        commit_and_push()
    if environment == "of a deleted branch":
        git("branch", "-qD", "feature")
        git("update-ref", "-d", "refs/remotes/origin/feature")
    follow_advice(git("rev-parse", "HEAD"))
    assert gate_decision()["open"]
