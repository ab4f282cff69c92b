"""Tests that the gate credits an upgrade to a commit only if that commit was the new version."""

from __future__ import annotations

import shutil
from itertools import product
from pathlib import Path

import pytest
from gate_commands import follow, record
from source_directory_project import BUG, ENVIRONMENT, MAIN, RUN, SCENARIOS, write_project

from meshkit_chaos.cli.app import run

pytestmark = [pytest.mark.slow, pytest.mark.nightly]
TO_APP = "upgrade: {to: {binaries: {app: app}}}\n"
FROM_OLD = "upgrade: {from: {binaries: {app: old}}}\n"


@pytest.fixture
def outside(team, tmp_path):
    """Write a project that upgrades from `old` to `app`, and return a third version that is outside the repository."""
    write_project(broken="")
    for folder in (Path("old"), Path("older"), tmp_path / "outside"):
        shutil.copytree("app", folder)
        (folder / "main.sh").write_text(f": {folder.name}\n{MAIN}")
    Path("lab.yaml").write_text(ENVIRONMENT + FROM_OLD)
    Path("chaos-scenarios.yaml").write_text(SCENARIOS.replace("fault: kill", "fault: upgrade").replace(", hold: 1s", ""))
    return tmp_path / "outside"


@pytest.mark.parametrize("case", ["outside git", "tracked", "persistent", "in a subdirectory", "uncommitted"])
def test_a_pass_that_starts_from_the_commit_does_not_count(team, gate, outside, case):
    """The advised run opens the gate."""
    file = Path("envs/live.yaml" if case == "in a subdirectory" else "live.yaml")
    file.parent.mkdir(exist_ok=True)
    text = ENVIRONMENT.replace("path: ", "path: ../") if case == "in a subdirectory" else ENVIRONMENT
    text += f"upgrade: {{to: {{binaries: {{app: {'older' if case == 'tracked' else outside}}}}}}}\n"
    if case != "uncommitted":
        file.write_text(text)
    commit = team.push()
    file.write_text(text)
    if case == "persistent":
        assert run(["env", "up", str(file), "--allow-commands"]) == 0
    try:
        assert record(f"{RUN}{commit} --allow-upgrade --env={'lab' if case == 'persistent' else file}") == 0
    finally:
        run(["env", "down", "lab"])
    decision = gate(commit)
    assert (decision["open"], "because it used" in decision["items"][0]["sentence"]) == (False, True)
    assert follow(decision) == 0
    assert gate(commit)["open"]


def test_the_advice_does_not_copy_that_file_from_another_scenario(team, gate, outside):
    """The other scenario has no upgrade, so its pass counts."""
    Path("live.yaml").write_text(f"{ENVIRONMENT}upgrade: {{to: {{binaries: {{app: {outside}}}}}}}\n")
    with Path("chaos-scenarios.yaml").open("a") as file:
        file.write(SCENARIOS.partition("scenarios:\n")[2].replace("id: killed", "id: other"))
    commit = team.push()
    assert record(f"{RUN}{commit} --env=live.yaml") == 0
    (item,) = (one for one in gate(commit)["items"] if one.get("commands"))
    assert record(item["commands"][0]) == 0
    assert gate(commit)["open"]


def write_live_file(old):
    text = ENVIRONMENT.replace("path: app", f"path: {old}")
    Path("live.yaml").write_text(text + TO_APP)
    with Path("chaos-scenarios.yaml").open("a") as file:
        file.write(SCENARIOS.partition("scenarios:\n")[2].replace("id: killed", "id: plain"))


