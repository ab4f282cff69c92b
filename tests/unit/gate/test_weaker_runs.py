"""Tests that runs which tested less than required do not count, even if a later run tested everything."""

from pathlib import Path

import pytest

from tests.support.gate.sample_project import FAST, LAX, MESH, POLICY, SLOW, edit_file, write_scenarios

SCENARIO_FILE = Path("chaos-scenarios.yaml")
SPREAD = "    spread: 10s\n"


@pytest.mark.parametrize("weaker", ["one seed", "a shorter hold", "an earlier build with a shorter hold"])
def test_only_full_runs_at_new_offsets_show_a_fix(repo, weaker):
    """Eleven passes after a failed night do not show a fix if they repeat a seed or hold the fault for less time."""
    repo.start()
    write_scenarios("a", more=SPREAD)
    Path("mesh.yaml").write_text(MESH % SLOW)
    repo.commit()
    repo.run()
    Path("mesh.yaml").write_text(MESH % FAST)
    repo.commit()
    if weaker == "one seed":
        for _ in range(2):
            repo.run("--repeat", "6", "--seed", "1")
    else:
        edit_file(SCENARIO_FILE, "hold: 5s", "hold: 4s")
        repo.run("--repeat", "11")
        repo.check_out(repo.branch)
    build = repo.commit() if "earlier" in weaker else repo.graph.head
    repo.run("--seed", "1")
    assert repo.blocking_codes() == {"a": "failed"}
    repo.follow_advice(build)
    assert repo.decide()["open"]


@pytest.mark.parametrize("weaker", [("hold: 5s", "hold: 4s"), ("within: 2s", "within: 9s")])
def test_full_run_in_another_class_does_not_cover_a_weaker_run(repo, weaker):
    """A weakened run in the required class blocks, although a later full run passed in another class."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], environment_class: "big*"'))
    Path("big.yaml").write_text(MESH % (SLOW if "within" in weaker[0] else FAST) + "class: big\n")
    repo.commit()
    edit_file(SCENARIO_FILE, *weaker)
    repo.run("--env", "big.yaml")
    repo.check_out(repo.branch)
    repo.run()
    assert repo.blocking_codes() == {"a": "failed" if "within" in weaker[0] else "no-objective"}


def start_with_two_environments(repo, takes, more=""):
    """Create a repository with the id ``a`` in two files, of which ``other.yaml`` uses the environment ``big.yaml``."""
    repo.start()
    write_scenarios("a", more=more)
    Path("big.yaml").write_text(MESH % takes)
    Path("other.yaml").write_text(SCENARIO_FILE.read_text().replace("mesh.yaml", "big.yaml"))
    return repo.commit()


def test_passes_of_another_file_do_not_show_a_fix(repo):
    """Passes of another file with the same id do not count, and the advice names the file that failed."""
    start_with_two_environments(repo, SLOW, SPREAD)
    repo.run("--file", "other.yaml")
    Path("big.yaml").write_text(MESH % FAST)
    build = repo.commit()
    repo.run("--file", "other.yaml")
    repo.run("--repeat", "11")
    assert "--file other.yaml" in repo.decide()["items"][0]["commands"][0]
    repo.follow_advice(build)
    assert repo.decide()["open"]


def test_unlisted_branch_cannot_relax_a_backported_scenario(repo):
    """A backported scenario must meet main's limit, but a scenario that only the branch has keeps the branch's limit."""
    repo.start()
    repo.create_branch("release/1")
    write_scenarios("a", "b")
    repo.commit()
    repo.check_out("release/1")
    write_scenarios("a")
    write_scenarios("b", "c", limit=LAX, file="more.yaml")
    Path("slow.yaml").write_text(MESH % SLOW)
    build = repo.commit()
    repo.run(branch="release/1")
    repo.run("--file", "more.yaml", "--env", "slow.yaml", branch="release/1")
    assert repo.blocking_codes(build) == {"b": "failed"}


STRICTER_EDITS = {
    "a longer hold": (SCENARIO_FILE, "hold: 5s", "hold: 9s"),
    "a spread": (SCENARIO_FILE, "  - id: a\n", "  - id: a\n" + SPREAD),
    "more members": (Path("mesh.yaml"), "count: 3", "count: 5"),
}


@pytest.mark.parametrize("stricter", STRICTER_EDITS)
def test_runs_from_before_main_became_stricter_are_not_counted(repo, stricter):
    """Runs from before main tightened the scenario do not count towards ``runs``, and the advice opens the gate."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], runs: 3'))
    build = repo.commit()
    repo.run("--repeat", "3")
    edit_file(*STRICTER_EDITS[stricter])
    repo.commit()
    assert repo.blocking_codes(build) == {"a": "no-objective"}
    repo.record(f"run --build {build}")
    assert repo.blocking_codes(build) == {"a": "too-few-runs"}
    repo.follow_advice(build)
    assert repo.decide(build)["open"]


@pytest.mark.parametrize("trusted", [True, False], ids=["policy from git", "policy from the checkout"])
def test_fixed_offset_does_not_satisfy_an_injection_window(repo, trusted, golden):
    """A run with ``--offset`` does not count for a scenario with ``spread``, but a normal run does."""
    repo.start()
    write_scenarios("a", more=SPREAD)
    repo.commit()
    repo.run("--offset", "2s")
    (item,) = repo.decide(trusted=trusted)["items"]
    assert item["code"] == "no-objective"
    assert item["eased"] == golden
    repo.follow_advice(repo.graph.head)
    assert repo.decide(trusted=trusted)["open"]


def test_inconclusive_result_is_also_checked_for_raised_limits(repo):
    """A raised limit is detected in an inconclusive result too, if the requirement names only the objective that passed."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', "[a], objectives: [converge-one-leader]"))
    Path("mesh.yaml").write_text(MESH % SLOW)
    edit_file(SCENARIO_FILE, "within: 2s}", "within: 2s}, {converge: one-leader, id: close, within: 3200ms}")
    repo.commit()
    edit_file(SCENARIO_FILE, "within: 2s", "within: 9s")
    assert repo.run() == 2
    assert repo.blocking_codes() == {"a": "failed"}
