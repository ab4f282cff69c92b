"""How the ``AWS_*`` variables configure a bucket. The endpoint and the keys are always set, so requests stay on loopback."""

import os
import socket

import pytest

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.retry import HistoryAway
from meshkit_chaos.history.stores.s3 import BucketStore
from tests.support.history.bucket_server import s3_variables


@pytest.fixture
def endpoint(monkeypatch):
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        address = f"http://127.0.0.1:{reserved.getsockname()[1]}"
        for name, value in s3_variables(address).items():
            monkeypatch.setenv(name, value)
        yield address


@pytest.mark.parametrize("variable", ["AWS_ENDPOINT", "AWS_ENDPOINT_URL"])
@pytest.mark.parametrize("allow", [None, "", "false", "$(AWS_ALLOW_HTTP)"])
def test_endpoint_without_tls_names_the_opt_in(endpoint, monkeypatch, variable, allow):
    """The error is not an outage, so no command waits for it to end."""
    monkeypatch.delenv("AWS_ENDPOINT")
    monkeypatch.setenv(variable, endpoint)
    monkeypatch.delenv("AWS_ALLOW_HTTP")
    if allow is not None:
        monkeypatch.setenv("AWS_ALLOW_HTTP", allow)
    with pytest.raises(HistoryProblem) as raised:
        BucketStore("s3://chaos").names()
    assert "AWS_ALLOW_HTTP=true" in raised.value.hint
    assert not isinstance(raised.value, HistoryAway)
    assert os.environ.get("AWS_ALLOW_HTTP") == allow


@pytest.mark.usefixtures("endpoint")
@pytest.mark.parametrize(("name", "value"), [("AWS_ALLOW_HTTP", "perhaps"), ("AWS_SECRET_ACCESS_KEY", "")])
def test_invalid_settings_are_a_history_problem(monkeypatch, name, value):
    """An invalid value or half of a key pair is not an internal error."""
    monkeypatch.setenv(name, value)
    with pytest.raises(HistoryProblem):
        BucketStore("s3://chaos")
