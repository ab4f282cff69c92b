"""Tests that following the gate's advice opens the gate, also after failed nightly runs and with clusters."""

import shlex
import time
from itertools import pairwise
from pathlib import Path

import pytest

from tests.support.gate.gate_repository import git
from tests.support.gate.life_model import FAST, LAX, MESH, POLICY, SLOW
from tests.support.gate.real_repository import (
    blocking_codes,
    commit_and_push,
    follow_advice,
    gate_decision,
    imported_ci_run,
    imported_run,
    merge_suggested_override,
    start_repository,
    suggested_commands,
    write_scenarios,
)
from tests.support.run.in_process_cli import command

NO_FAILED_NIGHT = "failures: {at_most: 0, nights: 10}\n"


@pytest.mark.sample(2)
@pytest.mark.parametrize(("policy", "options"), [(NO_FAILED_NIGHT, ()), ("", ("--spread", "3s"))])
def test_override_for_a_failed_night_excludes_later_failures(tmp_path, monkeypatch, policy, options):
    """An override for a failed nightly run does not cover a later failure, which needs a new override."""
    start_repository(tmp_path, monkeypatch, policy)
    Path("slow.yaml").write_text(MESH % SLOW)
    imported_run("--env", "slow.yaml", *options)
    build = commit_and_push()
    imported_run(*options)
    time.sleep(1)  # override timestamps have a resolution of one second
    merge_suggested_override(build)
    assert gate_decision(build)["open"]
    imported_run("--env", "slow.yaml", *options, commit=build)
    assert blocking_codes(build) == {"a": "failed"}
    for _ in range(2):
        if blocking_codes(build):
            merge_suggested_override(build)
    assert gate_decision(build)["open"]


def test_a_failure_that_is_also_a_failed_night_can_be_accepted(tmp_path, monkeypatch):
    """A failure that also exceeds the limit of failed nights needs two overrides: one for the time and one for the night."""
    start_repository(tmp_path, monkeypatch, NO_FAILED_NIGHT)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    imported_run()
    for _ in range(2):
        merge_suggested_override(build)
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("failures", [2, 3, 5])
def test_the_override_for_a_failed_night_covers_several_failures_in_it(tmp_path, monkeypatch, failures):
    """The override's number also counts the build's own failed runs, of which one night may have several."""
    start_repository(tmp_path, monkeypatch, NO_FAILED_NIGHT)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    for _ in range(failures):
        imported_run()
    for _ in range(2):
        merge_suggested_override(build)
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("at_once", [False, True])
@pytest.mark.parametrize("renamed", [False, True])
def test_a_release_keeps_a_scenario_whose_file_moved_and_grew(tmp_path, monkeypatch, at_once, renamed):
    """Git no longer sees a move, and the policy lists only the new path. The scenario that never ran is still required."""
    start_repository(tmp_path, monkeypatch, "files: [chaos-scenarios.yaml, extra.yaml]\n")
    write_scenarios("slow", file="extra.yaml")
    commit_and_push()
    git("checkout", "-qb", "release/1.0")
    build = commit_and_push()
    imported_run(branch="release/1.0")
    git("checkout", "-q", "main")
    Path("extra.yaml").unlink()
    write_scenarios("slow", file="chaos/extra.yaml")
    Path("chaos-gate.yaml").write_text(POLICY + "files: [chaos-scenarios.yaml, 'chaos/*.yaml']\n")
    if not at_once:
        commit_and_push()
    ids = [*(f"more-{number}" for number in range(6)), "slower" if renamed else "slow"]
    write_scenarios(*ids, file="chaos/extra.yaml", more="    was: slow\n" * renamed)
    commit_and_push()
    assert blocking_codes(build) == {"slow": "missing"}


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("moved_to", "scenarios", "more", "old_file_stays"),
    [
        ("lab.yaml", ("a",), "", False),
        ("labs/mesh.yaml", ("a", "new"), "", False),
        ("lab.yaml", ("a", "new"), "class: renamed\n", False),
        ("lab.yaml", ("a",), "", True),
    ],
)
@pytest.mark.parametrize(("own", "later", "exit_code"), [(SLOW, FAST, 1), (FAST, SLOW, 0)])
def test_the_advice_tests_a_build_with_its_own_settings(
    tmp_path, monkeypatch, moved_to, scenarios, more, old_file_stays, own, later, exit_code
):
    """The suggested commands use the build's own environment, although main has since moved or copied the
    file and changed it.
    """
    start_repository(tmp_path, monkeypatch)
    imported_run()
    Path("mesh.yaml").write_text(MESH % own)
    build = commit_and_push()
    if not old_file_stays:
        Path("mesh.yaml").unlink()
    Path(moved_to).parent.mkdir(exist_ok=True)
    Path(moved_to).write_text(MESH % later + more)
    write_scenarios(*scenarios)
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("mesh.yaml", moved_to))
    commit_and_push()
    git("checkout", "-q", build)
    follow_advice(build)
    assert gate_decision(build)["exit_code"] == exit_code


