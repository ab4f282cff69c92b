"""The conformance kit on local processes and on an attached system."""

import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from meshkit_chaos import conformance as kit
from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.kinds.attached.environment import AttachedEnvironment
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason as lacking
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.faults import CATALOGUE, CONDITION_NAMES, LeverCall
from meshkit_chaos.run.targets.persistent import attach_environment as attach
from meshkit_chaos.scenario.input_files import load_environment_file as load_environment_alone
from meshkit_chaos.slo import Duration
from tests.support.conformance.conformance_cases import (
    ENVIRONMENT_CHECKS,
    FAULT_CHECKS,
    PARAMETERS,
)
from tests.support.environments.attached_mesh import Mesh
from tests.support.run.virtual_runs import parse_test_environment as described

MEMBERS = f"""
version: 1
name: members
kind: process
clock: wall
members: [node-1, node-2]
command: [{sys.executable}, -IS, -c, "import select, time\\nwhile time.time(): select.select([], [], [], 0.05)"]
"""


@pytest.fixture
def processes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> kit.Case:
    """A conformance case with two trivial processes, whose faults another process can revert."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    folder = tmp_path / "environment"

    @asynccontextmanager
    async def opened() -> AsyncIterator[Environment]:
        environment = ProcessEnvironment.prepare(
            folder, described(MEMBERS), environment_id="members", marker=ulid(SystemClock()), overrides={}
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

    return kit.Case(open=opened, elsewhere=elsewhere, without=tuple(name for name in CONDITION_NAMES if lacking(name)))


@pytest.mark.parametrize("check", ENVIRONMENT_CHECKS, ids=str)
def test_local_processes_pass_conformance_checks(processes: kit.Case, check: kit.Check) -> None:
    """Real processes are killed, stopped and paused individually, and another process can revert that."""
    kit.hold(check, processes)


PROCESS_FAULTS = ("kill", "stop", "pause", "restart", "rolling-restart", "clock-jump", "clock-skew")


def process_fault_param(check: kit.Check, kind: str) -> object:
    return pytest.param(kind, check, id=f"{kind}: {check}")


@pytest.mark.sample(12)
@pytest.mark.parametrize(
    ("kind", "check"),
    [process_fault_param(check, kind) for kind in PROCESS_FAULTS for check in FAULT_CHECKS],
)
def test_process_faults_pass_checks_on_real_processes(processes: kit.Case, kind: str, check: kit.Check) -> None:
    """The faults that pass on the simulated mesh also pass on real processes."""
    if missing := sorted(CATALOGUE[kind].levers & set(processes.without)):
        pytest.skip(f"this machine lacks {', '.join(missing)}")
    fault, parameters = CATALOGUE[kind], PARAMETERS.get(kind, {})
    kit.hold(check, kit.Case(open=processes.open, elsewhere=processes.elsewhere, fault=fault, parameters=parameters))


@pytest.fixture
def attached(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[kit.Case]:
    """A conformance case with three already running processes that are controlled by operator scripts."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    mesh = Mesh(tmp_path / "mesh", "staging-mesh")
    stop = '  stop: {do: [%s, -I, -S, lever.py, stop, "${member.name}", "${member.port.http}"], undo_with: start}\n  pause:'
    mesh.write_environment(lambda text: text.replace("  pause:", stop % sys.executable, 1))
    state = attach(
        load_environment_alone(mesh.folder / "mesh.yaml"), {}, environment_id=mesh.name, allow_commands=True, wait=Duration(0)
    )
    folder = environment_folder(mesh.name)

    @asynccontextmanager
    async def opened() -> AsyncIterator[Environment]:
        environment = AttachedEnvironment(state, folder)
        try:
            yield environment
        finally:
            await environment.close()

    async def elsewhere(environment: Environment, calls: tuple[LeverCall, ...]) -> None:
        del environment
        await kit.undo_elsewhere(folder, calls)

    try:
        yield kit.Case(open=opened, elsewhere=elsewhere)
    finally:
        mesh.end()


@pytest.mark.parametrize("check", ENVIRONMENT_CHECKS, ids=str)
def test_attached_mesh_passes_conformance_checks(attached: kit.Case, check: kit.Check) -> None:
    """An operator's commands behave like any other action: observable, idempotent and revertible by another process."""
    kit.hold(check, attached)


@pytest.mark.sample(2)
@pytest.mark.parametrize("kind", ["kill", "stop", "pause", "restart", "rolling-restart"])
def test_faults_take_effect_on_an_attached_mesh(attached: kit.Case, kind: str) -> None:
    """Each fault that the mesh's actions support takes effect and leaves nothing behind."""
    effect_check = next(check for check in FAULT_CHECKS if str(check) == "it is seen to bite")
    kit.hold(effect_check, kit.Case(open=attached.open, fault=CATALOGUE[kind]))
