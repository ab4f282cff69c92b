"""Tests that a developer's experiments with a scenario or with options are not held against a commit."""

import json
import re
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import gate_decision, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import FAST, LAX, MESH, SLOW, STRICT, write_scenarios
from tests.support.run.in_process_cli import command

ROUTES = """\
version: 1
project: mesh
channels: [{id: own, webhook: {url: {env: URL}, secret: {env: SECRET}}}]
routes: [{id: everything, to: [own]}]
nightly: {trigger: nightly}
rules: {close_after: 1}
"""


def list_occasions(*results):
    return re.findall(r"(?m)^own: ([\w-]+):", command("notify", "preview", "--history=results/empty", *results).out)


def is_ready():
    site = f"results/{len(list(Path('results').iterdir()))}"
    assert command("dashboard", "export", site, "--policy=chaos-gate.yaml", "--policy-ref=origin/main").code == 0
    return "✓ open" in Path(site, "badge/release.svg").read_text()


def start_slow_project(folder, monkeypatch, limit=LAX):
    """Return a commit whose system meets ``LAX``, but not ``STRICT``."""
    start_repository(folder, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    write_scenarios("a", limit=limit)
    return commit_and_push()


@pytest.mark.parametrize("edit", ["a raised limit", "an untracked copy", "fewer members"])
def test_an_uncommitted_weaker_test_does_not_open_the_gate(tmp_path, monkeypatch, edit):
    """There is no earlier run, and no ``--policy-ref``, so the build's own commit is the reference."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text((MESH % (FAST if edit == "fewer members" else SLOW)).replace("count: 3", "count: 5"))
    commit_and_push()
    file = "mine.yaml" if edit == "an untracked copy" else "chaos-scenarios.yaml"
    if edit == "fewer members":
        Path("mesh.yaml").write_text(MESH % FAST)
    else:
        write_scenarios("a", limit=LAX, file=file)
    imported_run(f"--file={file}")
    (item,) = gate_decision(refs=())["items"]
    assert item["code"] == ("no-objective" if edit == "fewer members" else "failed")
    assert ("with uncommitted changes" in command("history", "list").out) == (file != "mine.yaml")


def test_history_commands_label_experiments(tmp_path, monkeypatch):
    """A comparison of commits uses the clean result, although it is older."""
    first = start_slow_project(tmp_path, monkeypatch)
    imported_run()
    second = commit_and_push()
    imported_run()
    write_scenarios("a", limit=STRICT)
    imported_run()
    for words in (["list"], ["show", "latest"], ["trend", "a"]):
        assert command("history", *words).out.count("with uncommitted changes") >= 1
    assert command("history", "list").out.count("with uncommitted changes") == 1
    rows = json.loads(command("history", "compare", f"commit={first}", f"commit={second}", "--format=json").out)
    assert {row["after"]["verdict"] for row in rows} == {"pass"}


def test_history_commands_accept_any_name_of_a_commit(tmp_path, monkeypatch):
    """One run is labelled with a full hash, and the other with an abbreviated one."""
    first = start_repository(tmp_path, monkeypatch)
    imported_run()
    git("tag", "v1")
    second = commit_and_push()
    imported_run(commit=second[:9])
    for name, label in ((first[:8], first), ("v1", first), (second, second[:9]), ("HEAD", second[:9])):
        (found,) = json.loads(command("history", "list", f"--subject=commit={name}", "--format=json").out)
        assert found["subject"]["commit"] == label
        assert command("history", "trend", "a", f"--subject=commit={name}").code == 0
    assert command("history", "compare", f"commit={first[:7]}", f"commit={second}").code == 0
    assert command("history", "compare", "commit=0000000", f"commit={second}").code != 0


@pytest.mark.parametrize("edit", ["a faster system", "a raised limit"])
def test_an_uncommitted_fix_makes_no_release_ready_and_resolves_no_failure(tmp_path, monkeypatch, edit):
    """The failure is resolved, and the gate opens, once the fix is committed."""
    start_slow_project(tmp_path, monkeypatch, STRICT)
    Path("chaos-notify.yaml").write_text(ROUTES)
    commit_and_push()
    failure = imported_run()
    commit_and_push()
    if edit == "a raised limit":
        write_scenarios("a", limit=LAX)
    else:
        Path("mesh.yaml").write_text(MESH % FAST)
    experiment = imported_run()
    assert (list_occasions(failure, experiment), is_ready()) == (["first-failure"], False)
    commit_and_push()
    assert list_occasions(failure, experiment, imported_run()) == [], "a resolved failure is no news"
    assert gate_decision()["open"]
    assert is_ready()
