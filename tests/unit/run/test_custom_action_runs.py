"""Tests custom actions, and faults that target one process of a member, in full virtual runs."""

from pathlib import Path

import pytest

from meshkit_chaos.environments.feasibility import find_static_rejections
from meshkit_chaos.faults import Impose, Lift
from meshkit_chaos.report.events import describe_event
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import (
    ENVIRONMENT,
    FinishedRun,
    Staged,
    parse_test_environment,
    run_virtual,
    scenario_file_text,
    scenario_text,
)

LEVERS = """
named_levers:
  drained: {do: [meshctl, drain], undo: [meshctl, undrain], check: {command: [meshctl, drained]}, simulated: unavailable}
  watched: {do: [meshctl, watch], undo: [meshctl, unwatch], check: {command: [meshctl, watched]}}
  switchover: {do: [meshctl, step-down], check: {command: [meshctl, follows]}, simulated: new-leader}
"""
MESH = ENVIRONMENT + LEVERS
ATTACHED = """
version: 1
name: staging
kind: attached
members: [node-1, node-2]
levers: {kill: {do: [meshctl, kill], undo_with: start}, start: {do: [meshctl, start]}}
observe: {up: {command: [meshctl, up]}}
"""
OPTIONAL = "[{converge: one-leader, within: 5s, disturbance: optional}]"


def run(folder: Path, step: str, *, objectives: str = OPTIONAL, environment: str = MESH, **named: object) -> FinishedRun:
    text = scenario_file_text(scenario_text(steps=f"[{step}]", objectives=objectives))
    return run_virtual(folder / "run", text, environment=environment, **named)  # type: ignore[arg-type]  # passed through


@pytest.mark.parametrize(
    "step",
    [
        "{fault: lever, id: it, target: {role: leader}, with: {name: drained}, hold: 6s}",
        "{fault: act, id: it, target: {role: leader}, with: {name: switchover}}",
        "{fault: pause, id: it, target: {role: leader}, with: {process: meshd}, hold: 6s}",
    ],
)
def test_a_slow_election_is_noticed(tmp_path: Path, step: str) -> None:
    """Each of these faults removes the leader. The run passes if the election is fast enough, and fails otherwise."""
    seen = OPTIONAL.replace("optional", "required")
    ran = run(tmp_path / "soon", step, objectives=seen)
    assert ran.verdict.verdict == "pass", [found.sentence for found in ran.verdict.findings if found.verdict != "pass"]
    assert ran.verdict.environment == "clean"
    late = run(tmp_path / "late", step, objectives=seen, environment=MESH.replace("election: 1500ms", "election: 7s"))
    assert late.verdict.verdict == "fail"


def test_journal_records_custom_actions_by_name(tmp_path: Path) -> None:
    """The recorded undo is a typed call that names the action's layer, never a command line."""
    ran = run(tmp_path, "{fault: lever, id: it, target: {names: [node-2]}, with: {name: watched}, hold: 1s}")
    ((_, intent),) = ran.record.of(ev.FaultIntended)
    (call,), (undo,) = intent.calls, intent.undo
    assert isinstance(call, Impose)
    assert isinstance(undo, Lift)
    assert (undo.condition, undo.layer) == ("named-lever", "it")
    assert "meshctl" not in repr((call, undo))


@pytest.mark.parametrize("lies", ["named-lever", "lift"])
def test_action_that_falsely_reports_success_does_not_pass(tmp_path: Path, lies: str) -> None:
    """An action without an effect proves nothing, and an undo without an effect leaves the environment dirty."""
    step = "{fault: lever, id: it, target: {names: [node-2]}, with: {name: drained}, hold: 1s}"
    ran = run(tmp_path, step, staged=Staged(misbehaviour={lies: "lies"}))  # type: ignore[dict-item]  # one of the names
    assert ran.verdict.verdict != "pass"
    assert ran.verdict.environment == ("dirty" if lies == "lift" else "clean")


@pytest.mark.parametrize(
    ("step", "reason"),
    [
        (
            "{fault: lever, target: {}, with: {name: drainde}, hold: 1s}",
            "no custom action 'drainde' (did you mean 'drained'?)",
        ),
        ("{fault: lever, target: {}, with: {name: switchover}, hold: 1s}", "the action 'switchover' has no undo"),
        (
            "{fault: act, target: {}, with: {name: drained}}",
            "the action 'drained' has an undo command, which act would never run",
        ),
    ],
)
def test_unsuitable_custom_action_is_rejected_before_the_run(step: str, reason: str) -> None:
    """The rejection names the action and suggests what to write instead."""
    lab = parse_test_environment(MESH)
    loaded = load_scenarios(scenario_file_text(scenario_text(steps=f"[{step}]")).encode(), path="chaos-scenarios.yaml")
    assert loaded.value is not None, loaded.problems
    rejections = [str(refusal) for refusal in find_static_rejections(loaded.value.scenarios[0], lab)]
    assert len(rejections) == 1, rejections
    assert reason in rejections[0]


@pytest.mark.parametrize(
    ("step", "told"),
    [
        ("{fault: lever, id: it, target: {names: [node-2]}, with: {name: watched}, hold: 1s}", "lever node-2 with watched"),
        (
            "{fault: kill, id: it, target: {names: [node-2]}, with: {process: meshd}, hold: 1s}",
            "kill node-2, only its process meshd",
        ),
    ],
)
def test_event_description_names_the_action_or_process(tmp_path: Path, step: str, told: str) -> None:
    """The description of an injection names the action or process as well as the member."""
    ran = run(tmp_path, step)
    assert [describe_event(event).text for _, event in ran.record.of(ev.FaultIntended)] == [told]


def test_attached_environment_cannot_target_one_process(golden) -> None:
    """An attached environment controls its members only through commands, so the fault is rejected by name."""
    lab = parse_test_environment(ATTACHED)
    text = scenario_file_text(scenario_text(steps="[{fault: kill, target: {}, with: {process: meshd}, hold: 1s}]"))
    loaded = load_scenarios(text.encode(), path="chaos-scenarios.yaml")
    assert loaded.value is not None, loaded.problems
    message = " ".join(str(refusal) for refusal in find_static_rejections(loaded.value.scenarios[0], lab))
    assert message == golden


@pytest.mark.parametrize("given", ["{process: /bin/sh}", "{arguments: '('}", "{process: 5}"])
def test_invalid_process_selector_is_a_lint_error(given: str) -> None:
    """``process`` must be a program name, and ``arguments`` must be a valid pattern."""
    text = scenario_file_text(scenario_text(steps=f"[{{fault: kill, target: {{}}, with: {given}, hold: 1s}}]"))
    problems = load_scenarios(text.encode(), path="chaos-scenarios.yaml").problems
    assert [problem.rule for problem in problems if problem.severity == "error"] == ["MC117"]


def test_an_action_on_a_stopped_member_takes_effect(tmp_path: Path) -> None:
    """Its own check decides, so that a scenario can wipe or restore the files of a member that is down."""
    steps = (
        "{fault: kill, id: down, target: {names: [node-2]}}, {fault: act, id: it, target: {names: [node-2]}, "
        "with: {name: switchover}}, {wait: 6s}, {revert: down}"
    )
    assert run(tmp_path, steps).said("fault-bit-it") == "act (it) took effect on node-2"
