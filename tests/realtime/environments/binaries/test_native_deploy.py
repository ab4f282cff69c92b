"""Tests for deploying members from an environment's binaries: what is run, recorded, rejected and restarted."""

import asyncio
import hashlib
import shutil
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.binaries.build_report import BuildReport, BuiltBinary
from meshkit_chaos.environments.binaries.verification import host_platform, verify
from meshkit_chaos.environments.binaries.verified_copy import binary_copy_path
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.faults import Kill, Start
from meshkit_chaos.run.builds.native import pin_built_binaries
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_environment
from meshkit_chaos.slo.json_codec import decode, encode, encode_pretty
from meshkit_chaos.verdict.journal.events import DeployDone, MemberUp

SLEEP = shutil.which("sleep") or ""
pytestmark = pytest.mark.skipif(
    not SLEEP or host_platform() != "linux-x64" or verify(Path(SLEEP)).binary_class != "native",
    reason="needs Linux on x86-64 with a `sleep` that is a program of its own",
)


ENVIRONMENT_YAML = """\
version: 1
name: sleepers
kind: process
members: {count: 2, name: "sleeper-${index}"}
command: ["${binary.sleeper}", "600"]
binaries:
  sleeper: {path: out/sleeper}
clients:
  - name: load
    command: ["${binary.sleeper}", "601"]
    ports: [metrics]
    metrics: http://${member.host}:${member.port.metrics}/
"""


@pytest.fixture
def described(tmp_path: Path) -> EnvironmentDescription:
    """An environment of two members and a client, each running a copy of the machine's ``sleep``."""
    (tmp_path / "out").mkdir()
    shutil.copy(SLEEP, tmp_path / "out" / "sleeper")
    loaded = load_environment(ENVIRONMENT_YAML.encode(), path=str(tmp_path / "mesh.yaml"))
    assert loaded.value is not None, loaded.problems
    return loaded.value


def prepare_environment(described: EnvironmentDescription, folder: Path) -> ProcessEnvironment:
    return ProcessEnvironment.prepare(
        folder / "environment", described, environment_id="sleepers", marker=ulid(SystemClock()), overrides={}
    )


async def deploy_or_clean_up(environment: ProcessEnvironment) -> tuple[MemberUp, ...]:
    try:
        return await environment.deploy()
    except BaseException:
        await environment.teardown()
        await environment.close()
        raise


async def tear_down(environment: ProcessEnvironment) -> None:
    assert await environment.teardown() == ()
    await environment.close()


def test_members_run_the_verified_copy_and_it_is_recorded(described: EnvironmentDescription, tmp_path: Path) -> None:
    """Every member runs the verified bytes, and the deployment event holds the facts and round-trips."""

    async def go() -> tuple[MemberUp, ...]:
        environment = prepare_environment(described, tmp_path)
        members = await deploy_or_clean_up(environment)
        await tear_down(environment)
        return members

    members = asyncio.run(go())
    digest = hashlib.sha256(Path(SLEEP).read_bytes()).hexdigest()
    assert [(member.name, member.binary_digest) for member in members] == [
        (name, digest) for name in ("sleeper-1", "sleeper-2", "load")
    ]
    assert all(member.executable is not None and member.executable.digest == digest for member in members)
    event = DeployDone(members=members)
    assert decode(encode(event), DeployDone) == event


def test_a_client_is_no_member(described: EnvironmentDescription, tmp_path: Path) -> None:
    """A client runs and is scraped and observed, but it cannot be a target and does not count as a member."""

    async def go() -> None:
        environment = prepare_environment(described, tmp_path)
        await deploy_or_clean_up(environment)
        assert environment.capabilities().members == ("sleeper-1", "sleeper-2")
        assert set(environment.scrape_targets()) == {"load"}
        assert {name for name, state in (await environment.observe()).items() if state.up} == {"sleeper-1", "sleeper-2", "load"}
        await tear_down(environment)

    asyncio.run(go())