@pytest.mark.sample(2)
@pytest.mark.parametrize("folder", ["", "leader/"])
@pytest.mark.parametrize(("own", "later", "code"), [(SLOW, FAST, "failed"), (FAST, SLOW, "passed")])
def test_new_scenario_file_is_run_with_the_builds_settings(tmp_path, monkeypatch, folder, own, later, code):
    """If main adds a scenario file with a second environment of the same system, the advice still tests the
    build's settings.
    """
    start_repository(tmp_path, monkeypatch)
    imported_run()
    Path("mesh.yaml").write_text(MESH % own)
    build = commit_and_push()
    write_scenarios("new", file=f"{folder}more.yaml")
    file = Path(f"{folder}more.yaml")
    file.write_text(file.read_text().replace("../", "").replace("mesh.yaml", "second.yaml"))
    Path(f"{folder}second.yaml").write_text(MESH % later)
    commit_and_push()
    git("checkout", "-q", build)
    follow_advice(build)
    assert {item["scenario"]: item["code"] for item in gate_decision(build)["items"]} == {"a": code, "new": code}


@pytest.mark.sample(2)
@pytest.mark.parametrize(("own", "later", "exit_code"), [(SLOW, FAST, 1), (FAST, SLOW, 0)])
def test_advice_copies_only_the_stricter_environment_settings(tmp_path, monkeypatch, own, later, exit_code):
    """If main has added members and changed the election time, the suggested run takes only the members."""
    start_repository(tmp_path, monkeypatch)
    imported_run()
    Path("mesh.yaml").write_text(MESH % own)
    build = commit_and_push()
    Path("mesh.yaml").write_text((MESH % later).replace("count: 3", "count: 5"))
    commit_and_push()
    follow_advice(build)
    assert gate_decision(build)["exit_code"] == exit_code


@pytest.mark.sample(2)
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
def test_the_advice_does_not_borrow_the_environment_of_another_scenario(tmp_path, monkeypatch, file, earlier, expected):
    """Another scenario's ``--env`` is copied only if the two share their environment. Otherwise an easier one could pass."""
    start_repository(tmp_path, monkeypatch)
    Path("three.yaml").write_text(MESH % FAST)
    Path("five.yaml").write_text(MESH % FAST)
    write_scenarios(*(["big"] if file == "big.yaml" else ["a", "big"]), file=file)
    if file == "big.yaml":
        Path(file).write_text(Path(file).read_text().replace("mesh.yaml", "five.yaml"))
    commit_and_push()
    if earlier is not None:
        imported_run("big", "--file", file, *earlier)
    build = commit_and_push()
    imported_run("a", "--env", "three.yaml")
    (line,) = (line for item in gate_decision(build)["items"] for line in item["commands"])
    assert [after for before, after in pairwise(shlex.split(line)) if before == "--env"] == expected


