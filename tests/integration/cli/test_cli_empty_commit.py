"""Tests that an unset variable in ``--subject commit=$COMMIT`` is rejected."""

from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command


@pytest.mark.parametrize(("words", "label"), [("run", "commit="), ("gate check", "commit= ")])
def test_an_empty_commit_is_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, words: str, label: str) -> None:
    """Results without a commit could never open the gate."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    command("init", "--simulated")
    ended = command(*words.split(), "--subject", label)
    assert (ended.code, "commit= has no value" in ended.err) == (4, True)
