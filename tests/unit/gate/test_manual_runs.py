"""Tests of how runs of pull requests, and runs in other environments, affect the gate and its advice."""

import re
from pathlib import Path

import pytest

from tests.support.gate.gate_builders import HOUR
from tests.support.gate.sample_project import FAST, MESH, POLICY, SLOW, write_scenarios

DEV, NIGHTLY = ("--env", "dev.yaml"), ("--subject", "trigger=nightly")


@pytest.mark.parametrize(
    ("runs", "advises_dev"),
    [([NIGHTLY, DEV, DEV], False), ([(), DEV], True), ([DEV + NIGHTLY, ()], True)],
)
def test_the_advice_uses_the_usual_environment(repo, runs, advises_dev):
    """The newest run may be somebody's experiment, in an environment that lacks the build's regression."""
    repo.start()
    Path("dev.yaml").write_text((MESH % FAST).replace("name: sim", "name: dev"))
    repo.commit()
    for options in runs:
        repo.run(*options)
    (line,) = repo.decide(repo.commit_change())["items"][0]["commands"]
    assert ("dev.yaml" in line) == advises_dev


def test_a_pass_with_the_settings_of_another_file_is_noted(repo):
    """The operator chose the file, so the pass counts."""
    repo.start()
    Path("dev.yaml").write_text(MESH % FAST)
    Path("mesh.yaml").write_text(MESH % SLOW)
    repo.commit()
    repo.run(*DEV)
    decision = repo.decide()
    assert (decision["open"], any("dev.yaml instead of mesh.yaml" in note for note in decision["notes"])) == (True, True)


def test_the_advice_follows_a_scenario_file_to_its_new_environment(repo):
    """The old file is still in git, and the last nightly run named it."""
    repo.start()
    repo.run("--env", "mesh.yaml", *NIGHTLY)
    Path("new.yaml").write_text(MESH % SLOW)
    Path("chaos-scenarios.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("mesh.yaml", "new.yaml"))
    (line,) = repo.decide(repo.commit())["items"][0]["commands"]
    assert "mesh.yaml" not in line


def test_the_advice_after_a_rename_covers_each_cluster(repo):
    """The runs under the old id show each cluster's ``--env``."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us]'))
    for cluster in ("eu", "us"):
        Path(f"{cluster}.yaml").write_text(MESH % FAST)
    repo.commit()
    for cluster in ("eu", "us"):
        repo.run("--env", f"{cluster}.yaml", "--subject", f"cluster={cluster}")
    write_scenarios("b", more="    was: a\n")
    (item,) = repo.decide(repo.commit())["items"]
    assert [re.search(r"run b .*--env (\S+)", line)[1] for line in item["commands"]] == ["eu.yaml", "us.yaml"]


@pytest.mark.parametrize("mistake", ["titel:", "title: ["])
def test_a_broken_file_of_a_hotfix_gets_no_command_for_a_scenario_of_main(repo, mistake):
    """The command would fail, because the branch does not have that scenario."""
    repo.start('branches: [main, "release/*"]\n')
    repo.create_branch("release/1")
    write_scenarios("a", "b")
    repo.commit()
    repo.run()
    repo.check_out("release/1")
    Path("chaos-scenarios.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("title:", mistake))
    decision = repo.decide(repo.commit())
    assert not decision["open"]
    assert not [line for item in decision["items"] for line in item["commands"] if "run b" in line]


def test_a_broken_file_on_main_gets_no_command_for_a_scenario_that_the_build_lacks(repo):
    """No version of the scenario can be restored until the file loads."""
    build = repo.start()
    repo.run()
    write_scenarios("a", "added")
    repo.commit()
    repo.run()
    write_scenarios("a", "added", more="    typo: 1\n")
    repo.commit()
    decision = repo.decide(build)
    assert not decision["open"]
    assert not [line for item in decision["items"] for line in item["commands"]]


@pytest.mark.parametrize(("later", "more"), [(("added", "b"), "    was: a\n"), (("a", "added"), "")])
def test_suggested_commands_work_one_after_another(repo, later, more):
    """The build's pass is stale, and main has added a scenario."""
    build = repo.start("fresh: 1h\n")
    repo.run()
    repo.now += 2 * HOUR
    write_scenarios(*later, more=more)
    repo.commit()
    repo.follow_advice(build)
    assert repo.decide(build)["open"]
