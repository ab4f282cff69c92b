"""Tests that one suggested command makes all the runs that a requirement's ``runs`` needs."""

from pathlib import Path

import pytest

from tests.support.gate.sample_project import FAST, MESH, POLICY, SLOW, write_scenarios


@pytest.mark.parametrize("repeats", ["", "    repeats: {up_to: 3, fail_at: 2}\n"])
@pytest.mark.parametrize("earlier", ["none", "pass", "weaker", "fail"])
def test_one_suggested_run_is_enough(repo, repeats, earlier):
    """Afterwards the gate is open, or a failure needs only its override."""
    repo.start()
    repo.run()
    Path("chaos-gate.yaml").write_text(POLICY.replace("id: all", "id: all, runs: 3"))
    Path("mesh.yaml").write_text(MESH % (SLOW if earlier == "fail" else FAST))
    write_scenarios("a", more=repeats)
    build, file = repo.commit(), Path("chaos-scenarios.yaml")
    if earlier != "none":
        repo.run()
    if earlier == "weaker":
        file.write_text(file.read_text().replace("hold: 5s", "hold: 6s"))
        repo.commit()
    for _ in range(2 if earlier == "fail" else 1):  # a failure ends the repeats
        repo.follow_advice(build)
    decision = repo.decide(build)
    assert "gate override" in decision["items"][0]["commands"][0] if earlier == "fail" else decision["open"]
