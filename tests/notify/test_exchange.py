"""Tests that the channel HTTP client tries a request once, and classifies each failure by whether it may have arrived."""

from __future__ import annotations

from pathlib import Path

import pytest
from served import Fault, Faulty, certificates, closed_address, served

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.measure.loopback_http_server import HttpResponse, Request
from meshkit_chaos.measure.metrics_server_auth import SourceSecrets
from meshkit_chaos.notify.channels.connection_settings import ServerReach
from meshkit_chaos.notify.delivery_types import MaybeDelivered, Rejected, RetryLater
from meshkit_chaos.notify.http_client import ChannelHttpClient, HttpResult, Reply, host_of, open_http_client
from meshkit_chaos.scenario.metric_sources import SecretRef, TlsFiles
from meshkit_chaos.slo import Duration

TOKEN = "xoxb-very-secret"


async def fine(request: Request) -> HttpResponse:
    return HttpResponse.from_json({"ok": True, "seen": request.body.decode()}, status=201)


def exchange(folder: Path, *, timeout: str = "2s", tls: TlsFiles | None = None) -> ChannelHttpClient:
    secrets = SourceSecrets(folder=folder, variables={"TOKEN": TOKEN})
    token = secrets.read(SecretRef(env="TOKEN"), purpose="the token")
    reach = ServerReach(timeout=Duration.parse(timeout), tls=tls)
    headers = {"Authorization": f"Bearer {token}"}
    return open_http_client(reach, secrets=secrets, folder=folder, clock=ManualClock(), headers=headers)


def spoiled(folder: Path, fault: Fault, *, method: str = "POST", timeout: str = "2s") -> HttpResult:
    """Make one request to a server that applies ``fault``, and assert that the client does not retry."""
    faulty = Faulty(fine, [fault])
    with served(faulty) as url:
        answered = exchange(folder, timeout=timeout).request(method, f"{url}/x", json={"a": "ü"} if method == "POST" else None)
    assert len(faulty.requests) == 1, "an exchange never tries twice"
    return answered


def test_a_success_is_a_reply_with_its_document(tmp_path: Path) -> None:
    """The body, headers and query arrive unchanged, and the JSON response can be parsed."""
    faulty = Faulty(fine)
    with served(faulty) as url:
        answered = exchange(tmp_path).request("POST", f"{url}/x", json={"a": "ü"}, headers={"X-Key": "k"}, query={"b": "c d"})
    assert isinstance(answered, Reply)
    assert answered.status == 201
    assert answered.parse_json() == {"ok": True, "seen": '{"a":"ü"}'}
    (request,) = faulty.requests
    assert request.headers["x-key"] == "k"
    assert request.headers["authorization"] == f"Bearer {TOKEN}"
    assert request.query == {"b": "c d"}


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        ("cut-before", MaybeDelivered),
        ("cut-after", MaybeDelivered),
        (HttpResponse(status=500, body=b"<h1>oh</h1>"), MaybeDelivered),
        (HttpResponse(status=502), MaybeDelivered),
        (HttpResponse(status=503), MaybeDelivered),
        (HttpResponse(status=503, headers={"Retry-After": "7"}), RetryLater),
        (HttpResponse(status=429), RetryLater),
        (HttpResponse(status=408), RetryLater),
        (HttpResponse(status=400, body=b'{"message":"no"}'), Rejected),
        (HttpResponse(status=401), Rejected),
        (HttpResponse(status=403), Rejected),
        (HttpResponse(status=404), Rejected),
        (HttpResponse(status=410), Rejected),
        (HttpResponse(status=302, headers={"Location": "http://127.0.0.1:1/"}), Rejected),
    ],
    ids=str,
)
def test_a_post_that_may_have_arrived_is_never_said_not_to_have(
    tmp_path: Path, fault: Fault, expected: type[HttpResult]
) -> None:
    """Once a POST has been sent, only an explicit response shows that the server did not process it."""
    assert isinstance(spoiled(tmp_path, fault), expected)


@pytest.mark.parametrize("fault", ["silent", "late", "drip"])
def test_time_runs_out_for_the_whole_of_it(tmp_path: Path, fault: Fault) -> None:
    """A request times out if the server never responds or responds too slowly, and the error gives the timeout."""
    answered = spoiled(tmp_path, fault, timeout="300ms")
    assert isinstance(answered, MaybeDelivered)
    assert "300ms" in answered.why


@pytest.mark.parametrize("fault", ["oversized", "half"])
def test_a_success_whose_body_is_not_whole_is_still_a_success(tmp_path: Path, fault: Fault) -> None:
    """The status shows that the request arrived, but the incomplete body is not parsed."""
    answered = spoiled(tmp_path, fault)
    assert isinstance(answered, Reply)
    assert answered.broken
    assert answered.parse_json() is None


@pytest.mark.parametrize("fault", ["cut-before", "silent", HttpResponse(status=500)], ids=str)
def test_a_question_is_never_unsure(tmp_path: Path, fault: Fault) -> None:
    """A GET changes nothing, so its failure is never ambiguous."""
    assert isinstance(spoiled(tmp_path, fault, method="GET", timeout="300ms"), RetryLater)


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_nobody_listens(tmp_path: Path, method: str) -> None:
    """A request cannot have arrived if the connection was refused."""
    answered = exchange(tmp_path).request(method, closed_address())
    assert isinstance(answered, RetryLater)
    assert "connect" in answered.why


