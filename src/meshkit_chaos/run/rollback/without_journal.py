"""Recovery of a persistent environment when no journal shows what was done to it.

The original state of the members is unknown, so they are only required to be running and ready.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.kinds.driver import StandingEnvironment
from meshkit_chaos.environments.kinds.reopen import open_environment
from meshkit_chaos.environments.protocol import ChangesVersions, CleansUpOtherRuns, HasHealthChecks
from meshkit_chaos.environments.state import OpenRun, Quarantine, load_open_run, load_quarantine, save_quarantine
from meshkit_chaos.faults import LeverCall, MemberState, Resume, Start, lever_name
from meshkit_chaos.run.rollback.after_crash import (
    RecoveryOptions,
    RecoveryResult,
    lease_for_recovery,
    mark_accepted,
)
from meshkit_chaos.run.rollback.crash_loops import describe_crash_loops
from meshkit_chaos.run.rollback.members import ready_timeout_ns, undo_timeout_ns
from meshkit_chaos.run.rollback.undo import describe_not_running, describe_not_serving, run_undo_calls
from meshkit_chaos.run.rollback.versions import DATA_NOT_CHECKED, NEEDS_ACCEPTANCE, restore_first_version
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed
from meshkit_chaos.slo.probe import ReadyCheck

_MANUAL_REPAIR_HINT: Final = "repair the members by hand, then run recover again"
_POLL_INTERVAL_S: Final = 0.2


async def accept_current_state(folder: Path) -> RecoveryResult:
    """Mark an environment as recovered in its current state, if every member is up, not paused, and ready."""
    with lease_for_recovery(folder, RecoveryOptions(writer="recover", reason="")):
        environment, upgraded = _open_existing(folder), list[str]()
        try:
            problems = await describe_not_serving(environment, environment.state.description)
            if not problems and isinstance(environment, ChangesVersions):
                with suppress(EnvironmentProblem):  # the names are only for the message
                    upgraded = sorted(await environment.member_versions.find_upgraded_members())
                await environment.member_versions.finish()
        finally:
            await environment.close()
        if not problems:
            mark_accepted(folder)
        return RecoveryResult(acted=not problems, left=problems, accepted=not problems, upgraded=tuple(upgraded))


async def recover_without_journal(folder: Path, run_folder: Path, *, known_dirty: bool) -> RecoveryResult:
    """Check that all members of an environment are running, and mark it as recovered if they are.

    ``known_dirty`` means that a run is known to have left it unrestored. If it is an existing system that the tool attaches to,
    its stopped members are then started. Raises EnvironmentBusy while the lease is held, because a run that is just starting
    has no journal either.
    """
    with lease_for_recovery(folder, RecoveryOptions(writer="recover", reason="")):
        environment = _open_existing(folder)
        try:
            if not is_deployed(environment.state.description):
                result = await _recover_attached(environment, folder, known_dirty=known_dirty)
                if (known_dirty or result.acted) and not result.left:
                    looping = await describe_crash_loops(environment, (), restarted=environment.capabilities().members)
                    result = RecoveryResult(acted=result.acted, left=(*looping, _MANUAL_REPAIR_HINT) if looping else ())
            elif not (result := await _undo_upgrade(environment, folder)).left:
                result = replace(_check_deployed(await environment.observe(), folder, run_folder), acted=result.acted)
        finally:
            await environment.close()
        result = replace(result, left=result.left or _find_data_problems(folder))
        if not result.left:
            mark_accepted(folder)  # a journal that turns up later must not cause another rollback
        return result


async def _undo_upgrade(environment: StandingEnvironment, folder: Path) -> RecoveryResult:
    """Restore the first version of the members that a run has left upgraded, and mark their data as unchecked."""
    acted = isinstance(environment, ChangesVersions) and bool(await environment.member_versions.find_upgraded_members())
    if acted and not _find_data_problems(folder):  # first, because afterwards nothing shows that there was an upgrade
        run = load_quarantine(folder) or load_open_run(folder) or OpenRun(run="")
        with suppress(OSError):  # a full disk must not prevent the rollback
            save_quarantine(folder, Quarantine(run=run.run, id=run.id, differences=(DATA_NOT_CHECKED,)))
    left = await restore_first_version(environment, environment.state.description)
    is_marked = left == _find_data_problems(folder)  # the caller then reports it last, after its other repairs
    return RecoveryResult(acted=acted, left=() if is_marked else left)


def _find_data_problems(folder: Path) -> tuple[str, ...]:
    quarantine = load_quarantine(folder)
    return (
        tuple(difference for difference in quarantine.differences if difference.startswith(NEEDS_ACCEPTANCE))
        if quarantine
        else ()
    )


def _open_existing(folder: Path) -> StandingEnvironment:
    """Open the environment in a directory. Raises CannotRun if there is none."""
    environment = open_environment(folder)
    if environment is None:
        raise CannotRun(
            f"there is no environment in {folder}", hint="`meshkit-chaos env status` lists the running environments"
        )
    return environment


def _check_deployed(states: dict[str, MemberState], folder: Path, run_folder: Path) -> RecoveryResult:
    """Report the members of a deployed environment that are not running, with advice on its missing journal."""
    problems = describe_not_running(states)
    if not problems:
        return RecoveryResult(acted=False)
    moved = "if the results were moved, run `meshkit-chaos recover` on their new directory"
    redeploy = f"if they were deleted, redeploy the environment (`meshkit-chaos env down {folder.name}`, then `env up`)"
    return RecoveryResult(
        acted=False, left=(*problems, f"the journal of its last run is not in {run_folder}: {moved}; {redeploy}")
    )


async def _recover_attached(environment: StandingEnvironment, folder: Path, *, known_dirty: bool) -> RecoveryResult:
    """Check the members of an existing system that the tool attaches to, and repair them if a run broke it.

    With ``known_dirty``, stopped members are started and paused ones resumed. Other problems are only reported, because they
    may be deliberate.
    """
    if still_active := await environment.quiesce():
        return RecoveryResult(acted=False, left=still_active)
    if (upgrade := await _undo_upgrade(environment, folder)).left:
        return upgrade
    problems = await _find_problems(environment, check_health=known_dirty)
    cleaned_up = upgrade.acted or (isinstance(environment, CleansUpOtherRuns) and bool(environment.cleaned_up_after))
    if not problems:
        return RecoveryResult(acted=cleaned_up)
    if not (known_dirty or cleaned_up):
        return RecoveryResult(
            acted=False, left=(*problems, f"no known run caused this: find out what did, or {_MANUAL_REPAIR_HINT}")
        )
    levers = environment.capabilities().levers
    states = await environment.observe()
    calls = tuple(call for name, state in states.items() if (call := _repair_call(name, state)) and lever_name(call) in levers)
    problem = await run_undo_calls(environment, calls, undo_timeout_ns(environment.state.description))
    problems = await _find_problems(environment, check_health=known_dirty)
    return RecoveryResult(
        acted=True, left=(*problems, *((problem,) if problem else ()), _MANUAL_REPAIR_HINT) if problems else ()
    )


def _repair_call(member: str, state: MemberState) -> LeverCall | None:
    """Return the action that resumes a paused member or starts a stopped one, or None if the member is running."""
    return Resume(member) if state.paused else None if state.up else Start(member)


async def _find_problems(environment: StandingEnvironment, *, check_health: bool) -> tuple[str, ...]:
    """Describe the members that are down, paused or not ready, after giving running members time to become ready."""
    clock = SystemClock()
    until = clock.monotonic_ns() + ready_timeout_ns(environment.state.description)
    while True:
        problems = await describe_not_serving(environment, environment.state.description)
        if not problems and check_health:
            problems = await _find_unhealthy(environment)
        if not problems or describe_not_running(await environment.observe()) or clock.monotonic_ns() >= until:
            return problems
        await asyncio.sleep(_POLL_INTERVAL_S)


async def _find_unhealthy(environment: StandingEnvironment) -> tuple[str, ...]:
    """Describe the members that fail the platform's own health checks, once that status is up to date."""
    if not isinstance(environment, HasHealthChecks):
        return ()
    await environment.wait_for_health_checks()
    timeout = environment.state.description.lever_timeout
    results = {name: await environment.check(name, ReadyCheck(), timeout) for name in environment.capabilities().members}
    return tuple(f"{name} is up but not ready: {result.detail}" for name, result in results.items() if not result.ok)
