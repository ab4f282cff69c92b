"""A system is not blamed for rejecting the extra requests that a probe sends during an outage."""

from __future__ import annotations

from collections import Counter

import httpx2
import pytest
from virtual_runs import INDICATORS, Staged, run_virtual, scenario_file_text, scenario_text

PROBES = """  served: {probe: {http: {url: 'http://${member.host}:${member.port.client}/buy'}, every: 1s, need: all%s}}
  others: {promql: 'sum(probe_success{probe="served"})', good: ">= 2"}
"""


def verdict_of(folder, respond, keys=""):
    def pages(member, path, answer, seconds):
        return httpx2.Response(respond(member, seconds)) if path == "/buy" else answer

    steps = "[{fault: kill, target: {names: [node-2]}, hold: 15s}]"
    scenario = scenario_text(steps=steps, objectives="[{stay: others, during: hold, tolerate: 0s}]")
    ran = run_virtual(folder, scenario_file_text(scenario, indicators=INDICATORS + PROBES % keys), staged=Staged(pages=pages))
    return next(one for one in ran.verdict.findings if one.about == "objective")


@pytest.mark.parametrize(("window", "limit"), [(1, 4), (5, 10), (30, 60)])
@pytest.mark.parametrize(("keys", "verdict"), [("", "inconclusive"), (", fixed_rate: true", "pass")])
def test_a_rate_limit_is_no_failure(tmp_path, window, limit, keys, verdict):
    """The key that the hint names gives a pass."""
    counts = Counter()

    def respond(member, seconds):
        counts[member, seconds // window] += 1
        return 429 if counts[member, seconds // window] > limit else 200

    found = verdict_of(tmp_path, respond, keys)
    assert (found.verdict, "fixed_rate" in found.hint) == (verdict, not keys), found


@pytest.mark.parametrize(("since", "keys"), [(0, ""), (8, ", fixed_rate: true")])
def test_a_rejection_at_the_normal_rate_is_a_failure(tmp_path, since, keys):
    """The member rejects requests however few it gets."""
    found = verdict_of(tmp_path, lambda member, seconds: 429 if member == "node-1" and seconds >= since else 200, keys)
    assert found.verdict == "fail", found
