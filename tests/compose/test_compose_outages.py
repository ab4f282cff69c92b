"""Tests that a slow or unavailable Engine is not blamed on the mesh, and that nothing is left on it."""

import asyncio
import contextlib
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from meshkit_chaos.environments.network.timeouts import MemberTimeout
from meshkit_chaos.slo import Duration, TcpCheck
from meshkit_chaos.verdict.journal.events import FaultInjected
from tests.support.environments.compose.compose_runs import ForkingSandbox, wait_for_event
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import MESH, SCENARIOS, SERVER, deployed, write_project

SINGLE_MEMBER_MESH = MESH.replace("replicas: 3", "replicas: 1") + "accept_risks: [outside-access, outbound-connections]\n"
SINGLE_SERVICE_COMPOSE = f"services:\n  node:{SERVER}    network_mode: bridge\n"
KERNEL_CHECK_PROGRAM = """
import asyncio, sys
from meshkit_chaos.environments.kinds.compose.engine import client as engine_client
from meshkit_chaos.environments.kinds.compose.faults import requirements as needs
asyncio.run(needs.find_missing_kernel_features(engine_client.DockerEngine({"DOCKER_HOST": sys.argv[1]}), needs.HELPER_IMAGE))
"""


@contextlib.asynccontextmanager
async def engine_proxy(engine: PrivateEngine, before: Callable[[bytes], Awaitable[None]]) -> AsyncIterator[str]:
    """Yield a ``DOCKER_HOST`` that proxies to the Engine. ``before`` sees all data and may raise OSError to disconnect."""

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(2**16):
                await before(data)
                writer.write(data)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        answers, requests = await asyncio.open_unix_connection(engine.folder / "docker.sock")
        await asyncio.gather(copy(reader, requests), copy(answers, writer))

    with contextlib.closing(await asyncio.start_unix_server(serve, engine.folder / "relay.sock")):
        yield f"unix://{engine.folder}/relay.sock"


async def until_clean(engine: PrivateEngine) -> None:
    async with asyncio.timeout(90):
        while await asyncio.to_thread(engine.things):  # noqa: ASYNC110  # another process cleans up
            await asyncio.sleep(0.3)


def test_a_slow_engine_does_not_use_up_a_probes_timeout(
    tmp_path: Path, engine: PrivateEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The address lookup takes longer than the timeout. It avoids ``inspect``, which hangs for a CPU-starved container."""
    delay, passed = [0.0], []

    async def slow_down(data: bytes) -> None:
        passed.append(data)
        await asyncio.sleep(delay[0])

    async def probe() -> None:
        async with engine_proxy(engine, slow_down) as host:
            monkeypatch.setenv("DOCKER_HOST", host)
            async with deployed(tmp_path, SINGLE_MEMBER_MESH, SINGLE_SERVICE_COMPOSE) as mesh:
                inspect = f"{(await mesh.containers.require('node-1')).path}/json".encode()
                delay[0] = 0.3
                passed.clear()
                mesh.containers.forget_listing()
                async with (timeout := MemberTimeout(Duration.parse("500ms"))):
                    assert (await mesh.check("node-1", TcpCheck(address="node-1:8080"), Duration.parse("500ms"))).ok
                delay[0] = 0
                assert timeout.stopwatch.preparing > 0.5
                assert (b"GET /v1.4" in b"".join(passed), inspect in b"".join(passed)) == (True, False)

    asyncio.run(probe())


def test_killed_kernel_feature_check_leaves_nothing(engine: PrivateEngine) -> None:
    """Nothing is left even if the check is killed after creating its container and before starting it."""

    async def killed() -> None:
        async def kill_after_create(data: bytes) -> None:
            if data.startswith(b"HTTP/1.1 201"):
                trial.kill()

        async with engine_proxy(engine, kill_after_create) as host:
            trial = await asyncio.create_subprocess_exec(sys.executable, "-c", KERNEL_CHECK_PROGRAM, host)
            assert await trial.wait() == -9
            await until_clean(engine)

    asyncio.run(killed())


def test_engine_outage_until_the_run_ends_is_cleaned_up(corner: ForkingSandbox, engine: PrivateEngine) -> None:
    """The mesh is not blamed, and the watchdog removes the project once the Engine is back."""
    write_project(corner.folder, SINGLE_MEMBER_MESH, SINGLE_SERVICE_COMPOSE)
    scenarios = SCENARIOS.partition("  - id: everything")[0].replace("{within: 20s}", "{within: 1s, verify: [answers]}")
    (corner.folder / "chaos-scenarios.yaml").write_text(scenarios.replace("every: 500ms", "every: 200ms"))
    run = corner.run("crash")
    wait_for_event(run, FaultInjected)
    engine.stop()
    assert run.ended(within=180) == 3
    engine.start()
    assert "the way to the members: the Docker Engine" in run.said()
    assert "fail" not in {finding.verdict for finding in run.verdict().findings}
    asyncio.run(until_clean(engine))
