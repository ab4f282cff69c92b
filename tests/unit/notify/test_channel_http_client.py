"""Tests that the channel HTTP client tries a request once, and classifies each failure by whether it may have arrived."""

from pathlib import Path

import pytest

from meshkit_chaos.environments.network.loopback_server import HttpResponse
from meshkit_chaos.notify.channels.http import HttpResult, Reply, host_of
from meshkit_chaos.notify.model import MaybeDelivered, Rejected, RetryLater
from meshkit_chaos.slo import Duration
from tests.support.notify.http_requests import TOKEN, echo_handler, make_client, request_with_fault
from tests.support.notify.threaded_server import Fault, FaultyHandler, closed_address, serve_in_thread


def test_successful_request_returns_a_reply(tmp_path: Path) -> None:
    """The body, headers and query arrive unchanged, and the JSON response can be parsed."""
    faulty = FaultyHandler(echo_handler)
    with serve_in_thread(faulty) as url:
        response = make_client(tmp_path).request(
            "POST", f"{url}/x", json={"a": "ü"}, headers={"X-Key": "k"}, query={"b": "c d"}
        )
    assert isinstance(response, Reply)
    assert response.status == 201
    assert response.parse_json() == {"ok": True, "seen": '{"a":"ü"}'}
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
def test_failed_post_is_classified_by_whether_it_may_have_arrived(
    tmp_path: Path, fault: Fault, expected: type[HttpResult]
) -> None:
    """Once a POST has been sent, only an explicit response shows that the server did not process it."""
    assert isinstance(request_with_fault(tmp_path, fault), expected)


@pytest.mark.parametrize("fault", ["oversized", "half"])
def test_success_with_an_incomplete_body_is_still_a_reply(tmp_path: Path, fault: Fault) -> None:
    """The status shows that the request arrived, but the incomplete body is not parsed."""
    response = request_with_fault(tmp_path, fault)
    assert isinstance(response, Reply)
    assert response.broken
    assert response.parse_json() is None


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_refused_connection_is_retried(tmp_path: Path, method: str) -> None:
    """A request cannot have arrived if the connection was refused."""
    response = make_client(tmp_path).request(method, closed_address())
    assert isinstance(response, RetryLater)
    assert "connect" in response.why


def test_unknown_host_is_retried(tmp_path: Path) -> None:
    """A request cannot have arrived if DNS resolution failed, and the error omits the URL's path."""
    response = make_client(tmp_path, timeout="5s").request("POST", "https://nobody.invalid/services/secret", json={})
    assert isinstance(response, RetryLater)
    assert "services" not in response.why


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
def test_retry_delay_is_read_from_response_headers(
    tmp_path: Path, headers: dict[str, str], wait: str | None, everybody: bool
) -> None:
    """Seconds, a date or a rate-limit reset time give a bounded delay. Invalid values are ignored."""
    response = request_with_fault(tmp_path, HttpResponse(status=429, headers=headers))
    assert response == RetryLater(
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
def test_rate_limit_with_status_403_is_retried(tmp_path: Path, answer: HttpResponse, wait: str) -> None:
    """GitHub reports some rate limits with status 403, which must not count as a permanent rejection."""
    response = request_with_fault(tmp_path, answer)
    assert isinstance(response, RetryLater)
    assert (response.after, response.everybody) == (Duration.parse(wait), True)


def test_allowed_error_status_is_returned_as_a_reply(tmp_path: Path) -> None:
    """A status that the caller lists in ``allowed`` is returned without being classified."""
    with serve_in_thread(FaultyHandler(echo_handler, [HttpResponse.from_json({"message": "gone"}, status=410)])) as url:
        response = make_client(tmp_path).request("GET", url, allowed={410})
    assert isinstance(response, Reply)
    assert response.status == 410


def test_server_error_text_is_sanitised_and_redacted(tmp_path: Path) -> None:
    """A server's error text is reduced to one short, printable line without our secret."""
    error = f"bad token {TOKEN}\x1b[31m\r\nnext\u202e " + "x" * 10_000
    response = request_with_fault(tmp_path, HttpResponse.from_json({"error": error}, status=401))
    assert isinstance(response, Rejected)
    assert TOKEN not in response.why
    assert "[secret]" in response.why
    assert response.why.isprintable()
    assert len(response.why) < 400


@pytest.mark.parametrize("url", ["", "ftp://x/y", "https://u:very-secret@x/y", "https://", "//x", "https://x:99999999/"])
def test_invalid_url_fails_without_leaking_its_password(tmp_path: Path, url: str) -> None:
    """An invalid URL fails before anything is sent, and the error omits its password."""
    response = make_client(tmp_path).request("POST", url)
    assert isinstance(response, Rejected | RetryLater)
    assert "very-secret" not in response.why


def test_only_the_host_of_an_address_is_shown() -> None:
    """Only the scheme, host and port of a URL are shown, because a webhook's path is a secret."""
    assert host_of("https://hooks.slack.com/services/T/B/x?y=z") == "https://hooks.slack.com"
    assert host_of("https://u:p@example.org:8443/x") == "https://example.org:8443"


def test_compressed_response_is_not_decompressed(tmp_path: Path) -> None:
    """The client does not request compression, so it ignores a compressed body, which could be a decompression bomb."""
    response = request_with_fault(tmp_path, HttpResponse(body=b"\x1f\x8b" + b"0" * 100, headers={"Content-Encoding": "gzip"}))
    assert isinstance(response, Reply)
    assert "gzip" in response.broken