@pytest.mark.parametrize(
    ("old", "is_old_broken"), [*product(["tracked", "outside git", "worktree"], [False, True]), ("persistent", False)]
)
def test_a_scenario_without_an_upgrade_tests_only_the_old_version(team, gate, outside, capsys, old, is_old_broken):
    """Neither its pass nor its failure is the commit's, but the upgrade in the same command is."""
    folder = {"tracked": Path("older"), "outside git": outside}.get(old, outside.parent / "release/app")
    code = f": release\n{BUG * is_old_broken}{MAIN}"
    write_live_file(folder)
    if old in ("worktree", "persistent"):
        Path("app/main.sh").write_text(code)
        team.push()
        team.git("worktree", "add", "--quiet", "--detach", str(folder.parent))
        Path("app/main.sh").write_text(MAIN)
    else:
        (folder / "main.sh").write_text(code)
    commit = team.push()
    if old == "persistent":
        assert run(["env", "up", "live.yaml", "--allow-commands"]) == 0
    try:
        environment = "--env=lab --allow-upgrade" if old == "persistent" else "--env=live.yaml"
        assert record(f"{RUN}{commit} {environment} killed") == 0
        assert record(f"{RUN}{commit} {environment} plain") == is_old_broken
    finally:
        run(["env", "down", "lab"])
    assert "uncommitted" not in capsys.readouterr().err
    (item,) = (one for one in gate(commit)["items"] if one.get("commands"))
    assert (item["scenario"], "only the version to upgrade to" in item["sentence"]) == ("plain", True)
    assert record(item["commands"][0]) == 0
    assert gate(commit)["open"]


@pytest.mark.parametrize("is_equal", [False, True])
def test_source_in_another_worktree_counts_only_if_it_is_equal(team, gate, tmp_path, is_equal):
    """The scenario's own environment file names that worktree."""
    write_project(broken="")
    Path("lab.yaml").write_text(ENVIRONMENT.replace("path: app", f"path: {tmp_path}/release/app"))
    team.push()
    team.git("worktree", "add", "--quiet", "--detach", str(tmp_path / "release"))
    Path("README.md" if is_equal else "app/main.sh").write_text("exit 1")
    commit = team.push()
    assert record(RUN + commit) == 0
    assert gate(commit)["open"] == is_equal


def test_a_required_file_that_starts_the_old_version_gets_a_note(team, gate, outside):
    """The team has chosen that file for the scenario, and both versions are in the commit."""
    write_live_file("old")
    Path("live.yaml").replace("lab.yaml")
    commit = team.push()
    assert record(RUN + commit) == 0
    decision = gate(commit)
    assert (decision["open"], "plain ran with the first version in lab.yaml" in str(decision["notes"])) == (True, True)


def write_release_project(tmp_path):
    write_project(broken="")
    Path("lab.yaml").write_text(ENVIRONMENT + "upgrade: {from: last-release}\n")
    Path("live.yaml").write_text(ENVIRONMENT.replace("path: app", f"path: {tmp_path}/release/app") + TO_APP)
    Path("chaos-scenarios.yaml").write_text(SCENARIOS.replace("fault: kill", "fault: upgrade").replace(", hold: 1s", ""))


