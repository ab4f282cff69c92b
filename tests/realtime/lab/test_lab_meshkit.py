"""Tests for the MeshKit pack on its stand-in: the healthy stand-in would be released, and each deliberate bug would not."""

import json
import re
from typing import Any

import pytest
import yaml

from meshkit_chaos.authoring.packs import find_pack
from tests.support.lab.lab_runs import Sandbox

pytestmark = pytest.mark.timeout(1800)

PACK = find_pack("meshkit").read_files()
NETWORK = "chaos-scenarios-network.yaml"
FILE_OF = {
    scenario["id"]: file
    for file in ("chaos-scenarios.yaml", "chaos-scenarios-fencing.yaml", NETWORK)
    for scenario in yaml.safe_load(PACK[file])["scenarios"]
}
KNOWN_FAILURES = {
    (entry["scenario"], entry["objective"]) for entry in yaml.safe_load(PACK["chaos-gate.yaml"])["known_failures"]
}
CERTAIN_FAILURES = {"clock-behind": "consistent-lease", "leader-unheard": "converge-leader-is-heard"}
"""The known failures that do not depend on the injection offset."""
REGRESSIONS = {
    name: (scenario, objective)
    for name, scenario, objective in re.findall(
        r"^\| `?([a-z-]+)`? \|[^|]+\| `([a-z-]+)` \| `([a-z-]+)` \|$",
        PACK["README.md"].partition("## Regressions")[2],
        re.MULTILINE,
    )
}
FAULTS = {
    "stale-last-seen": ("quiet", "stay-all-alive"),
    "no-step-down": ("leader-frozen", "no-second-leader"),
    "repeated-token": ("leader-stopped", "consistent-lease"),
    "late-writes": ("deposed-leader-writes", "always-no-late-writes"),
    "drain-ignored": ("leader-stopped", "converge-one-leader"),
    "any-certificate": ("certificate-expired", "converge-marked-as-left"),
}
_WITHIN_S = 580.0
_ATTEMPTS = 3
"""The number of attempts. A scenario is retried only if it is undecided, which a busy machine can cause."""


@pytest.fixture
def meshkit(sandbox: Sandbox) -> Sandbox:
    """A sandbox with the files that ``init --mesh meshkit`` writes."""
    code, _, said = sandbox.command("init", "chaos", "--mesh", "meshkit")
    assert code == 0, said
    return sandbox


def run_until_decided(sandbox: Sandbox, scenario: str, *more: str) -> dict[str, Any]:
    """Run a scenario, retrying if it is undecided, and return the findings that are no pass by id. Each run must clean up."""
    findings: dict[str, Any] = {}
    for attempt in range(_ATTEMPTS):
        out, file = sandbox.folder / f"results-{attempt}", sandbox.folder / "chaos" / FILE_OF[scenario]
        # Without an offset, a fault begins and ends just at a sample, which can hide the same part of it in every attempt.
        is_shifted = attempt and scenario != "quiet"  # which has no fault
        timing = ("--spread", "1s", "--offset", f"{100 // attempt}ms") if is_shifted else ("--spread", "0s")
        words = ("run", scenario, "--file", str(file), "--out", str(out), "--seed", "3", *timing)
        _, _, stderr = sandbox.command(*words, *more, within=_WITHIN_S)
        run = json.loads((out / "verdict.json").read_bytes())["runs"][-1]
        assert run["environment"] == "clean", stderr
        assert not sandbox.left()
        findings = {finding["id"]: finding for finding in run["findings"] if finding["verdict"] != "pass"}
        if not (verdicts := {finding["verdict"] for finding in blocking(scenario, findings).values()}) or "fail" in verdicts:
            break
    return findings


def blocking(scenario: str, findings: dict[str, Any]) -> dict[str, Any]:
    """Return the findings that the pack's policy counts."""
    return {
        name: finding
        for name, finding in findings.items()
        if not finding["informational"] and (scenario, name) not in KNOWN_FAILURES
    }


@pytest.mark.sample("leader-stopped")
@pytest.mark.parametrize("scenario", FILE_OF)
def test_healthy_stand_in_meets_its_blocking_objectives(
    meshkit: Sandbox, scenario: str, request: pytest.FixtureRequest
) -> None:
    """Without a deliberate bug, the stand-in has the known failures of real nodes, and no others."""
    if FILE_OF[scenario] == NETWORK:
        request.getfixturevalue("network_support")
    findings = run_until_decided(meshkit, scenario)
    assert [finding["sentence"] for finding in blocking(scenario, findings).values()] == []
    if scenario in CERTAIN_FAILURES:
        assert findings[CERTAIN_FAILURES[scenario]]["verdict"] == "fail"


@pytest.mark.sample("token-restarts-after-release")
@pytest.mark.parametrize(
    "bug", [pytest.param(bug, marks=[pytest.mark.punctual] * (bug == "late-step-down")) for bug in (*REGRESSIONS, *FAULTS)]
)
def test_bug_fails_a_blocking_objective(meshkit: Sandbox, bug: str) -> None:
    """Each regression fails the objective that the README names for it, and each other bug the one that covers it."""
    assert len(REGRESSIONS) == 6
    scenario, objective = (REGRESSIONS | FAULTS)[bug]
    findings = run_until_decided(meshkit, scenario, "--var", f"{'faults' if bug in FAULTS else 'regression'}={bug}")
    assert blocking(scenario, findings).get(objective, {}).get("verdict") == "fail", findings
