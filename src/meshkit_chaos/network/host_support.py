"""Check whether this machine can create an isolated network, by briefly creating one as an environment would."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final

from meshkit_chaos.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.network.control_socket_messages import SwitchReady
from meshkit_chaos.network.namespace_control_client import IsolatedNetwork
from meshkit_chaos.scenario.environment_file_model import NetworkSettings

_TRIAL: Final = {"trial": "10.0.0.1"}
_EXIT_TIMEOUT_S: Final = 5.0


def require_network_support(network: NetworkSettings) -> SwitchReady:
    """Create and remove an isolated network with one member. Raises CannotRun with the reason and a hint on failure."""
    return asyncio.run(_create_trial_network(network))


async def _create_trial_network(network: NetworkSettings) -> SwitchReady:
    """Start and stop a throwaway isolated network, to test that this machine supports one. Raises CannotRun on failure.

    Its process removes its own directory, so that none is left if this process is killed meanwhile.
    """
    folder = tempfile.mkdtemp(prefix="meshkit-chaos-trial-")
    try:
        process, ready = await IsolatedNetwork(Path(folder), _TRIAL).start(network, variables={}, tied=True)
        _stop_trial_process(process)
    except EnvironmentProblem as error:
        raise CannotRun(f"{error.message}; {error.hint}" if error.hint else error.message) from None
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    return ready


def _stop_trial_process(process: subprocess.Popen[bytes]) -> None:
    """Stop the process of a throwaway test network by closing its stdin, and kill it if it does not exit."""
    assert process.stdin is not None
    process.stdin.close()
    try:
        process.wait(timeout=_EXIT_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