def test_the_advice_covers_each_required_cluster(tmp_path, monkeypatch):
    """Each required cluster gets a command. The environment of one that never ran is left blank."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us]'))
    for cluster in ("eu", "us"):
        Path(f"{cluster}.yaml").write_text(MESH % FAST)
    commit_and_push()
    imported_run("--env", "eu.yaml", "--subject", "cluster=eu")
    assert "--env '…'" in suggested_commands()[0]
    imported_run("--env", "us.yaml", "--subject", "cluster=us")
    commit_and_push()
    for left in (["eu", "us"], ["us"]):
        lines = [shlex.split(line) for line in gate_decision()["items"][0]["commands"]]
        assert [words[words.index("--env") + 1] for words in lines] == [f"{one}.yaml" for one in left]
        assert command(*lines[0][1:], "--out", f"results/{left[0]}").code == 0
        command("history", "import", f"results/{left[0]}")
    assert gate_decision()["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("label", ["feature", "release/1.0", "refs/tags/v1"])
@pytest.mark.parametrize("fetched", [True, False])
def test_a_scenario_file_of_another_branch_does_not_block_main(tmp_path, monkeypatch, label, fetched):
    """A scenario file that exists only on another branch is not required of main, even if the history has a result for it."""
    start_repository(tmp_path, monkeypatch)
    imported_run()
    git("checkout", "-qb", "other")
    write_scenarios("c", file="more.yaml")
    imported_run("--file", "more.yaml", commit=commit_and_push() if fetched else "0123456789abcdef", branch=label)
    assert gate_decision(git("rev-parse", "main"))["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("change", ["move", "split", "rename"])
def test_a_repeated_run_uses_a_file_that_the_build_has(tmp_path, monkeypatch, change):
    """The suggested rerun uses the build's own scenario file, although main has since reorganised its scenarios."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], runs: 2'))
    write_scenarios("a", "b")
    build = commit_and_push()
    imported_run()
    Path("chaos-scenarios.yaml").unlink()
    write_scenarios(
        *{"move": "ba", "split": "a", "rename": "bc"}[change], file="new.yaml", more="    was: a\n" * (change == "rename")
    )
    if change == "split":
        write_scenarios("b")
    commit_and_push()
    git("checkout", "-q", build)
    for number, item in enumerate(gate_decision()["items"]):
        assert command(*shlex.split(item["commands"][0])[1:], "--out", f"results/again-{number}").code == 0
        command("history", "import", f"results/again-{number}")
    assert gate_decision()["open"]


def test_failed_night_can_be_accepted_after_an_objective_rename(tmp_path, monkeypatch):
    """The suggested override uses the id that the objective had in the failed nightly run."""
    start_repository(tmp_path, monkeypatch, NO_FAILED_NIGHT)
    Path("slow.yaml").write_text(MESH % SLOW)
    imported_run("--env", "slow.yaml")
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("converge: one-leader", "id: elect, converge: one-leader"))
    build = commit_and_push()
    imported_run()
    merge_suggested_override(build)
    assert gate_decision(build)["open"]


def test_regression_survives_a_rename_and_can_be_accepted(tmp_path, monkeypatch):
    """The baseline includes runs under the scenario's old id, so a regression is still detected and can be overridden."""
    start_repository(tmp_path, monkeypatch)
    rules = "regression: {baseline: {subject: {branch: main}, lag: 0s}, until_baseline: absolute-only}\n"
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], regression: on, runs: 5') + rules)
    write_scenarios("a", limit=LAX)
    commit_and_push()
    imported_run("--repeat", "12")
    write_scenarios("b", limit=LAX, more="    was: a\n")
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    imported_run("--repeat", "5")
    assert blocking_codes() == {"b": "regression"}
    merge_suggested_override(build)
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("then", ["nothing", "prune", "a second requirement"])
@pytest.mark.parametrize("subject", [(), ("--subject", "branch=main")], ids=["no branch", "main"])
def test_a_failed_night_of_main_counts(tmp_path, monkeypatch, subject, then):
    """A failed nightly run of main blocks the gate, even if it named no branch or has been pruned."""
    start_repository(tmp_path, monkeypatch)
    second = ", {id: other, scenarios: [a]}" * (then == "a second requirement")
    Path("chaos-gate.yaml").write_text(POLICY.replace("]}]", f"], {NO_FAILED_NIGHT.strip()}}}{second}]"))
    Path("slow.yaml").write_text(MESH % SLOW)
    command("run", "--env", "slow.yaml", "--out", "results/bad", "--subject", "commit=HEAD", *subject)
    command("history", "import", "results/bad")
    commit_and_push()
    assert gate_decision()["items"][0]["commands"][0].endswith("--subject branch=main")
    imported_run()
    if then == "prune":
        command("history", "prune", "--keep", "0s", "--keep-failing", "0s", "--keep-last", "0", "--yes")
        assert not list(Path("chaos-history/artifacts/runs").rglob("*.gz"))
    assert blocking_codes() == {"a": "failed"}


