"""Builders, fixtures and sample values for ``test_lab_network.py`` and the tests that build on it."""

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.network.isolated.client import require_network_support
from meshkit_chaos.scenario.environment.model import NetworkSettings
from tests.support.lab.lab_runs import Sandbox

SCENARIOS = """
  - id: leader-isolated
    title: A leader that is cut off is replaced within four seconds
    timeout: 30s
    steps: [{fault: partition, id: cut, target: {role: leader}, hold: 1500ms}]
    objectives: [{converge: one-leader, within: 4s, settle: 1s, disturbance: optional}]
  - id: leader-isolated-long
    title: A cut that is still in force when something else goes wrong
    timeout: 30s
    steps: [{fault: partition, id: cut, target: {role: leader}, hold: 20s}]
    objectives: [{converge: one-leader, within: 4s, settle: 1s, disturbance: optional}]
  - id: leader-slow
    title: A leader whose packets are late stays the leader
    timeout: 30s
    steps: [{fault: latency, id: slow, target: {role: leader}, with: {delay: 15ms, jitter: 3ms}, hold: 1500ms}]
    objectives: [{stay: one-leader, during: hold, tolerate: 2s}]
"""


@pytest.fixture(scope="session")
def possible() -> None:
    try:
        require_network_support(NetworkSettings())
    except CannotRun as error:
        pytest.skip(error.message)


@pytest.fixture
def networked(corner: Sandbox, possible: None) -> Sandbox:
    """The lab's YAML files, extended with an isolated network and network fault scenarios."""
    environment, scenarios = corner.folder / "etcd-lab.yaml", corner.folder / "chaos-scenarios.yaml"
    text = environment.read_text(encoding="utf-8")
    environment.write_text(text.replace("kind: process\n", "kind: process\nnetwork: isolated\n"), encoding="utf-8")
    scenarios.write_text(scenarios.read_text(encoding="utf-8").rstrip() + SCENARIOS, encoding="utf-8")
    return corner
