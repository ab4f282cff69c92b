"""Tasks that take turns in one thread, and switch only while they wait.

Every run has its own process, so the command only has to wait for several at once. Threads would not do: the command forks,
which is unsafe while another thread holds a lock, and only the main thread receives signals.

With ``asyncio``, every caller would become a coroutine, and the drivers could not start their own event loops.
"""

import contextvars
import select
from collections.abc import Callable, Iterable
from typing import Final

from greenlet import getcurrent, greenlet

TURN_S: Final = 0.25
"""The longest wait for a task's next turn. Reading a run's journal more often costs as much CPU as scraping a member."""

_tasks: contextvars.ContextVar[list[_Task]] = contextvars.ContextVar("tasks")


class _Task:
    def __init__(self, work: Callable[[], object], siblings: list[_Task]) -> None:
        self._work = work
        self.error: BaseException | None = None
        self.descriptor: int | None = None
        self.fiber = greenlet(self._run, getcurrent() if _tasks.get(None) is None else getcurrent().parent)
        self.fiber.gr_context = context = contextvars.copy_context()
        context.run(_tasks.set, siblings)

    def _run(self) -> None:
        try:
            self._work()
        except BaseException as error:  # noqa: BLE001  # the other tasks must first finish their rollbacks
            self.error = error


def run_side_by_side(works: Iterable[Callable[[], object]]) -> None:
    """Call the functions as tasks. Once all have ended, raise the first exception of any. A task may call this too."""
    everyone = _tasks.get(None)
    queue = [] if everyone is None else everyone
    own = [_Task(work, queue) for work in works]
    queue += own
    if everyone is None:
        _give_turns(queue)
    while not all(task.fiber.dead for task in own):
        wait_for_turn()
    for task in own:
        if task.error is not None:
            raise task.error


def wait_for_turn(descriptor: int | None = None) -> bool:
    """Let the other tasks work until a file descriptor is readable, or for at most ``TURN_S``. Return whether it is."""
    if _tasks.get(None) is None:
        return _wait_until_readable([descriptor], TURN_S)
    scheduler = getcurrent().parent
    assert scheduler is not None
    scheduler.switch(descriptor)
    return _wait_until_readable([descriptor], 0)


def _give_turns(queue: list[_Task]) -> None:
    while queue:
        for task in queue:  # this includes the tasks that are added meanwhile
            task.descriptor = task.fiber.switch()
        waiting = [task for task in queue if not task.fiber.dead]
        if len(waiting) == len(queue):  # otherwise, a task may have been waiting for the one that ended
            _wait_until_readable([task.descriptor for task in queue], TURN_S)
        queue[:] = waiting


def _wait_until_readable(descriptors: Iterable[int | None], within_s: float) -> bool:
    poll = select.poll()
    for descriptor in descriptors:
        if descriptor is not None:
            poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(within_s * 1000))
