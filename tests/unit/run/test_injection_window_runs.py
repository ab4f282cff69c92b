"""Tests runs with an injection window: when they inject, and that the steady state must hold until then."""

from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.report.labels import format_repro_command
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.model import Verdict
from tests.support.run.virtual_runs import SECOND, Staged, run_virtual, scenario_file_text, scenario_text

SPREAD = scenario_file_text(scenario_text(more="spread: 10s"))
_ROUND = SECOND // 5


def measure_injection_time(verdict_folder: Path, seed: int) -> tuple[int, int]:
    """Return the ns from the start of the baseline to the injection, and the injection offset in the verdict."""
    ran = run_virtual(verdict_folder, SPREAD, seed=seed)
    begun = next(entry.t for entry, event in ran.record.of(ev.PhaseEntered) if event.phase == "baseline")
    intent = ran.record.first(ev.FaultIntended)
    assert intent is not None
    assert ran.verdict.verdict == "pass", ran.verdict.findings
    assert ran.verdict.moment is not None
    return intent[0].t - begun, ran.verdict.moment


@pytest.mark.parametrize("seed", [3, 4, 5])
def test_first_fault_is_injected_at_its_offset(tmp_path: Path, seed: int) -> None:
    """The first fault follows the 1 s baseline by the offset that the verdict states."""
    after, moment = measure_injection_time(tmp_path / "run", seed)
    assert SECOND + moment <= after < SECOND + moment + _ROUND


def hide_leader_briefly(member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
    """Hide the leader for half a second, after the 1 s baseline and before a late injection."""
    del member
    gone = path == "/metrics" and 4 < seconds < 4.5
    return httpx2.Response(200, text=answer.text.replace("is_leader 1", "is_leader 0")) if gone else answer


def test_steady_state_is_checked_until_the_injection(tmp_path: Path, golden) -> None:
    """A brief outage between the baseline and the injection makes the run invalid, and no fault is injected."""

    ran = run_virtual(tmp_path / "run", SPREAD, seed=1, staged=Staged(pages=hide_leader_briefly))
    assert ran.plan.moment.ns > 5 * SECOND
    assert ran.record.first(ev.FaultIntended) is None
    assert ran.verdict.verdict == "invalid"
    assert ran.said("steady-state-held-one-leader") == golden


def test_outage_before_the_injection_restarts_a_within_baseline(tmp_path: Path) -> None:
    """With ``within``, an outage before the injection restarts the baseline, and the offset counts from the
    end of the new one.
    """
    text = SPREAD.replace("steady_state: {for: 1s,", "steady_state: {for: 1s, within: 20s,")
    ran = run_virtual(tmp_path / "run", text, seed=1, staged=Staged(pages=hide_leader_briefly))
    begun = [entry.t for entry, event in ran.record.of(ev.PhaseEntered) if event.phase == "baseline"]
    intent = ran.record.first(ev.FaultIntended)
    assert len(begun) == 2
    assert intent is not None
    assert intent[0].t - begun[-1] >= SECOND + ran.plan.moment.ns
    assert ran.verdict.verdict == "pass", ran.verdict.findings


def test_the_timeout_does_not_count_the_window(tmp_path: Path) -> None:
    """A scenario that fits into its timeout does so at every offset of its injection window."""
    text = scenario_file_text(scenario_text(more="spread: 60s")).replace("timeout: 60s", "timeout: 20s")
    ran = run_virtual(tmp_path / "run", text, seed=1)
    assert ran.plan.moment.ns > 30 * SECOND
    assert ran.verdict.verdict == "pass", ran.verdict.findings


def test_verdict_without_a_window_has_null_offset(tmp_path: Path) -> None:
    """Without an injection window, ``moment`` and ``spread`` are null, not zero."""
    verdict: Verdict = run_virtual(tmp_path / "run").verdict
    assert (verdict.moment, verdict.spread) == (None, None)
    assert b'"moment":null,"spread":null' in encode(verdict)


def test_repro_command_includes_the_injection_offset(tmp_path: Path) -> None:
    """The command cannot rely on the scenario file, because the window may have come from the command line."""
    repro = format_repro_command("chaos-scenarios.yaml", run_virtual(tmp_path / "run", SPREAD, seed=1).verdict)
    assert repro == "meshkit-chaos run leader-killed --file chaos-scenarios.yaml --seed 1 --offset 6180ms"
