"""Tests which release `from: last-release` chooses in a git repository, and when it warns or refuses."""

import contextlib
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.run.builds.last_release import with_last_release
from meshkit_chaos.scenario.input_files import load_environment_if_valid
from meshkit_chaos.scenario.project.release_tags import describe_other_candidates, list_releases
from tests.support.lab.versioned_servers import (
    ONE,
    commit,
    git,
    write_project,
    write_server,
)


@pytest.mark.parametrize(
    ("tags", "head", "release", "doubtful"),
    [
        ("2026.01.15 v2.0 x y", "y", "v2.0", ""),
        ("v2.0 2026.01.15 x y", "y", "2026.01.15", "v2.0"),
        ("v1.0 v1.1 v1.1.1 y", "y", "v1.1", "v1.1.1"),
        ("v1.0 v1.1 v1.0.1 y", "y", "v1.1", ""),
        ("v1.0 x v1.1 v2.0", "x", "v1.0", ""),
    ],
)
def test_a_doubtful_choice_of_the_release_gets_a_warning(tmp_path, tags, head, release, doubtful):
    """The third and the fourth commit are on different branches."""
    for index, tag in enumerate(tags.split()):
        if index == 3:
            git(tmp_path, "checkout", "--quiet", "HEAD~")
        (tmp_path / "README.md").write_text(tag)
        commit(tmp_path, tag)
    releases = list_releases(tmp_path, "last", head=head)
    warnings = " ".join(describe_other_candidates(tmp_path, "last", releases, head=head))
    assert (releases[0], bool(warnings), doubtful in warnings) == (release, bool(doubtful), True)


@pytest.mark.sample(3)
@pytest.mark.parametrize(
    ("edit", "release", "named"),
    [
        ("true", "v1.0", ""),
        ("echo more >> README.md; chmod +x server.py", "v1.0", ""),
        ("echo more >> README.md; git -c user.name=t -c user.email=t@example.com commit -qm Document README.md", "v1.0", ""),
        ("echo 2.0.417 > version.py; git add version.py", "v1.0", ""),
        ("echo '__version__ = \"2.0\"' >> server.py", "v2.0", "server.py"),
        ("echo 1 > schema.json; git add schema.json", "v2.0", "schema.json"),
    ],
)
def test_a_stamped_checkout_of_a_release_does_not_upgrade_from_itself(tmp_path, monkeypatch, edit, release, named):
    """The build is not reproducible. An edit that `stamps` does not list makes a new version, and a warning names it."""
    (tmp_path / "chaos-project.yaml").write_text("{version: 1, stamps: [about.py, version.py]}")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    script = "sed -i 1s/0/$$/ about.py; cat about.py server.py > built"
    binaries = {"server": {"path": "built", "native": "any", "build": ["sh", "-c", script]}}
    (tmp_path / "about.py").write_text("JOB = 0\nNAME = 'web'\n")
    (tmp_path / "README.md").touch()
    for version in "12":
        write_project(tmp_path, {"from": "last-release"}, ONE, own=version, binaries=binaries)
        commit(tmp_path, f"v{version}.0")
    subprocess.run(["sh", "-c", f"{edit}; {script}"], cwd=tmp_path, check=True)
    old = with_last_release(load_environment_if_valid(tmp_path / "web.yaml")).upgrade.old
    assert old.release == release
    assert [named in warning for warning in old.warnings if "`stamps`" in warning] == [True] * bool(named)


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    "keys", [{"path": "app"}, {"path": "built", "build": ["cp", "-r", "app", "built"]}], ids=["source", "built"]
)
@pytest.mark.parametrize(
    ("edit", "release"),
    [
        ("touch app/migration.py", None),
        ("touch app/migration.py; echo more >> README.md", None),
        ("echo 1 > app/migration.py; git add app", "v2.0"),
        ("touch app/migration.py; echo migration.py > .gitignore", "v1.0"),
        ("touch app/_version.py debug.log", "v1.0"),
    ],
)
def test_untracked_source_does_not_make_the_run_skip_a_release(tmp_path, monkeypatch, keys, edit, release):
    """The checkout may be that release or its successor, so the user must decide."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (project := tmp_path / "project").joinpath("app").mkdir(parents=True)
    write_project(project, {"from": "last-release"}, ONE, binaries={"server": keys | {"native": "any"}})
    (project / "README.md").touch()
    (project / "chaos-project.yaml").write_text("{version: 1, stamps: [app/_version.py]}")
    commit(project)
    for version in "12":
        write_server(project / "app/__main__.py", version)
        git(project, "add", "app")
        commit(project, f"v{version}.0")
    subprocess.run(["sh", "-c", f"{edit}; cp -r app built"], cwd=project, check=True)
    with contextlib.nullcontext() if release else pytest.raises(CannotRun, match=r"app/migration\.py"):
        assert with_last_release(load_environment_if_valid(project / "web.yaml")).upgrade.old.release == release


def release_source(folder: Path, old: dict[str, str], new: dict[str, str], **keys) -> Path:
    """Tag a project without a build step, commit the ``new`` files, and return the environment file."""
    (chaos := folder / "chaos").mkdir(parents=True)
    write_project(chaos, {"from": "last-release"}, ONE, binaries={"server": {"path": "../app", "native": "any"}}, **keys)
    git(folder, "init", "--quiet")
    for version, files in enumerate((old, new)):
        for name, text in (files | {"app/main.py": str(version)}).items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).write_text(text)
        git(folder, "add", ".")
        commit(folder, f"v1.{version}")
    return chaos / "web.yaml"


@pytest.mark.parametrize(
    ("file", "project", "outcome"),
    [
        ("requirements.txt", "inputs: [../requirements.txt]", "rejected"),
        ("conf/a.ini", "", "rejected"),
        ("requirements.txt", "", "named"),
        ("tests/test_app.py", "test_inputs: [../tests]", "ignored"),
    ],
)
def test_a_release_must_not_silently_run_with_newer_files(tmp_path, monkeypatch, file, project, outcome):
    """Only a declared file prevents the run, and only if the release has its own version of that file."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    old = {file: "1", "chaos/chaos-project.yaml": f"version: 1\n{project}"}
    path = release_source(tmp_path / "own", old, {file: "2", "conf/new.ini": ""}, env={"A": "${environment.dir}/../conf"})
    with pytest.raises(CannotRun, match=file) if outcome == "rejected" else contextlib.nullcontext():
        chosen = with_last_release(load_environment_if_valid(path)).upgrade.old
        assert (chosen.release, "conf/new.ini" in chosen.warnings[0]) == ("v1.0", True)
        assert (file in str(chosen.warnings)) == (outcome == "named")
