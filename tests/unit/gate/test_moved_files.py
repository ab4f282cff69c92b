"""Tests of builds with two scenario files and two environments, which the default branch has since moved or renamed."""

from pathlib import Path

from tests.support.gate.sample_project import LAX, MESH, POLICY, SLOW, write_scenarios


def test_a_renamed_objective_keeps_its_baseline(repo):
    """Earlier releases have the objective under its old id, and the regression is still found."""
    repo.start()
    rules = "regression: {baseline: {subject: {branch: main}, lag: 0s}, until_baseline: absolute-only}\n"
    Path("chaos-gate.yaml").write_text(POLICY.replace('["*"]', '["*"], regression: on, runs: 5') + rules)
    write_scenarios("a", limit=LAX)
    repo.commit()
    repo.run("--repeat", "12")
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("{converge:", "{id: election, converge:"))
    Path("mesh.yaml").write_text(MESH % SLOW)
    repo.commit()
    repo.run("--repeat", "5")
    assert repo.blocking_codes() == {"a": "regression"}
