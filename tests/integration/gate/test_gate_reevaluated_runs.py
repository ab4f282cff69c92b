"""A less strict run whose samples miss a required objective is a failure, which a luckier run does not clear."""

import json
from pathlib import Path

import pytest

from tests.support.gate.gate_repository import git
from tests.support.gate.life_model import FAST, LAX, MESH, SLOW, STRICT
from tests.support.gate.real_repository import (
    blocking_codes,
    commit_and_push,
    follow_advice,
    gate_decision,
    imported_ci_run,
    imported_run,
    merge_suggested_override,
    start_repository,
)
from tests.support.run.in_process_cli import command

OBJECTIVE = f"{{converge: one-leader, within: {STRICT}s}}"
EASY = "{recover: one-leader, within: 5s, disturbance: optional}"
WEAKENINGS = {
    "informational": {OBJECTIVE: f"{OBJECTIVE[:-1]}, informational: true}}, {EASY}"},
    "informational-beside-a-loose-copy": {
        OBJECTIVE: f"{OBJECTIVE[:-1]}, informational: true}}, {{id: loose, converge: one-leader, within: {LAX}s}}"
    },
    "renamed-indicator": {f"within: {STRICT}s": f"within: {LAX}s", "one-leader": "led"},
    "dropped": {OBJECTIVE: EASY},
    "dropped-and-step-renamed": {OBJECTIVE: EASY, "id: dies": "id: crash"},
    "wider-threshold": {
        '"== 1"}': '"<= 1"}\n  led: {promql: sum(etcd_server_is_leader), good: "== 1"}',
        "[one-leader]": "[led]",
        "{converge:": "{disturbance: optional, converge:",
    },
}


def edit_scenarios(replacements):
    file = Path("chaos-scenarios.yaml")
    for old, new in replacements.items():
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))


def run_weaker_then_required(replacements, *, election):
    """Run a branch's own scenario with an election time, and then main's with a fast one. Return the build and first run."""
    git("checkout", "-q", "-b", "feature")
    edit_scenarios(replacements)
    build = commit_and_push()
    Path("mesh.yaml").write_text((MESH % election).replace("rejoin: 200ms", "rejoin: 100ms"))
    (run,) = json.loads(Path(imported_ci_run(commit=build, branch="feature"), "verdict.json").read_text())["runs"]
    assert run["verdict"] == "pass"
    git("checkout", "-q", "-f", "main")
    imported_run(commit=build, branch="feature")
    return build, run["run"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(("how", "invalidate"), [*((how, False) for how in WEAKENINGS), ("dropped", True)])
def test_a_lucky_run_does_not_clear_what_a_weaker_run_measured(tmp_path, monkeypatch, how, invalidate):
    """Only the suggested override opens the gate."""
    start_repository(tmp_path, monkeypatch)
    build, run = run_weaker_then_required(WEAKENINGS[how], election=SLOW)
    if invalidate:
        assert command("history", "invalidate", run, "--reason", "noisy").code == 0
    assert blocking_codes(build) == {"a": "failed"}
    merge_suggested_override(build)
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("replacements", "election"),
    [
        (WEAKENINGS["wider-threshold"], FAST),
        ({OBJECTIVE: f"{{converge: one-leader, within: 1s, informational: true}}, {EASY}"}, FAST),
        ({OBJECTIVE: EASY, "{role: leader}": "{share: 100%}"}, FAST),
    ],
    ids=["healthy", "tighter-informational-limit", "harsher-fault"],
)
def test_a_weaker_run_of_a_healthy_build_is_no_failure(tmp_path, monkeypatch, replacements, election):
    """The run of the required scenario opens the gate."""
    start_repository(tmp_path, monkeypatch)
    build, _ = run_weaker_then_required(
        {**replacements, "    title:": "    blast_radius: {members: 3}\n    title:"}, election=election
    )
    assert blocking_codes(build) == {}


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "renames",
    [
        ({}, {"{converge:": "{id: elected, converge:"}),
        ({"one-leader": "led"}, {"{converge:": "{id: elected, converge:"}),
        ({}, {"one-leader": "led", "id: a": "id: z\n    was: a"}),
    ],
    ids=["once", "twice", "with-its-scenario"],
)
def test_renaming_an_objective_does_not_reset_its_renewals(tmp_path, monkeypatch, renames):
    """The third override needs a second approver, and the first two do not."""
    start_repository(tmp_path, monkeypatch)
    needed = []
    for number, replacements in enumerate(({}, *renames)):
        edit_scenarios(replacements)
        Path("mesh.yaml").write_text((MESH % SLOW).replace("200ms", f"20{number}ms"))
        build = commit_and_push()
        imported_run()
        needed.append(merge_suggested_override(build))
        assert gate_decision(build)["open"]
    assert needed == [False, False, True]


