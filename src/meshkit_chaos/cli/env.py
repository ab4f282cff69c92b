"""``env up | down | status``: an environment that outlives a run."""

from __future__ import annotations

import asyncio
import shutil
import signal
from pathlib import Path
from typing import Final

import click

from meshkit_chaos.cli.app import say
from meshkit_chaos.cli.built import BUILT, as_built, refuse_undeployed
from meshkit_chaos.cli.env_rbac import rbac_command
from meshkit_chaos.cli.env_status import address_lines, addresses_of, status_of
from meshkit_chaos.cli.groups import CommandGroup
from meshkit_chaos.cli.options import ALLOW, FORMAT, VARS, json_text, pairs
from meshkit_chaos.cli.reading import load_environment_alone
from meshkit_chaos.cli.run_targets import permitted
from meshkit_chaos.cli.standing_place import attach
from meshkit_chaos.clock import SystemClock, ulid
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest, StandingEnvironment, driver_of
from meshkit_chaos.environments.opening import open_environment
from meshkit_chaos.environments.permission import commands_of
from meshkit_chaos.environments.registry import environment_folder, registered
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import EnvironmentState, leased, open_run, quarantined
from meshkit_chaos.errors import CannotRun, ChaosError, EnvironmentDirty, UsageError
from meshkit_chaos.run.recovery import close_books
from meshkit_chaos.scenario.kinds.table import is_deployed, is_virtual
from meshkit_chaos.slo import Duration

_INTERRUPTS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@click.group("env", cls=CommandGroup, epilog="Example: meshkit-chaos env up etcd-lab.yaml && meshkit-chaos run --env etcd-lab")
def env_command() -> None:
    """Start, stop and inspect persistent environments, which stay up between runs."""


env_command.add_command(rbac_command)


@env_command.command("up", epilog="Example: meshkit-chaos env up etcd-lab.yaml --name lab-1")
@click.argument("file", type=click.Path(path_type=Path))
@click.option("--name", help="The id of the environment.  [default: the name in the file]")
@VARS
@BUILT
@ALLOW
@FORMAT
def up_command(file: Path, name: str | None, given: tuple[str, ...], built: Path | None, allow: bool, form: str) -> int:
    """Deploy the environment in FILE and leave it running. If FILE describes a system that is already running (`kind:
    attached`), the command only registers that system.
    """
    described = load_environment_alone(file)
    refuse_undeployed(described, built)
    if not is_deployed(described):
        state = attach(
            described, pairs(given, option="--var"), environment_id=name or described.name, allow=allow, wait=Duration(0)
        )
        return _show_attached(state, form)
    if is_virtual(described):
        raise UsageError(
            f"an environment of kind {described.kind} exists only during a run, so `env up` cannot start it",
            hint="pass the file to `meshkit-chaos run --env`, or use an environment of another kind, such as `kind: process`",
        )
    described = as_built(described, built)
    environment_id = name or described.name
    folder = environment_folder(environment_id)
    with leased(folder, holder="`env up`"):
        _refuse_running(folder, environment_id)
        Secrets.of(described).refuse_missing()
        request = EnvironmentRequest(
            description=described,
            folder=folder,
            id=environment_id,
            marker=ulid(SystemClock()),
            given=pairs(given, option="--var"),
            may_run=permitted(commands_of(described), allow=allow),
        )
        environment = driver_of(described).planned(request)
        try:
            members = asyncio.run(_deploy(environment))
        except (ChaosError, OSError):
            if not asyncio.run(_something_up(folder)):
                shutil.rmtree(folder)  # nothing of it runs: it never came up
            raise
        close_books(folder)  # of one that stood here before and is gone, nothing is to be undone in the new one
    addresses = addresses_of(environment.state)
    if form == "json":
        click.echo(json_text({"id": environment_id, "members": members, "addresses": addresses}))
    else:
        up = f"{environment_id} is up: {', '.join(f'{name} (pid {pid})' if pid else name for name, pid in members.items())}"
        click.echo("\n".join([up, *address_lines(addresses)]))
    return 0


async def _something_up(folder: Path) -> bool:
    loaded = open_environment(folder)
    if loaded is None:
        return False
    try:
        return loaded.same_boot and any(state.up for state in (await loaded.observe()).values())
    finally:
        await loaded.close()


def _show_attached(state: EnvironmentState, form: str) -> int:
    """Look once, so that an observation that cannot be made is seen now and not in the first run."""
    seen = status_of(state.id).members
    if form == "json":
        click.echo(json_text({"id": state.id, "members": seen}))
    else:
        click.echo(
            f"{state.id} is attached: {', '.join((f'{name} {what}' for name, what in seen.items()))}; nothing was changed"
        )
    return 0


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


@env_command.command("down", epilog="Example: meshkit-chaos env down etcd-lab")
@click.argument("environment_id", metavar="ID")
def down_command(environment_id: str) -> int:
    """Stop every process of environment ID, remove its data and unregister it.

    Exits with code 3 if something could not be removed.
    """
    folder = environment_folder(environment_id)
    loaded = open_environment(folder)
    if loaded is None:
        raise UsageError(
            f"environment {environment_id!r} not found",
            hint=f"running environments: {', '.join(registered()) or 'none'}. An `env up` that fails removes its environment.",
        )
    with leased(folder, holder="`env down`"):
        attached = _end(loaded, folder, environment_id)
    said = "is no longer attached; the system itself was not changed" if attached else "is down, and its data was removed"
    say(f"{environment_id} {said}")
    return 0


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


@env_command.command("status", epilog="Example: meshkit-chaos env status --format json")
@click.argument("environment_id", metavar="[ID]", required=False)
@FORMAT
def status_command(environment_id: str | None, form: str) -> int:
    """Show each environment, or only ID: its members and their addresses, whether a run left changes behind (dirty), and
    whether a run is using it.

    Exits with code 3 if an environment is dirty or has a crashed run that was not rolled back, and with code 2 if the state of
    a member is unknown.
    """
    if environment_id is not None and environment_id not in registered():
        raise UsageError(
            f"environment {environment_id!r} not found", hint=f"running environments: {', '.join(registered()) or 'none'}"
        )
    told = [status_of(name) for name in ((environment_id,) if environment_id else registered())]
    if form == "json":
        click.echo(json_text([status.data() for status in told]))
    else:
        click.echo(
            "\n".join(line for status in told for line in status.lines()) or "no persistent or attached environment is up"
        )
    return max((status.exit_code for status in told), default=0)
