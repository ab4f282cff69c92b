"""Tests that runs which tested less than required do not count, even if a later run tested everything."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest
from command_lines import command
from gate_repository import git
from life_model import FAST, LAX, MESH, POLICY, SLOW
from real_repository import blocking, decision, imported_run, pushed, start, write

SCENARIOS = Path("chaos-scenarios.yaml")
SPREAD = "    spread: 10s\n"
STRICTER = {
    "a longer hold": (SCENARIOS, "hold: 5s", "hold: 9s"),
    "a spread": (SCENARIOS, "  - id: a\n", "  - id: a\n" + SPREAD),
    "more members": (Path("mesh.yaml"), "count: 3", "count: 5"),
}


def change(file, old, new):
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def follow_advice(build):
    """Run the first suggested command in a checkout of the build."""
    line = next(line for item in decision(build)["items"] for line in item["commands"])
    git("checkout", "-q", "-f", "--detach", build)
    for program, *words in map(shlex.split, line.split(" && ")):
        if program == "git":
            git(*words)
        else:
            out = f"results/advice-{len(list(Path('results').iterdir()))}"
            assert command(*words, "--out", out).code == 0
            command("history", "import", out)


@pytest.mark.parametrize("stricter", STRICTER)
def test_runs_from_before_main_became_stricter_are_not_counted(tmp_path, monkeypatch, stricter):
    """Runs from before main tightened the scenario do not count towards ``runs``, and the advice opens the gate."""
    start(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], runs: 3'))
    build = pushed()
    imported_run("--repeat", "3")
    change(*STRICTER[stricter])
    pushed()
    assert blocking(build) == {"a": "no-objective"}
    follow_advice(build)
    assert decision(build)["open"]
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / "state" / "second"))
    command("history", "import", "results/0")
    imported_run(commit=build)
    assert blocking(build) == {"a": "too-few-runs"}
    follow_advice(build)
    assert decision(build)["open"]


@pytest.mark.parametrize("refs", [("--policy-ref", "origin/main"), ()], ids=["policy from git", "policy from the checkout"])
def test_a_chosen_moment_does_not_stand_for_a_spread(tmp_path, monkeypatch, refs, golden):
    """A run with ``--moment`` does not count for a scenario with ``spread``, but a normal run does."""
    start(tmp_path, monkeypatch)
    write("a", more=SPREAD)
    pushed()
    imported_run("--moment", "2s")
    (item,) = decision(refs=refs)["items"]
    assert item["code"] == "no-objective"
    assert item["eased"] == golden
    follow_advice(git("rev-parse", "HEAD"))
    assert decision(refs=refs)["open"]


@pytest.mark.parametrize("weaker", ["one seed", "a shorter hold", "an earlier build with a shorter hold"])
def test_only_full_runs_at_new_moments_show_that_a_defect_is_gone(tmp_path, monkeypatch, weaker):
    """Eleven passes after a failed night do not show a fix if they repeat a seed or hold the fault for less time."""
    start(tmp_path, monkeypatch)
    write("a", more=SPREAD)
    Path("mesh.yaml").write_text(MESH % SLOW)
    pushed()
    imported_run()
    Path("mesh.yaml").write_text(MESH % FAST)
    pushed()
    if weaker == "one seed":
        for _ in range(2):
            imported_run("--repeat", "6", "--seed", "1")
    else:
        change(SCENARIOS, "hold: 5s", "hold: 4s")
        imported_run("--repeat", "11")
        git("restore", str(SCENARIOS))
    build = pushed() if "earlier" in weaker else git("rev-parse", "HEAD")
    imported_run("--seed", "1")
    assert blocking() == {"a": "failed"}
    follow_advice(build)
    assert decision()["open"]


@pytest.mark.parametrize("weaker", [("hold: 5s", "hold: 4s"), ("within: 2s", "within: 9s")])
def test_a_full_run_in_another_class_does_not_vouch_for_a_weaker_one(tmp_path, monkeypatch, weaker):
    """A weakened run in the required class blocks, although a later full run passed in another class."""
    start(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], environment_class: "big*"'))
    Path("big.yaml").write_text(MESH % (SLOW if "within" in weaker[0] else FAST) + "class: big\n")
    pushed()
    change(SCENARIOS, *weaker)
    imported_run("--env", "big.yaml")
    git("restore", str(SCENARIOS))
    imported_run()
    assert blocking() == {"a": "no-objective"}


def test_an_inconclusive_result_is_held_to_the_limits_too(tmp_path, monkeypatch):
    """A raised limit is detected in an inconclusive result too, if the requirement names only the objective that passed."""
    start(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', "[a], objectives: [converge-one-leader]"))
    Path("mesh.yaml").write_text(MESH % SLOW)
    change(SCENARIOS, "within: 2s}", "within: 2s}, {converge: one-leader, id: close, within: 3200ms}")
    pushed()
    change(SCENARIOS, "within: 2s", "within: 9s")
    assert command("run", "--out", "results/0", "--subject", "commit=HEAD", "--subject", "branch=main").code == 2
    command("history", "import", "results/0")
    assert blocking() == {"a": "no-objective"}


def two_meshes(tmp_path, monkeypatch, takes, more=""):
    """Create a repository with the id ``a`` in two files, of which ``other.yaml`` uses the environment ``big.yaml``."""
    start(tmp_path, monkeypatch)
    write("a", more=more)
    Path("big.yaml").write_text(MESH % takes)
    Path("other.yaml").write_text(SCENARIOS.read_text().replace("mesh.yaml", "big.yaml"))
    return pushed()


def test_strikes_of_another_file_do_not_show_that_a_defect_is_gone(tmp_path, monkeypatch):
    """Passes of another file with the same id do not count, and the advice names the file that failed."""
    two_meshes(tmp_path, monkeypatch, SLOW, SPREAD)
    imported_run("--file", "other.yaml")
    Path("big.yaml").write_text(MESH % FAST)
    build = pushed()
    imported_run("--file", "other.yaml")
    imported_run("--repeat", "11")
    assert "--file other.yaml" in decision()["items"][0]["commands"][0]
    follow_advice(build)
    assert decision()["open"]


@pytest.mark.parametrize("environment", ["mesh.yaml", "./mesh.yaml"])
def test_a_run_in_the_environment_of_another_file_does_not_count(tmp_path, monkeypatch, environment):
    """Running a file with another file's environment does not count, because its own environment was never tested."""
    two_meshes(tmp_path, monkeypatch, SLOW)
    imported_run()
    imported_run("--file", "other.yaml", "--env", environment)
    assert blocking() == {"a": "missing"}


