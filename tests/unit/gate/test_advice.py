"""Tests that following the gate's advice opens the gate, also after failed nightly runs and with clusters."""

import shlex
from itertools import pairwise
from pathlib import Path

import pytest

from tests.support.gate.sample_project import FAST, LAX, MESH, POLICY, SLOW, write_scenarios


def fail_a_night(repo):
    Path("slow.yaml").write_text(MESH % SLOW)
    assert repo.run("--env", "slow.yaml") == 1


NO_FAILED_NIGHT = "failures: {at_most: 0, nights: 10}\n"


@pytest.mark.parametrize(("policy", "options"), [(NO_FAILED_NIGHT, ()), ("", ("--spread", "3s"))])
def test_override_for_a_failed_night_excludes_later_failures(repo, policy, options):
    """An override for a failed nightly run does not cover a later failure, which needs a new override."""
    repo.start(policy)
    Path("slow.yaml").write_text(MESH % SLOW)
    repo.run_in_ci("--env", "slow.yaml", *options)
    build = repo.commit()
    repo.run(*options)
    repo.merge_suggested_override(build)
    assert repo.decide(build)["open"]
    repo.run_in_ci("--env", "slow.yaml", *options, commit=build)
    assert repo.blocking_codes(build) == {"a": "failed"}
    for _ in range(2):
        if repo.blocking_codes(build):
            repo.merge_suggested_override(build)
    assert repo.decide(build)["open"]


def test_a_failure_that_is_also_a_failed_night_can_be_accepted(repo):
    """A failure that also exceeds the limit of failed nights needs two overrides: one for the time and one for the night."""
    repo.start(NO_FAILED_NIGHT)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = repo.commit()
    repo.run()
    for _ in range(2):
        repo.merge_suggested_override(build)
    assert repo.decide(build)["open"]


@pytest.mark.parametrize("failures", [2, 3, 5])
def test_the_override_for_a_failed_night_covers_several_failures_in_it(repo, failures):
    """The override's number also counts the build's own failed runs, of which one night may have several."""
    repo.start(NO_FAILED_NIGHT)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = repo.commit()
    for _ in range(failures):
        repo.run()
    for _ in range(2):
        repo.merge_suggested_override(build)
    assert repo.decide(build)["open"]


@pytest.mark.parametrize("folder", ["", "leader/"])
@pytest.mark.parametrize(("own", "later", "code"), [(SLOW, FAST, "failed"), (FAST, SLOW, "passed")])
def test_new_scenario_file_is_run_with_the_builds_settings(repo, folder, own, later, code):
    """If main adds a scenario file with a second environment of the same system, the advice still tests the
    build's settings.
    """
    repo.start()
    repo.run()
    Path("mesh.yaml").write_text(MESH % own)
    build = repo.commit()
    write_scenarios("new", file=f"{folder}more.yaml")
    file = Path(f"{folder}more.yaml")
    file.write_text(file.read_text().replace("../", "").replace("mesh.yaml", "second.yaml"))
    Path(f"{folder}second.yaml").write_text(MESH % later)
    repo.commit()
    repo.check_out(build)
    repo.follow_advice(build)
    assert {item["scenario"]: item["code"] for item in repo.decide(build)["items"]} == {"a": code, "new": code}


@pytest.mark.parametrize(("own", "later", "exit_code"), [(SLOW, FAST, 1), (FAST, SLOW, 0)])
def test_advice_copies_only_the_stricter_environment_settings(repo, own, later, exit_code):
    """If main has added members and changed the election time, the suggested run takes only the members."""
    repo.start()
    repo.run()
    Path("mesh.yaml").write_text(MESH % own)
    build = repo.commit()
    Path("mesh.yaml").write_text((MESH % later).replace("count: 3", "count: 5"))
    repo.commit()
    repo.follow_advice(build)
    assert repo.decide(build)["exit_code"] == exit_code


