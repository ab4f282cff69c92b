"""A project whose dependency is behind a proxy."""

from pathlib import Path

import pytest

ENVIRONMENT = """
version: 1
name: shop
kind: process
members: [shop]
ports: [http]
command: [shop, "${proxy.api.host}:${proxy.api.port}"]
dependencies:
  - {name: api, command: [api], ports: [http]}
  - {name: db, command: [db], ports: [sql, admin]}
proxies:
  api: {protocol: http}
"""
SCENARIOS = """
version: 1
environment: shop.yaml
indicators:
  up: {probe: {http: {url: "http://${member.host}:${member.port.http}/health"}}}
scenarios:
  - id: trial
    title: A trial
    steady_state: {for: 2s, indicators: [up]}
    steps: [%s]
    objectives: [%s]
"""
ERRORS = "{fault: request-error, target: {dependency: api}, hold: 4s}"
GROWTH = "{amplification: api, at_most: 2}"


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def write(environment: str = ENVIRONMENT, step: str = ERRORS, objective: str = GROWTH) -> None:
        Path("shop.yaml").write_text(environment, encoding="utf-8")
        Path("chaos-scenarios.yaml").write_text(SCENARIOS % (step, objective), encoding="utf-8")

    return write
