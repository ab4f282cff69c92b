"""Fixtures for the tests that ``.ci/guest`` runs. They change the machine, so they are not collected by default."""

import shutil
import socket
import subprocess
from collections.abc import Iterator

import pytest

from tests.support.environments.compose.compose_fixtures import engine, started_docker
from tests.support.guest.hosted_runner import HostedRunner

__all__ = ["engine", "started_docker"]


@pytest.fixture
def runner() -> Iterator[HostedRunner]:
    """A runner whose user has no privilege but sudo. The test fails if it leaves anything behind."""
    if socket.gethostname() != "meshkit-chaos-guest":
        pytest.skip("runs only under .ci/guest")
    subprocess.run(("chmod", "600", "/dev/net/tun"), check=True)
    machine = HostedRunner()
    yield machine
    try:
        machine.assert_nothing_is_left()
    finally:
        shutil.rmtree(machine.folder)
