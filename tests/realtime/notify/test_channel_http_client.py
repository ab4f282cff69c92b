"""Tests that the channel HTTP client tries a request once, and classifies each failure by whether it may have arrived."""

from pathlib import Path

import pytest

from meshkit_chaos.environments.network.loopback_server import HttpResponse
from meshkit_chaos.notify.channels.http import Reply
from meshkit_chaos.notify.model import MaybeDelivered, RetryLater
from meshkit_chaos.scenario.environment.settings import TlsFiles
from tests.support.notify.http_requests import echo_handler, make_client, request_with_fault
from tests.support.notify.threaded_server import Fault, FaultyHandler, create_certificates, serve_in_thread


@pytest.mark.parametrize("fault", ["silent", "late", "drip"])
def test_timeout_covers_the_whole_request(tmp_path: Path, fault: Fault) -> None:
    """A request times out if the server never responds or responds too slowly, and the error gives the timeout."""
    response = request_with_fault(tmp_path, fault, timeout="300ms")
    assert isinstance(response, MaybeDelivered)
    assert "300ms" in response.why


@pytest.mark.parametrize("fault", ["cut-before", "silent", HttpResponse(status=500)], ids=str)
def test_failed_get_is_retried(tmp_path: Path, fault: Fault) -> None:
    """A GET changes nothing, so its failure is never ambiguous."""
    assert isinstance(request_with_fault(tmp_path, fault, method="GET", timeout="300ms"), RetryLater)


def test_untrusted_certificate_blocks_the_request(tmp_path: Path) -> None:
    """Nothing is sent to a server with an untrusted certificate. The request succeeds once its CA is configured."""
    faulty = FaultyHandler(echo_handler)
    with serve_in_thread(faulty, tls=create_certificates(tmp_path)) as url:
        response = make_client(tmp_path).request("POST", url, json={})
        assert isinstance(response, RetryLater)
        assert "certificate" in response.why.lower()
        assert not faulty.requests
        assert isinstance(make_client(tmp_path, tls=TlsFiles(ca="ca.pem")).request("POST", url, json={}), Reply)


def test_failed_tls_handshake_is_retried(tmp_path: Path) -> None:
    """An HTTPS request to a plain HTTP server cannot have arrived."""
    with serve_in_thread(echo_handler) as url:
        assert isinstance(make_client(tmp_path).request("POST", url.replace("http:", "https:"), json={}), RetryLater)
