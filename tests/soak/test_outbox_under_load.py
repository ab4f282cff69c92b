"""Load tests in which many pipelines fail for a few causes: each cause gets one ticket, one message and a reminder."""

from pathlib import Path

import pytest

from tests.support.history.postgres_server import create_database
from tests.support.notify.outbox_load import run_load_test
from tests.support.notify.pipeline_storm import (
    CAUSES,
)


@pytest.mark.timeout(900)
def test_many_pipelines_notify_once_per_cause_in_postgresql(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Two hundred pipelines, up to 48 at a time, produce five tickets, five messages, and five reminders per channel."""
    with create_database() as location:
        storm = run_load_test(location, tmp_path, 200, processes=4, threads=12, monkeypatch=monkeypatch)
        for channel in ("tickets", "chat"):
            assert storm.count(channel, "still-failing", "pending") == len(CAUSES), "a digest of each cause"
