"""The planning of network faults whose only peers are the services that a Compose environment does not list."""

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.plan import InjectNode
from tests.support.run.virtual_runs import plan_of

SCENARIO = """
version: 1
indicators: {up: {probe: {tcp: {address: "${member.host}:80"}}}}
scenarios:
  - id: alone
    title: Alone
    steady_state: {for: 2s, indicators: [up]}
    steps: [{fault: partition, with: {links: everyone}, target: {names: [a]}, hold: 2s}]
    objectives: [{recover: up, within: 5s}]
"""


def test_the_only_member_of_a_compose_project_can_be_cut_off():
    """The project may have other services, whereas a single process has nothing to be cut off from."""
    compose = "{version: 1, name: mesh, kind: compose, members: [a], compose: {project: staging}}"
    process = "{version: 1, name: mesh, kind: process, members: [a], command: [sleep, '9'], network: isolated}"
    assert [node.step.fault for node in plan_of(SCENARIO, environment=compose).nodes if isinstance(node, InjectNode)] == [
        "partition"
    ]
    with pytest.raises(CannotRun):
        plan_of(SCENARIO, environment=process)
