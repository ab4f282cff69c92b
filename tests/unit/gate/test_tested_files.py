"""Tests of which files make a pass count for a commit, and which commits share a failure (rules 3 and 5)."""

from pathlib import Path

import pytest

from meshkit_chaos.verdict.tested_files import compare_lists
from tests.support.gate.sample_project import FAST, MESH, SLOW


def write(name, text="new"):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


@pytest.fixture(autouse=True)
def build(repo):
    """The commit of a project with source, settings, a version stamp, documentation and a second project."""
    repo.start()
    for name in ("src/node.py", "src/version.py", "src/LICENSE", "README.md", "help/used.md", "probes/lib.sh", "other/main.py"):
        write(name, "old")
    write("chaos-project.yaml", "version: 1\nstamps: [src/version.py]\ninputs: [help]\ntest_inputs: [probes]\n")
    write("other/chaos-project.yaml", "version: 1\n")
    return repo.commit()


def test_other_edits_do_not_matter(repo):
    """They are a declared stamp, documentation, another project, and what jobs leave behind."""
    for file in (
        "src/version.py",
        "README.md",
        "other/main.py",
        "junit.xml",
        "src/node.log",
        "src/__pycache__/x.py",
        "out/a.py",
    ):
        write(file)
    repo.run()
    assert repo.decide()["open"]


def test_projects_neither_require_nor_credit_each_other(repo):
    """The other project has a scenario with the same id, and one of its own."""
    text = Path("chaos-scenarios.yaml").read_text()
    write("other/chaos-scenarios.yaml", text + text.partition("scenarios:\n")[2].replace("id: a", "id: b"))
    write("other/mesh.yaml", MESH % FAST)
    repo.commit()
    repo.run("a", "--file", "other/chaos-scenarios.yaml")
    assert repo.blocking_codes() == {"a": "missing"}
    repo.run()
    assert repo.decide()["open"]


@pytest.mark.parametrize("is_tested", [False, True])
@pytest.mark.parametrize(
    ("edits", "blocked"),
    [
        ({}, "a"),
        ({"id: a": "id: b"}, "b"),
        ({"id: a": "id: b", "within: 2s": "within: 2500ms"}, "b"),
        ({"id: a": "id: b", "role: leader": "count: 1"}, ""),
    ],
)
def test_a_new_version_or_id_does_not_clear_a_failure(repo, edits, blocked, is_tested):
    """The rename has no `was`. Only other steps make another scenario."""
    write("mesh.yaml", MESH % SLOW)
    repo.run_in_ci()
    write("mesh.yaml", MESH % FAST)
    write("src/version.py")
    for old, new in edits.items():
        write("chaos-scenarios.yaml", Path("chaos-scenarios.yaml").read_text().replace(old, new))
    repo.commit()
    if is_tested:
        repo.run()
    assert [name for name, code in repo.blocking_codes().items() if code == "failed"] == list(blocked)


@pytest.mark.parametrize(
    ("other", "answer"),
    [
        ({"a": "1", "b": "2"}, "same"),
        ({"a": "1"}, "different"),
        ({"a": "3", "b": ""}, "different"),
        ({"a": "1", "b": ""}, "unknown"),
        ({}, "unknown"),
    ],
)
def test_lists_are_the_same_only_if_every_hash_is_known(other, answer):
    """One known difference is enough to tell them apart."""
    assert compare_lists({"a": "1", "b": "2"}, other) == compare_lists(other, {"a": "1", "b": "2"}) == answer
