"""Kill, stop or pause one child process of a member with its descendants, leaving the main process running.

The targeted processes are recorded first, by pid and start time, so that any process can undo the action. The member's
supervisor is expected to restart what died. If it does not, the whole member is killed so that it can be started afresh.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import signal
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from meshkit_chaos.environments import processes
from meshkit_chaos.environments.acts.act import MemberLayer
from meshkit_chaos.environments.processes import MarkedProcess, obeyed
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import ProcessHit
from meshkit_chaos.faults.figures import Figure
from meshkit_chaos.slo import Duration

_HIT: Final = "hit"
_LOOK_EVERY_S: Final = 0.01
_SEARCH_EVERY_S: Final = 0.1
_OBEYS_WITHIN: Final = Duration(2 * 10**9)
_KEEPER_WITHIN: Final = Duration(12 * 10**9)
"""How long a supervisor may take to restart a dead process. Patroni checks every ten seconds."""


class ProcessHits:
    """The action handler that kills, stops or pauses one child process of a member, as a ``ProcessHit`` specifies."""

    async def refuse(self, place: MemberLayer, condition: ProcessHit) -> None:
        """Raise EnvironmentProblem unless exactly one child process of the member matches the condition."""
        _chosen(place, place.running(), condition)

    async def do(self, place: MemberLayer, condition: ProcessHit) -> None:
        """Signal the matching process and its descendants. A repeated call targets the same processes, not replacements."""
        if not (hit := _noted(place)):
            running = place.running()
            hit = _family(_chosen(place, running, condition), running)
            _note(place, hit)
        if condition.act == "stop":
            await _end(place, hit)
            return
        while True:  # also catch children forked before the freeze
            await _signal(place, hit, signal.SIGSTOP)
            more = [one for one in _with_children(hit, place.running()) if one.identity not in _identities(hit)]
            if not more:
                break
            _note(place, more)
            hit = (*hit, *more)
        if condition.act == "kill":
            await _signal(place, hit, signal.SIGKILL)

    async def undo(self, place: MemberLayer, condition: ProcessHit) -> None:
        """Resume the targeted processes, and after a kill or stop, wait for the supervisor to restart them.

        If the supervisor does not do so in time, the whole member is killed.
        """
        await _signal(place, _noted(place), signal.SIGCONT)
        if condition.act == "pause" or not _noted(place):
            return
        if not await _until(lambda: _is_kept(place.running(), condition), _KEEPER_WITHIN, every_s=_SEARCH_EVERY_S):
            for process in place.running():
                processes.send(process, signal.SIGKILL)
            await _until(lambda: not place.running(), _OBEYS_WITHIN, every_s=_SEARCH_EVERY_S)

    async def look(self, place: MemberLayer, condition: ProcessHit, *, undone: bool) -> Mapping[Figure, float] | None:
        """Count the targeted processes and how many still run, or after an undo, how many are still frozen."""
        del condition
        hit = _noted(place)
        there = _there(hit)
        frozen = sum(process.stopped for process in there)
        if undone:
            return {Figure.PROCESSES_FROZEN: float(frozen)} if frozen else None
        return (
            {Figure.PROCESSES_HIT: float(len(hit)), Figure.PROCESSES_STILL_RUNNING: float(len(there) - frozen)} if hit else None
        )


def _is_kept(running: Sequence[MarkedProcess], condition: ProcessHit) -> bool:
    """Return whether a matching process runs again, or the whole member is down and must be started first."""
    return not running or bool(_fitting(running, condition))


def _chosen(place: MemberLayer, running: Sequence[MarkedProcess], condition: ProcessHit) -> MarkedProcess:
    """Return the one child process that matches the condition.

    Raises EnvironmentProblem if none or several match, or if only the member's main process does.
    """
    fitting = _fitting(running, condition)
    words = " and ".join(
        text for text in (condition.program, condition.arguments and f"the pattern {condition.arguments!r}") if text
    )
    name = place.spec.name
    if not fitting and running and _fits(running[0], condition):
        hint = "remove `process` to target the whole member, or select one of its child processes"
        raise EnvironmentProblem(f"{words} matches only the main process of {name}, which supervises the others", hint=hint)
    if not fitting:
        others = ", ".join(sorted({_program(process) for process in running[1:]})) or "nothing"
        raise EnvironmentProblem(
            f"no process of {name} matches {words}", hint=f"besides its main process, the member runs {others}"
        )
    if len(fitting) > 1:
        matches = "; ".join(f"{process.pid}: {' '.join(processes.words_of(process.pid))[:80]}" for process in fitting[:5])
        hint = "add `arguments`, with a pattern that matches the command line of only one of them"
        raise EnvironmentProblem(f"{len(fitting)} processes of {name} match {words} ({matches})", hint=hint)
    return fitting[0]


def _fitting(running: Sequence[MarkedProcess], condition: ProcessHit) -> list[MarkedProcess]:
    """Return the processes that match the condition, excluding the main process and descendants of other matches."""
    fitting = [process for process in running[1:] if _fits(process, condition)]
    of_others = _identities(one for process in fitting for one in _family(process, running)[1:])
    return [process for process in fitting if process.identity not in of_others]


def _fits(process: MarkedProcess, condition: ProcessHit) -> bool:
    """Return whether a process has the program name and the argument pattern that the condition specifies."""
    if condition.program and condition.program not in _names(process):
        return False
    return not condition.arguments or re.search(condition.arguments, " ".join(processes.words_of(process.pid))) is not None


def _names(process: MarkedProcess) -> frozenset[str]:
    """Return the names by which a process is known: ``argv[0]``, its executable, and ``comm``, which names scripts."""
    found = {_program(process)}
    folder = Path(f"/proc/{process.pid}")
    with contextlib.suppress(OSError):
        found.add((folder / "exe").readlink().name.removesuffix(" (deleted)"))
    with contextlib.suppress(OSError):
        found.add((folder / "comm").read_text(encoding="utf-8", errors="replace").strip())
    return frozenset(found)


def _program(process: MarkedProcess) -> str:
    """Return the base name of a process's ``argv[0]``, or "?" if it is unknown."""
    return next((Path(word).name for word in processes.words_of(process.pid)[:1]), "?")


