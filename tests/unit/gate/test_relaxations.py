"""Tests of which edits to a scenario or environment count as relaxing it, covering the grammar key by key."""

from typing import Any, get_args, get_type_hints

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import Struct, structs

from meshkit_chaos.gate.decision.strictness import STRICTNESS_RULES, find_environment_relaxations, find_relaxations
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.scenario.model import Scenario
from tests.support.thoroughness import examples

SCENARIO_YAML = """version: 1
indicators:
  one-leader: {promql: sum(is_leader), good: "== 1"}
  writes: {promql: sum(writes), good: ">= 1"}
scenarios:
  - id: leader-killed
    title: A killed leader is replaced
    severity: high
    tags: [release]
    modules: [leadership]
    prerequisites: [{members: ">= 3"}]
    steady_state: {for: 2s, indicators: [one-leader, writes]}
    steps:
      - {fault: latency, id: slow, target: {count: 2}, hold: 12s, with: {delay: 50ms}}
      - {wait: 2s, id: calm}
      - {fault: kill, id: dies, target: {role: leader}, hold: 12s}
      - {repeat: 3, id: again, every: 5s, steps: [{fault: pause, id: frozen, target: {count: 1}, hold: 2s}]}
    objectives:
      - {converge: one-leader, within: 5s, settle: 2s}
      - {stay: writes, id: mostly, during: hold, allowed: 5%}
    guard_rails: [{indicator: writes, bad_for: 30s}]
    rollback: {within: 30s, verify: [one-leader]}
    repeats: {up_to: 5, fail_at: 2}
"""
RELAXING_EDITS = {
    "a limit": ("within: 5s, settle", "within: 60s, settle"),
    "how long it must stay good": ("settle: 2s", "settle: 1s"),
    "flaps": ("settle: 2s}", "settle: 2s, flaps: allowed}"),
    "no disturbance needed": ("settle: 2s}", "settle: 2s, disturbance: optional}"),
    "informational": ("settle: 2s}", "settle: 2s, informational: true}"),
    "an objective left out": ("      - {converge: one-leader, within: 5s, settle: 2s}\n", ""),
    "a larger share": ("allowed: 5%", "allowed: 50%"),
    "an indicator's query": ("sum(is_leader)", "max(is_leader)"),
    "an indicator's band": ('good: "== 1"', 'good: ">= 0"'),
    "an open band": ('good: ">= 1"', 'good: "> 0"'),
    "missing series": ('good: "== 1"}', 'good: "== 1", missing: skip}'),
    "a shorter baseline": ("for: 2s", "for: 1s"),
    "a steady state that is waited for": ("steady_state: {for: 2s,", "steady_state: {for: 2s, within: 20s,"),
    "less of a steady state": ("indicators: [one-leader, writes]", "indicators: [one-leader]"),
    "a shorter fault": ("role: leader}, hold: 12s", "role: leader}, hold: 1s"),
    "another fault": ("fault: kill", "fault: pause"),
    "another target": ("role: leader", "not_role: leader"),
    "fewer targets": ("count: 2", "count: 1"),
    "a gentler fault": ("delay: 50ms", "delay: 5ms"),
    "another pause": ("wait: 2s", "wait: 20s"),
    "fewer times": ("repeat: 3", "repeat: 1"),
    "less often": ("every: 5s", "every: 50s"),
    "a step left out": ("      - {fault: latency, id: slow, target: {count: 2}, hold: 12s, with: {delay: 50ms}}\n", ""),
    "no guard rail": ("    guard_rails: [{indicator: writes, bad_for: 30s}]\n", ""),
    "a later guard rail": ("bad_for: 30s", "bad_for: 10m"),
    "less verified": (", verify: [one-leader]", ", may_stay_bad: [writes]"),
    "a slower rollback": ("rollback: {within: 30s", "rollback: {within: 90s"),
    "more failures let through": ("fail_at: 2", "fail_at: 4"),
    "fewer repeats": ("up_to: 5", "up_to: 3"),
    "no prerequisite": ('    prerequisites: [{members: ">= 3"}]\n', ""),
}
NON_RELAXING_EDITS = {
    "a limit": ("within: 5s, settle", "within: 4s, settle"),
    "a harder fault": ("delay: 50ms", "delay: 90ms"),
    "one more objective": ("    objectives:\n", "    objectives:\n      - {recover: writes, within: 9s}\n"),
    "a narrower band": ('good: ">= 1"', 'good: ">= 2"'),
    "labels and words": ("severity: high", "severity: low\n    owner: ann\n    description: more"),
    "a longer steady state": ("for: 2s", "for: 4s"),
    "no failure let through": ("fail_at: 2", "fail_at: 1"),
    "fewer flaws": ("allowed: 5%", "allowed: 1%"),
}


