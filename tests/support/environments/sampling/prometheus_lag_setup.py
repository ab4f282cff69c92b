"""Builders, fixtures and sample values for ``test_prometheus_lag.py`` and the tests that build on it."""

from importlib.resources import files

from msgspec import structs

from meshkit_chaos.plan import Capabilities, Plan, make_plan
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_environment, load_scenarios

DEMO = files("meshkit_chaos") / "demo"
SOURCE = """metrics:
  prometheus:
    url: http://prom:9090
    every: 2s
    lag: 3s
    bearer: {env: METRICS_TEST_TOKEN}
"""
SCENARIO = b"""version: 1
indicators: {one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}}
scenarios:
  - id: a
    title: A
    steady_state: {for: 2s, indicators: [one-leader]}
    steps:
      - {fault: kill, id: dies, target: {count: 1}, hold: 3s}
      - {until: one-leader, timeout: 5s}
    objectives: [{converge: one-leader, within: 9s}]
"""


def load_prometheus_environment(**changes: object) -> EnvironmentDescription:
    text = (DEMO / "etcd-lab.yaml").read_text(encoding="utf-8")
    text = text[: text.index("metrics:")] + SOURCE + text[text.index("  names:") :]
    found = load_environment(text.encode(), path="lab.yaml")
    assert found.value is not None, found.problems
    return structs.replace(found.value, **changes)


def build_test_plan(environment: EnvironmentDescription) -> Plan:
    loaded = load_scenarios(SCENARIO, path="s.yaml", environment=environment)
    assert loaded.value is not None, loaded.problems
    able = Capabilities(members=("etcd-1", "etcd-2", "etcd-3"), levers=("kill", "start", "pause", "resume"), roles=("leader",))
    return make_plan(loaded.value.scenarios[0], environment, able, seed=1)
