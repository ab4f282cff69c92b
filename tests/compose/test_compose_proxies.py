"""Tests of a proxy between containers, on a real Docker Engine."""

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.environments.compose.compose_runs import ForkingSandbox
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import shell_service, write_project, write_scenario

MESH = """
version: 1
name: mesh
kind: compose
compose: {files: [compose.yaml]}
members: [web]
ports: {web: 8080}
env: {API: "${proxy.api.host}:${proxy.api.port}"}
ready: {http: {url: "http://${member.host}:${member.port.web}/hostname"}, within: 60s}
dependencies: [{name: api, ports: {web: 8080}}]
proxies: {api: {protocol: http}}
"""
POLL = (
    "while :; do if timeout 1 wget -qO /dev/null http://$API/hostname; "  # a killed container may leave a request hanging
    "then touch /etc/ok; else rm -f /etc/ok; fi; %s usleep 200000; done"
)
INDICATORS = """
  reaches-api: {probe: {http: {url: "http://${member.host}:8080/ok"}, every: 500ms, timeout: 2s}}
  via-proxy: {probe: {http: {url: "http://${proxy.api.host}:${proxy.api.port}/hostname"}, every: 500ms, timeout: 2s}}
"""


def write(corner: ForkingSandbox, steps: str, objectives: str, *, also: str = "") -> None:
    """Write a project in which the API is only in an internal network."""
    web, api = shell_service(POLL % also, "networks: [default, back]"), shell_service("true", "networks: [back]")
    write_project(corner.folder, MESH, f"services: {{web: {web}, api: {api}}}\nnetworks: {{back: {{internal: true}}}}")
    write_scenario(corner.folder, steps, objectives, more=INDICATORS)


@pytest.mark.sample(1)
@pytest.mark.parametrize("fault", ["request-error", pytest.param("kill", marks=pytest.mark.nightly)])
def test_a_member_and_a_probe_notice_the_fault_and_recover(corner: ForkingSandbox, engine: PrivateEngine, fault: str) -> None:
    """The proxy fails requests, finds its service again after a restart, and is removed with the project."""
    objectives = "{recover: reaches-api, within: 8s}, {recover: via-proxy, within: 8s}"
    write(corner, f"{{fault: {fault}, target: {{dependency: api}}, hold: 3s}}", objectives)
    run = corner.run("trial")
    assert run.ended(within=240) == 0, run.said() + run.printed()
    assert run.events(ev.RequestsCounted)[-1].requests > 10
    assert (corner.left(), engine.things()) == ("", [])


def test_short_direct_connections_give_no_pass(corner: ForkingSandbox) -> None:
    """The member uses the proxy, but also the service's own name."""
    step = "{fault: request-error, target: {dependency: api}, hold: 3s}"
    write(corner, step, "{recover: reaches-api, within: 8s}", also="wget -qO /dev/null http://api:8080/hostname;")
    run = corner.run("trial")
    assert run.ended(within=240) == 2
    assert "web connected to api directly" in " ".join(run.printed().split())
