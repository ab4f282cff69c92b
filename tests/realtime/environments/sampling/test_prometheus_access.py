"""Tests access to metric servers: credentials, certificates, server flavours and error messages."""

import asyncio
import base64
import ssl
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock, SystemClock
from meshkit_chaos.environments.network.loopback_server import Handler, HttpResponse, Request, serve_on_loopback
from meshkit_chaos.environments.sampling.coordinator import Sampler
from meshkit_chaos.environments.sampling.servers.connection import ServerConnection
from meshkit_chaos.environments.sampling.servers.interface import RequestFailure
from meshkit_chaos.environments.sampling.servers.prometheus import PrometheusApi
from meshkit_chaos.environments.sampling.servers.requests import ServerSession, SourceSecrets, open_server_client
from meshkit_chaos.scenario.environment.settings import BasicAuth, SecretRef, ServerAccess, TlsFiles
from meshkit_chaos.slo import Band, Check, CheckResult, Duration, Indicator
from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.sampling.certificates import create_certificates, server_tls_context
from tests.support.environments.sampling.fake_prometheus import FakePrometheus
from tests.support.environments.sampling.metric_source_harness import make_external_metrics
from tests.support.environments.sampling.misbehaving_targets import closed_address

CLOCK = ManualClock()


def query_server_time(
    handler: Handler,
    access: ServerAccess,
    *,
    variables: dict[str, str] | None = None,
    folder: Path = Path(),
    tenant: str = "",
    tls: ssl.SSLContext | None = None,
) -> int | RequestFailure:
    """Return the result of ``time()`` over a real connection."""

    async def main() -> int | RequestFailure:
        async with serve_on_loopback(handler, tls=tls) as url:
            secrets = SourceSecrets(folder=folder, variables=variables or {})
            filled = ServerAccess(
                url="${var.prom}",
                headers=access.headers,
                basic=access.basic,
                bearer=access.bearer,
                tls=access.tls,
                timeout=access.timeout,
            )
            server_client = open_server_client(filled, secrets=secrets, folder=folder, variables={"prom": url}, tenant=tenant)
            async with server_client.client:
                return await PrometheusApi(ServerSession(server_client, CLOCK), flavour="prometheus").now()

    return asyncio.run(main())


def test_credentials_are_sent_and_redacted_from_errors() -> None:
    """Bearer, basic, tenant and custom headers reach the server, and secrets that it echoes are redacted."""
    seen: list[dict[str, str]] = []

    async def repeating(request: Request) -> HttpResponse:
        seen.append(dict(request.headers))
        said = f"no: {request.headers['authorization']} {request.headers.get('x-extra', '')}"
        return HttpResponse.from_json({"status": "error", "error": said}, status=401)

    variables = {"TOKEN": "sesame-open", "PASSWORD": "s3cret-pass", "EXTRA": "extra-value"}
    bearer = ServerAccess(url="", bearer=SecretRef(env="TOKEN"), headers={"X-Extra": SecretRef(env="EXTRA")})
    refused = query_server_time(repeating, bearer, variables=variables, tenant="team-a")
    assert isinstance(refused, RequestFailure)
    assert "status 401" in refused.cause
    assert refused.final
    basic = ServerAccess(url="", basic=BasicAuth(user="u", password=SecretRef(env="PASSWORD")))
    again = query_server_time(repeating, basic, variables=variables)
    assert isinstance(again, RequestFailure)
    for value in (*variables.values(), base64.b64encode(b"u:s3cret-pass").decode()):
        assert value not in refused.cause + again.cause
    assert "[secret]" in refused.cause
    assert seen[0]["authorization"] == "Bearer sesame-open"
    assert seen[0]["x-extra"] == "extra-value"
    assert seen[0]["x-scope-orgid"] == "team-a"
    assert base64.b64decode(seen[1]["authorization"].removeprefix("Basic ")) == b"u:s3cret-pass"


@pytest.mark.parametrize("status", [200, 400, 422, 503])
def test_a_secret_in_an_error_is_redacted_whatever_the_status(status: int) -> None:
    """Some gateways report an error with status 200, and quote the request in it."""

    async def quote_token(request: Request) -> HttpResponse:
        return HttpResponse.from_json({"status": "error", "error": request.headers["authorization"]}, status=status)

    failure = query_server_time(
        quote_token, ServerAccess(url="", bearer=SecretRef(env="TOKEN")), variables={"TOKEN": "sesame-open"}
    )
    assert "[secret]" in failure.cause
    assert "sesame-open" not in failure.cause


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return create_certificates(tmp_path_factory.mktemp("certificates"))


@pytest.mark.parametrize(
    ("files", "asks_for_client", "works"),
    [
        (TlsFiles(ca="ca.pem"), False, True),
        (TlsFiles(insecure=True), False, True),
        (None, False, False),
        (TlsFiles(ca="ca.pem", certificate="client.pem", key="client.key"), True, True),
        (TlsFiles(ca="ca.pem"), True, False),
    ],
)
def test_tls_settings_decide_whether_the_server_is_reachable(
    certificates: Path, files: TlsFiles | None, asks_for_client: bool, works: bool
) -> None:
    """A private CA is trusted if it is configured, and the client certificate is sent to a server that requires one."""
    fake = FakePrometheus(CLOCK)
    tls = server_tls_context(certificates, asks_for_client=asks_for_client)
    found = query_server_time(fake.handle, ServerAccess(url="", tls=files), folder=certificates, tls=tls)
    assert isinstance(found, int) is works, found


def test_stalled_server_times_out(golden) -> None:
    """A request without a response within the timeout fails with a cause instead of hanging."""

    async def stalling(request: Request) -> HttpResponse:
        await asyncio.sleep(30)
        return HttpResponse()

    found = query_server_time(stalling, ServerAccess(url="", timeout=Duration(50 * 10**6)))
    assert isinstance(found, RequestFailure)
    assert found.cause == golden


def test_unreachable_server_is_reported_once(tmp_path: Path) -> None:
    """While the server is unreachable, the sampler exposes the cause and emits one problem event."""
    indicator = Indicator(name="one-leader", query="sum(leads)", band=Band.parse("== 1"))
    described = make_external_metrics(access=ServerAccess(url=closed_address().removesuffix("/metrics")))
    clock = SystemClock()
    sampler = Sampler(
        indicators=[indicator],
        members=["a"],
        targets={},
        every=described.every,
        timeout=described.access.timeout,
        check=_unexpected_check,
        clock=clock,
        external=ServerConnection(external=described, label_values={"a": "a:1"}, folder=tmp_path, clock=clock),
    )
    events: list[ev.AnyEvent] = []
    sampler.add_event_listener(events.append)

    async def main() -> None:
        task = asyncio.create_task(sampler.run())
        async with asyncio.timeout(5):
            while not events:  # noqa: ASYNC110  # polls the sampler, as the engine does
                await asyncio.sleep(0.01)
        sampler.stop()
        await task

    asyncio.run(main())
    assert sampler.current_problem("scrape").startswith("cannot connect")
    (problem,) = events
    assert isinstance(problem, ev.ProblemNoted)
    assert "cannot connect" in problem.message


async def _unexpected_check(member: str, check: Check, within: Duration) -> CheckResult:
    raise AssertionError("no probe was asked for")
