"""Tests that projects which share a history or a remote never see each other's results or messages."""

import json
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.history.projects.identity import MAIN_AREA, Project, area_of, normalise_repository_url
from tests.support.history.postgres_server import create_database
from tests.support.run.in_process_cli import command, write_scenario_files

ROUTES = """version: 1
project: %s
channels: [{id: chat, webhook: {url: {env: NO_HOOK}, secret: {env: NO_HOOK}}}]
routes: [{id: all, to: [chat]}]
"""


@pytest.fixture(params=["folder", "file", "postgresql"])
def shared(request, tmp_path, monkeypatch):
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("MESHKIT_CHAOS_ARTIFACTS", str(tmp_path / "artifacts"))
    if request.param == "postgresql":
        with create_database() as url:
            monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", url)
            yield
    else:
        monkeypatch.setenv(
            "MESHKIT_CHAOS_HISTORY", str(tmp_path / "h") if request.param == "folder" else f"sqlite:///{tmp_path}/h.db"
        )
        yield


@pytest.fixture
def enter(tmp_path, monkeypatch):
    """Return a function that changes to a project's checkout, with a name in its routes file, a git remote, or both."""

    def entered(folder, *, name="", origin=""):
        write_scenario_files(tmp_path / folder)
        monkeypatch.chdir(tmp_path / folder)
        if name:
            Path("chaos-notify.yaml").write_text(ROUTES % name)
        if origin:
            subprocess.run(["git", "init", "-q"], check=True)
            subprocess.run(["git", "config", "remote.origin.url", origin], check=True)

    return entered


def run_for_commit(commit):
    assert command("run", "--out", commit, "--subject", f"commit={commit}").code == 0
    return commit


def listed_commits(*more):
    return sorted(one["subject"]["commit"] for one in json.loads(command("history", "list", "--format", "json", *more).out))


@pytest.mark.sample(2)
@pytest.mark.usefixtures("shared")
@pytest.mark.parametrize("by", ["name", "origin"])
def test_each_project_has_its_own_results(enter, by):
    """Each project lists only its own results, and pruning one project leaves the others intact."""
    for project in ("alpha", "beta", "gamma"):
        enter(project, **{by: f"git@forge.invalid:team/{project}.git" if by == "origin" else project})
        assert command("history", "import", run_for_commit(project)).code == 0
    enter("alpha")
    assert command("history", "prune", "--keep", "0s", "--keep-last", "0", "--yes").code == 0
    for project in ("alpha", "beta", "gamma"):
        enter(project)
        assert (listed_commits(), command("history", "verify").code) == ([project], 0)


@pytest.mark.usefixtures("shared")
def test_each_project_has_its_own_outbox_and_dashboard(enter):
    """Two projects with a channel of the same id have separate messages. Outside a checkout, ``--project`` selects one."""
    for project in ("alpha", "beta"):
        enter(project, name=project)
        command("notify", "send", run_for_commit(f"{project}-commit"), "--wait", "0s")
    rows = command("notify", "status", "--all").out
    assert ("beta" in rows, "alpha" in rows) == (True, False)
    enter("operator")
    assert command("dashboard", "export", "site", "--project", "beta").code == 0
    pages = "".join(page.read_text() for page in Path("site").rglob("*.html"))
    assert ("beta-commit" in pages, "alpha-commit" in pages) == (True, False)


@pytest.mark.usefixtures("shared")
def test_a_project_that_never_wrote_reads_nothing_but_shares_leases(enter):
    """A project that never wrote cannot flush the outbox, because it would send the other project's messages to its own
    channels.
    """
    enter("alpha", name="alpha")
    command("notify", "send", run_for_commit("a"), "--wait", "0s")
    enter("beta", name="beta")
    flushed = command("notify", "flush", "--wait", "0s")
    assert (flushed.code, "has no project beta" in flushed.err) == (2, True)
    assert command("notify", "preview", run_for_commit("b")).code == 0
    assert command("history", "lease", "list").code == 0


@pytest.mark.usefixtures("shared")
def test_a_project_keeps_its_history_when_its_name_or_its_repository_changes(enter):
    """A project is still recognised if either its name or its repository stays the same."""
    for number, (name, repository) in enumerate([("alpha", "one"), ("Alpha 2", "one"), ("Alpha 2", "two"), ("", "two")]):
        enter(f"checkout-{number}", name=name, origin=f"https://forge.invalid/team/{repository}")
        command("history", "import", run_for_commit(f"c{number}"))
    assert listed_commits() == ["c0", "c1", "c2", "c3"]


