"""Losing the index of a history takes no failure away."""

from __future__ import annotations

from pathlib import Path

import pytest
from command_lines import command
from gate_repository import AT, TOO_STRICT, begun, put


def test_nothing_goes_on_until_it_is_rebuilt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The next import would begin an index in which the build never failed."""
    begun(tmp_path, monkeypatch)
    put("failed", TOO_STRICT)
    Path("chaos-history/index.sqlite").unlink()
    for ended in (command("history", "import", "results/failed"), command("gate", "check", *AT)):
        assert (ended.code, "history rebuild" in ended.err) == (2, True)
    assert command("history", "rebuild").code == 0
    assert command("gate", "check", *AT).code == 1
