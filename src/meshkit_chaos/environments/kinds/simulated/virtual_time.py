"""An asyncio event loop that jumps to the next timer whenever nothing is ready, so simulated runs finish at once."""

import asyncio
import contextlib
import selectors
from collections.abc import Callable, Coroutine
from typing import Any

_WALL_NS = 1_767_225_600_000_000_000  # 2026-01-01, an arbitrary fixed origin
_ORIGIN_S = 1000.0


class _JumpingSelector(selectors.DefaultSelector):
    """A selector that advances the loop's virtual time instead of waiting."""

    def __init__(self) -> None:
        super().__init__()
        self.loop: VirtualTimeLoop | None = None

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is not None and timeout <= 0:
            return []  # the loop has work; external events wait until it is idle
        ready = super().select(0)
        if not ready and self.loop is not None:
            if timeout is None:
                raise RuntimeError("deadlock: every task is waiting for an event that will never happen")
            self.loop.jump(timeout)
        return ready


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    """An event loop that skips ahead to the next timer instead of sleeping.

    Real sockets cannot be used in it, because no time would pass for them. Work meant for a thread runs immediately.
    """

    def __init__(self) -> None:
        selector = _JumpingSelector()
        self._virtual_now = _ORIGIN_S
        super().__init__(selector)
        selector.loop = self

    def time(self) -> float:
        return self._virtual_now

    def run_in_executor[*Args, T](
        self,
        executor: object,  # noqa: ARG002  # no thread is used
        func: Callable[[*Args], T],
        *args: *Args,
    ) -> asyncio.Future[T]:
        done: asyncio.Future[T] = self.create_future()
        try:
            done.set_result(func(*args))
        except Exception as error:  # noqa: BLE001  # the future hands it to the caller
            done.set_exception(error)
        return done

    def jump(self, seconds: float) -> None:
        """Advance the loop's virtual time by this many seconds."""
        if seconds > 0:
            self._virtual_now += seconds


class VirtualClock:
    """The clock of a virtual-time loop. ``wall_ns`` is the wall time at which it starts."""

    def __init__(self, loop: VirtualTimeLoop, *, wall_ns: int = _WALL_NS + round(_ORIGIN_S * 1e9)) -> None:
        self._loop = loop
        self._wall_ns = wall_ns - round(_ORIGIN_S * 1e9)

    def monotonic_ns(self) -> int:
        return round(self._loop.time() * 1e9)

    def wall_ns(self) -> int:
        return self.monotonic_ns() + self._wall_ns


def run_in_virtual_time[T](loop: VirtualTimeLoop, coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine to completion on a virtual-time loop, then cancel leftover tasks and close the loop."""
    with contextlib.closing(loop):
        try:
            return loop.run_until_complete(coroutine)
        finally:
            pending = asyncio.all_tasks(loop)
            for task in pending:
                task.cancel()
            if pending:
                loop.run_until_complete(asyncio.gather(*pending, return_exceptions=True))
            loop.run_until_complete(loop.shutdown_asyncgens())
