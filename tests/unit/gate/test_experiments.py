"""Tests that a developer's experiments with a scenario or with options are not held against a commit."""

from pathlib import Path

import pytest

from tests.support.gate.sample_project import LAX, MESH, SLOW, STRICT, write_scenarios


def start_slow_project(repo, limit=LAX):
    """Return a commit whose system meets ``LAX``, but not ``STRICT``."""
    repo.start()
    Path("mesh.yaml").write_text(MESH % SLOW)
    write_scenarios("a", limit=limit)
    return repo.commit()


def test_a_failure_over_the_required_limit_blocks_despite_an_edited_scenario(repo):
    """The time is over the committed limit too."""
    start_slow_project(repo, STRICT)
    write_scenarios("a", limit=1.5)
    repo.run()
    assert repo.blocking_codes() == {"a": "failed"}


@pytest.mark.parametrize("how", ["--repeat=2", "--spread=3s", "an uncommitted limit"])
def test_an_experiment_is_no_requirement_for_later_commits(repo, how):
    """Without ``--policy-ref``, the gate compares a run with earlier runs."""
    start_slow_project(repo)
    build = repo.commit()
    repo.run()
    if not (is_option := how.startswith("--")):
        write_scenarios("a", limit=4.5)
    repo.run(*[how] * is_option, commit="HEAD~")
    repo.check_out(repo.branch)
    assert repo.decide(build, trusted=False)["open"]
