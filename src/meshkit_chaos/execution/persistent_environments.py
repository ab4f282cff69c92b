"""Start and stop persistent environments, which outlive a run."""

from __future__ import annotations

import asyncio
import shutil
import signal
from pathlib import Path
from typing import Final

from meshkit_chaos.clock import SystemClock, ulid
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest, StandingEnvironment, driver_of
from meshkit_chaos.environments.opening import open_environment
from meshkit_chaos.environments.permission import commands_of
from meshkit_chaos.environments.registry import environment_folder, registered
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import leased, open_run, quarantined
from meshkit_chaos.errors import CannotRun, ChaosError, EnvironmentDirty, UsageError
from meshkit_chaos.execution.environment_status import addresses_of
from meshkit_chaos.execution.native_builds import as_built
from meshkit_chaos.execution.targets import permitted
from meshkit_chaos.run.recovery import close_books
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.table import is_deployed, is_virtual

_INTERRUPTS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def deploy_persistent(
    described: EnvironmentDescription,
    environment_id: str,
    *,
    variables: dict[str, str],
    built: Path | None,
    allow_commands: bool,
) -> tuple[dict[str, int], dict[str, dict[str, str]]]:
    """Deploy an environment and leave it running. Return each member's pid (0 if it has none) and its addresses."""
    if is_virtual(described):
        raise UsageError(
            f"an environment of kind {described.kind} exists only during a run, so `env up` cannot start it",
            hint="pass the file to `meshkit-chaos run --env`, or use an environment of another kind, such as `kind: process`",
        )
    described = as_built(described, built)
    folder = environment_folder(environment_id)
    with leased(folder, holder="`env up`"):
        _refuse_running(folder, environment_id)
        Secrets.of(described).refuse_missing()
        request = EnvironmentRequest(
            description=described,
            folder=folder,
            id=environment_id,
            marker=ulid(SystemClock()),
            given=variables,
            may_run=permitted(commands_of(described), allow=allow_commands),
        )
        environment = driver_of(described).planned(request)
        try:
            members = asyncio.run(_deploy(environment))
        except (ChaosError, OSError):
            if not asyncio.run(_something_up(folder)):
                shutil.rmtree(folder)  # nothing of it runs: it never came up
            raise
        close_books(folder)  # of one that stood here before and is gone, nothing is to be undone in the new one
    return members, addresses_of(environment.state)


def stop_persistent(environment_id: str) -> bool:
    """Tear down a deployed environment, or forget an attached one. Return whether it was attached."""
    folder = environment_folder(environment_id)
    loaded = open_environment(folder)
    if loaded is None:
        raise UsageError(
            f"environment {environment_id!r} not found",
            hint=f"running environments: {', '.join(registered()) or 'none'}. An `env up` that fails removes its environment.",
        )
    with leased(folder, holder="`env down`"):
        return _end(loaded, folder, environment_id)


async def _something_up(folder: Path) -> bool:
    loaded = open_environment(folder)
    if loaded is None:
        return False
    try:
        return loaded.same_boot and any(state.up for state in (await loaded.observe()).values())
    finally:
        await loaded.close()


async def _deploy(environment: StandingEnvironment) -> dict[str, int]:
    """All or nothing: what was started is ended again if one member does not get ready, or somebody interrupts."""
    loop, me = asyncio.get_running_loop(), asyncio.current_task()
    assert me is not None
    for number in _INTERRUPTS:
        loop.add_signal_handler(number, me.cancel)
    try:
        return {member.name: member.pid for member in await environment.deploy()}
    except (ChaosError, OSError):
        await environment.teardown()
        raise
    except asyncio.CancelledError:
        left = await environment.teardown()
        raise CannotRun("interrupted; " + ("; ".join(left) or "everything that had been started was stopped")) from None
    finally:
        await environment.close()


def _refuse_running(folder: Path, environment_id: str) -> None:
    if asyncio.run(_something_up(folder)):
        raise CannotRun(
            f"environment {environment_id} is already up", hint=f"stop it with `meshkit-chaos env down {environment_id}`"
        )


def _end(loaded: StandingEnvironment, folder: Path, environment_id: str) -> bool:
    """End it and forget it; whether it was an attached one."""
    attached = not is_deployed(loaded.state.description)
    if attached and (quarantined(folder) is not None or open_run(folder) is not None):
        raise EnvironmentDirty(
            f"environment {environment_id} may still have an active fault, and `env down` would delete the data needed to "
            "roll the fault back",
            hint=f"run `meshkit-chaos recover {environment_id}`; if that is not possible, repair the system and then remove "
            f"{folder}",
        )

    async def end() -> tuple[str, ...]:
        left = await loaded.teardown() if loaded.same_boot else ()
        await loaded.close()
        return left

    left = asyncio.run(end())
    if left:
        raise EnvironmentDirty(
            f"environment {environment_id}: {'; '.join(left)}", hint="stop the processes listed above, then try again"
        )
    shutil.rmtree(folder)
    return attached
