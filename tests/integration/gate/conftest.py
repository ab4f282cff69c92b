"""The fixture for tests that need commits and results."""

import pytest

from tests.support.gate.memory_repository import MemoryRepository


@pytest.fixture
def repo(tmp_path, monkeypatch):
    """An empty repository in memory, whose working tree is the working directory."""
    monkeypatch.chdir(tmp_path)
    return MemoryRepository(monkeypatch)
