"""Tests the file whose lock is the lease of a persistent environment."""

import fcntl
import os
import shutil
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentBusy
from meshkit_chaos.environments.state import (
    take_lease,
)


def test_lease_file_removed_before_locking_is_recreated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """``env down`` removes the directory with the lease file, and a lock on the removed file would exclude nobody."""
    real, folder = fcntl.flock, tmp_path / "lab"

    def removed_first(descriptor: int, operation: int) -> None:
        monkeypatch.setattr(fcntl, "flock", real)
        shutil.rmtree(folder)
        real(descriptor, operation)

    monkeypatch.setattr(fcntl, "flock", removed_first)
    held = take_lease(folder, holder="one")
    try:
        with pytest.raises(EnvironmentBusy, match="one"):
            take_lease(folder, holder="another")
    finally:
        os.close(held)
