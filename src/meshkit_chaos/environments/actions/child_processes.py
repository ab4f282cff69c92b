"""Kill, stop or pause one child process of a member with its descendants, leaving the main process running.

The targeted processes are recorded first, by pid and start time, so that any process can undo the action. The member's
supervisor is expected to restart what died. If it does not, the whole member is ended so that it can be started afresh.
"""

import asyncio
import re
import signal
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.actions.handler import ActionContext
from meshkit_chaos.environments.actions.process_table import ListedProcess
from meshkit_chaos.environments.commands.processes import MarkedProcess, signal_took_effect
from meshkit_chaos.faults import ProcessHit
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.slo import Duration

_TARGETS_DIR: Final = "hit"
_ANCESTORS_DIR: Final = "ancestors"
"""``su`` and ``sudo`` stop themselves when their child is stopped, so a target's ancestors may have to be resumed too."""
_STOP_PROPAGATION_S: Final = 0.02
_POLL_INTERVAL_S: Final = 0.01
_SCAN_INTERVAL_S: Final = 0.1
_SIGNAL_TIMEOUT: Final = Duration(2 * 10**9)
_RESTART_TIMEOUT: Final = Duration(12 * 10**9)
"""How long a supervisor may take to restart a dead process. Patroni checks every ten seconds."""


class ProcessHitHandler:
    """The action handler that kills, stops or pauses one child process of a member, as a ``ProcessHit`` specifies."""

    async def validate(self, context: ActionContext, condition: ProcessHit) -> None:
        """Raise EnvironmentProblem unless exactly one child process of the member has the program and arguments given."""
        _select_process(context, await context.processes.running(), condition)

    async def do(self, context: ActionContext, condition: ProcessHit) -> None:
        """Kill, stop or pause the member's child process that ``condition`` selects, with its descendants.

        A repeated call targets the same processes, not their replacements.
        """
        if not (targets := _load_targets(context)):
            running = await context.processes.running()
            targets = _with_descendants([_select_process(context, running, condition)], running)
            _save_targets(context, (one for one in _find_ancestors(targets[0], running) if not one.stopped), _ANCESTORS_DIR)
            _save_targets(context, targets)
        if condition.act == "stop":
            await _terminate(context, targets)
            return
        while True:  # also catch children forked before the freeze
            await _signal_and_wait(context, targets, signal.SIGSTOP)
            await asyncio.sleep(_STOP_PROPAGATION_S)
            running = await context.processes.running()
            new_children = [
                process for process in _with_descendants(targets, running) if process.identity not in _identities(targets)
            ]
            if not new_children:
                break
            _save_targets(context, new_children)
            targets = (*targets, *new_children)
        if condition.act == "kill":
            await _signal_and_wait(context, targets, signal.SIGKILL)
            ancestors = _identities(_load_targets(context, _ANCESTORS_DIR))
            stopped = [one.process for one in reversed(running) if one.process.stopped and one.process.identity in ancestors]
            await context.processes.send(stopped, signal.SIGCONT)

    async def undo(self, context: ActionContext, condition: ProcessHit) -> None:
        """Resume the targeted processes, and after a kill or stop, wait for the supervisor to restart them.

        If the supervisor does not do so in time, the whole member is ended.
        """
        # A stopped process does not show as stopped while its container is paused, so every target gets the signal.
        await context.processes.send(await context.processes.still_alive(_load_targets(context)), signal.SIGCONT)
        await _signal_and_wait(context, _load_targets(context), signal.SIGCONT)
        ancestors = await context.processes.still_alive(_load_targets(context, _ANCESTORS_DIR))
        # Some supervisors take SIGCONT as a command, so those that are running or sleeping do not get it.
        await context.processes.send([one for one in reversed(ancestors) if one.state not in "RS"], signal.SIGCONT)
        if condition.act == "pause" or not _load_targets(context):
            return
        if condition.act == "stop":
            await _finish_terminating(context)

        async def is_restarted() -> bool:
            running = await context.processes.running()
            return not running or bool(find_matching(running, condition))  # a member that is down must be started first

        async def is_down() -> bool:
            return not await context.processes.running()

        if not await _wait_until(is_restarted, _RESTART_TIMEOUT, every_s=_SCAN_INTERVAL_S):
            await context.processes.end_member()
            await _wait_until(is_down, _SIGNAL_TIMEOUT, every_s=_SCAN_INTERVAL_S)

    async def measure(self, context: ActionContext, condition: ProcessHit, *, undone: bool) -> Mapping[Figure, float] | None:
        """Count the child processes that the fault signalled, and how many of them still run.

        If the fault was ``undone``, count only the processes that are still frozen. Returns None if there is nothing to report.
        """
        del condition
        targets = _load_targets(context)
        alive = await context.processes.still_alive(targets)
        frozen = sum(process.stopped for process in alive)
        if undone:
            return {Figure.PROCESSES_FROZEN: float(frozen)} if frozen else None
        return (
            {Figure.PROCESSES_HIT: float(len(targets)), Figure.PROCESSES_STILL_RUNNING: float(len(alive) - frozen)}
            if targets
            else None
        )


