"""Provides a test repository."""

from pathlib import Path

import pytest

from tests.support.bisect.made_up_repository import MadeUpRepository


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MadeUpRepository:
    """A repository of the tiny test system at its good commit, set as the working directory."""
    made = MadeUpRepository(tmp_path / "the mesh")
    monkeypatch.setenv("XDG_CACHE_HOME", str(made.home))
    monkeypatch.chdir(made.folder)
    return made
