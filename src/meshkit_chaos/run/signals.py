"""Signals while runs go on, between them, and until their documents are written: none is lost, and none cuts a result short.

A run takes the first one as its end and rolls back. ``Minded`` takes those that come when no run is there to hear them.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Final

NUMBERS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Minded:
    """``heard``: the name of the first signal that no run heard; empty where there was none."""

    def __init__(self) -> None:
        self.heard = ""
        self.quiet = False

    def stopped(self) -> str:
        """Why no further run may begin; empty where one may."""
        return f"{self.heard} received" if self.heard else ""

    def __call__(self, number: int, frame: FrameType | None) -> None:
        del frame
        self.heard = self.heard or signal.Signals(number).name
        if self.quiet:
            return
        text = f"{signal.Signals(number).name} received: no new run will start, and the results so far are being saved; "
        with contextlib.suppress(OSError):  # not through a stream: the signal may have come in the middle of a write to it
            os.write(2, f"{text}to force an exit: kill -9 {os.getpid()}\n".encode())


@contextlib.contextmanager
def minded(*, quiet: bool = False) -> Iterator[Minded]:
    """Hear signals from here on. Only a process's main thread can; in any other one they stay whose they were."""
    mine = Minded()
    mine.quiet = quiet
    with _handled(mine):
        yield mine


def remember_quietly() -> None:
    """In the process of a run, keep signals for the run. Its parent gets them too, and reports them."""
    before = signal.getsignal(signal.SIGTERM)
    mine = Minded()
    mine.heard, mine.quiet = before.heard if isinstance(before, Minded) else "", True
    for number in NUMBERS:
        signal.signal(number, mine)


@contextlib.contextmanager
def blocked() -> Iterator[Callable[[], None]]:
    """Hold signals back until the function that this yields is called, or the block ends."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, NUMBERS)

    def unblock() -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)

    try:
        yield unblock
    finally:
        unblock()


def handled_by(received: Callable[[signal.Signals], None]) -> contextlib.AbstractContextManager[None]:
    return _handled(lambda number, _: received(signal.Signals(number)))


@contextlib.contextmanager
def told_in_loop(received: Callable[[signal.Signals], None]) -> Iterator[None]:
    """Tell of signals in the running loop, the one that came just before it too. What it did not get to goes back to whoever
    heard signals before.
    """
    loop = asyncio.get_running_loop()
    arrived: list[signal.Signals] = []

    def tell() -> None:
        while arrived:
            received(arrived.pop(0))

    def handle(number: int, frame: FrameType | None) -> None:
        del frame
        arrived.append(signal.Signals(number))
        loop.call_soon_threadsafe(tell)

    before = signal.getsignal(signal.SIGTERM)
    with _handled(handle):
        if isinstance(before, Minded) and before.heard:
            received(signal.Signals[before.heard])
        yield
    for number in arrived:
        signal.raise_signal(number)


@contextlib.contextmanager
def _handled(handler: Callable[[int, FrameType | None], None]) -> Iterator[None]:
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    before = {number: signal.signal(number, handler) for number in NUMBERS}
    try:
        yield
    finally:
        for number, earlier in before.items():
            signal.signal(number, signal.SIG_DFL if earlier is None else earlier)
