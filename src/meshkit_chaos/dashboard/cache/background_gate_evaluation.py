"""Computes the gate's decision in a background thread, because it can take seconds on a large history.

The thread pauses while pages are being rendered: the interpreter runs one thread at a time, so it would slow them down. A page
waits only briefly for the decision, and learns whether the decision is up to date.

The decision is recomputed when the history or the overrides change, and also periodically, because evidence becomes stale. The
longer a decision took to compute, the longer it is cached.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any, Final

from msgspec import Struct, structs

from meshkit_chaos.clock import Clock
from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.history.data_model import HistoryReader, PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.in_memory import newest_of_each

MAX_PAUSE_S: Final = 0.25
"""The maximum pause before each query, so that heavy traffic slows the decision down but never stops it."""
SCENARIOS_PER_QUERY: Final = 2
"""The number of scenarios per history query. With 200 results each, a query takes about 10 ms."""

DECISION_WAIT_S: Final = 0.04
"""How long a page waits for a decision, in seconds."""
REFRESH_FACTOR: Final = 20
"""The age at which a decision is refreshed, as a multiple of its computation time.

The decision is stale at twice that age.
"""
_SKIP_WAIT_FACTOR: Final = 5
"""Pages do not wait at all if the last decision took more than this multiple of the wait time."""
_MIN_FRESH_NS: Final = 5 * 10**9
"""The age up to which a decision is never stale, however quickly it was computed."""


class DecisionSnapshot(Struct, frozen=True, kw_only=True):
    """The latest available gate decision, and whether it is up to date.

    ``current`` is true if the decision reflects the current history. Otherwise it is an older decision, or there is none yet.
    """

    decision: Decision | None = None
    current: bool = True


class GateDecider:
    """A source of gate decisions that computes them synchronously, for callers that can wait.

    ``traffic`` tracks the pages that are being rendered.
    """

    def __init__(self, traffic: RenderTracker | None = None) -> None:
        self.traffic = traffic or RenderTracker()

    def wrap_reader(self, reader: HistoryReader) -> HistoryReader:
        """Return the history reader unchanged. A subclass wraps it, to slow down the computation of the gate's decision."""
        return reader

    def answer(self, inputs: object, compute: Callable[[], Decision | None]) -> DecisionSnapshot:
        """Compute the release gate's decision immediately with ``compute``, and return it marked as up to date.

        ``inputs`` is ignored, because nothing is cached.
        """
        del inputs
        return DecisionSnapshot(decision=compute())


class BackgroundGate(GateDecider):
    """A thread-safe source of gate decisions that computes them in a background thread and caches the latest."""

    def __init__(
        self,
        state: Callable[[], Hashable],
        clock: Clock,
        *,
        wait_s: float = DECISION_WAIT_S,
        traffic: RenderTracker | None = None,
    ) -> None:
        super().__init__(traffic)
        self._state, self._clock, self._wait_s = state, clock, wait_s
        self._too_slow = False
        self._paused_ns = 0
        self._lock = threading.Lock()
        self._pending: Future[None] | None = None
        self._cached: _CachedDecision | None = None

    def wrap_reader(self, reader: HistoryReader) -> HistoryReader:
        """Return a history reader that pauses while pages are being rendered."""
        return YieldingReader(reader, self._pause_for_pages)

    def _pause_for_pages(self) -> None:
        """Wait while pages are being rendered, and add the delay to the total time paused."""
        started = self._clock.monotonic_ns()
        self.traffic.wait_until_idle()
        self._paused_ns += self._clock.monotonic_ns() - started

    def answer(self, inputs: object, compute: Callable[[], Decision | None]) -> DecisionSnapshot:
        """Return the cached decision, starting a new computation and waiting briefly if it is out of date.

        ``inputs`` is whatever the decision depends on besides the history. Re-raises any error from ``compute``.
        """
        key = (self._state(), inputs)
        for _ in range(2):  # the first pass may await an outdated computation
            with self._lock:
                if self._cached is not None and self._cached.key == key and self._clock.monotonic_ns() < self._cached.until:
                    return self._cached.answer(current=True)
                future = self._pending = self._pending or self._start_thread(key, compute)
            if not self._wait_briefly(future):
                break
        with self._lock:
            cached = self._cached
        if cached is None:
            return DecisionSnapshot(current=False)
        return cached.answer(
            current=cached.key == key and self._clock.monotonic_ns() <= cached.too_old, state_changed=cached.key != key
        )

    def _wait_briefly(self, future: Future[None]) -> bool:
        """Wait briefly for the decision, unless the last one was too slow, and return whether it is ready."""
        if self._too_slow and not future.done():
            return False
        try:
            with self.traffic.aside():
                future.result(self._wait_s)
        except TimeoutError:
            return False
        return True

    def _start_thread(self, key: Any, compute: Callable[[], Decision | None]) -> Future[None]:
        """Start computing the decision in a daemon thread, and return a future for its completion."""
        future: Future[None] = Future()
        threading.Thread(target=self._compute_and_cache, args=(future, key, compute), name="gate", daemon=True).start()
        return future

    def _compute_and_cache(self, future: Future[None], key: Any, compute: Callable[[], Decision | None]) -> None:
        """Compute the decision, cache it or its error, and complete the future."""
        started, paused = self._clock.monotonic_ns(), self._paused_ns
        decision, problem = None, None
        self._pause_for_pages()
        try:
            decision = compute()
        except BaseException as error:  # noqa: BLE001  # re-raised in the requesting thread
            problem = error
        ended = self._clock.monotonic_ns()
        with self._lock:
            duration = ended - started - (self._paused_ns - paused)  # excludes pauses
            self._cached = _CachedDecision(key, decision, problem, duration=duration, ended=ended)
            self._too_slow = duration > _SKIP_WAIT_FACTOR * self._wait_s * 10**9
            self._pending = None
        future.set_result(None)


