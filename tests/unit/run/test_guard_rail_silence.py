"""Tests guard rails in full virtual runs in which no member responds."""

from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import FinishedRun, Staged, run_virtual, scenario_file_text, scenario_text

GUARD = "guard_rails: [{indicator: one-leader, bad_for: 3s}]"
STEPS = "[{fault: kill, id: it, target: {role: leader}, hold: 14s}]"


def run_with_silence(folder: Path, *, seconds: float, steps: str = STEPS) -> FinishedRun:
    """Run a scenario in which no member responds for ``seconds``, starting three seconds after the injection."""
    begun: list[float] = []

    def remember(run: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.FaultIntended):
            begun.append(run.seconds)

    def pages(member: str, path: str, answer: httpx2.Response, at: float) -> httpx2.Response:
        silent = path == "/metrics" and begun and 3 <= at - begun[0] < 3 + seconds
        return httpx2.Response(503) if silent else answer

    return run_virtual(
        folder / "run",
        scenario_file_text(scenario_text(steps=steps, more=GUARD)),
        staged=Staged(pages=pages, interfere=remember),
    )


def test_unresponsive_untargeted_members_abort_the_run(tmp_path: Path, golden) -> None:
    """If no member responds for ten seconds, the fault is reverted after three of them and the reason is reported."""
    ran = run_with_silence(tmp_path, seconds=10)
    aborted, undone = ran.record.first(ev.AbortDecided), ran.record.first(ev.RevertIntended)
    assert aborted is not None
    assert undone is not None
    assert aborted[1].reason == golden
    injected = ran.record.first(ev.FaultIntended)
    assert injected is not None
    assert undone[0].t - injected[0].t < 7 * 10**9


@pytest.mark.parametrize("seconds", [0, 2.5])
def test_short_silence_does_not_abort_the_run(tmp_path: Path, seconds: float) -> None:
    """Neither the silence of the killed member nor a short silence of the others trips the guard rail."""
    assert run_with_silence(tmp_path, seconds=seconds).verdict.outcome == "completed"
