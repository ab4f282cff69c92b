"""Tests of the Slack, Teams, webhook and Alertmanager senders against validating fakes, with and without server faults."""

import ssl
from pathlib import Path

import pytest

from meshkit_chaos.environments.network.loopback_server import HttpResponse
from meshkit_chaos.notify.model import (
    MaybeDelivered,
    Rejected,
    RetryLater,
    SendOutcome,
)
from meshkit_chaos.slo import Duration
from tests.support.notify.chat_harness import (
    HTTP_KINDS,
    Kind,
    channel_settings_for,
    make_action,
    open_channel,
    open_test_sender,
)
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.threaded_server import Fault, create_certificates, serve_in_thread


@pytest.fixture(scope="module")
def untrusted(tmp_path_factory: pytest.TempPathFactory) -> ssl.SSLContext:
    return create_certificates(tmp_path_factory.mktemp("tls"))


FAULTS: list[tuple[Fault, type[SendOutcome]]] = [
    (HttpResponse(status=429), RetryLater),
    (HttpResponse(status=429, headers={"Retry-After": "30"}), RetryLater),
    (HttpResponse(status=500, body=b"<html>oh</html>"), MaybeDelivered),
    (HttpResponse(status=503, headers={"Retry-After": "9"}), RetryLater),
    (HttpResponse(status=401, body=b'{"message":"expired"}'), Rejected),
    (HttpResponse(status=413), Rejected),
    ("cut-before", MaybeDelivered),
    ("cut-after", MaybeDelivered),
    ("silent", MaybeDelivered),
    ("late", MaybeDelivered),
    ("drip", MaybeDelivered),
]


@pytest.mark.parametrize(("fault", "expected"), FAULTS, ids=str)
@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_server_fault_maps_to_the_right_outcome(kind: Kind, fault: Fault, expected: type[SendOutcome], tmp_path: Path) -> None:
    """A message that may have arrived is ambiguous, one that did not arrive is retried, and a permanent error
    is a rejection.
    """
    with open_channel(
        kind, tmp_path, fault, timeout="400ms" if isinstance(fault, str) and not fault.startswith("cut") else "20s"
    ) as harness:
        outcome = harness.sender.send(make_action("first-failure"), ())
        assert isinstance(outcome, expected), outcome
        assert len(harness.faulty.requests) == 1
        assert outcome.why
        if isinstance(outcome, RetryLater) and isinstance(fault, HttpResponse) and "Retry-After" in fault.headers:
            assert outcome.after == Duration.of_seconds(int(fault.headers["Retry-After"]))
            assert outcome.everybody


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_untrusted_certificate_is_retried(kind: Kind, untrusted: ssl.SSLContext, tmp_path: Path) -> None:
    """Nothing is sent to a server with an untrusted certificate, so it is safe to retry."""
    fake = FakeSlack()
    with serve_in_thread(fake, tls=untrusted) as url:
        channel, variables = channel_settings_for(kind, url)
        assert isinstance(open_test_sender(channel, variables, tmp_path).send(make_action("test"), ()), RetryLater)
    assert not fake.messages
