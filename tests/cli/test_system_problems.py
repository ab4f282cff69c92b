"""Tests that operating system errors are reported with the path and a hint, and not as internal errors."""

from __future__ import annotations

import errno
import os
import ssl
from pathlib import Path

import pytest
from command_lines import command, write_documents

from meshkit_chaos.cli.os_errors import convert_os_error


def refusal(number: int, place: str | None = None) -> OSError:
    return OSError(number, os.strerror(number), place)


@pytest.mark.parametrize(
    ("error", "said", "hint"),
    [
        (refusal(errno.EACCES, "/state/environments/lab"), "/state/environments/lab cannot be", "MESHKIT_CHAOS_STATE="),
        (refusal(errno.EROFS, "/scratch/x"), "Read-only file system", "TMPDIR="),
        (refusal(errno.ENOENT, "/elsewhere/x"), "/elsewhere/x cannot be", "this path"),
        (refusal(errno.ENOSPC), "there is no space left", "free some"),
        (refusal(errno.EDQUOT, "/elsewhere/x"), "no space left for /elsewhere/x", "free some"),
        (refusal(errno.EMFILE), "Too many open files", "MESHKIT_CHAOS_TRACEBACK"),
        (ssl.SSLError(1, "[SSL: KEY_VALUES_MISMATCH] key values mismatch"), "a certificate or key cannot be used", "PEM"),
    ],
    ids=lambda given: given if isinstance(given, str) else type(given).__name__,
)
def test_refusals_of_the_system_name_the_place_and_the_way_out(
    monkeypatch: pytest.MonkeyPatch, error: OSError, said: str, hint: str
) -> None:
    """An error about a directory, disk, limit or certificate names it, the reason, and the setting that can fix it."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", "/state")
    monkeypatch.setattr("tempfile.tempdir", "/scratch")
    told = convert_os_error(error)
    assert told is not None
    assert said in told.message
    assert hint in told.hint


def test_what_says_nothing_of_the_machine_is_ours() -> None:
    """A bad file descriptor is a bug, so it is not converted."""
    assert convert_os_error(refusal(errno.EBADF)) is None


@pytest.mark.parametrize(
    "asked",
    [
        ("env", "up", "docs/lab.yaml"),
        ("run", "--file", "docs/chaos-scenarios.yaml", "--env", "lab"),
        ("demo", "--out", "file/x"),
    ],
    ids=" ".join,
)
def test_a_folder_that_cannot_be_made_is_no_error_of_ours(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, asked: tuple[str, ...]
) -> None:
    """An unwritable home directory, as in pods with a random user, gives exit code 2 or 4 and a hint."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "file").touch()
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "file"))
    environment = "version: 1\nname: lab\nkind: process\nmembers: {count: 1, name: 'node-${index}'}\ncommand: [sleep, '300']\n"
    write_documents(tmp_path / "docs", environment=environment)
    ended = command(*asked)
    assert ended.code in (2, 4)
    assert ended.err.startswith("error: ")
    assert "hint: " in ended.err
