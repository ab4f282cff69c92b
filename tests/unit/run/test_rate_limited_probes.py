"""A probe does not cause an outage by exceeding a rate limit that its declared rate respects."""

import httpx2
import pytest

from tests.support.run.virtual_runs import INDICATORS, Staged, run_virtual, scenario_file_text, scenario_text

PROBES = """  served: {probe: {http: {url: 'http://${member.host}:${member.port.client}/buy'}, every: 1s, need: all%s}}
  others: {promql: 'sum(probe_success{probe="served"})', good: ">= 2"}
"""


@pytest.mark.parametrize("status", [403, 429])
@pytest.mark.parametrize(("keys", "verdict"), [("", "pass"), (", fixed_rate: true", "pass"), (", fixed_rate: false", "fail")])
def test_a_probe_keeps_its_rate_unless_the_user_allows_more(tmp_path, status, keys, verdict):
    """A server with a rate limit is overloaded only by a probe with ``fixed_rate: false``."""
    requests = []

    def pages(member, path, answer, seconds):
        if path != "/buy":
            return answer
        requests.append((member, seconds))
        recent = sum(name == member and seconds - then < 5 for name, then in requests)
        return httpx2.Response(status if recent > 6 else 200)

    steps = "[{fault: kill, target: {names: [node-2]}, hold: 15s}]"
    scenario = scenario_text(steps=steps, objectives="[{stay: others, during: hold, tolerate: 0s}]")
    ran = run_virtual(tmp_path, scenario_file_text(scenario, indicators=INDICATORS + PROBES % keys), staged=Staged(pages=pages))
    assert ran.verdict.verdict == verdict, ran.verdict.findings
