"""Tests that the repository in memory, which the unit tests use, leads to the same decisions as git and real runs."""

import re
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.gate.gate_commands import follow_advice, gate_decision, imported_run, merge_suggested_override
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.memory_repository import MemoryRepository
from tests.support.gate.sample_project import FAST, LAX, MESH, SLOW, edit_file, write_scenarios


def live(repo):
    """Yield the decisions in the life of a project with a release branch, a harder test, a failure and an override."""
    repo.run()
    repo.branch_off("release/1")
    write_scenarios("a", "own", limit=LAX)
    hotfix = repo.commit()
    repo.run("a", branch="release/1")
    yield repo.decide(hotfix)
    repo.check_out("main")
    build = repo.commit()
    Path("mesh.yaml").write_text((MESH % FAST).replace("count: 3", "count: 5"))
    edit_file("chaos-scenarios.yaml", "hold: 5s", "hold: 6s")
    repo.commit()
    yield repo.decide(build)
    repo.follow_advice(build)
    yield repo.decide(build)
    edit_file("mesh.yaml", "election: 1s", f"election: {SLOW}s")
    repo.run()
    yield repo.decide()
    repo.commit()
    repo.run()
    Path("README.md").write_text("More")
    yield repo.decide(build := repo.commit())
    repo.follow_advice(build)
    repo.merge_suggested_override(build)
    yield repo.decide(build)


def summarise(decisions):
    items = (item for decision in decisions for item in decision["items"])
    return [
        re.sub(r"[0-9a-f]{40}", "HASH", str([item[key] for key in ("scenario", "code", "rule", "commands")])) for item in items
    ]


def test_both_repositories_lead_to_the_same_decisions(tmp_path_factory, monkeypatch):
    """The codes, the rules and the suggested commands are equal."""
    start_repository(tmp_path_factory.mktemp("git"), monkeypatch)
    on_disk = SimpleNamespace(
        commit=commit_and_push,
        branch_off=lambda name: git("checkout", "-qb", name),
        check_out=lambda name: git("checkout", "-q", name),
        run=imported_run,
        decide=gate_decision,
        follow_advice=follow_advice,
        merge_suggested_override=merge_suggested_override,
    )
    expected = summarise(live(on_disk))
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("memory"))
        (in_memory := MemoryRepository(patch)).start()
        assert summarise(live(in_memory)) == expected