@pytest.mark.parametrize("rerun", ["advised", "own file", "other binaries"])
def test_a_clean_run_clears_the_failure_of_an_outdated_new_version(team, gate, tmp_path, monkeypatch, rerun):
    """A run with another file's binaries says nothing about those that failed."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    write_release_project(tmp_path)
    team.git("tag", "v1.0.0", team.push())
    team.git("worktree", "add", "--quiet", "--detach", str(tmp_path / "release"))
    Path("app/main.sh").write_text("exit 1")
    team.push()
    assert run(["env", "up", "live.yaml", "--allow-commands"]) == 0
    try:
        Path("app/main.sh").write_text(f": fixed\n{MAIN}")
        commit = team.push()
        assert record(f"{RUN}{commit} --allow-upgrade --env=lab") == 1
    finally:
        run(["env", "down", "lab"])
    if rerun == "other binaries":
        shutil.copytree("app", "debug")
        Path("debug/symbols").touch()
        Path("debug.yaml").write_text(Path("live.yaml").read_text().replace("{app: app}", "{app: debug}"))
    options = " --env=debug.yaml" * (rerun == "other binaries")
    assert (follow(gate(commit)) if rerun == "advised" else record(RUN + commit + options)) == 0
    assert gate(commit)["open"] == (rerun != "other binaries")


@pytest.mark.parametrize("case", ["edited source", "edited settings", "edited settings and a rebuilt program"])
def test_a_failure_with_another_file_is_cleared_only_by_other_source(team, gate, case):
    """A rebuild may change a digest without an edit, and edited settings leave the digests equal."""
    write_project(broken="")
    text = ENVIRONMENT.replace("path: app,", "path: app, build: ['true'],") if "built" in case else ENVIRONMENT
    Path("lab.yaml").write_text(text)
    Path("other.yaml").write_text(text)
    Path("conf/main.sh").write_text(f'test -n "$UNSAFE" && {BUG}')
    Path(".gitignore").write_text("stamp\n")
    commit = team.push()
    Path("app/stamp").write_text("first build")
    if "settings" in case:
        Path("other.yaml").write_text(text.replace("env: {", "env: {UNSAFE: '1', "))
    else:
        Path("app/main.sh").write_text(f"UNSAFE=1\n{MAIN}")
    assert record(f"{RUN}{commit} --env=other.yaml") == 1
    team.git("checkout", "--quiet", ".")
    Path("app/stamp").write_text("second build")
    assert record(RUN + commit) == 0
    assert gate(commit)["open"] == (case == "edited source")


@pytest.mark.parametrize("is_persistent", [False, True])
@pytest.mark.parametrize(("old", "counts"), [("HEAD~3", True), ("HEAD~2", True), ("HEAD~1", False), ("v1.0.0", False)])
def test_an_old_version_in_a_worktree_must_have_the_releases_source(
    team, gate, tmp_path, monkeypatch, old, counts, is_persistent
):
    """The commit after the release only changes the README, and the tag's worktree is edited.

    A later commit's advice never names that worktree's file.
    """
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    write_release_project(tmp_path)
    team.git("tag", "v1.0.0", team.push())
    for number, file in enumerate(("README.md", "app/main.sh", "app/main.sh")):
        Path(file).write_text(f": {number}\n{MAIN}")
        commit = team.push()
    team.git("worktree", "add", "--quiet", "--detach", str(tmp_path / "release"), old)
    if old == "v1.0.0":
        (tmp_path / "release/app/main.sh").write_text(f": edited\n{MAIN}")
    if is_persistent:
        assert run(["env", "up", "live.yaml", "--allow-commands"]) == 0
        team.git("-C", str(tmp_path / "release"), "checkout", "--quiet", "--force", "v1.0.0")  # too late for the members
    try:
        assert record(f"{RUN}{commit} --allow-upgrade --env={'lab' if is_persistent else 'live.yaml'}") == 0
    finally:
        run(["env", "down", "lab"])
    decision = gate(commit)
    assert (decision["open"], "last release is v1.0.0" in str(decision)) == (counts, not counts)
    assert "another old version" not in str(decision)
    Path("app/main.sh").write_text(f": later\n{MAIN}")
    assert "live.yaml" not in gate(team.push())["items"][0]["commands"][0]


def prepare_old_version(team, tmp_path, old, code):
    """Release v1.0.0 and v1.1.0, put an old version in `release`, and return the next commit. Only v1.1.0 lacks ``code``."""
    write_release_project(tmp_path)
    Path("app/main.sh").write_text(f": first\n{code}{MAIN}")
    if old == "pinned release":
        Path("live.yaml").write_text(ENVIRONMENT + "upgrade: {from: {release: v1.0.0}}\n")
    team.git("tag", "v1.0.0", team.push())
    Path("app/main.sh").write_text(f": second\n. ${{0%/*}}/plugins.sh\n{MAIN}")
    Path("app/plugins.sh").write_text('for file in "${0%/*}"/*.plugin; do if test -e "$file"; then . "$file"; fi; done\n')
    team.git("tag", "v1.1.0", team.push())
    Path("app/main.sh").write_text(f"test -e incompatible -o -e {tmp_path}/incompatible && touch broken\n{MAIN}")
    commit = team.push()
    release = tmp_path / "release"
    team.git("worktree", "add", "--quiet", "--detach", str(release), "v1.0.0" if "earlier" in old else "v1.1.0")
    if "copy" in old:
        (release / ".git").unlink()
    if "edited" in old:
        (release / "app/plugins.sh").write_text(f": edited\n{code}")
    if "untracked" in old:
        (release / "app/new.plugin").write_text(f": new\n{code}")
    return commit


WRONG_VERSIONS = ["earlier worktree", "earlier copy", "edited worktree", "edited copy", "untracked file", "pinned release"]


@pytest.mark.parametrize(
    ("old", "is_persistent"), [*product(WRONG_VERSIONS, [False]), *product(["copy", "earlier copy"], [True])]
)
def test_an_old_version_is_identified_by_its_content(team, gate, tmp_path, monkeypatch, capsys, old, is_persistent):
    """Only the unchanged copy is the last release, and it needs no note."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    commit = prepare_old_version(team, tmp_path, old, "")
    if is_persistent:
        assert run(["env", "up", "live.yaml", "--allow-commands"]) == 0
    try:
        assert record(f"{RUN}{commit} --allow-upgrade --env={'lab' if is_persistent else 'live.yaml'}") == 0
    finally:
        run(["env", "down", "lab"])
    assert ("the upgrade's old version" in capsys.readouterr().err) == (old in ("edited worktree", "untracked file"))
    decision = gate(commit)
    assert (decision["open"], "last release is v1.1.0" in str(decision)) == (old == "copy", old != "copy")
    assert "another old version" not in str(decision)


