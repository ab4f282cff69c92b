"""Conformance checks on real network links, with members in an isolated network that send traffic constantly."""

import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from meshkit_chaos import conformance as kit
from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.environments.network.isolated.client import require_network_support
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import CATALOGUE, CONDITION_NAMES, LeverCall
from meshkit_chaos.scenario.environment.model import NetworkSettings
from tests.support.conformance.conformance_cases import ENVIRONMENT_CHECKS, FAULT_CHECKS, PARAMETERS
from tests.support.run.virtual_runs import parse_test_environment

TRAFFIC_PROGRAM = (
    "import socket, sys, time; s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)\n"
    "while True:\n"
    " for peer, gossip in (word.split(':') for word in sys.argv[1].split(',')):\n"
    "  for port in (53, int(gossip)): s.sendto(bytes(300), (peer, port))\n"
    " time.sleep(0.02)"
)
TRAFFIC_ENVIRONMENT = f"""
version: 1
name: talkers
kind: process
network: isolated
members: {{count: 3, name: "node-${{index}}"}}
ports: [gossip]
joined: {{all: {{item: "${{member.host}}:${{member.port.gossip}}"}}}}
command: ["{sys.executable}", -I, -S, -c, {TRAFFIC_PROGRAM!r}, "${{joined.all}}"]
"""
"""Each member sends two datagrams to all others 50 times a second, one of them to the DNS port."""


@pytest.fixture
def talkers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> kit.Case:
    try:
        require_network_support(NetworkSettings())
    except CannotRun as error:
        pytest.skip(error.message)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    folder = tmp_path / "environment"

    @asynccontextmanager
    async def opened() -> AsyncIterator[Environment]:
        environment = ProcessEnvironment.prepare(
            folder,
            parse_test_environment(TRAFFIC_ENVIRONMENT),
            environment_id="talkers",
            marker=ulid(SystemClock()),
            overrides={},
        )
        try:
            await environment.deploy()
            yield environment
        finally:
            await environment.teardown()
            await environment.close()

    async def elsewhere(environment: Environment, calls: tuple[LeverCall, ...]) -> None:
        del environment
        await kit.undo_elsewhere(folder, calls)

    return kit.Case(
        open=opened, elsewhere=elsewhere, without=tuple(name for name in CONDITION_NAMES if condition_unavailable_reason(name))
    )


NETWORK_FAULTS = [kind for kind, fault in CATALOGUE.items() if "shape" in fault.pulls]


@pytest.mark.parametrize("check", ENVIRONMENT_CHECKS, ids=str)
def test_networked_members_pass_conformance_checks(talkers: kit.Case, check: kit.Check) -> None:
    """An environment with an isolated network passes the same checks, and teardown removes the network too."""
    kit.hold(check, talkers)


@pytest.mark.sample(9)
@pytest.mark.parametrize("kind", NETWORK_FAULTS)
@pytest.mark.parametrize("check", FAULT_CHECKS, ids=str)
def test_network_faults_pass_conformance_checks_on_real_links(talkers: kit.Case, kind: str, check: kit.Check) -> None:
    """The switch counts each fault's packets, and each fault can be reverted from any state, even by another process."""
    case = kit.Case(
        open=talkers.open,
        elsewhere=talkers.elsewhere,
        fault=CATALOGUE[kind],
        targets=("node-2",),
        parameters=PARAMETERS.get(kind, {}),
    )
    kit.hold(check, case)