@pytest.mark.parametrize(
    ("file", "earlier", "expected"),
    [
        ("big.yaml", None, []),
        ("big.yaml", (), []),
        ("big.yaml", ("--env", "five.yaml"), []),
        ("chaos-scenarios.yaml", ("--env", "five.yaml"), ["five.yaml"]),
        ("chaos-scenarios.yaml", None, ["three.yaml"]),
    ],
)
def test_the_advice_does_not_borrow_the_environment_of_another_scenario(repo, file, earlier, expected):
    """Another scenario's ``--env`` is copied only if the two share their environment. Otherwise an easier one could pass."""
    repo.start()
    Path("three.yaml").write_text(MESH % FAST)
    Path("five.yaml").write_text(MESH % FAST)
    write_scenarios(*(["big"] if file == "big.yaml" else ["a", "big"]), file=file)
    if file == "big.yaml":
        Path(file).write_text(Path(file).read_text().replace("mesh.yaml", "five.yaml"))
    repo.commit()
    if earlier is not None:
        repo.run("big", "--file", file, *earlier)
    build = repo.commit_change()
    repo.run("a", "--env", "three.yaml")
    (line,) = (line for item in repo.decide(build)["items"] for line in item["commands"])
    assert [after for before, after in pairwise(shlex.split(line)) if before == "--env"] == expected


def test_failed_night_can_be_accepted_after_an_objective_rename(repo):
    """The suggested override uses the id that the objective had in the failed nightly run."""
    repo.start(NO_FAILED_NIGHT)
    Path("slow.yaml").write_text(MESH % SLOW)
    repo.run_in_ci("--env", "slow.yaml")
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("converge: one-leader", "id: elect, converge: one-leader"))
    build = repo.commit()
    repo.run()
    repo.merge_suggested_override(build)
    assert repo.decide(build)["open"]


def test_regression_survives_a_rename_and_can_be_accepted(repo):
    """The baseline includes runs under the scenario's old id, so a regression is still detected and can be overridden."""
    repo.start()
    rules = "regression: {baseline: {subject: {branch: main}, lag: 0s}, until_baseline: absolute-only}\n"
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], regression: on, runs: 5') + rules)
    write_scenarios("a", limit=LAX)
    repo.commit()
    repo.run("--repeat", "12")
    write_scenarios("b", limit=LAX, more="    was: a\n")
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = repo.commit()
    repo.run("--repeat", "5")
    assert repo.blocking_codes() == {"b": "regression"}
    repo.merge_suggested_override(build)
    assert repo.decide(build)["open"]


@pytest.mark.parametrize("lacks", ["runs", "a longer hold", "a shorter limit"])
def test_each_file_of_one_id_needs_its_own_evidence(repo, lacks):
    """If two files define the same scenario id, a later run of one file does not supply evidence that the other lacks."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', f'["*"], runs: {1 + (lacks == "runs")}'))
    Path("big.yaml").write_text(MESH % SLOW)
    write_scenarios("a", limit=LAX)
    other = Path("other.yaml")
    other.write_text(Path("chaos-scenarios.yaml").read_text().replace("mesh.yaml", "big.yaml"))
    build = repo.commit()
    repo.run("--file", "other.yaml")
    repo.run("--repeat", "2")
    change = {"runs": ("", ""), "a longer hold": ("hold: 5s", "hold: 9s"), "a shorter limit": ("within: 5s", "within: 2s")}
    other.write_text(other.read_text().replace(*change[lacks]))
    repo.commit()
    (item,) = repo.decide(build)["items"]
    assert item["code"] == ("too-few-runs" if lacks == "runs" else "no-objective" if "hold" in lacks else "failed")
    if lacks != "a shorter limit":
        assert "--file other.yaml" in item["commands"][0]
        repo.run("--file", "other.yaml", commit=build)
        assert repo.decide(build)["open"]


def test_advice_opens_the_gate_after_main_shortened_the_spread(repo):
    """The advice works after main has shortened the injection window, although no option can widen the file's window."""
    repo.start()
    write_scenarios("a", more="    spread: 10s\n")
    repo.commit()
    fail_a_night(repo)
    write_scenarios("a", more="    spread: 8s\n")
    repo.commit()
    repo.run()
    repo.follow_advice()
    assert repo.decide()["open"]


