"""Tests how a metric server's lag affects a run: it waits for samples before deciding, and records what it needs."""

import pytest

from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.slo.json_codec import encode
from tests.support.environments.sampling.prometheus_lag_setup import build_test_plan, load_prometheus_environment


def test_plan_records_secret_references_but_not_values(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only the reference to a secret is written, and its value is redacted wherever it appears."""
    monkeypatch.setenv("METRICS_TEST_TOKEN", "sesame-open-now")
    written = encode(build_test_plan(load_prometheus_environment()))
    assert b"METRICS_TEST_TOKEN" in written
    assert b"sesame" not in written
    assert "sesame" not in Secrets.from_description(load_prometheus_environment()).redactor.text("it said sesame-open-now")
