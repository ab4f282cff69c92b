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
from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.history.memory import newest_of_each
from meshkit_chaos.history.model import Ask, HistoryReader, PastInvocation, PastScenario

MAX_PAUSE_S: Final = 0.25
"""The maximum pause before each query, so that heavy traffic slows the decision down but never stops it."""
SCENARIOS_PER_QUERY: Final = 2
"""The number of scenarios per history query. With 200 results each, a query takes about 10 ms."""

PATIENCE_S: Final = 0.04
"""How long a page waits for a decision, in seconds."""
RENEW_AFTER: Final = 20
"""The age at which a decision is refreshed, as a multiple of its computation time.

The decision is stale at twice that age.
"""
_HOPELESS: Final = 5
"""Pages do not wait at all if the last decision took more than this multiple of the wait time."""
_LEAST_NS: Final = 5 * 10**9
"""The age up to which a decision is never stale, however quickly it was computed."""


class GateAnswer(Struct, frozen=True, kw_only=True):
    """The latest available gate decision, and whether it is up to date.

    ``current`` is true if the decision reflects the current history. Otherwise it is an older decision, or there is none yet.
    """

    decision: Decision | None = None
    current: bool = True


class GateDecider:
    """A source of gate decisions that computes them synchronously, for callers that can wait.

    ``traffic`` tracks the pages that are being rendered.
    """

    def __init__(self, traffic: Traffic | None = None) -> None:
        self.traffic = traffic or Traffic()

    def yielding(self, reader: HistoryReader) -> HistoryReader:
        """Return the history reader with which to compute the decision."""
        return reader

    def answer(self, about: object, make: Callable[[], Decision | None]) -> GateAnswer:
        """Compute the gate's decision immediately and return it as up to date."""
        del about
        return GateAnswer(decision=make())


class BackgroundGate(GateDecider):
    """A thread-safe source of gate decisions that computes them in a background thread and caches the latest."""

    def __init__(
        self,
        state: Callable[[], Hashable],
        clock: Clock,
        *,
        patience_s: float = PATIENCE_S,
        traffic: Traffic | None = None,
    ) -> None:
        super().__init__(traffic)
        self._state, self._clock, self._patience_s = state, clock, patience_s
        self._hopeless = False
        self._gave_ns = 0
        self._lock = threading.Lock()
        self._work: Future[None] | None = None
        self._held: _Held | None = None

    def yielding(self, reader: HistoryReader) -> HistoryReader:
        """Return a history reader that pauses while pages are being rendered."""
        return YieldingReader(reader, self._give_way)

    def _give_way(self) -> None:
        """Wait while pages are being rendered, and add the delay to the total time paused."""
        began = self._clock.monotonic_ns()
        self.traffic.give_way()
        self._gave_ns += self._clock.monotonic_ns() - began

    def answer(self, about: object, make: Callable[[], Decision | None]) -> GateAnswer:
        """Return the cached decision, starting a new computation and waiting briefly if it is out of date.

        ``inputs`` is whatever the decision depends on besides the history. Re-raises any error from ``compute``.
        """
        key = (self._state(), about)
        for _ in range(2):  # the first pass may await an outdated computation
            with self._lock:
                if self._held is not None and self._held.key == key and self._clock.monotonic_ns() < self._held.until:
                    return self._held.answer(current=True)
                work = self._work = self._work or self._begun(key, make)
            if not self._waited(work):
                break
        with self._lock:
            held = self._held
        if held is None:
            return GateAnswer(current=False)
        return held.answer(current=held.key == key and self._clock.monotonic_ns() <= held.too_old, again=held.key != key)

    def _waited(self, work: Future[None]) -> bool:
        """Wait briefly for the decision, unless the last one was too slow, and return whether it is ready."""
        if self._hopeless and not work.done():
            return False
        try:
            with self.traffic.aside():
                work.result(self._patience_s)
        except TimeoutError:
            return False
        return True

    def _begun(self, key: Any, make: Callable[[], Decision | None]) -> Future[None]:
        """Start computing the decision in a daemon thread, and return a future for its completion."""
        work: Future[None] = Future()
        threading.Thread(target=self._decide, args=(work, key, make), name="gate", daemon=True).start()
        return work

    def _decide(self, work: Future[None], key: Any, make: Callable[[], Decision | None]) -> None:
        """Compute the decision, cache it or its error, and complete the future."""
        began, gave = self._clock.monotonic_ns(), self._gave_ns
        decision, problem = None, None
        self._give_way()
        try:
            decision = make()
        except BaseException as error:  # noqa: BLE001  # re-raised in the requesting thread
            problem = error
        ended = self._clock.monotonic_ns()
        with self._lock:
            took = ended - began - (self._gave_ns - gave)  # excludes pauses
            self._held = _Held(key, decision, problem, took=took, ended=ended)
            self._hopeless = took > _HOPELESS * self._patience_s * 10**9
            self._work = None
        work.set_result(None)