class _CachedDecision:
    """A cached gate decision with its expiry times, or the error that prevented the decision.

    The error is re-raised until a later attempt succeeds.
    """

    def __init__(
        self, key: Any, decision: Decision | None, problem: BaseException | None, *, duration: int, ended: int
    ) -> None:
        self.key, self._decision, self._problem = key, decision, problem
        self.until = ended + REFRESH_FACTOR * duration
        self.too_old = ended + max(2 * REFRESH_FACTOR * duration, _MIN_FRESH_NS)

    def answer(self, *, current: bool, state_changed: bool = False) -> DecisionSnapshot:
        """Return the cached decision, or re-raise the cached error.

        If ``state_changed`` is true, the error is obsolete and is not raised.
        """
        if self._problem is not None and not state_changed:
            raise self._problem
        return DecisionSnapshot(decision=self._decision, current=current)


class RenderTracker:
    """A thread-safe record of the threads that are rendering a page, so that background work can yield to them."""

    def __init__(self) -> None:
        self._idle = threading.Condition()
        self._threads: set[int] = set()

    @contextmanager
    def page(self) -> Iterator[None]:
        """Mark the current thread as rendering a page for the duration of the context."""
        self._add_current_thread()
        try:
            yield
        finally:
            self._remove_current_thread()

    @contextmanager
    def aside(self) -> Iterator[None]:
        """Mark the current thread as not rendering while it waits mid-page, so that nothing pauses for it."""
        was_rendering = self._remove_current_thread()
        try:
            yield
        finally:
            if was_rendering:
                self._add_current_thread()

    def wait_until_idle(self, timeout_s: float = MAX_PAUSE_S) -> bool:
        """Wait until no page is being rendered. Return False on timeout."""
        with self._idle:
            return self._idle.wait_for(lambda: not self._threads, timeout=timeout_s)

    @property
    def active_count(self) -> int:
        """The number of threads that are rendering a page."""
        with self._idle:
            return len(self._threads)

    def _add_current_thread(self) -> None:
        """Mark the current thread as rendering a page."""
        with self._idle:
            self._threads.add(threading.get_ident())

    def _remove_current_thread(self) -> bool:
        """Mark the current thread as no longer rendering, and return whether it was."""
        with self._idle:
            was_rendering = threading.get_ident() in self._threads
            self._threads.discard(threading.get_ident())
            if not self._threads:
                self._idle.notify_all()
            return was_rendering


class YieldingReader(HistoryReader):
    """A history reader that pauses before each query, and queries only a few scenarios at a time.

    The parts of a result may be read at different times, so the caller must check afterwards that the history did not change.
    """

    def __init__(self, reader: HistoryReader, pause: Callable[[], None]) -> None:
        self._reader, self._pause = reader, pause

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Return the results that match a query, reading a few scenarios at a time and pausing before each batch."""
        names = query.scenarios
        if len(names) <= SCENARIOS_PER_QUERY:
            self._pause()
            return self._reader.results(query)
        batches = (names[start : start + SCENARIOS_PER_QUERY] for start in range(0, len(names), SCENARIOS_PER_QUERY))
        return newest_of_each((one for batch in batches for one in self.results(structs.replace(query, scenarios=batch))), None)

    def known(self) -> tuple[PastScenario, ...]:
        """Pause for pages that are being rendered, and then return the newest result of each scenario."""
        self._pause()
        return self._reader.known()

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        """Pause for pages that are being rendered, and then return the invocations in a time range."""
        self._pause()
        return self._reader.invocations(since=since, before=before)

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        """Pause for pages that are being rendered, and then return the failed results whose evidence was pruned."""
        self._pause()
        return self._reader.pruned_failures()
