"""A less strict run whose samples miss a required objective is a failure, which a luckier run does not clear."""

from pathlib import Path

import pytest

from tests.support.gate.sample_project import FAST, LAX, MESH, SLOW, STRICT

OBJECTIVE = f"{{converge: one-leader, within: {STRICT}s}}"


def edit_scenarios(replacements):
    file = Path("chaos-scenarios.yaml")
    for old, new in replacements.items():
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))


@pytest.mark.parametrize(
    "renames",
    [
        ({}, {"{converge:": "{id: elected, converge:"}),
        ({"one-leader": "led"}, {"{converge:": "{id: elected, converge:"}),
        ({}, {"one-leader": "led", "id: a": "id: z\n    was: a"}),
    ],
    ids=["once", "twice", "with-its-scenario"],
)
def test_renaming_an_objective_does_not_reset_its_renewals(repo, renames):
    """The third override needs a second approver, and the first two do not."""
    repo.start()
    needed = []
    for number, replacements in enumerate(({}, *renames)):
        edit_scenarios(replacements)
        Path("mesh.yaml").write_text((MESH % SLOW).replace("200ms", f"20{number}ms"))
        build = repo.commit()
        repo.run()
        needed.append(repo.merge_suggested_override(build))
        assert repo.decide(build)["open"]
    assert needed == [False, False, True]


def test_an_override_of_a_renamed_objective_is_reported(repo):
    """The build failed under the old id and passed under the new one. The decision names the override that it needed."""
    build = repo.start()
    Path("slow.yaml").write_text(MESH % SLOW)
    repo.run_in_ci("--env", "slow.yaml")
    edit_scenarios({"{converge:": "{id: elect, converge:"})
    repo.commit()
    repo.follow_advice(build)
    repo.merge_suggested_override(build)
    (item,) = repo.decide(build)["items"]
    assert (item["code"], len(item["overrides"])) == ("waived", 1)


@pytest.mark.parametrize("changes", [{"serving": "up"}, {"serving": "up", "250ms": "500ms"}])
def test_a_renamed_probe_measures_the_same(repo, changes):
    """The run's own limit is raised too."""
    repo.start()
    probe = "  serving: {probe: {tcp: {address: '${member.host}:${member.port.client}'}, need: all, every: 250ms}}\nscenarios:"
    edit_scenarios({"scenarios:": probe, OBJECTIVE: "{converge: serving, within: 1s}"})
    repo.commit()
    repo.branch_off("feature")
    edit_scenarios(changes | {"within: 1s": "within: 30s"})
    repo.commit()
    repo.run(branch="feature")
    assert repo.decide()["items"][0]["code"] == "failed"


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


def run_weaker_then_required(repo, replacements, *, election, invalidate=False):
    """Run a branch's own scenario with an election time, and then main's with a fast one. Return the build."""
    repo.branch_off("feature")
    edit_scenarios(replacements)
    build = repo.commit()
    Path("mesh.yaml").write_text((MESH % election).replace("rejoin: 200ms", "rejoin: 100ms"))
    assert repo.run_in_ci(commit=build, branch="feature") == 0
    if invalidate:
        repo.invalidate_newest()
    repo.check_out("main")
    repo.run(commit=build, branch="feature")
    return build


@pytest.mark.parametrize(("how", "invalidate"), [*((how, False) for how in WEAKENINGS), ("dropped", True)])
def test_a_lucky_run_does_not_clear_what_a_weaker_run_measured(repo, how, invalidate):
    """Only the suggested override opens the gate."""
    repo.start()
    build = run_weaker_then_required(repo, WEAKENINGS[how], election=SLOW, invalidate=invalidate)
    assert repo.blocking_codes(build) == {"a": "failed"}
    repo.merge_suggested_override(build)
    assert repo.decide(build)["open"]


@pytest.mark.parametrize(
    ("replacements", "election"),
    [
        (WEAKENINGS["wider-threshold"], FAST),
        ({OBJECTIVE: f"{{converge: one-leader, within: 1s, informational: true}}, {EASY}"}, FAST),
        ({OBJECTIVE: EASY, "{role: leader}": "{share: 100%}"}, FAST),
    ],
    ids=["healthy", "tighter-informational-limit", "harsher-fault"],
)
def test_a_weaker_run_of_a_healthy_build_is_no_failure(repo, replacements, election):
    """The run of the required scenario opens the gate."""
    repo.start()
    build = run_weaker_then_required(
        repo, {**replacements, "    title:": "    blast_radius: {members: 3}\n    title:"}, election=election
    )
    assert repo.blocking_codes(build) == {}
