"""Tests faults on dependencies: they take effect and are reverted, and do not count against the members."""

import re
import textwrap
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.faults import CATALOGUE, Start
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import (
    ENVIRONMENT,
    Staged,
    parse_test_environment,
    plan_for,
    plan_of,
    run_virtual,
    scenario_file_text,
    scenario_text,
)

MESH = f"{ENVIRONMENT}dependencies: [{{name: store, ports: [client]}}, {{name: bus}}]\n"
STAYS = "[{stay: one-leader, during: hold}]"
ONLY_MEMBERS = sorted(kind for kind, fault in CATALOGUE.items() if fault.only_members)


WITH = {"clock-jump": ", with: {by: 1m}", "clock-skew": ", with: {off: 1m}"}


def step(fault: str, more: str = "") -> str:
    held = "" if CATALOGUE[fault].momentary else ", hold: 2s"
    return f"{{fault: {fault}, id: {fault}, target: {{dependency: store}}{held}{more}}}"


def plan_of_unlinted(steps: str) -> None:
    """Build a plan for an environment that the scenario file was not linted with."""
    lab = parse_test_environment(MESH)
    loaded = load_scenarios(
        scenario_file_text(scenario_text(steps=steps, objectives=STAYS)).encode(), path="s.yaml", environment=None
    )
    assert loaded.value is not None, loaded.problems
    plan_for(loaded.value.scenarios[0], lab)


@pytest.mark.parametrize("fault", sorted(CATALOGUE.keys() - set(ONLY_MEMBERS)))
def test_dependency_fault_takes_effect_and_is_reverted(tmp_path: Path, fault: str) -> None:
    """Every fault that can target a dependency takes effect on it, names it, and leaves the environment clean."""
    example = re.sub(r"target: \{[^}]*\}", "target: {dependency: store}", CATALOGUE[fault].example)
    steps = textwrap.indent(f"\n{example}\n- {{wait: 1s}}", "  ")
    ran = run_virtual(tmp_path, scenario_file_text(scenario_text(steps=steps, objectives=STAYS)), environment=MESH)
    assert ran.verdict.verdict == "pass", ran.verdict.findings
    intent, verified = ran.record.last(ev.FaultIntended), ran.record.last(ev.EnvironmentVerified)
    assert intent is not None
    assert intent[1].members == ("store",)
    assert {(event.member, event.bit) for _, event in ran.record.of(ev.EffectObserved)} == {("store", True)}
    assert verified is not None
    assert verified[1].clean


def test_dependencies_do_not_count_towards_the_blast_radius(tmp_path: Path) -> None:
    """With two dependencies down, one member can still be targeted. Dependencies are never candidates for a member target."""
    steps = "[{fault: kill, id: s, target: {dependency: store}}, {fault: pause, id: b, target: {dependency: bus}}, "
    steps += "{fault: kill, id: m, target: {share: 30%}, hold: 2s}]"
    ran = run_virtual(tmp_path, scenario_file_text(scenario_text(steps=steps, objectives=STAYS)), environment=MESH)
    assert [event.members[0].partition("-")[0] for _, event in ran.record.of(ev.FaultIntended)] == ["store", "bus", "node"]
    assert ran.record.last(ev.AbortDecided) is None
    (resolved,) = [event for _, event in ran.record.of(ev.TargetResolved) if event.node == "m"]
    assert resolved.candidates == ("node-1", "node-2", "node-3")


def test_dependency_that_stays_down_is_reported(tmp_path: Path) -> None:
    """If the revert falsely reports success, verification names the dependency that is down."""
    text = scenario_file_text(scenario_text(steps=f"[{step('kill')}]", objectives=STAYS, more="rollback: {within: 1s}"))
    text = text.replace("    rollback: {within: 5s, verify: [one-leader]}\n", "")
    ran = run_virtual(tmp_path, text, environment=MESH, staged=Staged(misbehaviour={"start": "lies"}, deployed=False))
    verified = ran.record.last(ev.EnvironmentVerified)
    assert "store is down" in verified[1].differences


def test_killing_a_dead_dependency_again_is_rejected(golden) -> None:
    """Planning rejects a second kill of a dependency that was not restarted."""
    steps = "[{fault: kill, id: a, target: {dependency: store}}, {fault: kill, id: b, target: {dependency: store}, hold: 1s}]"
    with pytest.raises(CannotRun) as raised:
        plan_of_unlinted(steps)
    assert str(raised.value) == golden


@pytest.mark.parametrize("fault", ONLY_MEMBERS)
def test_member_only_fault_on_a_dependency_is_rejected(fault: str, golden) -> None:
    """Planning rejects a fault that applies only to members, and gives the reason."""
    with pytest.raises(CannotRun) as raised:
        plan_of_unlinted(f"[{step(fault, WITH.get(fault, ''))}]")
    assert str(raised.value) == golden


def test_draining_a_dependency_is_rejected(golden) -> None:
    """Unlike a member, a dependency cannot be drained."""
    with pytest.raises(CannotRun) as raised:
        plan_of_unlinted(f"[{step('stop', ', with: {drain: first}')}]")
    assert str(raised.value) == golden


def test_unknown_dependency_error_suggests_similar_names(golden) -> None:
    """The error for a misspelt dependency lists the names that exist."""
    with pytest.raises(CannotRun) as raised:
        plan_of_unlinted("[{fault: kill, target: {dependency: stor}, hold: 1s}]")
    assert str(raised.value) == golden


def test_killed_dependency_is_reverted_by_starting_it(tmp_path: Path) -> None:
    """The revert of a kill starts the dependency itself."""
    plan = plan_of(scenario_file_text(scenario_text(steps=f"[{step('kill')}]", objectives=STAYS)), environment=MESH)
    assert plan.blast_radius == 1
    ran = run_virtual(
        tmp_path, scenario_file_text(scenario_text(steps=f"[{step('kill')}]", objectives=STAYS)), environment=MESH
    )
    assert [event.calls for _, event in ran.record.of(ev.RevertIntended)] == [(Start("store"),)]


@pytest.mark.parametrize(
    ("hold", "fault", "verdict"), [("2s", "kill", "pass"), ("20s", "kill", "fail"), ("20s", "partition", "fail")]
)
def test_leader_lease_survives_only_a_short_store_outage(tmp_path: Path, hold: str, fault: str, verdict: str) -> None:
    """The leader keeps leading without the store until its lease expires.

    After that, there is no leader until the store returns.
    """
    leased = MESH.replace("election: 1500ms", "lease: {for: 8s, renewed: 5s, in: store}")
    steps = f"[{{fault: {fault}, target: {{dependency: store}}, hold: {hold}}}]"
    ran = run_virtual(tmp_path, scenario_file_text(scenario_text(steps=steps, objectives=STAYS)), environment=leased)
    assert ran.verdict.verdict == verdict, ran.verdict.findings
