"""A run that passed only because the build raised a limit keeps blocking that build."""

from pathlib import Path

import pytest

from tests.support.gate.sample_project import FAST, LAX, MESH, SLOW, write_scenarios


def run_with_election(repo, seconds, build):
    """Run with an uncommitted election time, which stands for a slower or a luckier run of the same build."""
    Path("mesh.yaml").write_text((MESH % seconds).replace("rejoin: 200ms", "rejoin: 100ms"))
    repo.run_in_ci(commit=build, branch="feature")
    repo.check_out(repo.branch)


def rename_objective():
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("{converge:", "{id: elected, converge:"))


@pytest.mark.parametrize("first", [SLOW, FAST])
@pytest.mark.parametrize(
    "changes",
    ["", "invalidate", "rename-scenario", "rename-objective", "rename-scenario rename-objective", "rename-scenario invalidate"],
)
def test_a_faster_run_does_not_hide_a_time_over_the_real_limit(repo, first, changes):
    """If the first run met main's limit too, the gate opens. Otherwise only the suggested override opens it."""
    repo.start()
    repo.branch_off("feature")
    write_scenarios("a", limit=LAX)
    if "rename-objective" in changes:
        rename_objective()
    build = repo.commit()
    run_with_election(repo, first, build)
    if "invalidate" in changes:
        repo.invalidate_newest()
    repo.check_out("main")
    name = "z" if "rename-scenario" in changes else "a"
    write_scenarios(name, more="    was: a\n" if name == "z" else "")
    repo.commit()
    run_with_election(repo, FAST, build)
    assert repo.blocking_codes(build) == ({name: "failed"} if first == SLOW else {})
    repo.merge_override(f"meshkit-chaos gate override {name} converge-one-leader --within 2.5s --subject commit={build}")
    assert repo.decide(build)["open"] == (first == FAST)
    if first == SLOW:
        repo.merge_suggested_override(build)
    assert repo.decide(build)["open"]
