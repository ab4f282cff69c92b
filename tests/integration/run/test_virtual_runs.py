"""Tests full runs in virtual time."""

import asyncio
from pathlib import Path

from meshkit_chaos.faults import MemberState
from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import (
    Staged,
    run_virtual,
)


def test_an_environment_that_never_answers_again_is_dirty(tmp_path: Path) -> None:
    """Without an active fault, the watchdog has no deadline, so the runner itself must time out a hanging observation and
    report it.
    """

    def hang(run: Staged, entry: ev.Entry) -> None:
        async def observe() -> dict[str, MemberState]:
            await asyncio.Event().wait()
            raise AssertionError("unreachable")

        if isinstance(entry.event, ev.RevertDone):
            run.mesh.observe = observe  # type: ignore[method-assign]  # the environment violates its contract

    ran = run_virtual(tmp_path / "run", staged=Staged(interfere=hang, deployed=False))
    assert ran.verdict.environment == "dirty"
    assert ran.verdict.verdict != "pass"
    verified = ran.record.last(ev.EnvironmentVerified)
    assert verified is not None
    assert "could not be observed within 300 s" in verified[1].differences[0]
