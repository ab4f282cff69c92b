"""Recovery of a persistent environment when no journal shows what was done to it.

The original state of the members is unknown, so they are only required to be running and ready.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.driver import StandingEnvironment
from meshkit_chaos.environments.opening import open_environment
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.faults import LeverCall, MemberState, Resume, Start, lever_name
from meshkit_chaos.run.recovery import Undoer, Undone, close_books, held_for
from meshkit_chaos.run.restoring import ready_soon, undo_within
from meshkit_chaos.run.undoing import not_running, not_serving, undo
from meshkit_chaos.scenario.kinds.table import is_deployed

_BY_HAND: Final = "repair the members by hand, then run recover again"
_LOOK_EVERY_S: Final = 0.2


async def accept(folder: Path) -> Undone:
    """Mark an environment as recovered in its current state, if every member is up, not paused, and ready."""
    with held_for(folder, Undoer(writer="recover", reason="")):
        environment = _open(folder)
        try:
            left = await not_serving(environment, environment.state.description)
        finally:
            await environment.close()
        if not left:
            close_books(folder)
        return Undone(acted=not left, left=left)


async def look_without_record(folder: Path, run_folder: Path, *, broken: bool) -> Undone:
    """Check that all members of an environment are running, and mark it as recovered if they are.

    ``broken`` means that a run is known to have left it dirty; the stopped members of an attached system are then started.
    Raises EnvironmentBusy while the lease is held, because a run that is just starting has no journal either.
    """
    with held_for(folder, Undoer(writer="recover", reason="")):
        environment = _open(folder)
        try:
            if not is_deployed(environment.state.description):
                undone = await _attached(environment, broken=broken)
            else:
                undone = _deployed(await environment.observe(), folder, run_folder)
        finally:
            await environment.close()
        if not undone.left:
            close_books(folder)
        return undone


def _open(folder: Path) -> StandingEnvironment:
    """Open the environment in a directory. Raises CannotRun if there is none."""
    environment = open_environment(folder)
    if environment is None:
        raise CannotRun(
            f"there is no environment in {folder}", hint="`meshkit-chaos env status` lists the running environments"
        )
    return environment


def _deployed(seen: dict[str, MemberState], folder: Path, run_folder: Path) -> Undone:
    """Report the members of a deployed environment that are not running, with advice on its missing journal."""
    wrong = not_running(seen)
    if not wrong:
        return Undone(acted=False)
    moved = "if the results were moved, run `meshkit-chaos recover` on their new directory"
    anew = f"if they were deleted, redeploy the environment (`meshkit-chaos env down {folder.name}`, then `env up`)"
    return Undone(acted=False, left=(*wrong, f"the journal of its last run is not in {run_folder}: {moved}; {anew}"))


async def _attached(environment: StandingEnvironment, *, broken: bool) -> Undone:
    """Check the members of an attached system, and start or resume them if a run is known to have ``broken`` it.

    Other problems are only reported, because they may be deliberate.
    """
    if acting := await environment.quiesce():
        return Undone(acted=False, left=acting)
    wrong = await _wrong(environment)
    if not wrong:
        return Undone(acted=False)
    if not broken:
        return Undone(acted=False, left=(*wrong, f"no known run caused this: find out what did, or {_BY_HAND}"))
    levers = environment.capabilities().levers
    seen = await environment.observe()
    calls = tuple(call for name, state in seen.items() if (call := _mending(name, state)) and lever_name(call) in levers)
    problem = await undo(environment, calls, undo_within(environment.state.description))
    wrong = await _wrong(environment)
    return Undone(acted=True, left=(*wrong, *((problem,) if problem else ()), _BY_HAND) if wrong else ())


def _mending(member: str, state: MemberState) -> LeverCall | None:
    """Return the lever call that resumes a paused member or starts a stopped one, or None if it is running."""
    return Resume(member) if state.paused else None if state.up else Start(member)


async def _wrong(environment: StandingEnvironment) -> tuple[str, ...]:
    """Describe the members that are down, paused or not ready, after giving running members time to become ready."""
    clock = SystemClock()
    until = clock.monotonic_ns() + ready_soon(environment.state.description)
    while True:
        wrong = await not_serving(environment, environment.state.description)
        if not wrong or not_running(await environment.observe()) or clock.monotonic_ns() >= until:
            return wrong
        await asyncio.sleep(_LOOK_EVERY_S)