def _select_process(context: ActionContext, running: Sequence[ListedProcess], condition: ProcessHit) -> MarkedProcess:
    """Return the member's one child process that has the program name and arguments given in ``condition``.

    Raises EnvironmentProblem if none or several match, or if only the member's main process does.
    """
    matching = find_matching(running, condition)
    criteria = " and ".join(
        text for text in (condition.program, condition.arguments and f"the pattern {condition.arguments!r}") if text
    )
    name = context.spec.name
    if not matching and running and _matches(running[0], condition):
        hint = "remove `process` to target the whole member, or select one of its child processes"
        raise EnvironmentProblem(f"{criteria} matches only the main process of {name}, which supervises the others", hint=hint)
    if not matching:
        others = ", ".join(sorted({one.names[0] for one in running[1:]})) or "nothing"
        raise EnvironmentProblem(
            f"no process of {name} matches {criteria}", hint=f"besides its main process, the member runs {others}"
        )
    if len(matching) > 1:
        matches = "; ".join(f"{one.process.pid}: {one.command_line[:80]}" for one in matching[:5])
        hint = "add `arguments`, with a pattern that matches the command line of only one of them"
        raise EnvironmentProblem(f"{len(matching)} processes of {name} match {criteria} ({matches})", hint=hint)
    return matching[0].process


def find_matching(running: Sequence[ListedProcess], condition: ProcessHit) -> list[ListedProcess]:
    """Return the running processes that have the program name and arguments given in ``condition``.

    The member's main process and the descendants of other matches are excluded.
    """
    matching = [one for one in running[1:] if _matches(one, condition)]
    descendants = _identities(child for one in matching for child in _with_descendants([one.process], running)[1:])
    return [one for one in matching if one.process.identity not in descendants]


def _matches(process: ListedProcess, condition: ProcessHit) -> bool:
    """Return whether a process has the program name and the argument pattern that the condition specifies."""
    if condition.program and condition.program not in process.names:
        return False
    return not condition.arguments or re.search(condition.arguments, process.command_line) is not None


def _with_descendants(parents: Iterable[MarkedProcess], running: Sequence[ListedProcess]) -> tuple[MarkedProcess, ...]:
    """Return the given processes followed by all their descendants among ``running``."""
    family = list(parents)
    for parent in family:  # the list grows during iteration
        known = {other.pid for other in family}
        family += [one.process for one in running if one.parent == parent.pid and one.process.pid not in known]
    return tuple(family)


