"""Tests that an override can accept the failure of an interrupted run, once the build has run to completion."""

import pytest

from meshkit_chaos.base.clock import format_iso
from tests.support.gate.gate_builders import HOUR, NOW, make_decision, make_history, make_overrides, make_result, make_run

OVERRIDE = """version: 1
overrides:
  - {id: o, scenario: leader-killed, objective: converge-one-leader, subject: {commit: c0ffee}, accept: {failing_runs: %d},
     reason: r, ticket: T-1, author: ann, approver: bo, created: "%s", expires: "%s"}
"""
INTERRUPTIONS = [{"outcome": "aborted"}, {"outcome": "crashed", "environment": "unknown"}, {"environment": "dirty"}]


def interrupted_result(how, hours):
    run = make_run("fail", prefix="cancelled", time=(6 * 10**9, None), **how)
    return make_result("fail", hours=hours, runs=(run,), environment=run.environment)


def override_failing_runs(runs):
    return make_overrides(OVERRIDE % (runs, format_iso(NOW - HOUR // 2), format_iso(NOW + 24 * HOUR)))


@pytest.mark.parametrize("how", INTERRUPTIONS)
@pytest.mark.parametrize(("then", "failures"), [("fail", 2), ("pass", 1)])
def test_suggested_override_opens_the_gate_after_a_complete_run(how, then, failures):
    """The suggested override counts the interrupted run among the failures, and allows for a week of nights."""
    held = make_history(interrupted_result(how, hours=3), make_result(then, hours=2))
    (line,) = make_decision(held).items[0].commands
    assert f"--failing-runs {failures + 7} " in line
    assert make_decision(held, file=override_failing_runs(failures)).open
    assert failures == 1 or not make_decision(held, file=override_failing_runs(failures - 1)).open


@pytest.mark.parametrize("how", INTERRUPTIONS)
@pytest.mark.parametrize("before", [(), ("pass",), ("fail",)])
def test_gate_requires_a_complete_run_after_an_interruption(how, before):
    """The gate suggests another run first, and a complete run from before the interruption is not enough."""
    held = make_history(interrupted_result(how, hours=2), *(make_result(verdict, hours=3) for verdict in before))
    decision = make_decision(held, file=override_failing_runs(2))
    assert not decision.open
    assert [line.split()[1] for line in decision.items[0].commands] == ["run"]
