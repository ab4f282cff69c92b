"""Tests that the fast path for requests to a simulated mesh behaves like the full HTTP stack."""

import asyncio

import httpx2
import pytest

from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from tests.support.run.virtual_runs import ENVIRONMENT, parse_test_environment

ResponseParts = tuple[int, dict[str, str], bytes]


@pytest.mark.parametrize("path", ["/metrics", "/health", "/v3/maintenance/status", "/v3/kv/put", "/elsewhere"])
def test_fast_path_returns_the_same_response_as_http(path: str) -> None:
    """Both paths return the same status, headers and body, in either order and on repeated requests."""
    loop = VirtualTimeLoop()
    environment = SimulatedEnvironment(parse_test_environment(ENVIRONMENT), VirtualClock(loop), marker="m")
    url = f"http://node-1:2379{path}"

    async def via_fast_path() -> ResponseParts:
        async with environment.client().stream("GET", url) as answer:
            return answer.status_code, dict(answer.headers), b"".join([piece async for piece in answer.aiter_bytes()])

    async def via_full_stack() -> ResponseParts:
        answer = await environment.client().request("GET", url)
        assert answer.request.url == url
        return answer.status_code, dict(answer.headers), answer.content

    async def ask() -> set[str]:
        await environment.deploy()
        await asyncio.sleep(2)
        said = {repr([await way(), await way()]) for way in (via_fast_path, via_full_stack, via_fast_path)}
        await environment.close()
        return said

    assert len(run_in_virtual_time(loop, ask())) == 1


def test_down_member_refuses_connections_on_both_paths() -> None:
    """A request to a member that is down raises the same connection error on both paths."""
    loop = VirtualTimeLoop()
    environment = SimulatedEnvironment(parse_test_environment(ENVIRONMENT), VirtualClock(loop), marker="m")

    async def ask() -> None:
        client = environment.client()
        with pytest.raises(httpx2.ConnectError):
            await client.get("http://node-1:2379/metrics")
        with pytest.raises(httpx2.ConnectError):
            async with client.stream("GET", "http://node-1:2379/metrics"):
                raise AssertionError("nobody answers")
        await environment.close()

    run_in_virtual_time(loop, ask())
