"""Tests for ``bisect`` and ``compare`` on a project of several Python files, in different layouts."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from meshkit_chaos.bisect.commit_runner import CommitOptions, open_commit_runner
from meshkit_chaos.cli.app import run
from tests.support.bisect.interpreted_project import BROKEN, FILE, PROJECT, RULES, project
from tests.support.bisect.made_up_repository import MadeUpRepository

__all__ = ["project"]  # fixtures


MESH = (PROJECT / "chaos/mesh.yaml").read_text()


def mesh(*, app: str = "path: ../app", more: str = "") -> dict[str, str]:
    return {"chaos/mesh.yaml": MESH.replace("path: ../app", app) + more}


def reading(path: str) -> dict[str, str]:
    return mesh(more=f'env: {{SETTINGS: "${{environment.dir}}{path}"}}')


def declaring(keys: str) -> dict[str, str]:
    return {"chaos/chaos-project.yaml": f"version: 1\n{keys}"}


def compare_last_commit(*, code: int) -> Any:
    assert run(["compare", "HEAD~1", "HEAD", *FILE, "--for", "0s", "--allow-commands"]) == code
    return json.loads(Path("chaos-compare/compare.json").read_text())


def untrack_chaos_directory(project: MadeUpRepository) -> None:
    project.git("rm", "-r", "--cached", "chaos")
    project.git("commit", "--amend", "--no-edit")
    project.git("tag", "--force", "good")


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("before", "change", "named"),
    [
        (declaring("inputs: [../conf]"), {"conf/a": "1"}, "conf/a"),
        (declaring("inputs: [../conf]"), {"conf/a": "1", RULES: BROKEN}, "conf/a are"),
        (reading("/../app"), {RULES: BROKEN}, RULES),
        (reading("/${member.name}.ini"), {"chaos/node-1.ini": "1"}, "node-1.ini"),
        (reading("/../conf"), {"conf/a": "1", RULES: BROKEN}, "conf/a are"),
        (
            mesh(app="path: ../out, build: [cp, -r, ../app, ../out]", more='env: {LIB: "${environment.dir}/../out"}')
            | {".gitignore": "out/"},
            {RULES: BROKEN},
            RULES,
        ),
        (
            mesh(
                app="path: ../../out, build: [cp, -r, ../app, ../../out]",
                more='  conf: {path: a, native: any}\nenv: {C: "${binary.conf}"}',
            )
            | {"chaos/a": "1"},
            {RULES: BROKEN},
            RULES,
        ),
        ({"a": ""}, mesh(more="env: {FAST: '1'}"), "starts the members"),
        (mesh(more="  tool: {path: ../version.h, native: any}"), {"version.h": "1"}, "the binary tool"),
    ],
)
def test_change_outside_the_build_gets_no_all_clear(
    project: MadeUpRepository, before: dict[str, str], change: dict[str, str], named: str
) -> None:
    """The result names the change that the runs would not test."""
    project.commit("Set up", before)
    project.commit("Change", change)
    assert any(named in note and "not compared" in note for note in compare_last_commit(code=2)["notes"])


@pytest.mark.sample(2)
@pytest.mark.parametrize("command", [("compare", "HEAD~1", "HEAD"), ("bisect", "--good=HEAD~1")])
def test_all_clear_names_the_files_that_were_not_varied(project: MadeUpRepository, command: tuple[str, ...]) -> None:
    """Nothing declares that the members read them. Documentation and the test's own files are not named."""
    project.commit("Set up", declaring("test_inputs: [../tests]"))
    project.commit("Change", {"requirements.txt": "raft==2", "README.md": "1", "tests/test_server.py": "1"})
    (note,) = project.result(*command, *FILE)["notes"]
    assert ("to requirements.txt were not varied" in note, "`inputs`" in note) == (True, True)


def test_inputs_may_go_into_a_build(project: MadeUpRepository) -> None:
    """If the output of a build command differs, a declared input does not rule out a result."""
    project.commit("Set up", mesh(app="path: out, build: [cp, -r, ../app, out]") | declaring("inputs: [../app]"))
    project.commit("Change", {RULES: BROKEN})
    notes = str(compare_last_commit(code=2)["notes"])
    assert (f"{RULES} were varied only as far as" in notes, "not compared" in notes) == (True, False)