def test_each_cluster_must_pass_each_file_of_one_id(repo):
    """If each of two files with the same id ran in only one cluster, the gate requires it in the other as well."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us]'))
    write_scenarios("a", limit=LAX)
    write_scenarios("a", file="strict.yaml")
    repo.commit()
    repo.run("--file", "strict.yaml", "--subject", "cluster=eu")
    repo.run("--subject", "cluster=us")
    assert [("--file strict.yaml" in line, line[-2:]) for line in repo.follow_advice()] == [(False, "eu"), (True, "us")]
    assert repo.decide()["open"]


def test_advice_has_env_option_if_the_file_names_no_environment(repo):
    """The suggested command has a placeholder for ``--env`` until any scenario of the build has run."""
    repo.start()
    repo.run()
    write_scenarios("a", "b")
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("environment: mesh.yaml\n", ""))
    repo.commit()
    assert "--env '…'" in repo.decide()["items"][1]["commands"][0]
    repo.run("a", "--env", "mesh.yaml")
    (line,) = repo.decide()["items"][1]["commands"]
    assert (line.count("--env"), "--env mesh.yaml" in line) == (1, True)


@pytest.mark.parametrize("change", ["renamed", "added"])
@pytest.mark.parametrize("mesh", [FAST, SLOW])
def test_build_must_rerun_if_main_changes_a_required_objective(repo, change, mesh):
    """After the change, a build that passed must run again, and a build that failed stays blocked until an override."""
    repo.start()
    policy, scenarios = Path("chaos-gate.yaml"), Path("chaos-scenarios.yaml")
    policy.write_text(POLICY.replace('["*"]', '["*"], objectives: [converge-one-leader]'))
    Path("first.yaml").write_text(MESH % mesh)
    build = repo.commit()
    repo.run("--env", "first.yaml")
    new = "{id: elect, converge:" if change == "renamed" else "{id: elect, converge: one-leader, within: 4s}, {converge:"
    scenarios.write_text(scenarios.read_text().replace("{converge:", new))
    policy.write_text(
        policy.read_text().replace("[converge-one-leader", "[elect" + ", converge-one-leader" * (change == "added"))
    )
    repo.commit()
    repo.follow_advice(build)
    if mesh == SLOW:
        assert repo.blocking_codes(build) == {"a": "failed"}
        repo.merge_suggested_override(build)
    assert repo.decide(build)["open"]


def test_a_scenario_of_two_requirements_is_counted_once(repo, golden):
    """A scenario in two requirements is counted once, and as passed only when both are met."""
    repo.start()
    head = POLICY.partition("requirements:")[0]
    Path("chaos-gate.yaml").write_text(
        head + "requirements: [{id: twice, scenarios: [a], runs: 2}, {id: once, scenarios: [a]}]\n"
    )
    repo.commit()
    repo.run()
    assert repo.blocking_codes() == {"a": "too-few-runs"}
    assert repo.decide()["sentence"] == golden
    repo.run()
    assert repo.blocking_codes() == {}
    assert repo.decide()["sentence"] == golden


def test_advice_does_not_repeat_a_run_of_the_wrong_class(repo):
    """If a cluster ran in the wrong environment class, the decision names the required class, and not that file."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us], environment_class: "sim-*"'))
    Path("tiny.yaml").write_text((MESH % FAST).replace("name: sim", "name: tiny"))
    repo.commit()
    repo.run("--subject", "cluster=us")
    repo.run("--env", "tiny.yaml", "--subject", "cluster=eu")
    (item,) = repo.decide()["items"]
    assert ("tiny" in item["remedy"], "sim-* is required" in item["sentence"]) == (False, True)


