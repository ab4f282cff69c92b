"""Signal handling during runs, between runs and while results are written, so that no signal or result is lost.

A run aborts and rolls back on the first signal. ``SignalLatch`` catches the signals that arrive while no run is active.
"""

import asyncio
import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Final, NamedTuple

from meshkit_chaos.base.exit_status import note_stop_signal

STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class RunInProgress(NamedTuple):
    """How to signal a run's process, and how to tell the user that a further signal does not end the rollback."""

    forward: Callable[[signal.Signals], None]
    on_second_signal: Callable[[], None]


class SignalLatch:
    """A signal handler that remembers the first signal instead of exiting, and passes every signal to the ``runs`` in progress.

    ``received`` is the name of that signal, or empty.
    """

    def __init__(self) -> None:
        self.received = ""
        self.quiet = False
        self.runs: list[RunInProgress] = []

    def stop_reason(self) -> str:
        """Return why no further run may start, or an empty string if no signal has arrived."""
        return f"{self.received} received" if self.received else ""

    def __call__(self, number: int, frame: FrameType | None) -> None:
        """Remember the first signal and pass it on. Without a run, print that no new one will start."""
        del frame
        note_stop_signal()
        if self.received and self.runs:
            self.runs[0].on_second_signal()
        self.received = self.received or signal.Signals(number).name
        for run in self.runs:
            run.forward(signal.Signals(number))
        if self.quiet or self.runs:
            return
        text = f"{signal.Signals(number).name} received: no new run will start, and the results so far are being saved; "
        with contextlib.suppress(OSError):  # bypass the stream, because the signal may have interrupted a write to it
            os.write(2, f"{text}to force an exit: kill -9 {os.getpid()}\n".encode())


@contextlib.contextmanager
def latch_signals(*, quiet: bool = False) -> Iterator[SignalLatch]:
    """Remember SIGINT, SIGTERM and SIGHUP in the yielded ``SignalLatch`` during the block, instead of exiting.

    Inside another such block, its latch is yielded. Outside the main thread, handlers stay unchanged.
    """
    if isinstance(outer := signal.getsignal(signal.SIGTERM), SignalLatch):
        yield outer
        return
    latch = SignalLatch()
    latch.quiet = quiet
    with _install_handler(latch):
        yield latch


def latch_quietly() -> None:
    """In a run's child process, remember signals without printing. The parent gets them too, and reports them."""
    before = signal.getsignal(signal.SIGTERM)
    latch = SignalLatch()
    latch.received, latch.quiet = before.received if isinstance(before, SignalLatch) else "", True
    for number in STOP_SIGNALS:
        signal.signal(number, latch)


@contextlib.contextmanager
def blocked() -> Iterator[Callable[[], None]]:
    """Block stop signals until the yielded function is called or the block ends."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)

    def unblock() -> None:
        """Restore the previous signal mask."""
        signal.pthread_sigmask(signal.SIG_SETMASK, before)

    try:
        yield unblock
    finally:
        unblock()


def interrupting() -> contextlib.AbstractContextManager[None]:
    """Return a context in which every stop signal raises KeyboardInterrupt, as Ctrl-C does, so that clean-ups still run."""
    return _install_handler(signal.default_int_handler)


@contextlib.contextmanager
def handled_in_loop(callback: Callable[[signal.Signals], None]) -> Iterator[None]:
    """Pass SIGINT, SIGTERM and SIGHUP to ``callback`` in the running event loop during the block.

    This includes a signal that a ``SignalLatch`` caught just before. Signals that the loop did not deliver are raised again for
    the previous handler.
    """
    loop = asyncio.get_running_loop()
    arrived: list[signal.Signals] = []

    def deliver() -> None:
        """Pass the queued signals to the callback."""
        while arrived:
            callback(arrived.pop(0))

    def handle(number: int, frame: FrameType | None) -> None:
        """Queue a signal, and schedule its delivery in the event loop."""
        del frame
        note_stop_signal()
        arrived.append(signal.Signals(number))
        loop.call_soon_threadsafe(deliver)

    before = signal.getsignal(signal.SIGTERM)
    with _install_handler(handle):
        if isinstance(before, SignalLatch) and before.received:
            callback(signal.Signals[before.received])
        yield
    for number in arrived:
        signal.raise_signal(number)


@contextlib.contextmanager
def _install_handler(handler: Callable[[int, FrameType | None], object]) -> Iterator[None]:
    """Install a handler for the stop signals during the block. Outside the main thread, do nothing."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    before = {number: signal.signal(number, handler) for number in STOP_SIGNALS}
    try:
        yield
    finally:
        for number, earlier in before.items():
            signal.signal(number, signal.SIG_DFL if earlier is None else earlier)