def test_bisect_does_not_clear_commits_that_it_cannot_test(project: MadeUpRepository) -> None:
    """Equal builds are no answer if a configuration file changed."""
    project.commit("Set up", reading("/a.conf"))
    project.commit("Change", {"chaos/a.conf": "1"})
    assert project.result("bisect", *FILE, "--good", "HEAD~1", code=2)["outcome"] == "not-compared"


def test_change_that_members_cannot_read_needs_no_run(project: MadeUpRepository) -> None:
    """Tests, documentation and comments in the environment file do not affect the members."""
    project.commit("Set up", reading("/a.conf"))
    comment = {name: f"{text}\n# a comment" for name, text in reading("/a.conf").items()}
    project.commit("Change", {"README.md": "1", "tests/test_server.py": "1", **comment})
    assert compare_last_commit(code=0)["differences"] == []


def test_environment_that_uses_no_build_is_rejected(project: MadeUpRepository) -> None:
    """Both commits would run the same file."""
    project.edit("Use the path", "chaos/mesh.yaml", "${binary.app}", "${environment.dir}/../app")
    assert "uses the binary app" in compare_last_commit(code=4)["notes"][0]


@pytest.mark.sample(2)
@pytest.mark.parametrize("place", ["committed", "untracked", "beside"])
def test_commit_older_than_its_build_script_is_built(project: MadeUpRepository, place: str) -> None:
    """The old commit gets the newer scripts, but none of the newer source files."""
    untrack_chaos_directory(project)
    project.commit("Add a module", {"app/new.py": "", "tools/copy.sh": 'cp -r "$@"'})
    files = mesh(app="path: out, build: [sh, ../tools/copy.sh, ../app, out]")
    if place == "beside":
        files = mesh(app="path: ../a project/out, folder: ../a project, build: [sh, ../chaos/pack.sh]")
        files["chaos/pack.sh"] = "cp -r app out"
    for name, text in files.items():
        Path(name).write_text(text)
    if place == "committed":
        project.git("add", "chaos")
        project.git("commit", "--message", "Add chaos tests")
    file = Path(shutil.move("chaos", "..") if place == "beside" else "chaos", "chaos-scenarios.yaml")
    options = CommitOptions(file=file, environment=None, source=Path(), variables={}, out=Path("o"), allow_commands=True)
    source = options.repository()
    with open_commit_runner(options, source, documents_of=source.commit("HEAD")) as runner:
        built = Path("o/builds/sha256", runner.builds.require_build(source.commit("good")).digests["app"])
    assert {path.name for path in built.iterdir()} == {"server.py", "restart_rules.py"}


