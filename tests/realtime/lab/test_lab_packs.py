"""Tests for every pack as a new user gets it: written into an empty directory and run unedited on the real program."""

import json
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import pytest

from meshkit_chaos.authoring.packs import list_packs
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.slo.json_codec import decode
from meshkit_chaos.verdict.model import UNDECIDED
from tests.support.lab.lab_runs import Sandbox

pytestmark = pytest.mark.timeout(5400)

_WITHIN_S = 3000.0
_ATTEMPTS = 3
"""The number of attempts. A scenario is retried only if it is undecided, which a busy machine can cause."""


class BrokenSetting(NamedTuple):
    """A replacement in one of a pack's files, and the scenario that must then fail."""

    file: str
    pattern: str
    replacement: str
    scenario: str


BROKEN = {
    "etcd": BrokenSetting("etcd.yaml", "election-timeout=1000", "election-timeout=10000", "leader-killed"),
    "galera": BrokenSetting("galera.yaml", "suspect: PT5S", "suspect: PT14S", "server-killed"),
    "meshkit": BrokenSetting("stand-in.yaml", 'regression: ""', "regression: token-restarts-after-release", "leader-stopped"),
    "nats": BrokenSetting("chaos-scenarios.yaml", r'(num_replicas\\?":)3', r"\g<1>1", "stream-leader-stopped"),
    "patroni": BrokenSetting("patroni.yaml", 'ttl: "30"', 'ttl: "90"', "primary-killed"),
    "rabbitmq": BrokenSetting("rabbitmq.yaml", 'net_ticktime: "60"', 'net_ticktime: "120"', "leader-frozen"),
    "redis-cluster": BrokenSetting("redis-cluster.yaml", "node-timeout 2000", "node-timeout 15000", "master-killed"),
    "redis-sentinel": BrokenSetting(
        "redis-sentinel.yaml", "milliseconds mesh 1000", "milliseconds mesh 30000", "primary-killed"
    ),
    "zookeeper": BrokenSetting("zookeeper.yaml", "syncLimit=5", "syncLimit=40", "leader-frozen"),
}
FEW = {"etcd": ("leader-killed",), "meshkit": ("leader-stopped", "lease-store-away-briefly")}
"""Short selections, since a whole pack takes up to half an hour."""


@dataclass
class Team:
    """A repository with a pack in ``chaos``, and the remote that holds its history."""

    sandbox: Sandbox
    options: tuple[str, ...] = ()

    @property
    def folder(self) -> Path:
        return self.sandbox.folder / "repository"

    def git(self, *arguments: str) -> None:
        person = ("-c", "user.name=ann", "-c", "user.email=ann@example.org", "-c", "commit.gpgsign=false")
        subprocess.run(["git", *person, *arguments], cwd=self.folder, env=self.sandbox.variables(), check=True)

    def edit(self, name: str, pattern: str, replacement: str) -> None:
        file = self.folder / "chaos" / name
        text, count = re.subn(pattern, replacement, file.read_text("utf-8"))
        assert count, f"{name} has no {pattern!r}"
        file.write_text(text, encoding="utf-8")

    def push(self) -> None:
        self.git("commit", "--quiet", "--all", "--message", "A build")
        self.git("push", "--quiet", "origin", "main")

    def job(self, *arguments: str) -> tuple[int, str]:
        ran = self.sandbox.start("ci", *arguments, "--trusted-branch", "main", cwd=self.folder / "chaos")
        code, output = ran.ended(within=_WITHIN_S), ran.said() + ran.printed()
        if "there is no executable" in output:
            pytest.skip(f"a program is missing, .ci/run installs it: {output}")
        assert not self.sandbox.left()
        return code, output

    def release(self, scenarios: tuple[str, ...]) -> tuple[int, Decision, str]:
        """Run a nightly pipeline and the gate's job, and return that job's exit code, decision and output."""
        for _ in range(_ATTEMPTS):  # the seed gives a retry the same injection offset
            self.job("run", "--trigger", "nightly", "--seed", "7", "--scenarios", " ".join(scenarios), *self.options)
            reported, _ = self.job("report")
            code, output = self.job("gate")
            assert reported == code, output
            entry = json.loads((self.folder / "chaos/chaos-gate/chaos-gate-log.jsonl").read_bytes().splitlines()[-1])
            decision = decode(json.dumps(entry["body"]).encode(), Decision)
            scenarios = tuple(item.scenario for item in decision.items if item.code in ("inconclusive", "invalid"))
            if code != UNDECIDED or not scenarios:
                break
        return code, decision, output


