"""Builders, fixtures and sample values for ``test_history_bucket.py`` and the tests that build on it."""

import pytest

from tests.support.history.bucket_server import BUCKET, s3_variables, shared_s3_address


@pytest.fixture
def address() -> str:
    return shared_s3_address()


@pytest.fixture
def remote(address: str, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> str:
    """Return a bucket URL with a prefix for this test, and set the ``AWS_*`` variables as a CI job would."""
    for name, value in s3_variables(address).items():
        monkeypatch.setenv(name, value)
    return f"s3://{BUCKET}/{request.node.name.replace('_', '-')}"