@pytest.mark.parametrize("old", [*WRONG_VERSIONS, "copy"])
def test_a_failure_counts_only_with_the_last_release(team, gate, tmp_path, monkeypatch, old):
    """That also holds for a later commit with the same source. The new version is flaky after the true copy."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    commit = prepare_old_version(team, tmp_path, old, "touch incompatible\n")
    if old == "copy":
        (tmp_path / "incompatible").touch()
    assert record(f"{RUN}{commit} --env=live.yaml") == 1
    (tmp_path / "incompatible").unlink(missing_ok=True)
    if old == "copy":
        assert record(RUN + commit) == 0
    else:
        assert follow(gate(commit)) == 0
    decision = gate(commit)
    assert (decision["open"], "that failure does not count" in str(decision["notes"])) == (old != "copy", old != "copy")
    Path("README.md").write_text("later")
    later = team.push()
    assert record(RUN + later) == 0
    assert gate(later)["open"] == (old != "copy")


@pytest.mark.parametrize(("is_upgrade", "is_equal"), list(product([False, True], repeat=2)))
def test_a_copy_of_the_tested_source_must_equal_the_commit(team, gate, outside, is_upgrade, is_equal):
    """Another file names a copy outside git instead of `app`."""
    if not is_upgrade:
        Path("chaos-scenarios.yaml").write_text(SCENARIOS)
    if is_equal:
        (outside / "main.sh").write_text(MAIN)
    Path("other.yaml").write_text(ENVIRONMENT.replace("path: app", f"path: {outside}") + FROM_OLD * is_upgrade)
    commit = team.push()
    assert record(f"{RUN}{commit} --env=other.yaml") == 0
    decision = gate(commit)
    assert (decision["open"], "differs from this build's app" in str(decision)) == (is_equal, not is_equal)


def test_an_uncommitted_new_version_does_not_count(team, gate, outside):
    """The edit is in the scenario's own environment file."""
    commit = team.push()
    Path("lab.yaml").write_text(ENVIRONMENT + FROM_OLD.replace("{from:", f"{{to: {{binaries: {{app: {outside}}}}}, from:"))
    assert record(RUN + commit) == 0
    assert not gate(commit)["open"]


@pytest.mark.parametrize(
    ("file", "upgrade", "note"),
    [
        ("lab.yaml", FROM_OLD, ""),
        ("other.yaml", FROM_OLD, ""),
        ("other.yaml", FROM_OLD.replace("old}", "older}"), "another old version"),
        ("lab.yaml", "upgrade: {to: {binaries: {app: OUTSIDE}}}\n", "cannot match with the commit"),
    ],
)
def test_a_version_that_cannot_be_verified_gets_a_note(team, gate, outside, file, upgrade, note):
    """A team may build the new version elsewhere, or test several old versions."""
    Path(file).write_text(ENVIRONMENT + upgrade.replace("OUTSIDE", str(outside)))
    commit = team.push()
    assert record(f"{RUN}{commit} --env={file}") == 0
    decision = gate(commit)
    remarks = [one for one in decision["notes"] if " ran with " in one]
    assert (decision["open"], [note in one for one in remarks]) == (True, [True] * bool(note))