def set_up_team(sandbox: Sandbox, pack: str) -> Team:
    team = Team(sandbox, ("--allow-commands",) if pack == "patroni" else ())  # as its README says
    code, _, stderr = sandbox.command("init", str(team.folder / "chaos"), "--mesh", pack)
    assert code == 0, stderr
    team.git("init", "--quiet", "--initial-branch", "main")
    team.git("init", "--quiet", "--bare", "../origin.git")
    team.git("remote", "add", "origin", str(sandbox.folder / "origin.git"))
    team.git("add", "chaos")
    if pack == "meshkit":  # the policy accepts only real nodes, which the stand-in plays here
        team.edit("chaos-gate.yaml", "environment_class: meshkit-", "environment_class: stand-in-")
    return team


@pytest.mark.sample("etcd-few")
@pytest.mark.parametrize(
    ("pack", "scenarios"),
    [
        *(pytest.param(pack, few, id=f"{pack}-few") for pack, few in FEW.items()),
        *(pytest.param(pack.name, (), id=pack.name) for pack in list_packs()),
    ],
)
def test_the_gate_opens_for_the_healthy_system_and_closes_for_a_broken_one(
    sandbox: Sandbox, pack: str, scenarios: tuple[str, ...]
) -> None:
    """After ``init --mesh``, ``ci run``, ``ci report`` and ``ci gate`` release the system until one setting is broken."""
    team, broken = set_up_team(sandbox, pack), BROKEN[pack]
    if scenarios:
        team.edit("chaos-gate.yaml", r'scenarios: \["\*"\]', f"scenarios: [{', '.join(scenarios)}]")
    team.push()
    code, decision, output = team.release(scenarios)
    assert code == 0, output
    if not scenarios and "known_failures:" in (team.folder / "chaos/chaos-gate.yaml").read_text("utf-8"):
        assert any(note.startswith("ignored the known failure") for note in decision.notes), output

    team.edit(broken.file, broken.pattern, broken.replacement)
    team.push()
    code, decision, output = team.release((broken.scenario,))
    assert (code, [item.scenario for item in decision.items if item.code == "failed"]) == (1, [broken.scenario]), output


def _scenario_files() -> Iterator[tuple[str, str]]:
    for pack in list_packs():
        for file in pack.read_files():
            if file.startswith("chaos-scenarios") and not file.endswith(".test.yaml"):
                yield pack.name, file


@pytest.mark.sample("etcd-chaos-scenarios.yaml")
@pytest.mark.parametrize(("name", "file"), list(_scenario_files()))
def test_a_pack_has_no_blind_indicator(sandbox: Sandbox, name: str, file: str) -> None:
    """`calibrate` passes on the real program, and leaves no process or folder behind."""
    folder = sandbox.folder / "chaos"
    code, _, stderr = sandbox.command("init", str(folder), "--mesh", name)
    assert code == 0, stderr
    for _ in range(_ATTEMPTS):
        ran = sandbox.start("calibrate", "--file", file, "--allow-commands", cwd=folder)
        code = ran.ended(within=_WITHIN_S)
        if "there is no executable" in ran.printed():
            pytest.skip(f"a program is missing, .ci/run installs it: {ran.printed()}")
        assert not sandbox.left()
        if code != UNDECIDED:
            break
    assert code == 0, ran.printed()
