"""Tests that a requirement with a list of clusters needs a pass from each of them."""

from dataclasses import replace

import pytest
from msgspec import structs

from meshkit_chaos.gate.evidence.sources import MAX_DIGEST_RESULTS
from meshkit_chaos.gate.policy.loader import load_policy
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.selftest.checks import Trial, run_self_test
from meshkit_chaos.gate.selftest.history import SECOND, in_cluster, with_verdict
from meshkit_chaos.verdict.model import VerdictName

NOW = 1_800_000_000 * SECOND
CLUSTERS = [f"eu-{number}" for number in range(MAX_DIGEST_RESULTS + 5)]


@pytest.fixture(params=["commit", "digest"])
def policy(request: pytest.FixtureRequest) -> Policy:
    text = f"version: 1\nmatch: {request.param}\nrequirements: [{{id: all, scenarios: [leader-killed], clusters: {CLUSTERS}}}]"
    loaded = load_policy(text.encode(), path="chaos-gate.yaml")
    assert loaded.value is not None, loaded.problems
    return loaded.value


def passed_in(policy: Policy, clusters: list[str]) -> Trial:
    trial = Trial.passing(policy, now=NOW)
    return replace(trial, results=[in_cluster(trial.results[0], name) for name in clusters])


def test_gate_opens_when_the_last_cluster_passes(policy: Policy, golden) -> None:
    """The gate stays closed and names the missing clusters until all of them have passed."""
    early = passed_in(policy, CLUSTERS[2:]).decide()
    assert not early.open
    assert early.items[0].sentence == golden
    assert passed_in(policy, CLUSTERS).decide().open


@pytest.mark.parametrize(
    ("verdict", "hours", "code"), [("invalid", 1, "invalid"), ("pass", 48, "stale"), ("fail", 1, "failed")]
)
def test_newer_passes_in_other_clusters_do_not_compensate(policy: Policy, verdict: VerdictName, hours: int, code: str) -> None:
    """One cluster's invalid, stale or failed result blocks the gate, although all other clusters passed later."""
    trial = passed_in(policy, CLUSTERS)
    result = trial.results[-1]
    older = structs.replace(with_verdict(result, verdict), at=result.at - hours * 3600 * SECOND)
    decision = trial.replacing(result, older).decide()
    assert (decision.open, decision.items[0].code) == (False, code)


def test_self_test_includes_a_missing_cluster(policy: Policy, golden) -> None:
    """The gate's self-test also checks that the gate stays closed when one cluster is missing."""
    tried = run_self_test(policy, now=NOW)
    assert (tried.control.open, tried.opened) == (True, ())
    assert tried.planted[-1].situation == golden
