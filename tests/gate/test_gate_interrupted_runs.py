"""Tests that an override can accept the failure of an interrupted run, once the build has run to completion."""

from __future__ import annotations

import pytest
from gate_worlds import HOUR, NOW, decided, history, one_run, overrides, result

from meshkit_chaos.clock import format_iso

OVERRIDE = """version: 1
overrides:
  - {id: o, scenario: leader-killed, objective: converge-one-leader, subject: {commit: c0ffee}, accept: {failing_runs: %d},
     reason: r, ticket: T-1, author: ann, approver: bo, created: "%s", expires: "%s"}
"""
INTERRUPTIONS = [{"outcome": "aborted"}, {"outcome": "crashed", "environment": "unknown"}, {"environment": "dirty"}]


def interrupted(how, hours):
    run = one_run("fail", prefix="cancelled", time=(6 * 10**9, None), **how)
    return result("fail", hours=hours, runs=(run,), environment=run.environment)


def accepting(runs):
    return overrides(OVERRIDE % (runs, format_iso(NOW - HOUR // 2), format_iso(NOW + 24 * HOUR)))


@pytest.mark.parametrize("how", INTERRUPTIONS)
@pytest.mark.parametrize(("then", "failures"), [("fail", 2), ("pass", 1)])
def test_the_suggested_override_opens_the_gate_after_a_complete_run(how, then, failures):
    """The suggested override counts the interrupted run among the failures that it accepts."""
    held = history(interrupted(how, hours=3), result(then, hours=2))
    (line,) = decided(held).items[0].commands
    assert f"--failing-runs {failures} " in line
    assert decided(held, file=accepting(failures)).open
    assert failures == 1 or not decided(held, file=accepting(failures - 1)).open


@pytest.mark.parametrize("how", INTERRUPTIONS)
@pytest.mark.parametrize("before", [(), ("pass",), ("fail",)])
def test_the_gate_asks_for_a_complete_run_first(how, before):
    """The gate suggests another run first, and a complete run from before the interruption is not enough."""
    held = history(interrupted(how, hours=2), *(result(verdict, hours=3) for verdict in before))
    decision = decided(held, file=accepting(2))
    assert not decision.open
    assert [line.split()[1] for line in decision.items[0].commands] == ["run"]
