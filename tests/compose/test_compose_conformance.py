"""Conformance checks on real containers. ``make nightly`` runs every check for every fault."""

import asyncio
import contextlib
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import pytest

from meshkit_chaos import conformance as kit
from meshkit_chaos.faults import CATALOGUE
from tests.support.environments.compose.compose_fixtures import on_both_engines
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.private_podman import PrivatePodman
from tests.support.environments.compose.small_compose_project import (
    COMPOSE,
    TWO_MEMBER_MESH,
    background_traffic,
    deployed,
)
from tests.support.thoroughness import thorough

pytestmark = [pytest.mark.usefixtures("engine"), pytest.mark.timeout(1800)]

BUSY = COMPOSE.replace("sleep 9999 & wait", "while :; do seq 20000 >/dev/null; sleep 0.1; done")
PARAMETERS = {
    "cpu-pressure": {"share": "1%"},
    "packet-loss": {"loss": "50%", "burst": 2.0},
    "bandwidth": {"rate": "64kbit"},
    "port-blocked": {"port": "gossip"},
}


async def run_conformance_checks(folder: Path, faults: Iterable[str | None], *, links: bool = True) -> None:
    """Run the checks on one deployment. Each leaves the members unchanged, and the teardown check runs last."""
    async with deployed(folder, TWO_MEMBER_MESH, BUSY) as environment, background_traffic(environment):
        if links:
            await environment._links.prestart_helpers()
        shared = kit.Case(
            open=lambda: contextlib.nullcontext(environment),
            elsewhere=lambda _, calls: kit.undo_elsewhere(folder / "environment", calls),
        )
        for fault in faults:
            case = replace(shared, fault=CATALOGUE[fault], parameters=PARAMETERS.get(fault, {})) if fault else shared
            checks = [check for check in kit.checks(case) if thorough() or not fault or check.name == "it is seen to bite"]
            assert checks
            for check in sorted(checks, key=lambda check: "teardown" in check.name):
                await check.work(case)
                for call in case.fault.revert(case.aim(environment)) if case.fault else ():
                    await environment.pull(call)


def test_containers_pass_environment_conformance_checks(tmp_path: Path) -> None:
    """Each action affects only its member, is idempotent and can be undone elsewhere, and teardown leaves nothing."""
    asyncio.run(run_conformance_checks(tmp_path, [None]))


@on_both_engines
def test_faults_pass_conformance_checks_on_containers(tmp_path: Path, engine: PrivateEngine) -> None:
    """This covers the faults that need no netem. Network faults go first, since a restart ends the background traffic."""
    is_docker = not isinstance(engine, PrivatePodman)
    docker_only = ["partition", "packet-loss", "bandwidth", "dns-failure", "udp-blocked", "port-blocked", "cpu-pressure"]
    faults = [*docker_only * is_docker, "pause", "kill", "stop", "restart", "rolling-restart"]
    asyncio.run(run_conformance_checks(tmp_path, faults, links=is_docker))