def test_no_such_host(tmp_path: Path) -> None:
    """A request cannot have arrived if DNS resolution failed, and the error omits the URL's path."""
    answered = exchange(tmp_path, timeout="5s").request("POST", "https://nobody.invalid/services/secret", json={})
    assert isinstance(answered, RetryLater)
    assert "services" not in answered.why


def test_a_certificate_that_is_not_trusted(tmp_path: Path) -> None:
    """Nothing is sent to a server with an untrusted certificate. The request succeeds once its CA is configured."""
    faulty = Faulty(fine)
    with served(faulty, tls=certificates(tmp_path)) as url:
        answered = exchange(tmp_path).request("POST", url, json={})
        assert isinstance(answered, RetryLater)
        assert "certificate" in answered.why.lower()
        assert not faulty.requests
        assert isinstance(exchange(tmp_path, tls=TlsFiles(ca="ca.pem")).request("POST", url, json={}), Reply)


def test_plain_text_where_tls_was_expected(tmp_path: Path) -> None:
    """An HTTPS request to a plain HTTP server cannot have arrived."""
    with served(fine) as url:
        assert isinstance(exchange(tmp_path).request("POST", url.replace("http:", "https:"), json={}), RetryLater)


@pytest.mark.parametrize(
    ("headers", "wait", "everybody"),
    [
        ({"Retry-After": "30"}, "30s", True),
        ({"Retry-After": "Thu, 01 Jan 2026 00:00:20 GMT"}, "20s", True),
        ({"Retry-After": "Wed, 31 Dec 2025 00:00:20 GMT"}, "0s", True),
        ({"Retry-After": "999999999"}, "1d", True),
        ({"Retry-After": "soon"}, None, True),
        ({"Retry-After": "-5"}, None, True),
        ({}, None, True),
        ({"X-RateLimit-Remaining": "0", "X-RateLimit-Reset": "1767225660"}, "1m", True),
    ],
)
def test_how_long_a_server_asks_to_wait(tmp_path: Path, headers: dict[str, str], wait: str | None, everybody: bool) -> None:
    """Seconds, a date or a rate-limit reset time give a bounded delay. Invalid values are ignored."""
    answered = spoiled(tmp_path, HttpResponse(status=429, headers=headers))
    assert answered == RetryLater(
        why="responded with status 429: (nothing)", after=None if wait is None else Duration.parse(wait), everybody=everybody
    )


@pytest.mark.parametrize(
    ("answer", "wait"),
    [
        (HttpResponse.from_json({"message": "You have exceeded a secondary rate limit."}, status=403), "1m"),
        (HttpResponse(status=403, headers={"Retry-After": "5"}), "5s"),
        (HttpResponse(status=403, headers={"X-RateLimit-Remaining": "0", "X-RateLimit-Reset": "1767225660"}), "1m"),
    ],
)
def test_a_403_that_is_a_limit(tmp_path: Path, answer: HttpResponse, wait: str) -> None:
    """GitHub reports some rate limits with status 403, which must not count as a permanent rejection."""
    answered = spoiled(tmp_path, answer)
    assert isinstance(answered, RetryLater)
    assert (answered.after, answered.everybody) == (Duration.parse(wait), True)


def test_statuses_that_the_caller_tells_apart(tmp_path: Path) -> None:
    """A status that the caller lists in ``allowed`` is returned without being classified."""
    with served(Faulty(fine, [HttpResponse.from_json({"message": "gone"}, status=410)])) as url:
        answered = exchange(tmp_path).request("GET", url, allowed={410})
    assert isinstance(answered, Reply)
    assert answered.status == 410


def test_a_server_that_repeats_the_secret(tmp_path: Path) -> None:
    """A server's error text is reduced to one short, printable line without our secret."""
    said = f"bad token {TOKEN}\x1b[31m\r\nnext\u202e " + "x" * 10_000
    answered = spoiled(tmp_path, HttpResponse.from_json({"error": said}, status=401))
    assert isinstance(answered, Rejected)
    assert TOKEN not in answered.why
    assert "[secret]" in answered.why
    assert answered.why.isprintable()
    assert len(answered.why) < 400


@pytest.mark.parametrize("url", ["", "ftp://x/y", "https://u:very-secret@x/y", "https://", "//x", "https://x:99999999/"])
def test_an_address_that_cannot_be_asked(tmp_path: Path, url: str) -> None:
    """An invalid URL fails before anything is sent, and the error omits its password."""
    answered = exchange(tmp_path).request("POST", url)
    assert isinstance(answered, Rejected | RetryLater)
    assert "very-secret" not in answered.why


def test_only_the_host_of_an_address_is_shown() -> None:
    """Only the scheme, host and port of a URL are shown, because a webhook's path is a secret."""
    assert host_of("https://hooks.slack.com/services/T/B/x?y=z") == "https://hooks.slack.com"
    assert host_of("https://u:p@example.org:8443/x") == "https://example.org:8443"


def test_a_packed_answer_is_not_unpacked(tmp_path: Path) -> None:
    """The client does not request compression, so it ignores a compressed body, which could be a decompression bomb."""
    answered = spoiled(tmp_path, HttpResponse(body=b"\x1f\x8b" + b"0" * 100, headers={"Content-Encoding": "gzip"}))
    assert isinstance(answered, Reply)
    assert "gzip" in answered.broken