def test_a_shard_that_one_cluster_lost_gets_a_command(tmp_path, monkeypatch):
    """The gate suggests a command for a cluster's missing shard, using the environment of that cluster's other shard."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us]'))
    Path("eu.yaml").write_text(MESH % FAST)
    write_scenarios("a", "b")
    commit_and_push()
    imported_run("a", "--env", "eu.yaml", "--subject", "cluster=eu")
    imported_run("--subject", "cluster=us")
    (line,) = gate_decision()["items"][1]["commands"]
    assert "--env eu.yaml" in line
    command(*shlex.split(line)[1:], "--out", "results/again")
    command("history", "import", "results/again")
    assert gate_decision()["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("lacks", ["runs", "a longer hold", "a shorter limit"])
def test_each_file_of_one_id_needs_its_own_evidence(tmp_path, monkeypatch, lacks):
    """If two files define the same scenario id, a later run of one file does not supply evidence that the other lacks."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', f'["*"], runs: {1 + (lacks == "runs")}'))
    Path("big.yaml").write_text(MESH % SLOW)
    write_scenarios("a", limit=LAX)
    other = Path("other.yaml")
    other.write_text(Path("chaos-scenarios.yaml").read_text().replace("mesh.yaml", "big.yaml"))
    build = commit_and_push()
    imported_run("--file", "other.yaml")
    imported_run("--repeat", "2")
    change = {"runs": ("", ""), "a longer hold": ("hold: 5s", "hold: 9s"), "a shorter limit": ("within: 5s", "within: 2s")}
    other.write_text(other.read_text().replace(*change[lacks]))
    commit_and_push()
    (item,) = gate_decision(build)["items"]
    assert item["code"] == ("too-few-runs" if lacks == "runs" else "no-objective" if "hold" in lacks else "failed")
    if lacks != "a shorter limit":
        assert "--file other.yaml" in item["commands"][0]
        imported_run("--file", "other.yaml", commit=build)
        assert gate_decision(build)["open"]


def import_failed_nightly(*subject):
    Path("slow.yaml").write_text(MESH % SLOW)
    command(
        "run",
        "--env",
        "slow.yaml",
        "--out",
        "results/bad",
        "--subject",
        "commit=HEAD",
        *(f"--subject={one}" for one in subject),
    )
    assert command("history", "import", "results/bad").code == 0


@pytest.mark.sample(2)
@pytest.mark.parametrize("renames", [("b", "c"), ("b", "c", "d"), ("b", "b")], ids=["twice", "three times", "was is removed"])
def test_a_failed_night_follows_renames_without_a_run(tmp_path, monkeypatch, renames):
    """A failed nightly run still blocks after several renames, although only git knows the intermediate ids."""
    start_repository(tmp_path, monkeypatch, NO_FAILED_NIGHT)
    import_failed_nightly("branch=main")
    for old, new in pairwise(("a", *renames)):
        write_scenarios(new, more=f"    was: {old}\n" * (old != new))
        commit_and_push()
    imported_run()
    assert blocking_codes() == {renames[-1]: "failed"}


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
def test_a_failed_night_of_an_ancestor_counts(tmp_path, monkeypatch, label, branch, golden):
    """A failed nightly run of an ancestor commit blocks the gate, whatever branch or tag it was labelled with."""
    start_repository(tmp_path, monkeypatch, NO_FAILED_NIGHT)
    import_failed_nightly(label)
    git("checkout", "-qB", branch)
    commit_and_push()
    imported_run(branch=branch)
    assert blocking_codes() == {"a": "failed"}
    assert gate_decision()["sentence"] == golden


