"""Tests for how the API client retries and reports rejected requests, with scripted responses in virtual time."""

import asyncio
from collections.abc import Iterator

import httpx2
import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.connection import ApiConnection
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import ClusterEntry, KubeContext, UserEntry
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualTimeLoop

CONTEXT = KubeContext(name="test", cluster=ClusterEntry(server="https://cluster.invalid"), user=UserEntry())
EMPTY_LIST = httpx2.Response(200, json={"metadata": {"resourceVersion": "1"}})


class ScriptedConnection(ApiConnection):
    """A connection that receives the given responses in order, and then repeats the last. ``sent_at`` is in seconds."""

    def __init__(self, *responses: httpx2.Response | Exception) -> None:
        super().__init__(lambda: CONTEXT, ManualClock())
        self.api = KubeApi(lambda: CONTEXT, ManualClock())
        self.api.connection = self
        self.started_at = 0.0
        self.sent_at: list[float] = []
        self._responses = list(responses)

    async def send(self, *_args: object, **_options: object) -> httpx2.Response:
        now = asyncio.get_running_loop().time()
        if not self.sent_at:
            self.started_at = now
        self.sent_at.append(round(now - self.started_at, 1))
        response = self._responses.pop(0) if len(self._responses) > 1 else self._responses[0]
        if isinstance(response, Exception):
            raise response
        return response


def rejection(retry_after: str, status: int = 429, message: str = "Too many requests") -> httpx2.Response:
    body = {"kind": "Status", "status": "Failure", "message": message}
    return httpx2.Response(status, json=body, headers={"Retry-After": retry_after} if retry_after else {})


@pytest.fixture
def runner() -> Iterator[asyncio.Runner]:
    with asyncio.Runner(loop_factory=VirtualTimeLoop) as virtual:
        yield virtual


@pytest.mark.parametrize("method", ["GET", "POST"])
@pytest.mark.parametrize(
    ("headers", "sent_at"),
    [
        (["0"], [0, 1]),
        (["5"], [0, 5]),
        (["120"], [0, 120]),
        (["1", "2", "4", "8", "16", "32"], [0, 1, 3, 7, 15, 31, 63]),
        (["Thu, 01 Jan 2026 00:00:20 GMT"], [0, 20]),
    ],
)
def test_throttled_request_waits_for_retry_after(
    runner: asyncio.Runner, method: str, headers: list[str], sent_at: list[int]
) -> None:
    """Each retry follows the requested delay, which is at least a second."""
    script = ScriptedConnection(*map(rejection, headers), EMPTY_LIST)
    assert runner.run(script.api.request(method, "/pods")) == EMPTY_LIST.content
    assert script.sent_at == sent_at


@pytest.mark.parametrize(
    ("status", "header", "attempts", "throttling"),
    [
        (429, "32", 4, True),
        (429, "0", 121, True),
        (429, "121", 1, True),
        (429, "", 1, False),
        (429, "soon", 1, False),
        (429, "-5", 1, False),
        (503, "5", 3, False),
    ],
)
def test_retries_end_without_a_timeout(
    runner: asyncio.Runner, status: int, header: str, attempts: int, throttling: bool
) -> None:
    """Endless throttling, a repeated server error and an invalid header all end with the server's response."""
    script = ScriptedConnection(rejection(header, status))
    with pytest.raises(ApiRefusal) as raised:
        runner.run(script.api.get("/pods"))
    assert (raised.value.status, len(script.sent_at), "throttling" in raised.value.hint) == (status, attempts, throttling)


@pytest.mark.parametrize("header", ["", "1", "10"])
def test_disruption_budget_is_reported_at_once(runner: asyncio.Runner, header: str) -> None:
    """A throttled eviction is retried, but an eviction that a budget rejects is not."""
    reason = "Cannot evict pod as it would violate the pod's disruption budget."
    script = ScriptedConnection(rejection("8"), rejection(header, message=reason))
    with pytest.raises(ApiRefusal) as raised:
        runner.run(script.api.create("/pods/etcd-0/eviction", {}))
    assert (raised.value.said, script.sent_at, runner.get_loop().time() - script.started_at) == (
        reason,
        [0, 8],
        pytest.approx(8),
    )


@pytest.mark.parametrize("earlier", [[], [EMPTY_LIST]], ids=["list", "watch"])
def test_timeout_during_the_wait_names_the_throttling(runner: asyncio.Runner, earlier: list[httpx2.Response]) -> None:
    """The caller's timeout ends the wait on time, and the cancellation carries one note with the cause."""
    script = ScriptedConnection(*earlier, rejection("32"))

    async def wait() -> None:
        async with asyncio.timeout(10):
            await script.api.until("/pods", {}, bool)

    with pytest.raises(TimeoutError) as raised:
        runner.run(wait())
    assert ["throttling" in note for note in getattr(raised.value.__cause__, "__notes__", ())] == [True]
    assert (script.sent_at[-1], runner.get_loop().time() - script.started_at) == (0, pytest.approx(10))


@pytest.mark.parametrize(
    ("method", "error", "attempts"),
    [("GET", httpx2.ReadError, 3), ("POST", httpx2.ReadError, 1), ("GET", httpx2.ReadTimeout, 1)],
)
def test_broken_connection_is_retried_if_safe(
    runner: asyncio.Runner, method: str, error: type[Exception], attempts: int
) -> None:
    """Neither a POST, which may have taken effect, nor a request that timed out is repeated."""
    script = ScriptedConnection(error("broken"))
    with pytest.raises(EnvironmentProblem, match="broken"):
        runner.run(script.api.request(method, "/pods"))
    assert len(script.sent_at) == attempts


@pytest.mark.parametrize(
    ("violation", "hinted"),
    [
        ("host namespaces (hostPID=true)", True),
        ('hostPath volumes (volume "cgroup")', True),
        ('non-default capabilities (container "helper" must not include "NET_ADMIN")', False),
        ('hostPort (container "etcd" uses hostPort 2379)', False),
    ],
)
def test_pod_security_hint_is_only_for_host_access(violation: str, hinted: bool) -> None:
    """Moving the helper pod to another namespace fixes only violations by hostPID and hostPath."""
    response = rejection("", 403, f'pods "x" is forbidden: violates PodSecurity "baseline:latest": {violation}')
    assert bool(ApiRefusal("POST /pods", response).hint) == hinted
