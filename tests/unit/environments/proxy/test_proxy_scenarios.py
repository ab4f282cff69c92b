"""Tests of lint, plans and simulated runs with proxies."""

import json
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.environments.proxy.proxied_project import ENVIRONMENT, ERRORS, GROWTH, project

__all__ = ["project"]  # fixtures

COMPOSE = """
version: 1
name: shop
kind: compose
compose: {files: [compose.yaml]}
members: [shop, other]
ports: {http: 80}
dependencies: [{name: api, ports: {http: 80}}]
proxies: {api: {protocol: http}}
"""


def with_proxy(proxy: str) -> str:
    return f"{ENVIRONMENT}  {proxy}\n"


BYPASSING = ENVIRONMENT.replace("${proxy.api.port}", "${dependency.api.port.http}")
STAY = "{stay: up, during: hold}"
MISTAKES = {
    "unknown service": (with_proxy("dbs: {protocol: tcp}"), ERRORS, GROWTH),
    "several ports": (with_proxy("db: {protocol: tcp}"), ERRORS, GROWTH),
    "unknown port": (with_proxy("db: {protocol: tcp, port: sq}"), ERRORS, GROWTH),
    "unknown caller": (with_proxy("db: {protocol: tcp, port: sql, direct: [shp]}"), ERRORS, GROWTH),
    "https without certificates": (ENVIRONMENT.replace("protocol: http", "protocol: https"), ERRORS, GROWTH),
    "bypass": (BYPASSING, ERRORS, GROWTH),
    "no proxy": (ENVIRONMENT, ERRORS.replace("api", "db"), STAY),
    "objective without a proxy": (ENVIRONMENT, ERRORS, GROWTH.replace("api", "db")),
    "objective without a fault": (ENVIRONMENT, "{wait: 2s}", GROWTH),
    "closed port": (ENVIRONMENT, ERRORS.replace("request-error", "connection-refused"), GROWTH),
    "requests on tcp": (ENVIRONMENT.replace("protocol: http", "protocol: tcp"), ERRORS, GROWTH),
    "status": (ENVIRONMENT, ERRORS.replace("hold", "with: {status: 200}, hold"), GROWTH),
    "grpc status": (ENVIRONMENT, ERRORS.replace("hold", "with: {grpc_status: UNAVAILABLE}, hold"), GROWTH),
    "method": (ENVIRONMENT, ERRORS.replace("hold", "with: {method: get}, hold"), GROWTH),
    "lookahead": (ENVIRONMENT, ERRORS.replace("hold", "with: {path: '(?!a)'}, hold"), GROWTH),
    "header line": (ENVIRONMENT, ERRORS.replace("hold", "with: {response_headers: Retry-After}, hold"), GROWTH),
    "framing header": (ENVIRONMENT, ERRORS.replace("hold", "with: {response_headers: 'Content-Length: 1'}, hold"), GROWTH),
    "unreachable growth": (ENVIRONMENT, ERRORS.replace("hold", "with: {share: 50%}, hold"), GROWTH),
    "hidden certificate": (
        ENVIRONMENT.replace("protocol: http", "protocol: https") + "certificates: {}\n",
        "{fault: certificate-expired, target: {dependency: api}, hold: 4s}",
        STAY,
    ),
    "hidden partition": (COMPOSE, "{fault: partition, target: {count: 1}, hold: 4s}", STAY),
    "running project": (COMPOSE.replace("files: [compose.yaml]", "project: shop"), ERRORS, GROWTH),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_mistake_is_named(project, mistake, capsys, golden) -> None:
    """Lint reports the place and a hint."""
    project(*MISTAKES[mistake])
    assert run(["lint", "shop.yaml", "chaos-scenarios.yaml"]) != 0
    assert capsys.readouterr().out == golden


@pytest.mark.parametrize(("hold", "rules"), [("4s", ["MC148"]), ("5s", [])])
def test_lint_warns_of_a_delay_that_outlasts_its_hold(project, hold, rules, capsys) -> None:
    """The revert would cut every delay short."""
    project(step=f"{{fault: request-delay, target: {{dependency: api}}, with: {{delay: 4s}}, hold: {hold}}}")
    run(["lint", "--format", "json", "chaos-scenarios.yaml"])
    assert [problem["rule"] for problem in json.loads(capsys.readouterr().out)] == rules


@pytest.mark.parametrize(
    ("target", "port", "is_rejected"),
    [
        ("{dependency: api}", "dependency.api.port.http", True),
        ("{dependency: api}", "member.port.http", False),
        ("{count: 1}", "member.port.http", True),
        ("{count: 1}", "proxy.shop.port", False),
    ],
)
def test_a_load_must_not_avoid_the_faults_proxy(project, target, port, is_rejected, capsys) -> None:
    """Its objective could not fail."""
    project(with_proxy("shop: {protocol: http}"), ERRORS.replace("{dependency: api}", target), "{serve: pages}")
    with Path("chaos-scenarios.yaml").open("a", encoding="utf-8") as file:
        file.write('workloads: {pages: {model: requests, http: {url: "http://${member.host}:${PORT}/"}}}'.replace("PORT", port))
    code = run(["lint", "chaos-scenarios.yaml"])
    assert (code != 0, "would bypass the proxy" in capsys.readouterr().out) == (is_rejected, is_rejected)


def test_a_declared_direct_caller_is_accepted(project) -> None:
    """Following the hint for a bypass gives a clean file."""
    project(BYPASSING.replace("{protocol: http}", "{protocol: http, direct: [shop]}"))
    assert run(["lint", "shop.yaml", "chaos-scenarios.yaml"]) == 0


@pytest.mark.parametrize(
    ("world", "verdict"),
    [("{}", "pass"), ("{retry storm: {from: 1s, for: 500ms}}", "fail"), ("{retry storm: {after: revert, for: 500ms}}", "fail")],
)
def test_a_storm_during_or_after_the_fault_fails(project, world, verdict, capsys) -> None:
    """The simulator counts requests, so that the objective can be tested."""
    project()
    tests = f"version: 1\nscenarios: chaos-scenarios.yaml\ntests: [{{scenario: trial, world: {world}, expect: {verdict}}}]"
    Path("trial.test.yaml").write_text(tests, encoding="utf-8")
    assert run(["test", "trial.test.yaml"]) == 0, capsys.readouterr().out


@pytest.mark.parametrize("steps", [ERRORS.replace("4s", "300ms"), ERRORS.replace("4s", "2m"), f"{ERRORS}, {{wait: 2m}}"])
def test_a_storm_is_not_averaged_away(project, steps) -> None:
    """Neither a short fault nor a long quiet time hides one that lasts 300 ms."""
    project(step=steps, objective="{amplification: api, at_most: 1000}")
    test = "{scenario: trial, world: {retry storm: {for: 300ms}}, expect: fail}"
    Path("trial.test.yaml").write_text(f"version: 1\nscenarios: chaos-scenarios.yaml\ntests: [{test}]", encoding="utf-8")
    assert run(["test", "trial.test.yaml"]) == 0
