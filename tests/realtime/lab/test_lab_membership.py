"""Tests for members that leave and rejoin a real etcd cluster, including when the runner dies meanwhile."""

import random
import shutil
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from meshkit_chaos import conformance as kit
from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import CATALOGUE, LeverCall
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import Sandbox, assert_undone, let_pass
from tests.support.paths import ROOT

pytestmark = pytest.mark.usefixtures("etcd")

EXAMPLE = ROOT / "examples/etcd"
ENVIRONMENT = "etcd-members.yaml"
SCENARIOS = "chaos-scenarios-members.yaml"


@pytest.fixture
def real(tmp_path: Path, etcd: None, monkeypatch: pytest.MonkeyPatch) -> kit.Case:
    """A conformance case with three etcd members, one of which leaves. Another process can revert the fault."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    folder = tmp_path / "environment"

    @asynccontextmanager
    async def opened() -> AsyncIterator[Environment]:
        described = load_environment_file(EXAMPLE / ENVIRONMENT)
        environment = ProcessEnvironment.prepare(
            folder, described, environment_id="members", marker=ulid(SystemClock()), overrides={}
        )
        try:
            await environment.deploy()
            yield environment
        finally:
            await environment.teardown()
            await environment.close()

    async def elsewhere(environment: Environment, calls: tuple[LeverCall, ...]) -> None:
        del environment
        await kit.undo_elsewhere(folder, calls)

    fault = CATALOGUE["membership-surge"]
    return kit.Case(open=opened, elsewhere=elsewhere, fault=fault, targets=("etcd-2",))


async def _undo_nothing(environment: Environment, calls: tuple[LeverCall, ...]) -> None:
    """Stand in for the other process in a case that is only used to list the conformance checks."""
    del environment, calls


@asynccontextmanager
async def _open_nothing() -> AsyncIterator[Environment]:
    raise AssertionError("only the names of the rules are asked")
    yield  # makes this function a generator


CONFORMANCE_CHECKS = kit.checks(kit.Case(open=_open_nothing, fault=CATALOGUE["membership-surge"], elsewhere=_undo_nothing))


@pytest.mark.sample(1)
@pytest.mark.parametrize("check", CONFORMANCE_CHECKS, ids=str)
def test_membership_surge_passes_conformance_checks(real: kit.Case, check: kit.Check) -> None:
    """etcd's member list shows who left and returned, the fault is idempotent, and another process can revert it."""
    kit.hold(check, real)


@pytest.mark.sample(1)
@pytest.mark.parametrize(("seed", "kind"), list(enumerate([ev.FaultIntended, ev.FaultInjected, ev.RevertIntended])))
def test_runner_killed_during_membership_change_leaves_nothing(sandbox: Sandbox, seed: int, kind: type) -> None:
    """If the runner is killed while a member leaves, is out or rejoins, nothing is left and the run does not pass."""
    shutil.copy(EXAMPLE / ENVIRONMENT, sandbox.folder)
    shutil.copy(EXAMPLE / SCENARIOS, sandbox.folder / "chaos-scenarios.yaml")
    run = sandbox.run("member-comes-and-goes")
    run.reached(kind)
    let_pass(random.Random(seed).uniform(0, 0.5))
    run.strike()
    assert run.ended() == -signal.SIGKILL
    sandbox.gone(what="member moving")
    assert assert_undone(run).outcome == "crashed"
