"""Tests that a developer's pass with uncommitted settings does not count, although that of a CI job does."""

from __future__ import annotations

from pathlib import Path

import pytest
from gate_repository import git, init_repository
from in_process_cli import command
from life_model import FAST, MESH, SLOW
from real_repository import blocking_codes, commit_and_push, gate_decision, imported_run, start_repository

from meshkit_chaos.campaign.ci_run_url import is_ci_job
from meshkit_chaos.execution.checkout_mismatch import find_edited_sources
from meshkit_chaos.execution.edited_settings import find_edited_environment_files
from meshkit_chaos.input_files import load_environment_file

EASIER = (MESH % FAST).replace("200ms", "100ms")
ENVIRONMENT = """\
version: 1
name: lab
kind: process
members: [a]
binaries: {app: {path: %s, native: any}}
vars: {sync: always}
env: {APP_VERSION: "0.0", LOG: "${environment.dir}/log.yml"}
command: [sh, "${binary.app}/main.sh", "--config=${binary.app}/%s", "${var.sync}"]
ready: {command: ["true"]}
"""


def write_files(files):
    for name, text in files.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)


@pytest.mark.parametrize("edit", ["in place", "hidden from git", "in a base file"])
def test_a_pass_with_an_edited_environment_file_does_not_count(tmp_path, monkeypatch, edit):
    """The run warns, the decision names the file, and the suggested clean run shows the build's failure."""
    start_repository(tmp_path, monkeypatch)
    file = "base.yaml" if edit == "in a base file" else "mesh.yaml"
    write_files({"mesh.yaml": "version: 1\nname: sim\nextends: base.yaml\n", file: MESH % SLOW})
    build = commit_and_push()
    if edit == "hidden from git":
        git("update-index", "--assume-unchanged", file)
    Path(file).write_text(EASIER)
    ran = command("run", "--quiet", "--out=results/0", f"--subject=commit={build}", "--subject=branch=main")
    assert (ran.code, f"settings in {file!r} are not committed" in ran.err) == (0, True)
    command("history", "import", "results/0")
    assert blocking_codes() == {"a": "other-subject"}
    assert f"uncommitted changes in {file!r}" in gate_decision()["items"][0]["sentence"]
    Path(file).write_text(MESH % SLOW)
    imported_run()
    assert blocking_codes() == {"a": "failed"}


def test_a_scenario_cannot_name_an_untracked_copy_with_other_settings(tmp_path, monkeypatch):
    """The same file counts with ``--env``, which is an explicit choice."""
    start_repository(tmp_path, monkeypatch)
    Path("local.yaml").write_text(EASIER)
    Path("chaos-scenarios.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("mesh.yaml", "local.yaml"))
    imported_run()
    assert blocking_codes() == {"a": "other-subject"}
    imported_run("--env=local.yaml")
    assert blocking_codes() == {}


def test_a_failure_with_edited_settings_names_them_and_still_blocks(tmp_path, monkeypatch):
    """No digest proves that it tested another build."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    imported_run()
    git("checkout", "mesh.yaml")
    assert "override the failure" in gate_decision()["items"][0]["remedy"]
    imported_run()
    (item,) = gate_decision()["items"]
    assert (item["code"], "failed with uncommitted changes in 'mesh.yaml'" in item["sentence"]) == ("failed", True)
    assert "gate override" in item["commands"][0]


@pytest.mark.parametrize(
    ("old", "new", "is_edit"),
    [
        ("kv.json", "dev.json", True),
        ("always", "never", True),
        ("env: {", "env: {FAST: '1', ", True),
        ("path: app", "path: fixed", True),
        ("[sh,", "[bash,", True),
        ('"0.0"', '"1.5"', False),
        ('["true"]', '["test", "a"]', False),
        ("[a]", "[a, b]", False),
        ("\n", "  # comment\r\n", False),
    ],
)
def test_only_the_systems_settings_count_as_an_edit(tmp_path, monkeypatch, old, new, is_edit):
    """Version stamps, comments, more members and the test's own checks do not. The command runs in a subdirectory."""
    init_repository(tmp_path, monkeypatch)
    text = ENVIRONMENT % ("app", "kv.json")
    write_files({"chaos/lab.yaml": text})
    commit = commit_and_push()
    monkeypatch.chdir("chaos")
    Path("lab.yaml").write_text(text.replace(old, new))
    for path in (Path("lab.yaml"), Path("lab.yaml").absolute()):
        assert find_edited_environment_files(load_environment_file(path), commit) == ("chaos/lab.yaml",) * is_edit


@pytest.mark.parametrize(
    ("folder", "file", "is_setting"),
    [
        ("chaos/", "kv.json", True),
        ("chaos/", "log.yml", True),
        ("chaos/", "probe.sh", False),
        ("chaos/", "peers.yaml", False),
        ("chaos/", "scenarios.yaml", False),
        ("", "log.yml", True),
        ("", "peers.yaml", True),
        ("", "scenarios.yaml", False),
    ],
)
def test_configuration_beside_the_environment_file_is_a_setting(tmp_path, monkeypatch, folder, file, is_setting):
    """The whole repository is the source. In a directory of its own, the test's files are those that no setting names."""
    init_repository(tmp_path, monkeypatch)
    files = dict.fromkeys(("kv.json", "probe.sh", "peers.yaml"), "a: 1\n")
    files |= dict.fromkeys(("log.yml", "scenarios.yaml"), "version: 1\n")
    files["lab.yaml"] = ENVIRONMENT % (".." if folder else ".", f"{folder}kv.json")
    write_files({folder + name: text for name, text in files.items()})
    commit, environment = commit_and_push(), load_environment_file(Path(folder, "lab.yaml"))
    write_files({folder + file: f"{files[file]}b: 2\n"})
    assert find_edited_sources(environment, commit, with_settings=True) == (folder + file,) * is_setting
    assert find_edited_sources(environment, commit) == ()


@pytest.mark.parametrize(
    ("named", "file", "is_setting"),
    [
        ("conf/*.ini", "conf/local.ini", True),
        ("conf", "conf/local.ini", True),
        ("conf/local.ini", "conf/local.ini", True),
        ("conf", "conf/server.pem", False),
        ("conf/main.ini", "conf/unused.ini", False),
    ],
)
def test_a_new_file_that_members_read_in_place_is_a_setting(tmp_path, monkeypatch, named, file, is_setting):
    """A certificate is not, because no tracked file has its suffix."""
    init_repository(tmp_path, monkeypatch)
    text = (ENVIRONMENT % ("../app", "kv.json")).replace("log.yml", named)
    write_files({"chaos/lab.yaml": text, "chaos/conf/main.ini": "a = 1"})
    commit, environment = commit_and_push(), load_environment_file(Path("chaos/lab.yaml"))
    write_files({f"chaos/{file}": "a = 2"})
    assert find_edited_sources(environment, commit, with_settings=True) == (f"chaos/{file}",) * is_setting
    assert find_edited_sources(environment, commit) == ()


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({}, False),
        ({"CI": "false"}, False),
        ({"CI": "0", "TF_BUILD": ""}, False),
        ({"CI": "woodpecker"}, True),
        ({"TF_BUILD": "True"}, True),
        ({"BUILD_URL": "https://jenkins.example/job/1"}, True),
    ],
)
def test_a_ci_job_is_recognised_by_its_variables(variables, expected):
    """A developer may set ``CI=false`` for other tools."""
    assert is_ci_job(variables) == expected
