"""Tests that member logs in the history are size-limited, separate from the evidence, and only those that a run collected."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from meshkit_chaos.cli.history.transfer import export_command
from meshkit_chaos.history.files.logs import (
    log_archive_name,
)
from tests.support.history.history_builder import (
    JOURNAL,
    open_test_history,
)
from tests.support.history.log_builder import RUN_DIR, write_results_with_logs

TWO_LOGS = {"node-1/node-1.log": b"2026-01-01T00:00:01Z up\n", "node-2/data/server.log": b"x\n" * 9}


def test_export_skips_altered_logs(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """An export warns about altered logs and leaves them out, but still writes the invocation's evidence."""
    place = tmp_path / "history"
    with open_test_history(place) as history:
        history.add(write_results_with_logs(tmp_path / "out", TWO_LOGS))
        (bundle,) = history.bundles().values()
    (place / "artifacts" / log_archive_name(bundle)).write_bytes(b"altered")
    exported = CliRunner().invoke(export_command, [str(tmp_path / "results"), "--history", str(place)], standalone_mode=False)
    assert exported.exception is None, exported.output
    assert "its logs were skipped" in caplog.text
    (results,) = (tmp_path / "results").iterdir()
    assert (results / JOURNAL).is_file()
    assert not (results / RUN_DIR / "logs").exists()