def test_optional_script_and_passed_variable_change_the_build(
    project: MadeUpRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The old commit does not get the script, and the cache does not hide the variable."""
    command = "cp -r ../app out; if [ -f post.sh ]; then sh post.sh; fi"
    project.commit("Set up", mesh(app=f"path: out, pass_on: [FULL], build: [sh, -c, '{command}']"))
    project.commit("Add a step", {"chaos/post.sh": 'test -z "$FULL" || touch out/full'})
    compare_last_commit(code=0)
    monkeypatch.setenv("FULL", "1")
    compare_last_commit(code=2)


def test_script_that_was_edited_and_then_moved_is_named(project: MadeUpRepository) -> None:
    """The old commit can only be built with the edited script."""
    untrack_chaos_directory(project)
    old = project.commit("Add a script", {"pack.sh": "cp -r app out\n"})
    project.commit("Edit it", {"pack.sh": "cp -r app out\ntouch out/slow\n"})
    project.git("mv", "pack.sh", "build.sh")
    project.git("add", "chaos")
    project.commit("Move it", mesh(app="path: ../out, folder: .., build: [sh, build.sh]"))
    assert run(["compare", old, "HEAD", *FILE, "--allow-commands"]) == 0
    notes = Path("chaos-compare/compare.json").read_text()
    assert ("lacks build.sh" in notes, "pack.sh were not varied" in notes) == (True, True)


def test_file_that_was_added_before_the_environment_file_is_a_change(project: MadeUpRepository) -> None:
    """Only the files of the same commit belong to the test."""
    untrack_chaos_directory(project)
    project.commit("Override a setting", {"conf/override.ini": "1"})
    project.git("add", "chaos")
    project.commit("Add chaos tests", reading("/../conf"))
    assert run(["compare", "good", "HEAD", *FILE]) == 2
    assert "override.ini are not compared" in Path("chaos-compare/compare.json").read_text()


def test_switch_to_another_environment_file_gets_no_all_clear(project: MadeUpRepository) -> None:
    """Neither environment file changes, but the members start differently."""
    project.commit("Add an environment", {"chaos/fast.yaml": MESH + "env: {FAST: '1'}"})
    project.edit("Use it", "chaos/chaos-scenarios.yaml", "mesh.yaml", "fast.yaml")
    assert "starts the members" in str(compare_last_commit(code=2)["notes"])


def test_virtual_environment_with_an_editable_install_is_no_build(project: MadeUpRepository) -> None:
    """Its digest would stay the same when the code changes."""
    project.commit("Install", {"app/lib/site-packages/app.pth": f"{project.folder}/src\n"})
    assert "editable install" in str(compare_last_commit(code=2)["notes"])


def test_invalid_scenario_file_of_an_older_commit_is_ignored(project: MadeUpRepository) -> None:
    """Only the newest version of that file is used."""
    project.edit("Mistype", "chaos/chaos-scenarios.yaml", "settle", "setle")
    project.edit("Correct it", "chaos/chaos-scenarios.yaml", "setle", "settle")
    assert compare_last_commit(code=0)["differences"] == []


@pytest.mark.sample(2)
@pytest.mark.parametrize("directory", ["src", "services/mesh"])
def test_moved_source_directory_is_found_in_an_older_commit(project: MadeUpRepository, directory: str) -> None:
    """That commit has no environment file to name its directory."""
    untrack_chaos_directory(project)
    Path("services").mkdir()
    project.git("mv", "app", directory)
    project.git("add", "chaos")
    project.commit("Move", mesh(app=f"path: ../{directory}"))
    assert "identical" in compare_last_commit(code=0)["sentence"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(("twin", "is_deleted"), [("aaa", True), ("app_v2", False), ("variants/dev", True)])
def test_the_origin_of_a_move_is_not_guessed_among_similar_directories(project, twin, is_deleted):
    """The older commit may have run either of them."""
    untrack_chaos_directory(project)
    old = project.commit("Copy", {f"{twin}/{file.name}": file.read_text() for file in Path("app").glob("*.py")})
    project.git("mv", twin, "src")
    if is_deleted:
        project.git("rm", "-r", "app")
    project.git("add", "chaos")
    project.commit("Move", mesh(app="path: ../src"))
    assert "unknown or ambiguous" in "".join(project.tool("compare", old, "HEAD", *FILE, code=2))


@pytest.mark.sample(2)
@pytest.mark.parametrize(("moved_to", "path"), [("src/app", "src"), ("src/app", "src/app"), ("lib", "lib")])
@pytest.mark.parametrize("new", ["HEAD", "HEAD~1"])
def test_change_before_a_move_is_compared(project: MadeUpRepository, moved_to: str, path: str, new: str) -> None:
    """The range may end before the move, or include it."""
    untrack_chaos_directory(project)
    project.commit("Break it", {RULES: BROKEN})
    Path("src").mkdir()
    project.git("mv", "app", moved_to)
    project.git("add", "chaos")
    text = MESH.replace("path: ../app", f"path: ../{path}").replace("}/server.py", f"}}{moved_to.removeprefix(path)}/server.py")
    project.commit("Move", {"chaos/mesh.yaml": text})
    result = project.result("compare", "good", new, *FILE, "--for=0s", code=2)
    assert ("identical" in str(result), "Changes to" in str(result["notes"])) == (False, False), result


@pytest.mark.sample(2)
@pytest.mark.parametrize("other", ["next", "app/v2", "."])
@pytest.mark.parametrize("has_chaos", [True, False])
def test_switch_to_another_existing_directory_gets_no_all_clear(project: MadeUpRepository, other: str, has_chaos: bool) -> None:
    """Each commit is built from its own path. A commit without an environment file has none, which is reported."""
    if not has_chaos:
        untrack_chaos_directory(project)
    files = {f"{other}/server.py": Path("app/server.py").read_text(), f"{other}/restart_rules.py": BROKEN}
    old = project.commit("Add a rewrite", files)
    project.git("add", "chaos")
    project.commit("Prepare", {"README.md": "Soon"})
    project.commit("Switch", mesh(app=f"path: ../{other}"))
    result = project.result("compare", old, "HEAD", *FILE, "--for=0s", code=2)
    assert ("starts the members" in str(result["notes"])) is not has_chaos
    assert "identical" not in str(result) or not has_chaos


@pytest.mark.sample(2)
@pytest.mark.parametrize("how", ["moved", "moved twice", "rewritten", "copied"])
def test_settings_that_have_a_new_place_are_followed_or_named(project: MadeUpRepository, how: str) -> None:
    """Both commits are older than that place. A move is followed despite later edits, and anything else is reported."""
    untrack_chaos_directory(project)
    old = project.commit("Configure", {"conf/a.ini": "lease = 1"})
    new = project.commit("Slow down", {"conf/a.ini": "lease = 9"} | ({} if "moved" in how else {"app/more.py": ""}))
    for move in {"moved": [("conf", "config")], "moved twice": [("conf", "etc"), ("etc", "config")]}.get(how, []):
        project.git("mv", *move)
        project.git("commit", "--message=Move")
    if how == "rewritten":
        project.git("rm", "conf/a.ini")
    project.git("add", "chaos")
    environment = yaml.safe_load(MESH) | {"env": {"CONF": "${binary.conf}"}}
    environment["binaries"]["conf"] = {"path": "../config", "native": "any"}
    name = "b.toml" if how == "rewritten" else "a.ini"
    project.commit("Extend", {f"config/{name}": "other = 1\n" * 30, "chaos/mesh.yaml": json.dumps(environment)})
    result = project.result("compare", old, new, *FILE, "--for=0s", code=2)
    assert "identical" not in str(result)
    assert ("conf/a.ini were not varied" in str(result["notes"])) is ("moved" not in how)


@pytest.mark.sample(2)
@pytest.mark.parametrize("directory", ["chaos/app", "chaos/system/code"])
def test_source_that_moved_into_the_chaos_directory_is_not_borrowed(project: MadeUpRepository, directory: str) -> None:
    """An older commit gets the newest chaos/ directory, but must run its own code."""
    untrack_chaos_directory(project)
    Path(directory).parent.mkdir(exist_ok=True)
    project.git("mv", "app", directory)
    project.git("add", "chaos")
    project.commit("Move", mesh(app=f"path: ../{directory}") | {f"{directory}/restart_rules.py": BROKEN})
    assert "identical" not in str(compare_last_commit(code=2))


@pytest.mark.sample(2)
@pytest.mark.parametrize("directory", ["chaos/conf", pytest.param("chaos/system/etc", marks=pytest.mark.nightly)])
def test_settings_that_moved_into_the_chaos_directory_are_reported_as_compared(project, directory):
    """The older commit runs with its own settings, so no note may claim that it got the newest."""
    untrack_chaos_directory(project)
    old = project.commit("Configure", {"conf/a.ini": "lease = 1"})
    project.commit("Slow down", {"conf/a.ini": "lease = 9"})
    Path(directory).parent.mkdir(exist_ok=True)
    project.git("mv", "conf", directory)
    project.git("add", "chaos")
    environment = yaml.safe_load(MESH) | {"env": {"CONF": "${binary.conf}"}}
    environment["binaries"]["conf"] = {"path": f"../{directory}", "native": "any"}
    project.commit("Add tests", {"chaos/mesh.yaml": json.dumps(environment)})
    result = project.result("compare", old, "HEAD", *FILE, "--for=0s", code=2)
    assert ("identical" in str(result), "a.ini" in str(result["notes"])) == (False, False), result["notes"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("command", "note"),
    [
        (["compare", "v1.1", "HEAD"], "from v1.1, which may itself cause a difference"),
        (["compare", "HEAD~1", "HEAD"], "All builds upgrade from the release v1.1."),
        (["bisect", "--good=v1.1", "--bad=HEAD"], "Builds after the release v1.1 upgrade from it"),
        (["bisect", "--bad=v1.1", "--good=HEAD"], "Builds after the release v1.0 upgrade from it"),
    ],
)
def test_result_names_the_releases_that_upgrades_start_from(project: MadeUpRepository, command: list[str], note: str) -> None:
    """A search for a fix keeps one release, or the first commit after the faulty release would seem to be the fix."""
    scenarios = yaml.safe_load(Path(FILE[1]).read_text())
    scenarios["scenarios"][0]["steps"].insert(0, {"fault": "upgrade", "target": {"count": 1}})
    project.commit("Test upgrades", mesh(more="upgrade: {from: last-release}") | {FILE[1]: json.dumps(scenarios)})
    for tag in ("v1.0", "v1.1", "other"):
        project.git("tag", tag)
        project.commit("Change", {"app/after.py": f"# {tag}"})
    assert note in str(project.result(*command, *FILE, "--for=0s", code=2)["notes"])
