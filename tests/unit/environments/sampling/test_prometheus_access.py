"""Tests access to metric servers: credentials, certificates, server flavours and error messages."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import msgspec
import pytest

from meshkit_chaos.base.clock import ManualClock, SystemClock
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.network.http_clients import tls_context
from meshkit_chaos.environments.network.loopback_server import Handler, HttpResponse, Request
from meshkit_chaos.environments.sampling.servers.connection import ServerConnection
from meshkit_chaos.environments.sampling.servers.interface import FetchResult, RequestFailure, SourceWindow
from meshkit_chaos.environments.sampling.servers.matrix import parse_matrix
from meshkit_chaos.environments.sampling.servers.prometheus import PrometheusApi
from meshkit_chaos.environments.sampling.servers.requests import ServerSession, SourceSecrets, open_server_client
from meshkit_chaos.scenario.environment.settings import Flavour, SecretRef, ServerAccess, TlsFiles
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql import make_labels
from tests.support.environments.sampling.fake_prometheus import FakePrometheus
from tests.support.environments.sampling.metric_source_harness import make_external_metrics, make_server_client

SECOND = 10**9
CLOCK = ManualClock()
WINDOW = SourceWindow(start=CLOCK.wall_ns() - 10 * SECOND, end=CLOCK.wall_ns())


def call_api[T](handler: Handler, ask: Callable[[PrometheusApi], Awaitable[T]], flavour: Flavour = "prometheus") -> T:
    """Call ``ask`` with a Prometheus API that is served by ``handler``, and return the result."""

    async def main() -> T:
        server_client = make_server_client(handler)
        async with server_client.client:
            return await ask(PrometheusApi(ServerSession(server_client, CLOCK), flavour=flavour))

    return asyncio.run(main())


@pytest.mark.parametrize(
    ("flavour", "sent"),
    [
        ("prometheus", {}),
        ("thanos", {"partial_response": "false", "max_source_resolution": "0s"}),
        ("mimir", {}),
        ("victoriametrics", {"nocache": "1", "deny_partial_response": "1"}),
    ],
)
def test_each_flavour_is_queried_with_partial_responses_disabled(flavour: Flavour, sent: dict[str, str]) -> None:
    """Every query carries the parameters that make this server return all raw samples or none."""
    fake = FakePrometheus(CLOCK)
    call_api(fake.handle, lambda api: api.raw("up", WINDOW), flavour)
    (form,) = fake.asked
    assert sent.items() <= form.items()
    assert form["query"] == "up[10000ms]"
    assert form["time"] == f"{WINDOW.end / 10**9:.3f}"


@pytest.mark.parametrize("closed", [True, False])
def test_sample_on_a_window_boundary_is_returned_once(closed: bool) -> None:
    """Adjacent windows neither share nor lose a sample, whether or not the server's ranges include their start."""
    fake = FakePrometheus(CLOCK, closed=closed)
    labels = make_labels("up", {"instance": "a"})
    times = [WINDOW.start + number * SECOND for number in range(11)]
    for time in times:
        fake.add(labels, time, 1)
    middle = times[5]
    found: list[int] = []
    for window in (SourceWindow(start=WINDOW.start, end=middle), SourceWindow(start=middle, end=WINDOW.end)):
        answer = call_api(fake.handle, lambda api, window=window: api.raw("up", window))  # type: ignore[misc]  # bound at once
        assert isinstance(answer, FetchResult)
        found += answer.series[0].times
    assert found == times[1:]


def test_nan_and_infinities_are_preserved() -> None:
    """NaN and the infinities from the server are returned unchanged."""
    fake = FakePrometheus(CLOCK)
    for place, value in enumerate((float("inf"), float("-inf"), float("nan"), 1.5)):
        fake.add(make_labels("m", {}), WINDOW.end - (4 - place) * SECOND, value)
    answer = call_api(fake.handle, lambda api: api.raw("m", WINDOW))
    assert isinstance(answer, FetchResult)
    assert [str(value) for value in answer.series[0].values] == ["inf", "-inf", "nan", "1.5"]


