"""Tests that a run names the members' spelling of a metric that a query cannot find."""

from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import SCENARIO, Staged, run_virtual, scenario_file_text, scenario_text

HEALTH = '  health: {probe: {http: {url: "http://${member.host}:${member.port.client}/health"}, every: 200ms}}\n'
WAITED = SCENARIO.replace("{for: 1s, indicators: [one-leader]}", "{for: 1s, within: 3s, indicators: [one-leader, health]}")
TEXT = scenario_file_text(scenario_text(head=WAITED)).replace("scenarios:", f"{HEALTH}scenarios:", 1)


@pytest.mark.parametrize("spelt", ["etcd_server_is_leader_members", "etcd_server_is_leader_total", "etcd.server.is.leader"])
def test_missing_metric_hint_gives_the_exported_spelling(tmp_path: Path, spelt: str) -> None:
    """If the exported name has an extra unit, ``_total`` or dots, the run is invalid and the hint gives that name."""
    written = f'{{"{spelt}"}}' if "." in spelt else spelt

    def pages(_member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        return (
            httpx2.Response(200, text=answer.text.replace("etcd_server_is_leader", written)) if path == "/metrics" else answer
        )

    ran = run_virtual(tmp_path / "run", TEXT, staged=Staged(pages=pages))
    (missing,) = [event for _, event in ran.record.of(ev.MetricMissing)]
    assert (missing.metric, missing.near) == ("etcd_server_is_leader", (spelt,))
    findings = {finding.id: finding for finding in ran.verdict.findings}
    assert ran.verdict.verdict == "invalid"
    assert findings["steady-state-held-one-leader"].hint.endswith(f"similar names: {spelt}")


def test_aborted_baseline_blames_only_the_failing_indicator(tmp_path: Path) -> None:
    """The other steady state indicators were good for as long as they were sampled, so they are not invalid."""

    def pages(_member: str, path: str, answer: httpx2.Response, seconds: float) -> httpx2.Response:
        return httpx2.Response(200, text="") if path == "/metrics" else answer

    ran = run_virtual(tmp_path / "run", TEXT, staged=Staged(pages=pages))
    wrong = [finding.id for finding in ran.verdict.findings if finding.verdict == "invalid"]
    assert wrong == ["steady-state-held-one-leader"]