def _find_ancestors(child: MarkedProcess, running: Sequence[ListedProcess]) -> Iterator[MarkedProcess]:
    """Yield the parent of a process, its grandparent, and so on, as far as they are among ``running``."""
    by_pid: dict[int | None, ListedProcess] = {one.process.pid: one for one in running}
    current = by_pid.pop(child.pid)
    while current.parent in by_pid:
        current = by_pid.pop(current.parent)
        yield current.process


def _identities(targets: Iterable[MarkedProcess]) -> frozenset[str]:
    """Return the ``pid@start`` identity of each process."""
    return frozenset(process.identity for process in targets)


def _save_targets(context: ActionContext, targets: Iterable[MarkedProcess], group: str = _TARGETS_DIR) -> None:
    """Record processes by identity in the state directory, before they are signalled. Raises EnvironmentProblem."""
    try:
        for process in targets:
            (context.notes / group / process.identity).mkdir(parents=True, exist_ok=True)
    except OSError as error:
        message = f"cannot save which process of {context.spec.name} is targeted: {error.strerror}"
        raise EnvironmentProblem(message, hint="free some disk space in the temporary directory") from error


def _load_targets(context: ActionContext, group: str = _TARGETS_DIR) -> tuple[MarkedProcess, ...]:
    """Load the processes that this fault injection recorded as its targets before it signalled them, oldest first."""
    folder = context.notes / group
    names = [entry.name.partition("@") for entry in folder.iterdir()] if folder.exists() else []
    found = (MarkedProcess(pid=int(pid), started=int(since), state="?", member=context.spec.name) for pid, _, since in names)
    return tuple(sorted(found, key=lambda process: (process.started, process.pid)))


async def _signal_and_wait(context: ActionContext, targets: Sequence[MarkedProcess], signum: signal.Signals) -> None:
    """Signal the targets that are alive, and wait until the signal has taken effect. Raises EnvironmentProblem."""

    async def signal_pending() -> bool:
        pending = [one for one in await context.processes.still_alive(targets) if not signal_took_effect(one, signum)]
        await context.processes.send(pending, signum)
        return not pending

    if not await _wait_until(signal_pending, _SIGNAL_TIMEOUT):
        raise EnvironmentProblem(f"a process of {context.spec.name} did not react to {signum.name} within {_SIGNAL_TIMEOUT}")


async def _terminate(context: ActionContext, targets: Sequence[MarkedProcess]) -> None:
    """Send SIGTERM to the first target, as its supervisor would, and wait for all targets to exit."""
    await context.processes.send(await context.processes.still_alive(targets[:1]), signal.SIGTERM)
    within = context.description.stop_within
    if not await _wait_for_exit(context, targets, within):
        hint = "raise `stop_within`, or use the fault kill"
        raise EnvironmentProblem(f"a process of {context.spec.name} did not exit within {within} of SIGTERM", hint=hint)


async def _finish_terminating(context: ActionContext) -> None:
    """Give processes that got SIGTERM the rest of their time, and then kill them. Otherwise they could exit after the run."""
    targets, signalled_at = _load_targets(context), (context.notes / _TARGETS_DIR).stat().st_mtime_ns
    left = Duration(max(0, signalled_at + context.description.stop_within.ns - SystemClock().wall_ns()))
    if not await _wait_for_exit(context, targets, left):
        await _signal_and_wait(context, targets, signal.SIGKILL)


async def _wait_for_exit(context: ActionContext, targets: Sequence[MarkedProcess], within: Duration) -> bool:
    async def have_exited() -> bool:
        return not await context.processes.still_alive(targets)

    return await _wait_until(have_exited, within)


async def _wait_until(done: Callable[[], Awaitable[bool]], within: Duration, *, every_s: float = _POLL_INTERVAL_S) -> bool:
    """Poll ``done`` until it returns True. Return False if a poll that began after the timeout still fails."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + within.seconds
    while True:
        expired = loop.time() >= deadline
        if (succeeded := await done()) or expired:
            return succeeded
        await asyncio.sleep(every_s)
