"""A stalled runner does not make an undo or a baseline fail."""

from itertools import count
from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import (
    INDICATORS,
    SCENARIO,
    Staged,
    on_nth_event,
    run_virtual,
    scenario_file_text,
    scenario_text,
)


@pytest.mark.parametrize("seconds", [4.95, 6, 30])
def test_an_undo_gets_back_the_time_of_a_stall(tmp_path: Path, seconds: float) -> None:
    """The rollback has five seconds, and the stall uses them up before the member is started."""
    stall = on_nth_event(ev.RevertIntended, lambda run: run.loop.jump(seconds))
    ran = run_virtual(tmp_path, staged=Staged(interfere=stall))
    assert (ran.verdict.outcome, ran.verdict.environment) == ("completed", "clean")
    assert ran.record.first(ev.RunnerStalled) is not None


@pytest.mark.parametrize("within", ["", "within: 20s, "])
def test_one_lost_probe_does_not_spoil_a_baseline(tmp_path: Path, within: str) -> None:
    """The runner stalls for longer than a probe's timeout, while that probe is under way."""
    probe = '  healthy: {probe: {http: {url: "http://${member.host}:${member.port.client}/health"}, every: 1s, timeout: 100ms}}'
    head = SCENARIO.replace("{for: 1s, indicators: [one-leader]}", f"{{for: 5s, {within}indicators: [healthy]}}")
    staged, asked = Staged(), count()

    def stall_once(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        if path == "/health" and seconds > 4 and next(asked) == 0:
            staged.loop.jump(0.15)
        return answer

    staged.pages = stall_once
    text = scenario_file_text(scenario_text(head=head), indicators=INDICATORS + probe)
    ran = run_virtual(tmp_path, text, staged=staged)
    assert sum(bool(one.failed) for one in ran.record.samples.rounds_of("healthy")) == 1
    assert ran.verdict.verdict == "pass"
