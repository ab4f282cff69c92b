"""Tests that errors about history locations never contain a password."""

from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.opening import open_history_at


def test_unreachable_server_is_reported_without_its_password(tmp_path: Path) -> None:
    """The error omits the password even if it is a query parameter of the URL."""
    with pytest.raises(HistoryProblem) as raised:
        open_history_at(f"postgresql://me@/chaos?host={tmp_path}&password=secret", SystemClock())
    assert "secret" not in raised.value.message
