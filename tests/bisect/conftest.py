"""Provides a test repository, and makes the fake trackers and pipeline runners of other test directories importable."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from made_up_repository import MadeUpRepository

for directory in ("notify", "pipelines", "history", "gate", "run"):
    sys.path.append(str(Path(__file__).parents[1] / directory))


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MadeUpRepository:
    """A repository of the tiny test system at its good commit, set as the working directory."""
    made = MadeUpRepository(tmp_path / "the mesh")
    monkeypatch.setenv("XDG_CACHE_HOME", str(made.home))
    monkeypatch.chdir(made.folder)
    return made
