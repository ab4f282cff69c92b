"""A drift must reach the monotonic clock, as a real one does."""

import pytest

from meshkit_chaos.plan import capabilities_of
from meshkit_chaos.plan.feasibility import find_plan_rejections
from meshkit_chaos.scenario.loading import load_environment, load_scenarios

ENVIRONMENT = "{version: 1, name: lab, kind: process, members: [a], command: [node], ports: [main], %s}"
SCENARIOS = """version: 1
indicators: {up: {probe: {tcp: {address: "${member.host}:${member.port.main}"}}}}
scenarios:
  - id: skew
    title: The lease survives
    steady_state: {for: 2s, indicators: [up]}
    steps: [{fault: clock-skew, target: {count: 1}, with: {%s}, hold: 5s}]
    objectives: [{stay: up, during: hold}]
"""


@pytest.mark.parametrize(
    ("keys", "parameters", "is_rejected"),
    [
        ("clock: wall", "drift: 10%", True),
        ("clock: wall", "'off': 5s", False),
        ("clock: all", "drift: 10%", False),
        ("clock: wall, accept_risks: [unseen-drift]", "drift: 10%", False),
    ],
)
def test_a_drift_of_the_wall_clock_alone_is_a_risk(keys, parameters, is_rejected):
    """A fixed offset affects only the wall clock in reality too."""
    environment = load_environment((ENVIRONMENT % keys).encode(), path="lab.yaml").value
    (scenario,) = load_scenarios((SCENARIOS % parameters).encode(), path="x.yaml").value.scenarios
    rejections = find_plan_rejections(scenario, environment, capabilities_of(environment))
    assert ["unseen-drift" in one.hint for one in rejections] == [True] * is_rejected
