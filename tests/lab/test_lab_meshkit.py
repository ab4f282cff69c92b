"""Tests for the MeshKit pack on its stand-in: each scenario passes, and fails when the matching bug is enabled."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from lab_runs import Sandbox
from test_lab_network import possible  # noqa: F401  # a fixture

from meshkit_chaos.authoring.scenario_pack_lookup import find_pack

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
LOOPBACK, NETWORK = "chaos-scenarios.yaml", "chaos-scenarios-network.yaml"
_WITHIN_S = 500.0
_ATTEMPTS = 3
"""The number of attempts. A scenario is retried only if it is undecided, which a busy machine can cause."""
SMOKE = "leader-crashed"
"""Every pack's smoke scenario is run by test_lab_packs."""
SCENARIOS = [
    (file, name)
    for file in (LOOPBACK, NETWORK)
    for name in re.findall(r"^  - id: (\S+)$", find_pack("meshkit").read_files()[file], re.MULTILINE)
    if name != SMOKE
]
FAULTS = [
    (LOOPBACK, "quiet", "stale-last-seen", "stay-all-alive", "all-alive did not stay good"),
    (LOOPBACK, "node-joins", "slow-join", "recover-all-alive", "all-alive"),
    (LOOPBACK, "leader-frozen", "no-step-down", "no-second-leader", "one-leader had not recovered"),
    (LOOPBACK, "lease-store-away", "no-step-down", "leader-steps-down", "no-leader"),
    (LOOPBACK, "leader-stopped", "drain-ignored", "converge-one-leader", "over the limit of 2 s"),
    (LOOPBACK, "clock-ahead", "local-clock", "stay-leader-stays", "leader-stays did not stay good"),
    (LOOPBACK, "clock-was-ahead", "local-clock", "converge-one-leader", "one-leader"),
    (LOOPBACK, "certificate-expired", "any-certificate", "converge-loss-is-known", "loss-is-known"),
    (NETWORK, "leader-unheard", "deaf-leader", "converge-leader-is-heard", "leader-is-heard"),
]


@pytest.fixture
def meshkit(tmp_path: Path) -> Iterator[Sandbox]:
    """A sandbox with the files that ``init --mesh meshkit`` writes."""
    place = Sandbox(tmp_path)
    code, _, said = place.command("init", str(tmp_path / "chaos"), "--mesh", "meshkit")
    assert code == 0, said
    try:
        yield place
    finally:
        place.sweep()


def run_until_decided(corner: Sandbox, file: str, scenario: str, *more: str) -> dict[str, Any]:
    """Run a scenario, retrying if it is undecided, and return the run's JSON verdict. Each run must clean up."""
    run: dict[str, Any] = {}
    for attempt in range(_ATTEMPTS):
        out = corner.folder / f"results-{attempt}"
        words = ("run", scenario, "--file", str(corner.folder / "chaos" / file), "--out", str(out), "--seed", "3")
        _, _, stderr = corner.command(*words, "--spread", "0s", *more, within=_WITHIN_S)
        (run,) = json.loads((out / "verdict.json").read_bytes())["runs"]
        assert run["environment"] == "clean", stderr
        assert not corner.left()
        if run["verdict"] in {"pass", "fail"}:
            break
    return run


@pytest.mark.parametrize(("file", "scenario"), SCENARIOS, ids=[name for _, name in SCENARIOS])
def test_stand_in_without_bugs_passes_every_scenario(
    meshkit: Sandbox, file: str, scenario: str, request: pytest.FixtureRequest
) -> None:
    """The stand-in passes every scenario of the pack when none of its bugs is enabled."""
    if file == NETWORK:
        request.getfixturevalue("possible")
    run = run_until_decided(meshkit, file, scenario)
    assert run["verdict"] == "pass", [finding["sentence"] for finding in run["findings"] if finding["verdict"] != "pass"]


@pytest.mark.parametrize(
    ("file", "scenario", "fault", "objective", "said"), FAULTS, ids=[f"{one[1]}-{one[2]}" for one in FAULTS]
)
def test_enabled_bug_is_detected(
    meshkit: Sandbox, file: str, scenario: str, fault: str, objective: str, said: str, request: pytest.FixtureRequest
) -> None:
    """The scenario that covers the bug fails, with an objective and a message that point to the cause."""
    if file == NETWORK:
        request.getfixturevalue("possible")
    run = run_until_decided(meshkit, file, scenario, "--var", f"faults={fault}")
    findings = {finding["id"]: finding for finding in run["findings"]}
    assert (run["verdict"], findings[objective]["verdict"]) == ("fail", "fail")
    assert said in findings[objective]["sentence"]
