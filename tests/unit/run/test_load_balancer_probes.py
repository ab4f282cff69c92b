"""A probe that sends all its requests to one address must not hide those that fail."""

import httpx2
import pytest
from msgspec import structs

from meshkit_chaos.scenario.environment.model import NetworkSettings
from meshkit_chaos.scenario.loading import load_scenarios
from tests.support.run.virtual_runs import (
    INDICATORS,
    Staged,
    parse_test_environment,
    run_virtual,
    scenario_file_text,
    scenario_text,
)


def aggregation_of(probe, environment=None):
    scenario = scenario_text(objectives="[{stay: served, during: hold}]")
    text = scenario_file_text(scenario, indicators=f"{INDICATORS}  served: {{probe: {{{probe}}}}}\n")
    loaded = load_scenarios(text.encode(), path="s.yaml", environment=environment)
    assert loaded.value is not None, loaded.problems
    return next(one.query for one in loaded.value.scenarios[0].indicators if one.name == "served").partition("(")[0]


@pytest.mark.parametrize(
    ("probe", "aggregation"),
    [
        ("http: {url: 'http://localhost:8080/buy'}", "min"),
        ("tcp: {address: 'proxy:6379', expect: OK}", "min"),
        ("http: {url: 'http://api.${member.namespace}.svc:${member.port.client}/'}", "min"),
        ("http: {url: 'http://proxy/'}, need: any", "max"),
        ("http: {url: 'http://127.0.0.1:${member.port.client}/'}", "max"),
        ("http: {url: 'http://${member.name}.api.${member.namespace}.svc/'}", "max"),
        ("http: {url: 'http://proxy/', path: leader, equals: '${member.name}'}", "max"),
    ],
)
def test_identical_requests_must_all_succeed(probe, aggregation):
    """The default depends on whether anything in the request differs between members."""
    assert aggregation_of(probe) == aggregation


def test_a_loopback_address_in_an_isolated_network_is_the_members_own():
    """Each member is probed from inside its own network."""
    isolated = structs.replace(parse_test_environment(), network=NetworkSettings())
    assert aggregation_of("http: {url: 'http://127.0.0.1:8080/'}", isolated) == "max"


@pytest.mark.parametrize(
    ("period", "keys", "verdict"),
    [
        (0.6, "allowed: 10%", "inconclusive"),
        (1.0, "allowed: 0%", "inconclusive"),
        (1.0, "tolerate: 0s", "fail"),
        (1.0, "tolerate: 1s", "pass"),
        (1.0, "allowed: 60%", "pass"),
        (8.0, "allowed: 0%", "pass"),
    ],
)
def test_frequent_short_outages_are_not_tolerated_by_default(tmp_path, period, keys, verdict):
    """Requests fail for 0.2 s in each period."""

    def pages(_member, path, answer, seconds):
        return httpx2.Response(503 if seconds % period < 0.2 else 200) if path == "/buy" else answer

    served = "  served: {probe: {http: {url: 'http://${member.host}:${member.port.client}/buy'}, need: all}}\n"
    steps = "[{fault: latency, target: {count: 1}, with: {delay: 1ms}, hold: 20s}]"
    scenario = scenario_text(steps=steps, objectives=f"[{{stay: served, during: hold, {keys}}}]")
    ran = run_virtual(tmp_path, scenario_file_text(scenario, indicators=INDICATORS + served), staged=Staged(pages=pages))
    assert [one.verdict for one in ran.verdict.findings if one.about == "objective"] == [verdict], ran.verdict.findings