def test_advice_opens_the_gate_after_main_shortened_the_spread(tmp_path, monkeypatch):
    """The advice works after main has shortened the injection window, although no option can widen the file's window."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("a", more="    spread: 10s\n")
    commit_and_push()
    import_failed_nightly("branch=main")
    write_scenarios("a", more="    spread: 8s\n")
    commit_and_push()
    imported_run()
    follow_advice()
    assert gate_decision()["open"]


def test_each_cluster_must_pass_each_file_of_one_id(tmp_path, monkeypatch):
    """If each of two files with the same id ran in only one cluster, the gate requires it in the other as well."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us]'))
    write_scenarios("a", limit=LAX)
    write_scenarios("a", file="strict.yaml")
    commit_and_push()
    imported_run("--file", "strict.yaml", "--subject", "cluster=eu")
    imported_run("--subject", "cluster=us")
    assert [("--file strict.yaml" in line, line[-2:]) for line in follow_advice()] == [(False, "eu"), (True, "us")]
    assert gate_decision()["open"]


def test_advice_has_env_option_if_the_file_names_no_environment(tmp_path, monkeypatch):
    """The suggested command has a placeholder for ``--env`` until any scenario of the build has run."""
    start_repository(tmp_path, monkeypatch)
    imported_run()
    write_scenarios("a", "b")
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("environment: mesh.yaml\n", ""))
    commit_and_push()
    assert "--env '…'" in gate_decision()["items"][1]["commands"][0]
    imported_run("a", "--env", "mesh.yaml")
    (line,) = gate_decision()["items"][1]["commands"]
    assert (line.count("--env"), "--env mesh.yaml" in line) == (1, True)