def test_the_advice_for_a_cluster_without_a_nightly_names_the_file(tmp_path, monkeypatch):
    """The suggested nightly command includes ``--file``, although only the other cluster has ever run."""
    start(tmp_path, monkeypatch, 'nightly: {cron: "0 2 * * *", clusters: [eu, us]}\n')
    SCENARIOS.unlink()
    write("a", file="chaos/all.yaml")
    pushed()
    imported_run("--file", "chaos/all.yaml", "--subject", "cluster=us", "--subject", "trigger=nightly")
    (line,) = next(one["commands"] for one in decision()["items"] if one["code"] == "nightly-missing")
    assert ("--file chaos/all.yaml" in line, "cluster=eu" in line) == (True, True)


@pytest.mark.parametrize("small", ["added by the build", "already on main", "with a renamed scenario file", "as large"])
def test_a_build_cannot_name_a_smaller_environment(tmp_path, monkeypatch, small):
    """Switching to a smaller environment blocks, and the advice restores the scenario file. An equal copy is accepted."""
    start(tmp_path, monkeypatch)
    change(Path("mesh.yaml"), "count: 3", "count: 5")
    toy = Path("mesh.yaml").read_text() if small == "as large" else MESH % FAST
    if small == "already on main":
        Path("toy.yaml").write_text(toy)
    pushed()
    git("checkout", "-qb", "feature")
    Path("toy.yaml").write_text(toy)
    change(SCENARIOS, "mesh.yaml", "toy.yaml")
    file = SCENARIOS.rename("other.yaml") if small == "with a renamed scenario file" else SCENARIOS
    build = pushed()
    imported_run("--file", str(file), branch="feature")
    if small != "as large":
        assert blocking(build) == {"a": "no-objective"}
        follow_advice(build)
    assert decision(build)["open"]


@pytest.mark.parametrize(
    ("tested", "opens"),
    [("before the defect", False), ("after the build", False), ("main after the fork", False), ("between", True)],
)
def test_only_commits_from_the_failure_up_to_the_build_show_that_a_defect_is_gone(tmp_path, monkeypatch, tested, opens):
    """Passes count towards a fix only on commits from the failure up to the build, which itself passed just once."""
    start(tmp_path, monkeypatch)
    write("a", more=SPREAD)
    Path("slow.yaml").write_text(MESH % SLOW)
    commits = {name: pushed() for name in ("before the defect", "defect", "between")}
    imported_run("--env", "slow.yaml", commit=commits["defect"][:9])
    branch = "release/1" if "fork" in tested else "main"
    git("checkout", "-qB", branch)
    Path("version").write_text("1")
    build = pushed()
    imported_run(branch=branch)
    git("checkout", "-q", "main")
    imported_run("--repeat", "11", commit=commits.get(tested) or pushed())
    assert decision(build)["open"] == opens
    if not opens:
        follow_advice(build)
        assert decision(build)["open"]


def test_an_unlisted_release_branch_cannot_raise_the_limit_of_a_backported_scenario(tmp_path, monkeypatch):
    """A backported scenario must meet main's limit, but a scenario that only the branch has keeps the branch's limit."""
    start(tmp_path, monkeypatch)
    git("branch", "release/1")
    write("a", "b")
    pushed()
    git("checkout", "-q", "release/1")
    write("a")
    write("b", "c", limit=LAX, file="more.yaml")
    Path("slow.yaml").write_text(MESH % SLOW)
    build = pushed()
    imported_run(branch="release/1")
    imported_run("--file", "more.yaml", "--env", "slow.yaml", branch="release/1")
    assert blocking(build) == {"b": "no-objective"}


@pytest.mark.parametrize("environment", ["of a pull request", "of a deleted branch", "renamed since", "of the other file"])
def test_the_advice_does_not_repeat_an_env_option_that_cannot_help(tmp_path, monkeypatch, environment):
    """The advice omits an earlier run's ``--env`` if that file is gone, is not on main, or belongs to another scenario file."""
    start(tmp_path, monkeypatch)
    branch = "main" if environment in ("renamed since", "of the other file") else "feature"
    git("checkout", "-qB", branch)
    Path("big.yaml").write_text((MESH % FAST).replace("count: 3", "count: 5"))
    if environment == "of the other file":
        Path("more.yaml").write_text(SCENARIOS.read_text().replace("mesh.yaml", "big.yaml"))
    pushed()
    if environment == "of the other file":
        imported_run()
        imported_run("--file", "more.yaml", "--env", "mesh.yaml")
    else:
        imported_run("--env", "big.yaml", branch=branch)
        git("checkout", "-q", "main")
        Path("big.yaml").unlink(missing_ok=True)
        pushed()
    if environment == "of a deleted branch":
        git("branch", "-qD", "feature")
        git("update-ref", "-d", "refs/remotes/origin/feature")
    follow_advice(git("rev-parse", "HEAD"))
    assert decision()["open"]