def test_suggested_override_covers_an_earlier_slower_pass(repo):
    """The override must also cover a 4 s pass under a lax limit, although the later failure under a strict limit took 3 s."""
    repo.start()
    write_scenarios("a", limit=LAX)
    build = repo.commit()
    Path("mesh.yaml").write_text(MESH % 4)
    repo.run_in_ci()
    Path("mesh.yaml").write_text(MESH % FAST)
    write_scenarios("a")
    repo.commit()
    Path("mesh.yaml").write_text(MESH % SLOW)
    repo.run_in_ci(commit=build)
    Path("mesh.yaml").write_text(MESH % FAST)
    assert repo.blocking_codes(build) == {"a": "failed"}
    repo.merge_suggested_override(build)
    assert repo.decide(build)["open"]


def test_the_advice_covers_each_required_cluster(repo):
    """Each required cluster gets a command. The environment of one that never ran is left blank."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us]'))
    for cluster in ("eu", "us"):
        Path(f"{cluster}.yaml").write_text(MESH % FAST)
    repo.commit()
    repo.run("--env", "eu.yaml", "--subject", "cluster=eu")
    assert "--env '…'" in repo.suggested_commands()[0]
    repo.run("--env", "us.yaml", "--subject", "cluster=us")
    repo.commit_change()
    for left in (["eu", "us"], ["us"]):
        lines = [shlex.split(line) for line in repo.decide()["items"][0]["commands"]]
        assert [words[words.index("--env") + 1] for words in lines] == [f"{one}.yaml" for one in left]
        assert repo.record(shlex.join(lines[0])) == 0
    assert repo.decide()["open"]


def test_a_shard_that_one_cluster_lost_gets_a_command(repo):
    """The gate suggests a command for a cluster's missing shard, using the environment of that cluster's other shard."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us]'))
    Path("eu.yaml").write_text(MESH % FAST)
    write_scenarios("a", "b")
    repo.commit()
    repo.run("a", "--env", "eu.yaml", "--subject", "cluster=eu")
    repo.run("--subject", "cluster=us")
    (line,) = repo.decide()["items"][1]["commands"]
    assert "--env eu.yaml" in line
    repo.record(line)
    assert repo.decide()["open"]


@pytest.mark.parametrize(
    ("label", "branch"),
    [
        ("tag=v1", "main"),
        ("tag=v1", "release/1.1"),
        ("branch=release/1.0", "release/1.1"),
        ("branch=origin/main", "main"),
        ("branch=refs/heads/main", "main"),
    ],
)
def test_a_failed_night_of_an_ancestor_counts(repo, label, branch, golden):
    """A failed nightly run of an ancestor commit blocks the gate, whatever branch or tag it was labelled with."""
    repo.start(NO_FAILED_NIGHT)
    Path("slow.yaml").write_text(MESH % SLOW)
    repo.commit()
    repo.record(f"run --env slow.yaml --subject commit=HEAD --subject {label}")
    repo.branch_off(branch)
    repo.commit_change()
    repo.run(branch=branch)
    assert repo.blocking_codes() == {"a": "failed"}
    assert repo.decide()["sentence"] == golden


@pytest.mark.parametrize(("order", "already_rerun"), [(("eu", "us", "ap"), ()), (("ap", "us", "eu"), ("us",))])
def test_each_cluster_that_ran_a_weaker_scenario_gets_a_command(repo, order, already_rerun):
    """After the default branch makes a fault harder, the advice names exactly the clusters that have not run it yet."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us, ap]'))
    build, file = repo.commit(), Path("chaos-scenarios.yaml")
    for cluster in order:
        repo.run("--subject", f"cluster={cluster}")
    file.write_text(file.read_text().replace("hold: ", "hold: 1"))
    repo.commit()
    for cluster in already_rerun:
        repo.run("--subject", f"cluster={cluster}", commit=build)
    lines = [shlex.split(line.rpartition(" && ")[2]) for line in repo.suggested_commands(build)]
    assert sorted(word[8:] for words in lines for word in words if word.startswith("cluster=")) == sorted(
        {*order} - {*already_rerun}
    )
    repo.follow_advice(build)
    assert repo.decide(build)["open"]