def edited_scenario(*edit: str) -> Scenario:
    text = SCENARIO_YAML.replace(*edit, 1) if edit else SCENARIO_YAML  # type: ignore[arg-type,call-arg]  # edit is an (old, new) pair
    assert not edit or text != SCENARIO_YAML, edit
    loaded = load_scenarios(text.encode(), path="chaos-scenarios.yaml")
    assert loaded.value is not None, loaded.problems
    return loaded.value.scenarios[0]


@pytest.mark.parametrize("edit", RELAXING_EDITS.values(), ids=RELAXING_EDITS)
def test_relaxing_edit_is_detected(edit: tuple[str, str]) -> None:
    """Each edit that could let a failing system pass is reported as a relaxation."""
    assert find_relaxations(edited_scenario(), edited_scenario(*edit))


@pytest.mark.parametrize("edit", NON_RELAXING_EDITS.values(), ids=NON_RELAXING_EDITS)
def test_stricter_edit_is_not_a_relaxation(edit: tuple[str, str]) -> None:
    """A build may always make a scenario stricter or change its labels."""
    assert find_relaxations(edited_scenario(), edited_scenario(*edit)) == ()


def test_relaxation_is_described_with_its_yaml_key() -> None:
    """The description names the objective, the key, and the old and new values."""
    relaxations = find_relaxations(edited_scenario(), edited_scenario(*RELAXING_EDITS["a limit"]))
    assert [(one.sentence, one.objective) for one in relaxations] == [
        ("converge-one-leader, within: 5 s → 60 s", "converge-one-leader")
    ]


ENVIRONMENT = """version: 1
name: lab
kind: process
class: etcd-lab
members: {count: 3, name: "node-${index}"}
command: [meshd, --lease, "${var.lease}"]
vars: {lease: "8"}
ports: [client]
roles:
  leader: {http: {url: "http://${member.host}:${member.port.client}/leader"}}
metrics: {url: "http://${member.host}:${member.port.client}/metrics"}
clients:
  - {name: load, command: [load, --rate, "100"]}
"""
RELAXING_ENVIRONMENT_EDITS = {
    "fewer members": ("count: 3", "count: 1"),
    "another leader": ("/leader", "/follower"),
    "other numbers": ("/metrics", "/good-numbers"),
    "fewer samples": ('/metrics"}', '/metrics", every: 30s}'),
    "less load": ('"100"', '"1"'),
    "no load": ('clients:\n  - {name: load, command: [load, --rate, "100"]}\n', ""),
    "another class": ("class: etcd-lab", "class: other"),
}


def edited_environment(*edit: str) -> EnvironmentDescription:
    text = ENVIRONMENT.replace(*edit, 1) if edit else ENVIRONMENT  # type: ignore[arg-type,call-arg]  # edit is an (old, new) pair
    assert not edit or text != ENVIRONMENT, edit
    loaded = load_environment(text.encode(), path="lab.yaml")
    assert loaded.value is not None, loaded.problems
    return loaded.value


@pytest.mark.parametrize("edit", RELAXING_ENVIRONMENT_EDITS.values(), ids=RELAXING_ENVIRONMENT_EDITS)
def test_relaxed_environment_is_detected(edit: tuple[str, str]) -> None:
    """Changes to the members, roles, metrics source, load or class are relaxations, because they matter as much as a limit."""
    assert find_environment_relaxations(edited_environment(), edited_environment(*edit))


