"""Tests that the examples and the etcd pack's network scenarios get their documented verdicts on real programs."""

import json
import os
import re
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.driver import find_obstacles
from meshkit_chaos.plan import capabilities_of, make_plan
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.scenario.loading import load_scenarios
from tests.support.lab.lab_runs import Sandbox
from tests.support.paths import ROOT

pytestmark = pytest.mark.usefixtures("etcd")

EXAMPLES = ROOT / "examples"
PACK = "../src/meshkit_chaos/packs/etcd"
"""The pack whose network scenarios run here. test_lab_packs runs one scenario per pack, and none that needs a network."""
PROGRAMS = {
    "etcd": (),
    PACK: (),
    "etcd-tls": (),
    "flaky-api": (),
    "nats-tls": ("nats-server",),
    "redis-kept": ("redis-server", "redis-cli"),
    "redis-keys": ("redis-server", "faketime"),
    "redis-lease": ("redis-server",),
}
FIVE_MEMBER_ENVIRONMENT = "../../../../examples/etcd/etcd-5.yaml"
_ROW = re.compile(r"^\| `(?P<scenario>[a-z0-9-]+)` \| (?P<verdict>[a-z-]+) \| ", re.MULTILINE)
_ID = re.compile(r"^  - id: (\S+)$", re.MULTILINE)
_ON_FIVE = re.compile(os.environ.get("MESHKIT_CHAOS_EXAMPLES_ON_FIVE", "isolated|cut|split|bridge|one-way"))
"""The scenarios that CI also runs on five members, because the count matters. Set it to ``.`` to select all."""
_WITHIN_S = 300.0
_ATTEMPTS = 3
"""The number of attempts. A scenario is retried only if it is undecided, which a busy machine can cause."""


@dataclass(frozen=True)
class Case:
    """One scenario of an example, in one of its environments, and the verdict that its README promises."""

    example: str
    file: str
    environment: str
    scenario: str
    verdict: str

    def __str__(self) -> str:
        return f"{Path(self.example).name}/{Path(self.environment).name}/{self.scenario}"


def documented_verdicts(example: str) -> dict[str, str]:
    found = _ROW.finditer((EXAMPLES / example / "README.md").read_text(encoding="utf-8"))
    return {row["scenario"]: row["verdict"] for row in found}


def cases() -> Iterator[Case]:
    places = [("redis-lease", "", ("redis-lease.yaml",)), ("redis-keys", "", ("redis-keys.yaml",))]
    places += [("redis-kept", "", ("redis-kept.yaml",)), ("flaky-api", "", ("shop.yaml",))]
    places += [(PACK, "-network", ("etcd-network.yaml", FIVE_MEMBER_ENVIRONMENT)), ("etcd", "-5", ("etcd-5.yaml",))]
    places += [("etcd", "-members", ("etcd-members.yaml",)), ("etcd", "-pressed", ("etcd-pressed.yaml",))]
    places += [("etcd", "-links", ("etcd-links.yaml",))]
    places += [("etcd-tls", "", ("etcd-tls.yaml",)), ("nats-tls", "", ("nats-tls.yaml",))]
    for example, which, environments in places:
        file = f"chaos-scenarios{which}.yaml"
        for scenario in _ID.findall((EXAMPLES / example / file).read_text(encoding="utf-8")):
            for environment in environments:
                if environment == FIVE_MEMBER_ENVIRONMENT and not _ON_FIVE.search(scenario):
                    continue
                yield Case(example, file, environment, scenario, documented_verdicts(example)[scenario])


def skip_if_faults_unsupported(case: Case) -> None:
    """Skip the test if this machine cannot inject the scenario's faults."""
    file = load_environment_file(EXAMPLES / case.example / case.environment)
    scenarios = load_scenarios((EXAMPLES / case.example / case.file).read_bytes(), path=case.file, environment=file).value
    assert scenarios is not None
    scenario = next(one for one in scenarios.scenarios if one.id == case.scenario)
    if reasons := "; ".join(find_obstacles(make_plan(scenario, file, capabilities_of(file), seed=0), deploys=True)):
        pytest.skip(reasons)


def run_until_decided(sandbox: Sandbox, case: Case, *more: str) -> str:
    """Run the case, retrying if it is undecided, and return the last verdict. Each run must clean up completely."""
    for program in PROGRAMS[case.example]:
        if shutil.which(program, path="/usr/sbin:/usr/bin:/usr/local/bin") is None:
            pytest.skip(f"needs {program}: .ci/install")
    folder, verdict = EXAMPLES / case.example, "inconclusive"
    sandbox.extra["MESHKIT_CHAOS_ALLOW_COMMANDS"] = "1"  # the examples have custom actions
    for attempt in range(_ATTEMPTS):
        out = sandbox.folder / f"results-{attempt}"
        where = ("--file", str(folder / case.file), "--env", str(folder / case.environment), "--out", str(out))
        code, _, stderr = sandbox.command("run", case.scenario, *where, "--seed", "7", *more, within=_WITHIN_S)
        summary = json.loads((out / "verdict.json").read_bytes())
        verdict = str(summary["scenarios"][0]["verdict"])
        assert summary["runs"][0]["environment"] == "clean", stderr
        assert not sandbox.left()
        assert code == {"pass": 0, "fail": 1}.get(verdict, 2)
        if verdict not in {"inconclusive", "invalid"}:
            break
    return verdict


@pytest.mark.sample(1)
@pytest.mark.parametrize("case", list(cases()), ids=str)
def test_scenario_gets_the_verdict_in_its_readme(sandbox: Sandbox, case: Case, request: pytest.FixtureRequest) -> None:
    """The verdict matches the README's table, the environment is clean, and no process is left."""
    if case.environment == "etcd-pressed.yaml":
        skip_if_faults_unsupported(case)
    elif case.example in {"etcd", PACK} and case.environment != "etcd-members.yaml":
        request.getfixturevalue("network_support")
    assert run_until_decided(sandbox, case) == case.verdict


def test_without_pre_vote_healing_changes_the_leader(sandbox: Sandbox, network_support: None) -> None:
    """An isolated follower returns with a higher term, so the leader changes after the fault and the pack detects that."""
    case = Case(PACK, "chaos-scenarios-network.yaml", "etcd-network.yaml", "follower-isolated", "fail")
    assert run_until_decided(sandbox, case, "--var", "pre_vote=false") == "fail"
    (verdict_file,) = sorted(sandbox.folder.glob("results-*/verdict.json"))[-1:]
    findings = {finding["id"]: finding for finding in json.loads(verdict_file.read_bytes())["runs"][-1]["findings"]}
    assert findings["no-change-afterwards"]["verdict"] == "fail"
    assert findings["stay-same-leader"]["verdict"] == "pass"