def test_restarted_member_runs_the_verified_copy(described: EnvironmentDescription, tmp_path: Path) -> None:
    """A restart uses the copy even if the build output has changed, and a modified copy is rejected."""

    async def go() -> None:
        environment = prepare_environment(described, tmp_path)
        await deploy_or_clean_up(environment)
        (tmp_path / "out" / "sleeper").write_bytes(b"#!/bin/sh\n")
        before = await environment.observe()
        await environment.pull(Kill(member="sleeper-1"))
        await environment.pull(Start(member="sleeper-1"))
        after = await environment.observe()
        assert after["sleeper-1"].binary_digest == before["sleeper-1"].binary_digest
        copy = binary_copy_path(environment.data_folder, "sleeper")
        copy.unlink()
        shutil.copy(shutil.which("tail") or "", copy)
        await environment.pull(Kill(member="sleeper-2"))
        with pytest.raises(EnvironmentProblem, match="was changed after it was verified"):
            await environment.pull(Start(member="sleeper-2"))
        assert not (await environment.observe())["sleeper-2"].up
        await tear_down(environment)

    asyncio.run(go())


def test_loaded_environment_uses_the_verified_copy(described: EnvironmentDescription, tmp_path: Path) -> None:
    """A process that opens the environment later, such as the watchdog or ``recover``, starts the same verified copy."""

    async def go() -> None:
        environment = prepare_environment(described, tmp_path)
        await deploy_or_clean_up(environment)
        other = ProcessEnvironment.load(tmp_path / "environment")
        assert other is not None
        await other.pull(Kill(member="sleeper-1"))
        await other.pull(Start(member="sleeper-1"))
        assert all(member.executable is not None and member.pid for member in await other.members())
        await other.close()
        await tear_down(environment)

    asyncio.run(go())


def test_non_native_binary_is_not_deployed(described: EnvironmentDescription, tmp_path: Path, golden) -> None:
    """If native code is required, a script is rejected before anything starts, and nothing is left."""
    (tmp_path / "out" / "sleeper").write_bytes(b"#!/bin/sh\nexec sleep 600\n")
    environment = prepare_environment(described, tmp_path)
    with pytest.raises(EnvironmentProblem) as raised:
        asyncio.run(deploy_or_clean_up(environment))
    assert str(raised.value) == golden
    assert not Path(environment.data_folder).exists()


def test_a_script_is_deployed_where_anything_is_allowed(described: EnvironmentDescription, tmp_path: Path) -> None:
    """With ``native: any``, a script is deployed even though its process is the interpreter."""
    (tmp_path / "out" / "sleeper").write_bytes(b"#!/bin/sh\nexec sleep 600\n")
    anything = {"sleeper": structs.replace(described.binaries["sleeper"], native="any")}

    async def go() -> None:
        environment = prepare_environment(structs.replace(described, binaries=anything), tmp_path)
        members = await deploy_or_clean_up(environment)
        await tear_down(environment)
        assert {member.executable.binary_class for member in members} == {"script"}

    asyncio.run(go())


def write_build_report(described: EnvironmentDescription, folder: Path, **changed: object) -> Path:
    """Write a build result as ``native build`` would, and return its path."""
    facts = verify(folder / "out" / "sleeper")
    binary = BuiltBinary(
        name="sleeper", ok=bool(changed.get("ok", True)), problems=tuple(changed.get("problems", ())), facts=facts
    )  # type: ignore[arg-type]  # untyped test input
    report = BuildReport(
        environment=described.name,
        environment_digest=described.digest,
        platform="linux-x64",
        tool="0",
        ok=binary.ok,
        binaries=(binary,),
    )
    file = folder / "native-build.json"
    file.write_bytes(encode_pretty(report))
    return file


def test_binary_swapped_after_the_build_is_not_deployed(described: EnvironmentDescription, tmp_path: Path) -> None:
    """Given a build result, any other file than the one that was built is rejected, even if it is native."""
    built = write_build_report(described, tmp_path)
    shutil.copy(shutil.which("tail") or "", tmp_path / "out" / "sleeper")
    environment = prepare_environment(pin_built_binaries(described, built), tmp_path)
    with pytest.raises(EnvironmentProblem, match=r"its SHA-256 is .*, expected "):
        asyncio.run(deploy_or_clean_up(environment))


def test_nothing_is_deployed_from_a_build_that_failed(described: EnvironmentDescription, tmp_path: Path, golden) -> None:
    """A failed build stops the run before it starts, and the error says which binary failed and why."""
    built = write_build_report(described, tmp_path, ok=False, problems=("the build exited with code 1",))
    with pytest.raises(CannotRun) as raised:
        pin_built_binaries(described, built)
    assert str(raised.value) == golden