@pytest.mark.parametrize(
    ("answer", "cause", "wait"),
    [
        (
            HttpResponse.from_json({"status": "error", "error": "slow down"}, status=429, Retry_After="7"),
            "slow down",
            Duration(7 * SECOND),
        ),
        (
            HttpResponse.from_json({"message": "later"}, status=503, Retry_After="Thu, 01 Jan 2026 00:00:30 GMT"),
            "later",
            Duration(30 * SECOND),
        ),
        (HttpResponse.from_json({"error": "x"}, status=503, Retry_After="soon"), "status 503", None),
        (HttpResponse.from_json({"status": "error", "error": "bad query"}), "bad query", None),
        (HttpResponse(body=b"<html>login</html>"), "not from the Prometheus API", None),
        (HttpResponse(body=b'{"status":"success","data":{"resultType":"matrix","res', cut=40), "truncated", None),
        (
            HttpResponse.from_json({"status": "success", "data": {"resultType": "vector", "result": []}}),
            "a vector instead of raw",
            None,
        ),
        (HttpResponse(status=302, headers={"Location": "http://elsewhere/"}), "status 302", None),
    ],
)
def test_unusable_response_gives_a_cause_and_retry_delay(answer: HttpResponse, cause: str, wait: Duration | None) -> None:
    """Errors, HTML pages, truncated bodies and redirects give a cause, and the ``Retry-After`` delay if there is one."""

    async def handle(request: Request) -> HttpResponse:
        return answer

    found = call_api(handle, lambda api: api.raw("up", WINDOW))
    assert isinstance(found, RequestFailure)
    assert cause in found.cause
    assert found.wait == wait


def test_secret_is_read_from_a_file_without_its_final_newline(tmp_path: Path) -> None:
    """A secret can come from a file next to the environment file. Its final newline is not part of the secret."""
    (tmp_path / "token").write_text("from-a-file\n", encoding="utf-8")
    secrets = SourceSecrets(folder=tmp_path, variables={})
    assert secrets.read(SecretRef(file="token"), purpose="the token") == "from-a-file"


@pytest.mark.parametrize(
    ("reference", "said"),
    [
        (SecretRef(env="MISSING"), "the environment variable MISSING is not set"),
        (SecretRef(env="EMPTY"), "is empty or contains control characters"),
        (SecretRef(env="LINES"), "is empty or contains control characters"),
        (SecretRef(file="nowhere"), "cannot be read: No such file"),
    ],
)
def test_unusable_secret_is_rejected(reference: SecretRef, said: str, tmp_path: Path) -> None:
    """A secret that is missing, empty or invalid in a header is rejected. The error names its location but not its value."""
    secrets = SourceSecrets(folder=tmp_path, variables={"EMPTY": "", "LINES": "top-one\nsecret-two"})
    with pytest.raises(CannotRun) as refused:
        secrets.read(reference, purpose="the token")
    assert said in str(refused.value)
    assert "secret-two" not in str(refused.value)


def test_url_with_credentials_is_rejected(tmp_path: Path) -> None:
    """A user and password in a URL would be recorded, so the URL is rejected without being printed."""
    with pytest.raises(CannotRun) as refused:
        open_server_client(
            ServerAccess(url="${var.prom}"),
            secrets=SourceSecrets(folder=tmp_path, variables={}),
            folder=tmp_path,
            variables={"prom": "http://u:hunter22@prom:9090"},
        )
    assert "hunter22" not in str(refused.value)


def test_invalid_certificate_file_is_rejected(tmp_path: Path) -> None:
    """A file that is not PEM is an error before any request is sent."""
    (tmp_path / "ca.pem").write_text("not a certificate", encoding="ascii")
    with pytest.raises(CannotRun, match="certificates of the metric source"):
        tls_context(TlsFiles(ca="ca.pem"), tmp_path, of="the metric source")


def test_sample_lag_is_derived_from_interval_and_lag() -> None:
    """A round is available after its interval, the server's lag and one more request."""
    assert make_external_metrics(every=Duration(SECOND), lag=Duration(2 * SECOND)).sample_lag == Duration(4 * SECOND)


def test_members_with_the_same_label_value_are_rejected(tmp_path: Path, golden) -> None:
    """If two members shared a label value, the absence of the second would never be noticed."""
    clock = SystemClock()
    connection = ServerConnection(
        external=make_external_metrics(), label_values={"a": "same", "b": "same"}, folder=tmp_path, clock=clock
    )

    async def main() -> None:
        async with connection.open([], on_round=lambda *_: None, on_event=lambda _: None):
            pass

    with pytest.raises(CannotRun) as raised:
        asyncio.run(main())
    assert str(raised.value) == golden


def test_a_native_histogram_is_rejected_by_name():
    """The query API sends `histograms` instead of `values`."""
    result = b'{"resultType": "matrix", "result": [{"metric": {"__name__": "rt"}, "histograms": [[1, {"count": "1"}]]}]}'
    with pytest.raises(EnvironmentProblem, match="rt is a native histogram"):
        parse_matrix(msgspec.Raw(result), WINDOW)