def test_settings_of_the_system_under_test_may_change() -> None:
    """Changing the system's own settings is the purpose of a build, and adding members is not a relaxation."""
    for edit in (('"8"', '"12"'), ("count: 3", "count: 5"), ("--lease", "--other")):
        assert find_environment_relaxations(edited_environment(), edited_environment(*edit)) == ()


COMPARED_WHOLE = {
    "Band", "BasicAuth", "BinaryDescription", "BlastRadius", "CertificateSettings", "CheckPrerequisite", "CommandCheck",
    "DrainSettings", "ExternalMetrics", "GrafanaSettings", "GrpcHealthCheck", "HttpCheck", "IndicatorPrerequisite",
    "JoinedTemplate", "LeaderLease", "LeverCommand", "MemberDescription", "MembersPrerequisite", "MembershipCall",
    "MembershipDescription", "MembershipList", "NamedLeverDescription", "NetworkSettings", "ObserveSettings", "Probe",
    "ProxySettings", "Ramp", "ReadinessCheck", "ReadyCheck", "Repeats", "RequestTemplate", "SecretRef", "SecretSource",
    "ServerAccess", "SimulatedMesh", "StateCheck", "TcpCheck", "TlsFiles", "UpgradeSettings", "ValueSource", "VersionSettings",
    "WorkloadCheck", "CertificateCheck",
}  # fmt: skip
"""Types in which either every change or no change counts, so that a new key needs no strictness rule."""


def nested_structs(kind: Any, seen: set[type]) -> set[type]:
    """Return every struct type that ``kind`` can contain, at any depth."""
    if isinstance(kind, type) and issubclass(kind, Struct) and kind not in seen:
        seen.add(kind)
        for held in get_type_hints(kind).values():
            nested_structs(held, seen)
    for held in get_args(kind):
        nested_structs(held, seen)
    return seen


def test_every_key_of_the_grammar_has_a_rule() -> None:
    """Every key of scenarios and environments has a rule that determines whether changing it is a relaxation."""
    found = nested_structs(EnvironmentDescription, nested_structs(Scenario, set()))
    assert {part.__name__ for part in found - STRICTNESS_RULES.keys()} == COMPARED_WHOLE
    for part, rules in STRICTNESS_RULES.items():
        assert set(rules) == set(part.__struct_fields__), part.__name__


def duration_paths(value: Any, place: tuple[Any, ...] = ()) -> list[tuple[Any, ...]]:
    """Return the path of every non-zero duration in a scenario."""
    if isinstance(value, Struct):
        return [one for name in value.__struct_fields__ for one in duration_paths(getattr(value, name), (*place, name))]
    if isinstance(value, tuple):
        return [one for index, held in enumerate(value) for one in duration_paths(held, (*place, index))]
    return [place] if getattr(value, "ns", 0) else []


def scale_duration(value: Any, place: tuple[Any, ...], factor: float) -> Any:
    if not place:
        return type(value)(int(value.ns * factor))
    first, *rest = place
    if isinstance(value, tuple):
        return tuple(scale_duration(one, tuple(rest), factor) if index == first else one for index, one in enumerate(value))
    return structs.replace(value, **{first: scale_duration(getattr(value, first), tuple(rest), factor)})


@settings(max_examples=examples(200))
@given(st.data())
def test_changing_a_duration_is_a_relaxation_in_some_direction(data: st.DataObject) -> None:
    """Halving or doubling any duration except ``timeout`` is a relaxation in at least one direction."""
    before = edited_scenario()
    assert find_relaxations(before, before) == ()
    path = data.draw(st.sampled_from(duration_paths(before)))
    after = scale_duration(before, path, data.draw(st.sampled_from([0.5, 2.0])))
    free = path[0] == "timeout" or path == ("rollback", "lasting")  # which only follows the steady state
    assert bool(find_relaxations(before, after) or find_relaxations(after, before)) is not free, path
