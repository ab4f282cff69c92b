"""A stalled runner does not make an undo fail."""

from __future__ import annotations

from pathlib import Path

import pytest
from virtual_runs import Staged, at, run_virtual

from meshkit_chaos.journal import events as ev


@pytest.mark.parametrize("seconds", [4.95, 6, 30])
def test_an_undo_gets_back_the_time_of_a_stall(tmp_path: Path, seconds: float) -> None:
    """The rollback has five seconds, and the stall uses them up before the member is started."""
    stall = at(ev.RevertIntended, lambda run: run.loop.jump(seconds))
    ran = run_virtual(tmp_path, staged=Staged(interfere=stall))
    assert (ran.verdict.outcome, ran.verdict.environment) == ("completed", "clean")
    assert ran.record.first(ev.RunnerStalled) is not None
