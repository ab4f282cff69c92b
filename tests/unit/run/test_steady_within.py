"""Tests ``steady_state.within``: the baseline restarts after each brief outage, as long as a full one still fits."""

from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import SCENARIO, Staged, run_virtual, scenario_file_text, scenario_text

ONCE = "{for: 1s, indicators: [one-leader]}"
WAITED = "{for: 1s, within: 8s, indicators: [one-leader]}"


def steady_state_yaml(text: str, *, objectives: str = "[{converge: one-leader, within: 5s}]") -> str:
    return scenario_file_text(scenario_text(head=SCENARIO.replace(ONCE, text), objectives=objectives))


def make_flickering_setup(*spells: tuple[float, float]) -> Staged:
    """Return a run setup without a leader during the given periods, in seconds after the baseline first started."""
    begun: list[float] = []

    def noted(run: Staged, entry: ev.Entry) -> None:
        if isinstance(entry.event, ev.PhaseEntered) and entry.event.phase == "baseline":
            begun.append(run.mesh_time - run.began)

    def pages(_member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        since = seconds - begun[0] if begun else -1.0
        if path != "/metrics" or not any(first <= since < last for first, last in spells):
            return answer
        return httpx2.Response(200, text=answer.text.replace("etcd_server_is_leader 1", "etcd_server_is_leader 0"))

    return Staged(interfere=noted, pages=pages)


def test_flicker_invalidates_a_baseline_without_within(tmp_path: Path) -> None:
    """Without ``within``, the first baseline attempt decides."""
    ran = run_virtual(tmp_path / "run", steady_state_yaml(ONCE), staged=make_flickering_setup((0.3, 0.5)))
    assert ran.verdict.verdict == "invalid"
    assert ran.phases.count("baseline") == 1


@pytest.mark.parametrize("spells", [((0.3, 0.5),), ((0.3, 0.9), (1.7, 2.1), (2.9, 3.6)), ((0.7, 1.3),)])
def test_baseline_restarts_until_it_is_steady(tmp_path: Path, spells: tuple[tuple[float, float], ...], golden) -> None:
    """The baseline restarts after each flicker. Only the last attempt counts, also for objectives."""
    objectives = "[{converge: one-leader, within: 5s}, {stay: one-leader, during: baseline, tolerate: 0s}]"
    ran = run_virtual(tmp_path / "run", steady_state_yaml(WAITED, objectives=objectives), staged=make_flickering_setup(*spells))
    assert ran.verdict.verdict == "pass", ran.verdict.findings
    assert ran.phases.count("baseline") == len(spells) + 1
    assert ran.said("steady-state-held-one-leader") == golden
    begun = [entry.t for entry, event in ran.record.of(ev.PhaseEntered) if event.phase == "baseline"]
    checked = [entry.t for entry, _ in ran.record.of(ev.SteadyStateChecked)]
    assert checked[-1] - begun[-1] == 10**9, "it is as long as it is without flickers"
    assert all(early - since < 10**9 for since, early in zip(begun[:-1], checked[:-1], strict=True)), (
        "flickers are seen at once"
    )


def test_a_mesh_that_is_never_steady_is_not_touched(tmp_path: Path, golden) -> None:
    """When no full baseline fits any more, the run is invalid and reports the share of bad time."""
    spells = tuple((start + 0.1, start + 0.5) for start in range(20))
    ran = run_virtual(tmp_path / "run", steady_state_yaml(WAITED), staged=make_flickering_setup(*spells))
    assert ran.verdict.verdict == "invalid"
    assert ran.record.first(ev.FaultIntended) is None
    sentence = ran.said("steady-state-held-one-leader")
    assert sentence == golden
    first, last = (pair[0].t for pair in (ran.record.first(ev.PhaseEntered), ran.record.last(ev.AbortDecided)) if pair)
    assert last - first < 9 * 10**9


def test_injection_offset_extends_the_required_steady_time(tmp_path: Path) -> None:
    """The time until the injection must be steady too, and the allowed wait grows by the same amount."""
    text = steady_state_yaml(WAITED).replace("timeout: 60s", "timeout: 60s\n    spread: 9s")
    ran = run_virtual(tmp_path / "run", text, seed=4, staged=make_flickering_setup((0.3, 0.5)))
    assert ran.plan.moment.ns > 10**9
    assert ran.verdict.verdict == "pass", ran.verdict.findings
    begun = [entry.t for entry, event in ran.record.of(ev.PhaseEntered) if event.phase in ("baseline", "inject")]
    assert begun[-1] - begun[-2] >= 10**9 + ran.plan.moment.ns
