"""Tests in real time how soon a guard rail aborts and reverts after the sample that shows the breach."""

from pathlib import Path

import pytest

from tests.support.run.guarded_run import aborted_run, delays

PROMISED_NS = 250 * 10**6
SLACK = 3


def test_guard_rail_aborts_soon_after_the_breaching_sample(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The abort and the revert start within 250 ms of the breaching sample, with threefold slack for a loaded machine."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    to_abort, to_undo = delays(aborted_run(tmp_path))
    assert 0 <= to_abort <= to_undo <= SLACK * PROMISED_NS, (
        f"{to_abort / 1e6:g} ms to the abort, {to_undo / 1e6:g} ms to the undo"
    )
