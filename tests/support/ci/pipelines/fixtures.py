"""Fixtures for the pipeline tests."""

from pathlib import Path

import pytest


@pytest.fixture
def outside_ci() -> None:
    """Turn off the parent folder's automatic fixture: these tests choose their own directory and variables."""


@pytest.fixture
def own_state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An isolated working directory and state directory."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    return tmp_path
