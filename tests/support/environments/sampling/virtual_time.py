"""An event loop with virtual time, in which waiting is free and all times are exact."""

import asyncio
import selectors
from collections.abc import Coroutine
from typing import Any


class _JumpingSelector(selectors.SelectSelector):
    """A selector that advances virtual time instead of waiting."""

    def __init__(self) -> None:
        super().__init__()
        self.now_ns = 0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout:
            self.now_ns += round(timeout * 10**9)
        return super().select(0)


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop that jumps to the next timer, and also serves as the clock."""

    def __init__(self) -> None:
        self.jumping = _JumpingSelector()
        super().__init__(self.jumping)

    def time(self) -> float:
        return self.jumping.now_ns / 10**9

    def monotonic_ns(self) -> int:
        return self.jumping.now_ns

    def wall_ns(self) -> int:
        return self.jumping.now_ns

    def hang(self, ns: int) -> None:
        """Simulate a stalled thread: advance time by ``ns`` without running anything."""
        self.jumping.now_ns += ns


def run_virtually[T](loop: VirtualLoop, work: Coroutine[Any, Any, T], *, longest: float = 3600) -> T:
    """Run ``work`` and then cancel the remaining tasks, as ``asyncio.run`` does.

    ``longest`` is the timeout in virtual seconds.
    """
    try:
        return loop.run_until_complete(asyncio.wait_for(work, longest))
    finally:
        loop.run_until_complete(_end_all())
        loop.close()


async def _end_all() -> None:
    left = asyncio.all_tasks() - {asyncio.current_task()}
    for task in left:
        task.cancel()
    await asyncio.gather(*left, return_exceptions=True)