@pytest.mark.sample(5)
@pytest.mark.usefixtures("shared")
@pytest.mark.parametrize("other_project_first", [False, True])
@pytest.mark.parametrize(("answer", "expected"), [("fork", ["f2"]), ("alpha", ["a", "f1", "f2"])])
def test_a_fork_that_joined_a_project_can_leave_it(enter, monkeypatch, other_project_first, answer, expected):
    """After a rename, the fork neither reads nor writes until it says which project it is."""
    for project in ["other", "alpha"] if other_project_first else ["alpha"]:
        enter(project, name=project, origin=f"https://forge.invalid/team/{project}")
        command("history", "import", run_for_commit("a"))
    enter("fork", name="Alpha", origin="https://forge.invalid/fork/alpha")
    assert "shares the results" in command("history", "list").err
    assert "shares the results" in command("history", "import", run_for_commit("f1")).err
    enter("fork", name="fork")
    assert (command("history", "import", run_for_commit("f2")).code, command("history", "list").code) == (2, 2)
    monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", answer)
    assert (command("history", "import", "f2").code, listed_commits()) == (0, expected)
    monkeypatch.delenv("MESHKIT_CHAOS_PROJECT")
    enter("alpha", name="renamed")
    assert ("f2" in listed_commits()) == (answer == "alpha")


@pytest.mark.sample(2)
@pytest.mark.parametrize("through_remote", [False, True])
@pytest.mark.parametrize("order", [("team", "fork"), ("fork", "team")])
def test_an_older_commit_of_a_fork_counts_for_the_fork(enter, tmp_path, monkeypatch, order, through_remote):
    """A checkout from before the fork's rename has the original's name, and must neither read nor write its results."""
    place = str(tmp_path / "far")
    if not through_remote:
        monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / "h"))

    def commits_after(job, name, owner, commit=""):
        enter(job, name=name, origin=owner and f"https://forge.invalid/{owner}/alpha")
        assert not through_remote or command("history", "pull", place).code == 0
        if commit:
            assert "shares the results" not in command("history", "import", run_for_commit(commit)).err
            assert not through_remote or command("history", "push", place).code == 0
        return listed_commits()

    for owner in order:
        commits_after(owner, owner, owner, owner)
    assert commits_after("old-checkout", "team", "fork", "old") == ["fork", "old"]
    assert commits_after("fork-again", "fork", "fork") == ["fork", "old"]
    assert commits_after("team-again", "team", "team") == commits_after("by-name", "team", "") == ["team"]


def test_a_fork_that_pushed_to_a_remote_can_leave_the_project(enter, tmp_path, monkeypatch):
    """A remote gives the same warning and asks the same question as a database."""
    place = str(tmp_path / "far")
    for folder in ("team", "fork"):
        enter(folder, name="alpha", origin=f"https://forge.invalid/{folder}/alpha")
        command("history", "import", run_for_commit(folder))
        assert ("shares the results" in command("history", "push", place).err) == (folder == "fork")
    enter("fork", name="fork")
    assert command("history", "pull", place, "--history", "fresh").code == 2
    monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", "fork")
    assert (command("history", "pull", place, "--history", "fresh").code, listed_commits("--history", "fresh")) == (0, [])


@pytest.mark.sample(2)
@pytest.mark.parametrize("remote", ["folder", "git"])
def test_projects_share_a_remote(enter, tmp_path, remote):
    """Projects that push to one remote pull only their own results into an empty history."""
    subprocess.run(["git", "init", "-q", "--bare", str(tmp_path / "far.git")], check=True)
    place = f"git:{tmp_path}/far.git" if remote == "git" else str(tmp_path / "far")
    for project in ("alpha", "beta"):
        enter(project, name=project)
        assert command("history", "pull", place).code == 0
        command("history", "import", run_for_commit(project))
        assert command("history", "push", place).code == 0
    for project in ("alpha", "beta"):
        enter(project)
        assert command("history", "pull", place, "--history", "fresh").code == 0
        assert listed_commits("--history", "fresh") == [project]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "url",
    [
        "https://Forge.invalid/team/a.git",
        "https://user:secret@forge.invalid/team/a/",
        "git@forge.invalid:team/a.git",
        "ssh://git@forge.invalid:22/team/a",
    ],
)
def test_all_urls_of_a_repository_normalise_to_one(url):
    """HTTPS and SSH URLs of a repository normalise to the same value, without credentials."""
    assert normalise_repository_url(url) == "forge.invalid/team/a"


def test_operator_can_reassign_the_main_area():
    """The project that the operator names gets the main area, and the first writer then needs an area of its own."""
    registered = [Project(name="beta", repository="b"), Project(name="alpha", by_operator=True)]
    assert (area_of(Project(name="alpha", repository="a"), registered), area_of(registered[0], registered)) == (MAIN_AREA, None)


@pytest.mark.usefixtures("shared")
def test_the_starter_routes_file_does_not_join_two_repositories(enter):
    """Neither the name that ``notify init`` writes nor the placeholder of earlier versions merges two repositories."""
    for project in ("alpha", "beta", "gamma", "delta"):
        enter(project, origin=f"https://forge.invalid/team/{project}", name="the mesh" * (project in {"alpha", "beta"}))
        command("notify", "init")
        command("history", "import", run_for_commit(project))
        assert listed_commits() == [project]
    assert 'project: "team/delta"' in Path("chaos-notify.yaml").read_text()


