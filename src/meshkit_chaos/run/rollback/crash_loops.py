"""Detects containers and processes that keep crashing after a rollback, which a single observation can miss."""

import asyncio
import contextlib
import sys
from collections.abc import Collection, Sequence
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.actions.child_processes import find_matching
from meshkit_chaos.environments.fingerprints import SETTING_DIFFERENCE
from meshkit_chaos.environments.protocol import Environment, ListsProcesses, RestartsCrashes
from meshkit_chaos.faults import Impose, ProcessHit
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record

_CRASH_LOOP: Final = f" keeps crashing, which it did not do {SETTING_DIFFERENCE}"
_CONTAINER_STABLE_S: Final = 30
_CONTAINER_TIMEOUT_S: Final = 100
"""This exceeds Docker's longest back-off, of a minute, plus the stable period."""
_CONTAINER_POLL_INTERVAL_S: Final = 1


async def describe_crash_loops(
    environment: Environment, suspects: Collection[str], *, restarted: Collection[str] = ()
) -> tuple[str, ...]:
    """Watch containers that have crashed, and return a message for each that restarts twice more or never stays up.

    The ``restarted`` members have a new process, and may have crashed while no runner was watching.
    """
    if not isinstance(environment, RestartsCrashes):
        return ()
    try:
        first = await environment.read_restarts(suspects, restarted=restarted)
    except EnvironmentProblem as error:
        return (f"it could not be observed: {error.message}",) if suspects or restarted else ()
    if first:
        sys.stderr.write(f"checking that {', '.join(first)} stays up for {_CONTAINER_STABLE_S} s …\n")
    now = asyncio.get_running_loop().time
    last, up_since, until = dict(first), dict.fromkeys(first, now()), now() + _CONTAINER_TIMEOUT_S
    while any(last[name][0] < first[name][0] + 2 for name in up_since) and now() < until:
        await asyncio.sleep(_CONTAINER_POLL_INTERVAL_S)
        with contextlib.suppress(EnvironmentProblem):
            current = await environment.read_restarts(up_since)
            up_since = {name: since for name, since in up_since.items() if name in current}  # its owner has repaired it
            for name in tuple(up_since):
                if current[name] != (last[name][0], True):
                    up_since[name] = now()
                elif now() - up_since[name] >= _CONTAINER_STABLE_S:
                    del up_since[name]
            last |= current
    return tuple(name + _CRASH_LOOP for name in up_since)


def find_crash_suspects(record: Record) -> set[str]:
    """Return the containers that crashed without a fault in a recorded run, or that it left in a crash loop."""
    differences = (text for _, event in record.of(ev.EnvironmentVerified) for text in event.differences)
    looping = {text.removesuffix(_CRASH_LOOP) for text in differences if text.endswith(_CRASH_LOOP)}
    return looping | {event.member for _, event in record.of(ev.MemberDied) if not event.detail.startswith(ev.REDEPLOYED)}


_PROCESS_STABLE_S: Final = 15
_PROCESS_TIMEOUT_S: Final = 30
"""How long to wait for the start of a process that stays up."""
_PROCESS_POLL_INTERVAL_S: Final = 1
ProcessTarget = tuple[str, ProcessHit]


def find_hit_processes(intents: Sequence[ev.FaultIntended]) -> list[ProcessTarget]:
    """Return the single processes that these injections hit, with their members, except in members that may exit."""
    may_exit = {member for intent in intents for member in intent.may_exit}
    calls = (call for intent in intents for call in intent.calls if isinstance(call, Impose) and call.member not in may_exit)
    return list(dict.fromkeys((call.member, call.condition) for call in calls if isinstance(call.condition, ProcessHit)))


async def find_unstable_processes(environment: Environment, targets: Collection[ProcessTarget]) -> dict[str, str]:
    """Watch the targets, and return a message for each member whose process does not stay up."""
    if not targets or not isinstance(environment, ListsProcesses):
        return {}
    sys.stderr.write(f"checking that each targeted process stays up for {_PROCESS_STABLE_S} s …\n")
    stable = await asyncio.gather(*(_stays_up(environment, member, hit) for member, hit in targets))
    return {
        member: f"the process {hit.program or hit.arguments!r} of {member} does not stay up for {_PROCESS_STABLE_S} s, "
        f"but it was running {SETTING_DIFFERENCE}"
        for (member, hit), stays_up in zip(targets, stable, strict=True)
        if not stays_up
    }


async def _stays_up(environment: ListsProcesses, member: str, hit: ProcessHit) -> bool:
    now = asyncio.get_running_loop().time
    until, first_seen = now() + _PROCESS_TIMEOUT_S, dict[str, float]()
    while True:
        began = now()
        with contextlib.suppress(EnvironmentProblem):
            running = (process.process.identity for process in find_matching(await environment.list_processes(member), hit))
            first_seen = {identity: first_seen.get(identity, now()) for identity in running}
            if any(began - since >= _PROCESS_STABLE_S for since in first_seen.values()):
                return True
        if began >= until + (_PROCESS_STABLE_S if first_seen else 0):
            return False
        await asyncio.sleep(_PROCESS_POLL_INTERVAL_S)
