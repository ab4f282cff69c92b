"""Start and stop persistent environments, which outlive a run."""

import asyncio
import contextlib
import shutil
import signal
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.base.errors import CannotRun, ChaosError, EnvironmentDirty, UsageError
from meshkit_chaos.environments.commands.allowlist import environment_commands
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest, StandingEnvironment, load_driver
from meshkit_chaos.environments.kinds.reopen import open_environment
from meshkit_chaos.environments.registry import environment_folder, list_environment_ids
from meshkit_chaos.environments.state import hold_lease, load_open_run, load_quarantine
from meshkit_chaos.run.builds.native import pin_built_binaries
from meshkit_chaos.run.rollback.after_crash import mark_accepted
from meshkit_chaos.run.targets.identity import save_origin
from meshkit_chaos.run.targets.per_run import grant_commands, require_usable_environment
from meshkit_chaos.run.targets.status import locate_members
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual

_INTERRUPTS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def deploy_persistent(
    description: EnvironmentDescription,
    environment_id: str,
    *,
    variables: dict[str, str],
    built: Path | None,
    allow_commands: bool,
) -> tuple[dict[str, int], dict[str, dict[str, str]], str]:
    """Deploy an environment and leave it running. Return the members' pids (0 for none), addresses and location."""
    if is_virtual(description):
        raise UsageError(
            f"an environment of kind {description.kind} exists only during a run, so `env up` cannot start it",
            hint="pass the file to `meshkit-chaos run --env`, or use an environment of another kind, such as `kind: process`",
        )
    description = pin_built_binaries(description, built)
    folder = environment_folder(environment_id)
    with hold_lease(folder, holder="`env up`"):
        _require_not_running(folder, environment_id)
        require_usable_environment(description)
        request = EnvironmentRequest(
            description=description,
            folder=folder,
            id=environment_id,
            marker=ulid(SystemClock()),
            variables=variables,
            may_run=grant_commands(environment_commands(description), allow=allow_commands),
        )
        environment = load_driver(description).prepare_deployment(request)
        try:
            save_origin(folder, description, built, variables)
            members = asyncio.run(_deploy_or_tear_down(environment))
        except ChaosError, OSError:
            if not asyncio.run(_has_running_member(folder)):
                shutil.rmtree(folder)  # the environment never came up
            raise
        mark_accepted(folder)  # discard the rollback state of an earlier environment with this id
    return members, *locate_members(folder, environment.state)


def stop_persistent(environment_id: str) -> bool:
    """Tear down a long-running environment that this tool deployed, or unregister one that is managed elsewhere.

    Return True if the environment was only unregistered.
    """
    folder = environment_folder(environment_id)
    environment = open_environment(folder)
    if environment is None:
        raise UsageError(
            f"environment {environment_id!r} not found",
            hint=f"running environments: {', '.join(list_environment_ids()) or 'none'}. "
            "An `env up` that fails removes its environment.",
        )
    with hold_lease(folder, holder="`env down`"):
        return _remove_environment(environment, folder, environment_id)


async def _has_running_member(folder: Path) -> bool:
    environment = open_environment(folder)
    if environment is None:
        return False
    try:
        return environment.same_boot and any(state.up for state in (await environment.observe()).values())
    finally:
        await environment.close()


async def _deploy_or_tear_down(environment: StandingEnvironment) -> dict[str, int]:
    """Deploy the environment and return each member's pid. On an error or a signal, stop everything that was started."""
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    assert task is not None
    for number in _INTERRUPTS:
        loop.add_signal_handler(number, task.cancel)
    try:
        return {member.name: member.pid for member in await environment.deploy()}
    except ChaosError, OSError:
        await environment.teardown()
        raise
    except asyncio.CancelledError:
        leftovers = await environment.teardown()
        raise CannotRun("interrupted; " + ("; ".join(leftovers) or "everything that had been started was stopped")) from None
    finally:
        await environment.close()


def _require_not_running(folder: Path, environment_id: str) -> None:
    if asyncio.run(_has_running_member(folder)):
        raise CannotRun(
            f"environment {environment_id} is already up", hint=f"stop it with `meshkit-chaos env down {environment_id}`"
        )


def _remove_environment(environment: StandingEnvironment, folder: Path, environment_id: str) -> bool:
    """Tear down an environment and delete its state directory.

    Return True if it is a system that is managed elsewhere (attached), which is only unregistered. Raises EnvironmentDirty if
    processes remain, or if an attached environment may still have an active fault.
    """
    attached = not is_deployed(environment.state.description)
    if attached and (load_quarantine(folder) is not None or load_open_run(folder) is not None):
        raise EnvironmentDirty(
            f"environment {environment_id} may still have an active fault, and `env down` would delete the data needed to "
            "roll the fault back",
            hint=f"run `meshkit-chaos recover {environment_id}`; if that is not possible, repair the system and then remove "
            f"{folder}",
        )

    async def tear_down() -> tuple[str, ...]:
        """Tear down the environment unless the machine has rebooted, and return what could not be removed."""
        remaining = await environment.teardown() if environment.same_boot else ()
        await environment.close()
        return remaining

    leftovers = asyncio.run(tear_down())
    if leftovers:
        raise EnvironmentDirty(
            f"environment {environment_id}: {'; '.join(leftovers)}", hint="stop the processes listed above, then try again"
        )
    with contextlib.suppress(OSError):  # a full disk must not prevent the removal
        mark_accepted(folder)  # the faults of an unfinished run ended with the members
    shutil.rmtree(folder)
    return attached
