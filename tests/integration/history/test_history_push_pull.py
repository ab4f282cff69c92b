"""Tests of pushing and pulling histories through a directory or a git branch, also with concurrent pushes."""

import contextlib
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.opening import open_remote_store
from meshkit_chaos.history.remote.transfer import TransferReport, push
from meshkit_chaos.history.stores.git import GitBranchStore
from tests.support.history.history_builder import (
    all_results,
    evidence_of,
    open_test_history,
    simulate_crash,
    write_results_dir,
)
from tests.support.history.transfers import create_history, pull_history, push_history
from tests.support.run.in_process_cli import command

NO_GIT_CONFIG = {"GIT_CONFIG_NOSYSTEM": "1", "GIT_CONFIG_GLOBAL": os.devnull}


def git(folder: Path, *arguments: str) -> str:
    named = ("-c", "user.name=Jo", "-c", "user.email=jo@example.org", "-c", "init.defaultBranch=main")
    return subprocess.run(
        ["git", *named, *arguments], cwd=folder, check=True, capture_output=True, text=True, timeout=60
    ).stdout


@pytest.fixture
def remote(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    for name, value in NO_GIT_CONFIG.items():
        monkeypatch.setenv(name, value)
    (tmp_path / "remote.git").mkdir()
    git(tmp_path / "remote.git", "init", "--bare", "--quiet")
    return f"git:{tmp_path / 'remote.git'}"


@pytest.mark.parametrize("kind", ["folder", "git"])
def test_push_and_pull_copy_the_history(tmp_path: Path, remote: str, kind: str) -> None:
    """The other machine gets the same results and marks, and a repeated push or pull transfers nothing."""
    place = remote if kind == "git" else str(tmp_path / "share")
    with open_test_history(create_history(tmp_path / "here", 1, 2)) as source:
        source.mark(all_results(source)[0].runs[0].run, counts=False, reason="bad lab", by="jo")
        expected = all_results(source)
    assert pull_history(tmp_path / "there", place) == TransferReport()
    assert push_history(tmp_path / "here", place) == TransferReport(invocations=2, marks=1)
    assert push_history(tmp_path / "here", place) == TransferReport()
    assert pull_history(tmp_path / "there", place) == TransferReport(invocations=2, marks=1)
    assert pull_history(tmp_path / "there", place) == TransferReport()
    with open_test_history(tmp_path / "there") as target:
        assert all_results(target) == expected


@pytest.mark.parametrize("kind", ["folder", "git"])
def test_two_histories_converge(tmp_path: Path, remote: str, kind: str) -> None:
    """Two machines that both push and pull end up with the same results."""
    place = remote if kind == "git" else str(tmp_path / "share")
    for name, number in (("here", 1), ("there", 2)):
        push_history(create_history(tmp_path / name, number), place)
    for name in ("here", "there"):
        pull_history(tmp_path / name, place)
    with open_test_history(tmp_path / "here") as first, open_test_history(tmp_path / "there") as second:
        assert all_results(first) == all_results(second)
        assert len(first.invocations()) == 2


def test_updated_run_replaces_its_pulled_earlier_state(tmp_path: Path, remote: str) -> None:
    """On the other machine, a recovered run replaces the crashed state that was pulled before."""
    whole = evidence_of()
    for state in (simulate_crash(whole), whole):
        with open_test_history(tmp_path / "here") as source:
            source.add(write_results_dir(state, tmp_path / f"out-{len(state[next(iter(state))])}"))
        push_history(tmp_path / "here", remote)
        pull_history(tmp_path / "there", remote)
    with open_test_history(tmp_path / "there") as target:
        assert [one.verdict for one in all_results(target)] == ["pass"]


def test_concurrent_pushes_to_a_branch_all_arrive(tmp_path: Path, remote: str) -> None:
    """Four concurrent pushes all arrive in a linear history, because each retries on top of the others without forcing."""
    folders = [create_history(tmp_path / f"job-{number}", number) for number in range(4)]
    with ThreadPoolExecutor(4) as pool:
        moved = list(pool.map(lambda folder: push_history(folder, remote), folders))
    assert moved == [TransferReport(invocations=1)] * 4
    assert pull_history(tmp_path / "there", remote) == TransferReport(invocations=4)
    commits = git(tmp_path / "remote.git", "rev-list", "--parents", "chaos-history").splitlines()
    assert sorted(len(line.split()) for line in commits) == [1, 2, 2, 2], "one line of commits, nothing merged or lost"


def test_push_does_not_download_existing_files(tmp_path: Path, remote: str) -> None:
    """If the server supports partial clones, a push fetches only the names of existing files. A pull fetches everything."""
    git(tmp_path / "remote.git", "config", "uploadpack.allowFilter", "true")
    served = remote.replace("git:", "git:file://")
    push_history(create_history(tmp_path / "first", 1, 2, 3), served)
    with open_test_history(create_history(tmp_path / "second", 4)) as history, open_remote_store(served) as store:
        assert isinstance(store, GitBranchStore)
        assert push(history, store) == TransferReport(invocations=1)
        objects = git(store._scratch / "names", "cat-file", "--batch-all-objects", "--batch-check=%(objecttype)").split()
        assert objects.count("blob") == 3, "the read-me, and the pushed bundle with its marker"
    assert pull_history(tmp_path / "there", served) == TransferReport(invocations=4)


def test_the_users_repository_is_not_touched(tmp_path: Path, remote: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A push to a named remote leaves every file of the user's repository and working tree unchanged."""
    work = tmp_path / "work"
    work.mkdir()
    git(work, "init", "--quiet")
    git(work, "remote", "add", "origin", remote.removeprefix("git:"))
    (work / "tracked").write_text("1")
    git(work, "add", "tracked")
    git(work, "commit", "--quiet", "--message", "first")
    (work / "tracked").write_text("2")
    (work / "staged").write_text("3")
    git(work, "add", "staged")
    monkeypatch.chdir(work)
    before = {path: path.read_bytes() for path in sorted(work.rglob("*")) if path.is_file()}
    assert push_history(create_history(tmp_path / "here", 1), "git:origin#kept/chaos") == TransferReport(invocations=1)
    assert {path: path.read_bytes() for path in sorted(work.rglob("*")) if path.is_file()} == before
    assert git(tmp_path / "remote.git", "branch", "--list", "--format=%(refname:short)").split() == ["kept/chaos"]


def test_checkout_token_is_passed_to_git_but_not_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """The auth header that a CI checkout leaves in its git configuration reaches our git once, and is written to no file."""
    for name, value in NO_GIT_CONFIG.items():
        monkeypatch.setenv(name, value)
    git(tmp_path, "init", "--quiet", "work")
    git(tmp_path / "work", "config", "http.https://example.org/.extraheader", "AUTHORIZATION: basic c2VjcmV0")
    git(tmp_path / "work", "remote", "add", "origin", "https://example.org/mesh.git")
    monkeypatch.chdir(tmp_path / "work")
    with open_remote_store("git:origin") as store:
        assert isinstance(store, GitBranchStore)
        header = store._git.run_for_text("config", "--get-all", "http.https://example.org/.extraheader")
        assert header == golden
        assert store._git.run_for_text("config", "remote.there.url") == "https://example.org/mesh.git"
        written = [path for path in store._scratch.rglob("*") if path.is_file() and b"c2VjcmV0" in path.read_bytes()]
        assert written == []


def test_branch_with_source_code_is_rejected(tmp_path: Path, remote: str, golden) -> None:
    """A branch that contains anything other than a history is neither pushed to nor pulled from."""
    work = tmp_path / "work"
    work.mkdir()
    git(work, "init", "--quiet")
    (work / "README.md").write_text("source code")
    git(work, "add", ".")
    git(work, "commit", "--quiet", "--message", "first")
    git(work, "push", "--quiet", remote.removeprefix("git:"), "HEAD:main")
    for move in (push_history, pull_history):
        with pytest.raises(HistoryProblem) as raised:
            move(create_history(tmp_path / move.__name__, 1), f"{remote}#main")
        assert str(raised.value) == golden


def test_git_errors_are_reported_without_a_password(tmp_path: Path, remote: str) -> None:
    """A missing repository or a rejected push is reported with git's own message, and no error contains the password."""
    source = create_history(tmp_path / "here", 1)
    with pytest.raises(HistoryProblem, match="does not appear to be a git repository"):
        push_history(source, f"git:{tmp_path / 'nowhere.git'}")
    hook = tmp_path / "remote.git" / "hooks" / "pre-receive"
    hook.write_text("#!/bin/sh\necho 'history is closed today' >&2\nexit 1\n")
    hook.chmod(0o755)
    with pytest.raises(HistoryProblem, match="history is closed today"):
        push_history(source, remote)
    with pytest.raises(HistoryProblem) as raised:
        pull_history(source, "git:http://jo:hunter2@127.0.0.1:9/x.git")
    assert "hunter2" not in raised.value.message


def test_push_command_works_outside_a_repository(tmp_path: Path, remote: str, golden) -> None:
    """``history push`` works from a directory that is not a git repository."""
    create_history(tmp_path / "here", 1)
    with contextlib.chdir(tmp_path):
        done = command("history", "push", remote, "--history", "here")
    assert (done.code, done.err) == (0, "")
    assert done.out == golden


def test_checkout_of_another_user_gets_a_safe_directory_hint(
    tmp_path: Path, remote: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If git rejects a checkout's owner, as in a job's container, the error has git's reason and the fix.

    This applies to a named remote, and to a URL that needs the checkout's credentials.
    """
    git(tmp_path, "init", "--quiet", "work")
    git(tmp_path / "work", "remote", "add", "origin", remote.removeprefix("git:"))
    monkeypatch.chdir(tmp_path / "work")
    monkeypatch.setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")
    for place in ("git:origin", f"git:file://{tmp_path}/nowhere.git"):
        with pytest.raises(HistoryProblem, match="dubious ownership") as raised, open_remote_store(place) as store:
            store.names()
        assert "git config --global --add safe.directory" in raised.value.hint


def test_missing_repository_or_remote_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The error distinguishes a missing repository from a missing remote, in git's own words."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path.parent))
    with pytest.raises(HistoryProblem, match="not a git repository"), open_remote_store("git:origin"):
        pass
    git(tmp_path, "init", "--quiet")
    with pytest.raises(HistoryProblem, match="No such remote 'origin'"), open_remote_store("git:origin"):
        pass