def test_an_override_of_a_renamed_objective_is_reported(tmp_path, monkeypatch):
    """The build failed under the old id and passed under the new one. The decision names the override that it needed."""
    build = start_repository(tmp_path, monkeypatch)
    Path("slow.yaml").write_text(MESH % SLOW)
    imported_run("--env", "slow.yaml")
    edit_scenarios({"{converge:": "{id: elect, converge:"})
    commit_and_push()
    follow_advice(build)
    merge_suggested_override(build)
    (item,) = gate_decision(build)["items"]
    assert (item["code"], len(item["overrides"])) == ("waived", 1)


@pytest.mark.sample(2)
@pytest.mark.parametrize("changes", [{"serving": "up"}, {"serving": "up", "250ms": "500ms"}])
def test_a_renamed_probe_measures_the_same(tmp_path, monkeypatch, changes):
    """The run's own limit is raised too."""
    start_repository(tmp_path, monkeypatch)
    probe = "  serving: {probe: {tcp: {address: '${member.host}:${member.port.client}'}, need: all, every: 250ms}}\nscenarios:"
    edit_scenarios({"scenarios:": probe, OBJECTIVE: "{converge: serving, within: 1s}"})
    commit_and_push()
    git("checkout", "-q", "-b", "feature")
    edit_scenarios(changes | {"within: 1s": "within: 30s"})
    commit_and_push()
    imported_run(branch="feature")
    assert gate_decision()["items"][0]["code"] == "failed"


@pytest.mark.sample(2)
@pytest.mark.parametrize("checkout", [("-b", "fix/one"), ("--detach",)])
def test_the_advice_for_an_unmerged_commit_names_a_branch(tmp_path, monkeypatch, checkout):
    """Without the label, the run would open or close the default branch's tickets."""
    start_repository(tmp_path, monkeypatch)
    imported_run()
    git("checkout", "-q", *checkout)
    git("commit", "-q", "--allow-empty", "-m", "change")
    assert "branch=unmerged" in gate_decision()["items"][0]["commands"][0].split()


def test_a_build_that_is_too_old_for_a_scenario_is_advised_to_use_a_release_branch(tmp_path, monkeypatch):
    """After main has renamed a metric, its scenario is invalid on the build, and the release branch opens the gate."""
    build = start_repository(tmp_path, monkeypatch)
    edit_scenarios({"etcd_server_is_leader": "leading"})
    commit_and_push()
    assert command("run", "--out", "results/new", "--subject", f"commit={build}").code == 2
    assert command("history", "import", "results/new").code == 0
    assert "release it from a release branch" in str(gate_decision(build)["items"][0]["notes"])
    git("update-ref", "refs/remotes/origin/release/1", build)
    git("checkout", "-q", build)
    imported_run(branch="release/1")
    assert gate_decision(build, ("--policy-ref", "origin/main", "--subject", "branch=release/1"))["open"]


def test_a_branch_named_like_the_start_of_its_hash_is_resolved(tmp_path, monkeypatch):
    """A pass for such a branch is stored under the commit's hash."""
    build = start_repository(tmp_path, monkeypatch)
    git("branch", build[0])
    imported_run(commit=build[0])
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(("build", "label"), [("main", "main"), ("feature", "unmerged")])
def test_a_given_build_is_unmerged_only_if_the_policy_branch_lacks_it(tmp_path, monkeypatch, build, label):
    """The policy's ref is a local branch."""
    start_repository(tmp_path, monkeypatch)
    git("checkout", "-q", "-b", "feature")
    git("commit", "-q", "--allow-empty", "-m", "change")
    ended = command("run", "--build", build, "--policy-ref", "main", "--out", "results/given", "--format", "json")
    assert json.loads(ended.out)["subject"].get("branch") == label
