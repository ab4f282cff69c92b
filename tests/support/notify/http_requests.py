"""Sends requests with the channels' HTTP client."""

from pathlib import Path

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.notify.channels.http import ChannelHttpClient, HttpResult, open_http_client
from meshkit_chaos.notify.channels.transport import ServerReach
from meshkit_chaos.scenario.environment.settings import SecretRef, TlsFiles
from meshkit_chaos.slo import Duration
from tests.support.notify.threaded_server import Fault, FaultyHandler, serve_in_thread

TOKEN = "xoxb-very-secret"


async def echo_handler(request: Request) -> HttpResponse:
    return HttpResponse.from_json({"ok": True, "seen": request.body.decode()}, status=201)


def make_client(folder: Path, *, timeout: str = "1m", tls: TlsFiles | None = None) -> ChannelHttpClient:
    secrets = SourceSecrets(folder=folder, variables={"TOKEN": TOKEN})
    token = secrets.read(SecretRef(env="TOKEN"), purpose="the token")
    reach = ServerReach(timeout=Duration.parse(timeout), tls=tls)
    headers = {"Authorization": f"Bearer {token}"}
    return open_http_client(reach, secrets=secrets, folder=folder, clock=ManualClock(), headers=headers)


def request_with_fault(folder: Path, fault: Fault, *, method: str = "POST", timeout: str = "1m") -> HttpResult:
    """Make one request to a server that applies ``fault``, and assert that the client does not retry."""
    faulty = FaultyHandler(echo_handler, [fault])
    with serve_in_thread(faulty) as url:
        response = make_client(folder, timeout=timeout).request(
            method, f"{url}/x", json={"a": "ü"} if method == "POST" else None
        )
    assert len(faulty.requests) == 1, "an exchange never tries twice"
    return response
