"""Tests that a build is the content of its system files, and that passes and failures both follow it (rules 1 and 5)."""

from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.base.ci_run_url import ci_attempt
from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from meshkit_chaos.history.model import RunContext
from meshkit_chaos.history.timeline import compare_builds
from tests.support.gate.gate_builders import make_result
from tests.support.gate.sample_project import FAST, MESH, SLOW, edit_file


@pytest.fixture
def first(repo):
    """The first commit of a project with source code, a version stamp and a Markdown file that the system serves."""
    Path("chaos-project.yaml").write_text("version: 1\nstamps: [VERSION]\ninputs: [page.md]\ntest_inputs: [lib.sh]\n")
    for name in ("server.py", "requirements.txt", "VERSION", "README.md", "page.md", "lib.sh"):
        Path(name).write_text("1")
    Path("other").mkdir()
    Path("other/chaos-project.yaml").write_text("version: 1\n")
    return repo.start()


def append_comment(name):
    with Path(name).open("a") as file:
        file.write("# more\n")


def run_slowly(run, *words):
    """Run with a slow election, and restore the environment file."""
    Path("mesh.yaml").write_text(MESH % SLOW)
    assert run(*words) == 1
    Path("mesh.yaml").write_text(MESH % FAST)


CHANGES = [
    # The file, whether a pass follows, and whether a failure does.
    ("README.md", True, True),
    ("chaos-gate.yaml", True, True),
    ("other/main.py", True, True),
    ("VERSION", False, True),
    ("chaos-project.yaml", False, True),
    ("chaos-scenarios.yaml", False, True),
    ("mesh.yaml", False, True),
    ("server.py", False, False),
    ("requirements.txt", False, False),
    ("page.md", False, False),
    ("new.c", False, False),
]


@pytest.mark.parametrize(("name", "pass_follows", "failure_follows"), CHANGES)
@pytest.mark.usefixtures("first")
def test_results_follow_the_content(repo, name, pass_follows, failure_follows):
    """A pass needs the same system, test, project file and stamps. A failure needs only the same system."""
    repo.run()
    append_comment(name)
    later = repo.commit()
    assert repo.blocking_codes(later) == ({} if pass_follows else {"a": "other-subject"})
    repo.run()
    repo.check_out("HEAD~1")
    run_slowly(repo.run_in_ci)
    assert repo.blocking_codes(later) == ({"a": "failed"} if failure_follows else {})


@pytest.mark.usefixtures("first")
def test_a_changed_script_of_the_test_takes_no_pass_along_and_clears_no_failure(repo):
    """The script is no part of the system."""
    repo.run()
    append_comment("lib.sh")
    assert list(repo.blocking_codes(later := repo.commit())) == ["a"]
    repo.check_out("HEAD~1")
    run_slowly(repo.run_in_ci)
    assert repo.blocking_codes(later) == {"a": "failed"}


def test_results_follow_a_squash_whose_branch_is_gone(repo, first):
    """The clone needs neither the tested commit nor its tree."""
    Path("server.py").write_text("2")
    tested = repo.commit("feature")
    repo.run(branch="feature")
    repo.check_out("main")
    Path("server.py").write_text("2")
    append_comment("README.md")
    squash = repo.commit()
    del repo.graph.commits[tested], repo.graph.branches["feature"]
    assert (repo.blocking_codes(squash), repo.blocking_codes(first)) == ({}, {"a": "other-subject"})


@pytest.mark.usefixtures("first")
def test_a_failure_survives_a_new_stamp_declaration(repo):
    """The later commit is compared by the files that the failed run counted."""
    run_slowly(repo.run_in_ci)
    edit_file("chaos-project.yaml", "[VERSION]", "[VERSION, server.py]")
    repo.commit()
    repo.run()
    assert repo.blocking_codes() == {"a": "failed"}


