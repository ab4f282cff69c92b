"""The work that the API hands to a worker process, because it handles signals and forks."""

import signal
from pathlib import Path

from meshkit_chaos.api.results import Environment, to_result
from meshkit_chaos.api.worker import Caller
from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.commands.processes import die_with_parent
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import STATE
from meshkit_chaos.run.execute import run_scenarios
from meshkit_chaos.run.request import ZERO_DURATION, RunRequest
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.run.targets.lease import retry_while_busy
from meshkit_chaos.run.targets.persistent import attach_environment
from meshkit_chaos.run.targets.up_and_down import deploy_persistent, stop_persistent
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.slo import Duration

_TEARDOWN_WAIT = Duration.parse("5m")
"""How long the teardown waits for a run that is still rolling back on the environment."""


def run_job(caller: Caller, request: RunRequest) -> None:
    """Run scenarios in the API's worker process, and send the result to the calling process.

    If the caller dies, the run is aborted and rolled back, as on SIGTERM.
    """
    die_with_parent(caller.pid, signal.SIGTERM)
    with run_scenarios(request) as reported:
        caller.send(to_result(reported))


def hold_environment(caller: Caller, file: Path, variables: dict[str, str], allow_commands: bool) -> None:
    """Keep an environment running in the API's worker process for as long as the calling process needs it.

    The function starts the environment, sends its addresses to the caller, and tears it down afterwards. A system that is
    already running is only registered.
    """
    description = load_environment_file(file)
    names = tuple(member.name for member in description.members)
    if not is_deployed(description):
        # The id must be the default one: the lock and the dirty mark that protect the system are stored under it.
        state = attach_environment(description, variables, allow_commands=allow_commands, wait=ZERO_DURATION)
        caller.send(Environment(id=state.id, members=names, addresses={}))
        return
    environment_id = f"{description.name[:40]}-{ulid(SystemClock())[-8:].lower()}"
    try:
        members, addresses, _ = deploy_persistent(
            description, environment_id, variables=variables, built=None, allow_commands=allow_commands
        )
        caller.send(Environment(id=environment_id, members=names or tuple(members), addresses=addresses))
        caller.wait_until_done()
    finally:
        _tear_down(environment_id)


def tear_down_job(caller: Caller, environment_id: str) -> None:
    """Tear down a deployed environment whose own worker process was killed."""
    _tear_down(environment_id)
    caller.send(True)


def _tear_down(environment_id: str) -> None:
    with latch_signals(quiet=True):  # a signal must not cut the teardown short
        if (environment_folder(environment_id) / STATE).exists():
            retry_while_busy(lambda: stop_persistent(environment_id), _TEARDOWN_WAIT)