@pytest.mark.usefixtures("shared")
def test_a_directory_without_a_project_writes_nothing_to_a_history_of_several(enter, monkeypatch):
    """A directory without a project cannot import into a shared history, because its results would count for
    the first project.
    """
    for project in ("alpha", "beta"):
        enter(project, name=project)
        command("history", "import", run_for_commit(project))
    enter("elsewhere")
    assert command("history", "import", run_for_commit("stray")).code == 2
    monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", "beta")
    assert command("history", "import", "stray").code == 0
    assert listed_commits() == ["beta", "stray"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", ["alpha", ""])
def test_second_project_does_not_take_over_the_first_ones_branch(enter, tmp_path, name):
    """Two projects on one git branch stay separate, and the first keeps its results when its repository moves."""
    subprocess.run(["git", "init", "-q", "--bare", str(tmp_path / "alpha.git")], check=True)
    for project, named, place in (("alpha", name, "git:origin"), ("beta", "beta", f"git:{tmp_path}/alpha.git")):
        enter(project, name=named, origin=str(tmp_path / f"{project}.git"))
        assert command("history", "pull", place).code == 0
        command("history", "import", run_for_commit(project))
        assert (command("history", "push", place).code, listed_commits()) == (0, [project])
    enter("moved", name=name, origin=str((tmp_path / "alpha.git").rename(tmp_path / "moved.git")))
    assert (command("history", "pull", "git:origin").code, listed_commits()) == (0, ["alpha"])


@pytest.mark.sample(2)
@pytest.mark.usefixtures("shared")
@pytest.mark.parametrize(("first_is_called", "expected"), [("alpha", ["b"]), ("beta", ["a", "b"])])
def test_a_name_is_not_assumed_to_be_that_of_an_unnamed_project(enter, monkeypatch, first_is_called, expected):
    """A project name is not matched to an unnamed project until the operator names that first project."""
    enter("checkout", origin="https://forge.invalid/team/alpha")
    command("history", "import", run_for_commit("a"))
    monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", "beta")
    assert (command("history", "import", run_for_commit("b")).code, command("history", "list").code) == (2, 2)
    assert command("history", "project", first_is_called).code == 0
    assert (command("history", "import", "b").code, listed_commits()) == (0, expected)


@pytest.mark.sample(2)
@pytest.mark.usefixtures("shared")
@pytest.mark.parametrize("variable", ["", "beta"])
def test_the_gate_of_a_project_that_never_wrote_does_not_open_on_another_one(enter, monkeypatch, variable):
    """A fork with the same commit and no project name cannot open its gate with the original project's results."""
    for project in ("alpha", "beta"):
        enter(project, origin=f"https://forge.invalid/team/{project}")
        policy = 'version: 1\nmatch: commit\nsimulated: accepted\nrequirements: [{id: all, scenarios: ["*"]}]\n'
        Path("chaos-gate.yaml").write_text(policy)
        if project == "alpha":
            command("history", "import", run_for_commit("c1"))
            assert command("gate", "check", "--subject", "commit=c1").code == 0
    monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", variable)
    assert command("gate", "check", "--subject", "commit=c1").code == 2


@pytest.mark.sample(2)
@pytest.mark.parametrize("path", ["/ci/job/../origin.git", "/ci/./origin", "file:///ci//origin.git/"])
def test_all_paths_to_a_repository_are_one_project(path):
    """Unnormalised paths, as ``git clone ../origin.git`` records, are one project.

    One registered under such a path keeps its area.
    """
    first, clone = Project(repository="/ci/origin"), Project(repository=normalise_repository_url(path))
    assert area_of(clone, [first]) == MAIN_AREA
    assert area_of(clone, [first, Project(repository=clone.repository, area="own")]) == "own"


@pytest.mark.sample(2)
@pytest.mark.parametrize("projects", [("alpha",), ("alpha", "beta")])
def test_an_empty_index_does_not_take_over_existing_files(enter, tmp_path, monkeypatch, projects):
    """Pruning removes nothing. With several projects, pushing and checking the gate are rejected too."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("MESHKIT_CHAOS_ARTIFACTS", str(tmp_path / "artifacts"))
    for project in projects:
        enter(project, name=project)
        command("notify", "send", run_for_commit(project), "--history", str(tmp_path / "index"), "--wait", "0s")
    command("history", "import", "nothing")  # creates the empty index
    before = set((tmp_path / "artifacts").rglob("*"))
    assert command("history", "prune", "--yes").code == (2 if "beta" in projects else 0)
    if "beta" in projects:
        Path("chaos-gate.yaml").write_text('{version: 1, match: commit, requirements: [{id: all, scenarios: ["*"]}]}')
        assert command("history", "push", "remote").code == command("gate", "check", "--subject", "commit=beta").code == 2
    assert set((tmp_path / "artifacts").rglob("*")) == before != set()