@pytest.mark.usefixtures("first")
def test_a_commit_cannot_inherit_a_pass_by_exempting_its_change(repo):
    """The changed file still counts, although the new project file calls it a part of the test."""
    repo.run()
    edit_file("chaos-project.yaml", "[lib.sh]", "[lib.sh, server.py]")
    Path("server.py").write_text("2")
    assert repo.blocking_codes(repo.commit()) == {"a": "other-subject"}


def test_a_pass_with_variables_counts_only_for_its_commit(repo, first):
    """The other commit would not have run with that value."""
    repo.run("--var", "size=1")
    assert (repo.blocking_codes(repo.commit()), repo.blocking_codes(first)) == ({"a": "other-subject"}, {})


def test_a_local_failure_with_uncommitted_edits_blames_only_those_files(repo, first, monkeypatch):
    """The labelled commit stays open and owes no series, but a commit of exactly the edited files is blocked."""
    repo.run()
    run_slowly(repo.run, "--spread", "2s")
    Path("server.py").write_text("2")
    unrelated = repo.commit()
    repo.run()
    assert repo.blocking_codes(first) == repo.blocking_codes(unrelated) == {}
    Path("server.py").write_text("3")
    with monkeypatch.context() as patch:  # the slow election stands for bad luck
        patch.setattr(FilesOfCommit, "read_settings", lambda files: files.committed_settings)
        run_slowly(repo.run)
    repo.commit()
    repo.run()
    assert (repo.blocking_codes(), repo.blocking_codes(unrelated)) == ({"a": "failed"}, {})


@pytest.mark.parametrize(
    ("old", "new", "election", "codes"),
    [
        ("within: 2s", "within: 500ms", FAST, {}),
        ("hold: 5s", "hold: 6s", SLOW, {}),
        ("A killed leader", "The leader", SLOW, {"a": "failed"}),
    ],
)
@pytest.mark.usefixtures("first")
def test_a_local_failure_of_an_edited_test_counts_only_if_the_test_is_the_same(repo, old, new, election, codes):
    """An edit that changes nothing must not allow retries until a pass."""
    edit_file("chaos-project.yaml", "[VERSION]", "[mesh.yaml]")  # its edits stand for luck
    repo.commit()
    repo.run()
    edit_file("chaos-scenarios.yaml", old, new)
    Path("mesh.yaml").write_text(MESH % election)
    assert repo.run() == 1
    assert repo.blocking_codes() == codes


def test_a_failure_in_ci_stays_with_its_label_whatever_the_job_edited(repo, first, monkeypatch):
    """An empty commit does not clear it either."""
    repo.run()
    monkeypatch.setenv("BUILD_URL", "https://ci.example/1")
    run_slowly(repo.run)
    assert repo.blocking_codes(repo.commit()) == repo.blocking_codes(first) == {"a": "failed"}


@pytest.mark.parametrize(("by_digest", "sameness"), [(False, "different"), (True, "same")])
def test_equal_binaries_are_the_same_system_only_by_digest(by_digest, sameness):
    """A fix in a file beside the declared binaries makes a new build under ``match: commit``."""
    system = {"settings": "s", "inputs": "i", "programs": "p"}
    old, new = (structs.replace(make_result("fail"), context=RunContext(system=system | {"files": name})) for name in "ab")
    assert compare_builds(old, new, by_digest=by_digest) == sameness


@pytest.mark.parametrize(
    ("variables", "attempt"),
    [
        ({}, 0),
        ({"CI": "false", "GITHUB_RUN_ATTEMPT": "2"}, 0),
        ({"CI": "true"}, 1),
        ({"BUILD_URL": "https://ci.example/1"}, 1),
        ({"CI": "true", "GITHUB_RUN_ATTEMPT": "2"}, 2),
        ({"SYSTEM_COLLECTIONURI": "u", "SYSTEM_TEAMPROJECTID": "p", "BUILD_BUILDID": "1", "SYSTEM_STAGEATTEMPT": "3"}, 3),
    ],
)
def test_a_ci_job_is_recognised_by_its_variables(variables, attempt):
    """A run outside CI has the attempt 0."""
    assert ci_attempt(variables) == attempt
