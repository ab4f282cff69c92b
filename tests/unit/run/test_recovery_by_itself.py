"""A pass means that the system recovered by itself, and was still healthy at the end."""

import httpx2
import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import INDICATORS, Staged, run_virtual, scenario_file_text, scenario_text

SERVED = "  served: {probe: {http: {url: 'http://${member.host}:${member.port.client}/buy'}}}\n"
HEAD = "id: follower-killed\ntitle: A follower is killed\nsteady_state: {for: 1s, indicators: [served]}"


def run_with_outage(folder, is_down, *, hold, objective, more=""):
    """Kill a follower. ``is_down`` gets the seconds since the injection, and whether the fault has been reverted."""
    times = {}

    def note(run, entry):
        times.setdefault(type(entry.event), run.seconds)

    def pages(member, path, answer, seconds):
        if path != "/buy":
            return answer
        down = ev.FaultInjected in times and is_down(seconds - times[ev.FaultInjected], ev.RevertDone in times)
        return httpx2.Response(503 if down else 200)

    steps = f"[{{fault: kill, target: {{not_role: leader, count: 1}}, hold: {hold}}}]"
    scenario = scenario_text(head=HEAD, steps=steps, objectives=f"[{objective}]", more=more)
    text = scenario_file_text(scenario, indicators=INDICATORS + SERVED)
    return run_virtual(folder, text, staged=Staged(pages=pages, interfere=note)).verdict


def until_reverted(seconds, reverted):
    return not reverted


def intermittently_until_reverted(seconds, reverted):
    return not reverted and int(seconds / 0.4) % 2 == 0


def for_one_second(seconds, reverted):
    return seconds < 1


@pytest.mark.parametrize(
    ("is_down", "hold", "objective", "expected"),
    [
        (until_reverted, "2s", "{converge: served, within: 5s}", "inconclusive"),
        (until_reverted, "2s", "{converge: served, within: 5s, flaps: allowed, disturbance: optional}", "inconclusive"),
        (until_reverted, "7s", "{converge: served, within: 5s}", "fail"),
        (until_reverted, "2s", "{recover: served, within: 5s}", "pass"),
        (for_one_second, "1500ms", "{converge: served, within: 5s}", "pass"),
        *((intermittently_until_reverted, f"{ms}ms", "{converge: served, within: 5s}", "inconclusive") for ms in (2000, 2350)),
        (lambda seconds, reverted: seconds < 2, "10ms", "{converge: served, within: 5s}", "inconclusive"),
    ],
)
def test_the_revert_is_not_a_recovery(tmp_path, is_down, hold, objective, expected):
    """An outage that lasts until the revert never passes ``converge``."""
    verdict = run_with_outage(tmp_path, is_down, hold=hold, objective=objective)
    assert verdict.verdict == expected, verdict.findings


@pytest.mark.parametrize(
    ("rollback", "failed"),
    [
        ("", ["verify-served"]),
        ("rollback: {within: 2s, verify: [one-leader]}", ["verify-served"]),
        ("rollback: {may_stay_bad: [served]}", []),
        ("rollback: {within: 2s, verify: [served], may_stay_bad: [served]}", ["verify-served"]),
    ],
)
def test_the_steady_state_must_return(tmp_path, rollback, failed):
    """An indicator of the steady state that stays bad fails the run, unless the scenario exempts it."""
    objective = "{stay: served, during: hold}"
    verdict = run_with_outage(tmp_path, lambda _, reverted: reverted, hold="2s", objective=objective, more=rollback)
    assert [finding.id for finding in verdict.findings if finding.verdict != "pass"] == failed
    assert verdict.verdict == ("fail" if failed else "pass")


@pytest.mark.parametrize("offset", [0, 0.5, 1, 1.5])
def test_a_flapping_indicator_has_not_recovered(tmp_path, offset):
    """It is good for a quarter of the time after the revert, but never for as long as the steady state requires."""

    def is_down(seconds, reverted):
        return reverted and (seconds + offset) % 2 > 0.5

    objective = "{recover: one-leader, within: 3s, disturbance: optional}"
    verdict = run_with_outage(tmp_path, is_down, hold="2s", objective=objective, more="rollback: {within: 5s}")
    assert [(one.id, one.verdict) for one in verdict.findings if one.verdict != "pass"] == [("verify-served", "fail")]


@pytest.mark.parametrize(("last_outage", "verdict"), [(1000, "fail"), (7, "pass")])
def test_a_relapse_requires_a_longer_good_period(tmp_path, last_outage, verdict):
    """Its good periods are twice as long as the steady state requires, but it has been seen to go bad again."""

    def is_down(seconds, reverted):
        return reverted and seconds < last_outage and seconds % 3 > 2

    objective = "{recover: one-leader, within: 4s, disturbance: optional}"
    assert run_with_outage(tmp_path, is_down, hold="2s", objective=objective, more="rollback: {within: 8s}").verdict == verdict
