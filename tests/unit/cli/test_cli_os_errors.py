"""Tests that operating system errors are reported with the path and a hint, and not as internal errors."""

import errno
import os
import ssl
from pathlib import Path

import pytest

from meshkit_chaos.cli.os_errors import convert_os_error
from tests.support.run.in_process_cli import command, write_scenario_files


def make_os_error(number: int, place: str | None = None) -> OSError:
    return OSError(number, os.strerror(number), place)


@pytest.mark.parametrize(
    ("error", "said", "hint"),
    [
        (make_os_error(errno.EACCES, "/state/environments/lab"), "/state/environments/lab cannot be", "MESHKIT_CHAOS_STATE="),
        (make_os_error(errno.EROFS, "/scratch/x"), "Read-only file system", "TMPDIR="),
        (make_os_error(errno.ENOENT, "/elsewhere/x"), "/elsewhere/x cannot be", "this path"),
        (make_os_error(errno.ENOSPC), "there is no space left", "free some"),
        (make_os_error(errno.EDQUOT, "/elsewhere/x"), "no space left for /elsewhere/x", "free some"),
        (make_os_error(errno.EMFILE), "Too many open files", "MESHKIT_CHAOS_TRACEBACK"),
        (ssl.SSLError(1, "[SSL: KEY_VALUES_MISMATCH] key values mismatch"), "a certificate or key cannot be used", "PEM"),
    ],
    ids=lambda given: given if isinstance(given, str) else type(given).__name__,
)
def test_os_error_names_the_path_and_a_fix(monkeypatch: pytest.MonkeyPatch, error: OSError, said: str, hint: str) -> None:
    """An error about a directory, disk, limit or certificate names it, the reason, and the setting that can fix it."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", "/state")
    monkeypatch.setattr("tempfile.tempdir", "/scratch")
    problem = convert_os_error(error)
    assert problem is not None
    assert said in problem.message
    assert hint in problem.hint


def test_unrelated_os_error_stays_an_internal_error() -> None:
    """A bad file descriptor is a bug, so it is not converted."""
    assert convert_os_error(make_os_error(errno.EBADF)) is None


@pytest.mark.parametrize(
    "asked",
    [
        ("env", "up", "docs/lab.yaml"),
        ("run", "--file", "docs/chaos-scenarios.yaml", "--env", "lab"),
        ("demo", "--out", "file/x"),
    ],
    ids=" ".join,
)
def test_uncreatable_directory_is_not_an_internal_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, asked: tuple[str, ...]
) -> None:
    """An unwritable home directory, as in pods with a random user, gives exit code 2 or 4 and a hint."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "file").touch()
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "file"))
    environment = "version: 1\nname: lab\nkind: process\nmembers: {count: 1, name: 'node-${index}'}\ncommand: [sleep, '300']\n"
    write_scenario_files(tmp_path / "docs", environment=environment)
    ended = command(*asked)
    assert ended.code in (2, 4)
    assert ended.err.startswith("error: ")
    assert "hint: " in ended.err