@pytest.mark.sample(2)
@pytest.mark.parametrize("digits", [4, 6, 7, 12])
def test_failure_under_a_short_hash_still_blocks(tmp_path, monkeypatch, digits):
    """A failure that was recorded under an abbreviated hash is not hidden by a passing retry under the full hash."""
    build = start_repository(tmp_path, monkeypatch)
    Path("slow.yaml").write_text(MESH % SLOW)
    imported_run("--env", "slow.yaml", commit=build[:digits])
    imported_run()
    assert blocking_codes() == {"a": "failed"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("file", ["more.YAML", "chaos/More.Yml"])
def test_the_suffix_of_a_scenario_file_may_have_capitals(tmp_path, monkeypatch, file):
    """Scenarios in a file with an upper-case or mixed-case suffix are required like any others."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("b", file=file)
    commit_and_push()
    imported_run()
    assert blocking_codes() == {"b": "missing"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("change", ["renamed", "added"])
@pytest.mark.parametrize("mesh", [FAST, SLOW])
def test_build_must_rerun_if_main_changes_a_required_objective(tmp_path, monkeypatch, change, mesh):
    """After the change, a build that passed must run again, and a build that failed stays blocked until an override."""
    start_repository(tmp_path, monkeypatch)
    policy, scenarios = Path("chaos-gate.yaml"), Path("chaos-scenarios.yaml")
    policy.write_text(POLICY.replace('["*"]', '["*"], objectives: [converge-one-leader]'))
    Path("first.yaml").write_text(MESH % mesh)
    build = commit_and_push()
    imported_run("--env", "first.yaml")
    new = "{id: elect, converge:" if change == "renamed" else "{id: elect, converge: one-leader, within: 4s}, {converge:"
    scenarios.write_text(scenarios.read_text().replace("{converge:", new))
    policy.write_text(
        policy.read_text().replace("[converge-one-leader", "[elect" + ", converge-one-leader" * (change == "added"))
    )
    commit_and_push()
    follow_advice(build)
    if mesh == SLOW:
        assert blocking_codes(build) == {"a": "failed"}
        merge_suggested_override(build)
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("moved_to", ["chaos/all.yaml", "other.yml"])
def test_failed_night_follows_a_renamed_scenario_to_another_file(tmp_path, monkeypatch, moved_to):
    """A failed nightly run still blocks if ``was`` is removed and the scenario then moves to another file."""
    start_repository(tmp_path, monkeypatch, NO_FAILED_NIGHT)
    Path("slow.yaml").write_text(MESH % SLOW)
    commit_and_push()
    imported_run("--env", "slow.yaml")
    for more in ("    was: a\n", ""):
        write_scenarios("z", more=more)
        commit_and_push()
    Path("chaos-scenarios.yaml").unlink()
    write_scenarios("z", file=moved_to)
    commit_and_push()
    imported_run("--file", moved_to)
    assert blocking_codes() == {"z": "failed"}


def test_a_scenario_of_two_requirements_is_counted_once(tmp_path, monkeypatch, golden):
    """A scenario in two requirements is counted once, and as passed only when both are met."""
    start_repository(tmp_path, monkeypatch)
    head = POLICY.partition("requirements:")[0]
    Path("chaos-gate.yaml").write_text(
        head + "requirements: [{id: twice, scenarios: [a], runs: 2}, {id: once, scenarios: [a]}]\n"
    )
    commit_and_push()
    imported_run()
    assert blocking_codes() == {"a": "too-few-runs"}
    assert gate_decision()["sentence"] == golden
    imported_run()
    assert blocking_codes() == {}
    assert gate_decision()["sentence"] == golden


@pytest.mark.sample(2)
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_scenarios_in_utf16_or_utf32_files_are_required(tmp_path, monkeypatch, encoding):
    """Scenario files in other encodings are also read from git, because Windows PowerShell 5 writes UTF-16."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("b", file="more.yaml")
    Path("more.yaml").write_text(Path("more.yaml").read_text(), encoding=encoding)
    commit_and_push()
    imported_run()
    assert blocking_codes() == {"b": "missing"}


def test_advice_does_not_repeat_a_run_of_the_wrong_class(tmp_path, monkeypatch):
    """If a cluster ran in the wrong environment class, the decision names the required class, and not that file."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us], environment_class: "sim-*"'))
    Path("tiny.yaml").write_text((MESH % FAST).replace("name: sim", "name: tiny"))
    commit_and_push()
    imported_run("--subject", "cluster=us")
    imported_run("--env", "tiny.yaml", "--subject", "cluster=eu")
    (item,) = gate_decision()["items"]
    assert ("tiny" in item["remedy"], "sim-* is required" in item["sentence"]) == (False, True)


def test_suggested_override_covers_an_earlier_slower_pass(tmp_path, monkeypatch):
    """The override must also cover a 4 s pass under a lax limit, although the later failure under a strict limit took 3 s."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("a", limit=LAX)
    build = commit_and_push()
    Path("mesh.yaml").write_text(MESH % 4)
    imported_ci_run()
    Path("mesh.yaml").write_text(MESH % FAST)
    write_scenarios("a")
    commit_and_push()
    Path("mesh.yaml").write_text(MESH % SLOW)
    imported_ci_run(commit=build)
    Path("mesh.yaml").write_text(MESH % FAST)
    assert blocking_codes(build) == {"a": "failed"}
    merge_suggested_override(build)
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("target", ["real.txt", "shared/real.txt"])
def test_a_scenario_file_may_be_a_symbolic_link(tmp_path, monkeypatch, target):
    """The gate requires the scenarios of the link's target, and the suggested run uses them."""
    start_repository(tmp_path, monkeypatch)
    Path("shared").mkdir()
    Path("chaos-scenarios.yaml").rename(target)
    Path("chaos-scenarios.yaml").symlink_to(target)
    build = commit_and_push()
    imported_run()
    assert blocking_codes(build) == {}
    write_scenarios("a", "b")
    commit_and_push()
    follow_advice(build)
    assert blocking_codes(build) == {}


@pytest.mark.sample(2)
@pytest.mark.parametrize(("order", "already_rerun"), [(("eu", "us", "ap"), ()), (("ap", "us", "eu"), ("us",))])
def test_each_cluster_that_ran_a_weaker_scenario_gets_a_command(tmp_path, monkeypatch, order, already_rerun):
    """After the default branch makes a fault harder, the advice names exactly the clusters that have not run it yet."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], clusters: [eu, us, ap]'))
    build, file = commit_and_push(), Path("chaos-scenarios.yaml")
    for cluster in order:
        imported_run("--subject", f"cluster={cluster}")
    file.write_text(file.read_text().replace("hold: ", "hold: 1"))
    commit_and_push()
    for cluster in already_rerun:
        imported_run("--subject", f"cluster={cluster}", commit=build)
    lines = [shlex.split(line.rpartition(" && ")[2]) for line in suggested_commands(build)]
    assert sorted(word[8:] for words in lines for word in words if word.startswith("cluster=")) == sorted(
        {*order} - {*already_rerun}
    )
    for number, words in enumerate(lines):
        command(*words[1:], "--out", f"results/again-{number}")
        command("history", "import", f"results/again-{number}")
    assert gate_decision(build)["open"]
