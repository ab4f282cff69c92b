"""A repository of a small system written in Python."""

from pathlib import Path

import pytest

from tests.support.bisect.made_up_repository import MadeUpRepository
from tests.support.paths import SUPPORT

PROJECT = SUPPORT / "bisect/python_project"
FILE = ("--file", "chaos/chaos-scenarios.yaml")
RULES, BROKEN = "app/restart_rules.py", "RECOVERS = False\n"


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MadeUpRepository:
    made = MadeUpRepository(tmp_path / "a project", like=PROJECT)
    monkeypatch.setenv("XDG_CACHE_HOME", str(made.home))
    monkeypatch.chdir(made.folder)
    return made