def _family(first: MarkedProcess, running: Sequence[MarkedProcess]) -> tuple[MarkedProcess, ...]:
    """Return a process followed by all its descendants among ``running``."""
    return _with_children((first,), running)


def _with_children(parents: Iterable[MarkedProcess], running: Sequence[MarkedProcess]) -> tuple[MarkedProcess, ...]:
    """Return the given processes followed by all their descendants among ``running``."""
    family = list(parents)
    parent_of = {process.pid: processes.parent_of(process.pid) for process in running}
    for one in family:  # the list grows during iteration
        known = {other.pid for other in family}
        family += [process for process in running if parent_of[process.pid] == one.pid and process.pid not in known]
    return tuple(family)


def _identities(those: Iterable[MarkedProcess]) -> frozenset[str]:
    """Return the ``pid@start`` identity of each process."""
    return frozenset(process.identity for process in those)


def _there(hit: Iterable[MarkedProcess]) -> list[MarkedProcess]:
    """Return the given processes that are still alive, with their current state.

    Only these are read, because scanning all processes is slow.
    """
    seen = ((process, processes.stat_of(process.pid)) for process in hit)
    now = (replace(process, state=stat[0]) for process, stat in seen if stat is not None and stat[1] == process.started)
    return [process for process in now if process.alive]


def _note(place: MemberLayer, hit: Iterable[MarkedProcess]) -> None:
    """Record processes by identity in the state directory, before they are signalled. Raises EnvironmentProblem."""
    try:
        for process in hit:
            (place.notes / _HIT / process.identity).mkdir(parents=True, exist_ok=True)
    except OSError as error:
        said = f"cannot save which process of {place.spec.name} is targeted: {error.strerror}"
        raise EnvironmentProblem(said, hint="free some disk space in the temporary directory") from error


def _noted(place: MemberLayer) -> tuple[MarkedProcess, ...]:
    """Return the processes that were recorded as targets of this layer, oldest first."""
    folder = place.notes / _HIT
    names = [entry.name.partition("@") for entry in folder.iterdir()] if folder.exists() else []
    found = (MarkedProcess(pid=int(pid), started=int(since), state="?", member=place.spec.name) for pid, _, since in names)
    return tuple(sorted(found, key=lambda process: (process.started, process.pid)))


async def _signal(place: MemberLayer, hit: Sequence[MarkedProcess], number: signal.Signals) -> None:
    """Signal the targets that are alive, and wait until the signal has taken effect. Raises EnvironmentProblem."""

    def all_did() -> bool:
        pending = [process for process in _there(hit) if not obeyed(process, number)]
        for process in pending:
            processes.send(process, number)
        return not pending

    if not await _until(all_did, _OBEYS_WITHIN):
        raise EnvironmentProblem(f"a process of {place.spec.name} did not react to {number.name} within {_OBEYS_WITHIN}")


async def _end(place: MemberLayer, hit: Sequence[MarkedProcess]) -> None:
    """Send SIGTERM to the first target, as its supervisor would, and wait for all targets to exit."""
    for process in _there(hit[:1]):
        processes.send(process, signal.SIGTERM)
    within = place.description.stop_within
    if not await _until(lambda: not _there(hit), within):
        hint = "raise `stop_within`, or use the fault kill"
        raise EnvironmentProblem(f"a process of {place.spec.name} did not exit within {within} of SIGTERM", hint=hint)


async def _until(done: Callable[[], bool], within: Duration, *, every_s: float = _LOOK_EVERY_S) -> bool:
    """Poll ``done`` until it returns True, and return False if the timeout expires first."""
    try:
        async with asyncio.timeout(within.seconds):
            while not done():  # noqa: ASYNC110  # other processes offer no event to wait for
                await asyncio.sleep(every_s)
    except TimeoutError:
        return False
    return True
