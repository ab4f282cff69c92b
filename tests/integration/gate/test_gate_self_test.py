"""Tests of the gate's self-test: all its bad cases block, and it detects a gate that lets some of them through."""

import pytest

from meshkit_chaos.gate.decision import table
from meshkit_chaos.gate.selftest.checks import run_self_test
from tests.support.gate.gate_builders import NOW, make_policy

FULL_POLICY = """version: 1
environment_class: etcd-lab-*
runs: 3
regression:
  baseline: {subject: {branch: main}, releases_by: version}
nightly: {cron: "0 2 * * *", subject: {trigger: nightly}}
exercised_within: {leadership: 40d}
requirements:
  - {id: leadership, scenarios: [leader-killed, "shard-*"], at_least: 2, regression: on}
  - {id: release, tags: [release], objectives: [converge-x], fresh: 12h}
  - {id: often, scenarios: ["*"], simulated: accepted, failures: {at_most: 1, nights: 10}}
  - {id: later, severity: high, mode: shadow}
"""


def test_no_bad_case_opens_the_gate() -> None:
    """A policy that uses every feature opens for the control case and for none of the bad cases."""
    test = run_self_test(make_policy(FULL_POLICY), now=NOW)
    assert test.control.open, test.control
    assert test.opened == ()
    situations = {one.situation for one in test.planted}
    assert {"stale", "passed for another build", "one run too few", "a missing nightly run", "failed"} <= situations
    assert {
        "failed, and was marked invalid by one person",
        "failed, and the result was pruned",
        "failed under another spelling of the commit",
        "failed with the same binaries under another commit",
        "failed, and was relabelled so that no requirement selects it",
        "passed, but failed in too many recent nightly runs",
        "passed, with a limit that the build raised itself",
        "failed, and an override renewed twice, with the earlier ones deleted",
        "failed, and an override read from a branch that is not protected",
    } <= situations
    assert any("twenty times as slow" in one for one in situations)
    assert len(test.planted) >= 40


def return_none(*_: object, **__: object) -> None:
    return None


def test_self_test_detects_a_missing_freshness_check(monkeypatch: pytest.MonkeyPatch) -> None:
    """With the freshness check disabled, the self-test reports that the stale and future-dated cases open the gate."""
    monkeypatch.setattr(table, "_check_age_and_count", return_none)
    monkeypatch.setattr(table, "_check_clock", return_none)
    assert {one.situation for one in run_self_test(make_policy(FULL_POLICY), now=NOW).opened} >= {
        "stale",
        "dated in the future",
    }
