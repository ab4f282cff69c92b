"""The default ``tolerate`` must not hide an outage that only the revert ends."""

import pytest

from tests.support.run.virtual_runs import INDICATORS, run_virtual, scenario_file_text, scenario_text


@pytest.mark.parametrize(
    ("every", "hold", "keys", "verdict"),
    [
        ("1s", "2500ms", "", "inconclusive"),
        ("2s", "5s", "", "inconclusive"),
        ("4s", "9s", ", allowed: 50%", "inconclusive"),
        ("1s", "2500ms", ", tolerate: 6s", "pass"),
        ("1s", "2500ms", ", tolerate: 0s", "fail"),
        ("1s", "10s", "", "fail"),
    ],
)
def test_a_member_that_is_frozen_for_the_whole_hold(tmp_path, every, hold, keys, verdict):
    """Each remedy in the hint gives a verdict."""
    url = "http://${member.host}:${member.port.client}/health"
    served = f"  served: {{probe: {{http: {{url: '{url}'}}, every: {every}, need: all, fixed_rate: true}}}}\n"
    steps = f"[{{fault: pause, target: {{not_role: leader, count: 1}}, hold: {hold}}}, {{wait: 10s}}]"
    scenario = scenario_text(steps=steps, objectives=f"[{{stay: served, during: hold{keys}}}]")
    ran = run_virtual(tmp_path, scenario_file_text(scenario, indicators=INDICATORS + served))
    (found,) = (one for one in ran.verdict.findings if one.about == "objective")
    assert (found.verdict, "whole hold" in found.sentence) == (verdict, verdict == "inconclusive"), found
