"""Tests of the gate's self-test: all its bad cases block, and it detects a gate that lets some of them through."""

from pathlib import Path

import pytest

from meshkit_chaos.gate import model
from meshkit_chaos.gate.decision import table
from meshkit_chaos.gate.overrides import validation
from meshkit_chaos.gate.policy.loader import load_policy
from meshkit_chaos.gate.selftest.checks import run_self_test
from meshkit_chaos.gate.selftest.history import name_matching_glob
from tests.support.gate.gate_builders import NOW, make_policy
from tests.support.paths import SUPPORT

GOOD = sorted((SUPPORT / "gate/good").glob("*-gate.yaml"))


@pytest.mark.parametrize("file", GOOD, ids=lambda file: file.stem)
def test_example_policies_pass_the_self_test(file: Path) -> None:
    """Each valid example policy opens for the control case and for nothing else."""
    value = load_policy(file.read_bytes(), path=file.name).value
    assert value is not None
    test = run_self_test(value, now=NOW)
    assert test.control.open, test.control.items
    assert test.opened == ()


def test_shadow_only_policy_has_no_self_test_cases() -> None:
    """A policy that is entirely in shadow mode never opens, so bad cases would prove nothing and none are run."""
    test = run_self_test(make_policy("version: 1\nrequirements:\n  - {id: a, scenarios: [x], mode: shadow}\n"), now=NOW)
    assert not test.control.open
    assert test.planted == ()


def return_none(*_: object, **__: object) -> None:
    return None


def test_self_test_detects_a_gate_that_forgets_failures(monkeypatch: pytest.MonkeyPatch) -> None:
    """With the failure check disabled, the self-test reports that a failure followed by a pass opens the gate."""
    monkeypatch.setattr(table, "_check_failures", return_none)
    assert "failed first, then passed on a retry" in {one.situation for one in run_self_test(make_policy(), now=NOW).opened}


def test_self_test_detects_unchecked_overrides(monkeypatch: pytest.MonkeyPatch) -> None:
    """With override validation disabled, the self-test reports that invalid overrides open the gate."""
    monkeypatch.setattr("meshkit_chaos.gate.decision.evaluate.check_override", return_none)
    opened = {one.situation for one in run_self_test(make_policy(), now=NOW).opened}
    assert {"failed, and an override expired", "failed, and an override approved by its author"} <= opened
    monkeypatch.setattr("meshkit_chaos.gate.decision.waivers.check_results_accepted", return_none)
    monkeypatch.setattr("meshkit_chaos.gate.decision.waivers.is_accepted", lambda *_: True)
    assert "failed, and an override that accepts less than was measured" in {
        one.situation for one in run_self_test(make_policy(), now=NOW).opened
    }
    assert validation.check_results_accepted is not return_none


def test_self_test_detects_a_gate_that_accepts_everything(monkeypatch: pytest.MonkeyPatch) -> None:
    """If every item code counted as passing, the self-test would report an open gate for every scenario."""
    monkeypatch.setattr("meshkit_chaos.gate.model.PASSING_CODES", frozenset(model.ItemCode.__args__))
    test = run_self_test(make_policy(), now=NOW)
    assert {one.scenario for one in test.planted} - {""} == {one.scenario for one in test.opened} - {""}


@pytest.mark.parametrize(("pattern", "name"), [("*", "w"), ("leader-*", "leader-w"), ("[ab]?-*-*", "ax-w-"), ("x", "x")])
def test_generated_scenario_name_matches_its_glob(pattern: str, name: str) -> None:
    """The self-test's scenarios get names that match the policy's patterns."""
    assert name_matching_glob(pattern, "w") == name
