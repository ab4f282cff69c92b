"""Regression tests for bugs that simulated runs found, each reduced to the smallest setup that shows it."""

import json
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

import pytest

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.objectives.recovery import judge_recovery_time
from tests.support.run.simulation.known_outages import generate_known_outage
from tests.support.run.simulation.random_run_setups import BadLever, SpontaneousDeath, World, _environment, _ScenarioGenerator
from tests.support.run.simulation.run_invariants import find_violations
from tests.support.run.simulation.run_simulator import SimulatedRun, simulate

PAUSED: Mapping[str, Any] = {"fault": "pause", "id": "s1", "target": {"names": ["node-3"]}, "hold": "1s"}


def _world(*vanishing: SpontaneousDeath, step: Mapping[str, Any] = PAUSED) -> World:
    """Return a setup in which a fault hits one follower of three, and nothing else happens except what is given."""
    rng = Random(1)
    environment = _environment(rng, 3, 200) | {"simulated": {"election": "300ms", "rejoin": "50ms"}}
    document = _ScenarioGenerator(rng, 3, 200).document()
    document["indicators"] = {"one-leader": {"promql": "sum(etcd_server_is_leader)", "good": "== 1"}}
    document["scenarios"] = [
        {
            "id": "small",
            "title": "A follower is hit",
            "steady_state": {"for": "1s", "indicators": ["one-leader"]},
            "rollback": {"within": "2s", "verify": ["one-leader"]},
            "timeout": "60s",
            "steps": [step],
            "objectives": [{"converge": "one-leader", "within": "2s", "disturbance": "optional"}],
        }
    ]
    return World(
        seed=1,
        scenarios=json.dumps(document),
        environment=json.dumps(environment),
        deployed=False,
        vanishing=vanishing,
    )


def _simulate_checked(folder: Path, *vanishing: SpontaneousDeath) -> SimulatedRun:
    run = simulate(_world(*vanishing), folder / "run")
    assert not find_violations(run)
    return run


def test_minimal_setup_passes(tmp_path: Path) -> None:
    """The setup of these tests passes without any trouble, so their results come from the trouble that they add."""
    assert _simulate_checked(tmp_path).verdict.verdict == "pass"


def test_a_member_that_dies_during_verification_is_not_called_clean(tmp_path: Path) -> None:
    """A member that dies while verification waits for indicators makes the environment dirty."""
    run = _simulate_checked(tmp_path, SpontaneousDeath(member="node-2", at=0.01, back=None, phase="verify"))
    assert run.verdict.environment == "dirty"
    assert run.verdict.verdict != "pass"


@pytest.mark.parametrize("at", [0.01, 0.03, 0.06])
def test_a_member_that_restarts_while_the_rollback_is_verified_is_no_pass(tmp_path: Path, at: float) -> None:
    """The fingerprint detects a member that died after the last member check and restarted before the fingerprint."""
    run = _simulate_checked(tmp_path, SpontaneousDeath(member="node-2", at=at, back=at + 0.01, phase="verify"))
    assert [event.member for _, event in run.record.of(ev.MemberDied)] == ["node-2"]
    assert run.verdict.verdict != "pass"


@pytest.mark.parametrize("at", [0.02, 0.13, 0.21, 0.34, 0.45])
def test_a_member_that_restarts_by_itself_is_no_pass(tmp_path: Path, at: float) -> None:
    """A member that died and restarted between two checks is detected as a new process, and the run does not pass."""
    run = _simulate_checked(tmp_path, SpontaneousDeath(member="node-2", at=at, back=at + 0.01, phase="settle"))
    died = [event.member for _, event in run.record.of(ev.MemberDied)]
    assert died == ["node-2"]
    assert run.verdict.verdict == "inconclusive"


def test_a_member_that_dies_after_its_restart_is_no_pass(tmp_path: Path) -> None:
    """The undo of a restart starts any stopped member, which could hide a death just before it."""
    world = _world(
        SpontaneousDeath(member="node-3", at=0.02, back=None, phase="revert"),
        step={"fault": "restart", "id": "s1", "target": {"names": ["node-3"]}},
    )
    run = simulate(replace(world, levers=(BadLever(lever="start", how="slow", first=2, times=1),)), tmp_path / "run")
    assert [event.member for _, event in run.record.of(ev.MemberDied)] == ["node-3"]
    assert run.verdict.verdict != "pass"
    assert not find_violations(run)


def test_recovery_before_the_revert_is_described_as_such(golden) -> None:
    """For a disturbance that began before the injection and ended before the revert, the finding does not state a length of 0
    s.
    """
    world = generate_known_outage(672, least=0)
    found = judge_recovery_time(world.record, world.objective, world.indicator)
    assert found.measured is not None
    assert found.measured.hi == 0
    assert found.sentence == golden


def test_abort_cancels_a_pending_injection(tmp_path: Path) -> None:
    """An abort at the instant of an injection cancels it before it can write its intent."""
    quiet = _simulate_checked(tmp_path / "quiet")
    looked = next(entry.seq for entry, event in quiet.record.of(ev.FingerprintTaken) if event.when == "before")
    run = simulate(replace(_world(), watchdog_dies_at=looked), tmp_path / "struck" / "run")
    assert run.record.first(ev.AbortDecided) is not None
    assert run.record.first(ev.FaultIntended) is None
    assert not find_violations(run)
