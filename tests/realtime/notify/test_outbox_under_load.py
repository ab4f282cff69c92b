"""Load tests in which many pipelines fail for a few causes: each cause gets one ticket, one message and a reminder."""

from pathlib import Path

import pytest

from tests.support.notify.outbox_load import run_load_test


def test_twenty_pipelines_notify_once_per_cause_in_sqlite(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Twenty pipelines in two processes share one SQLite file without losing or duplicating a message."""
    run_load_test(f"sqlite:///{tmp_path}/h/index.sqlite", tmp_path, 20, processes=2, threads=2, monkeypatch=monkeypatch)