class _Held:
    """A cached gate decision with its expiry times, or the error that prevented the decision.

    The error is re-raised until a later attempt succeeds.
    """

    def __init__(self, key: Any, decision: Decision | None, problem: BaseException | None, *, took: int, ended: int) -> None:
        self.key, self._decision, self._problem = key, decision, problem
        self.until = ended + RENEW_AFTER * took
        self.too_old = ended + max(2 * RENEW_AFTER * took, _LEAST_NS)

    def answer(self, *, current: bool, again: bool = False) -> GateAnswer:
        """Return the cached decision, or re-raise the cached error.

        If ``state_changed`` is true, the error is obsolete and is not raised.
        """
        if self._problem is not None and not again:
            raise self._problem
        return GateAnswer(decision=self._decision, current=current)


class Traffic:
    """A thread-safe record of the threads that are rendering a page, so that background work can yield to them."""

    def __init__(self) -> None:
        self._calm = threading.Condition()
        self._making: set[int] = set()

    @contextmanager
    def page(self) -> Iterator[None]:
        """Mark the current thread as rendering a page for the duration of the context."""
        self._enter()
        try:
            yield
        finally:
            self._leave()

    @contextmanager
    def aside(self) -> Iterator[None]:
        """Mark the current thread as not rendering while it waits mid-page, so that nothing pauses for it."""
        was_making = self._leave()
        try:
            yield
        finally:
            if was_making:
                self._enter()

    def give_way(self, most_s: float = MAX_PAUSE_S) -> bool:
        """Wait until no page is being rendered. Return False on timeout."""
        with self._calm:
            return self._calm.wait_for(lambda: not self._making, timeout=most_s)

    @property
    def making(self) -> int:
        """The number of threads that are rendering a page."""
        with self._calm:
            return len(self._making)

    def _enter(self) -> None:
        with self._calm:
            self._making.add(threading.get_ident())

    def _leave(self) -> bool:
        """Mark the current thread as no longer rendering, and return whether it was."""
        with self._calm:
            was_making = threading.get_ident() in self._making
            self._making.discard(threading.get_ident())
            if not self._making:
                self._calm.notify_all()
            return was_making


class YieldingReader(HistoryReader):
    """A history reader that pauses before each query, and queries only a few scenarios at a time.

    The parts of a result may be read at different times, so the caller must check afterwards that the history did not change.
    """

    def __init__(self, reader: HistoryReader, give_way: Callable[[], None]) -> None:
        self._reader, self._give_way = reader, give_way

    def results(self, ask: Ask) -> tuple[PastScenario, ...]:
        names = ask.scenarios
        if len(names) <= SCENARIOS_PER_QUERY:
            self._give_way()
            return self._reader.results(ask)
        parts = (names[start : start + SCENARIOS_PER_QUERY] for start in range(0, len(names), SCENARIOS_PER_QUERY))
        return newest_of_each((one for part in parts for one in self.results(structs.replace(ask, scenarios=part))), None)

    def known(self) -> tuple[PastScenario, ...]:
        self._give_way()
        return self._reader.known()

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        self._give_way()
        return self._reader.invocations(since=since, before=before)

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        self._give_way()
        return self._reader.pruned_failures()
