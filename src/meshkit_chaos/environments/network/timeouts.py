"""A request timeout that counts only the member's time, and separates the tool's own failures from the member's.

A request to a member also waits for other things: this process when it is short of CPU, a DNS lookup, or a relay such as a
port-forward. The request's stopwatch pauses for all of them. Transports find it through a context variable, so the rule is the
same for every kind of environment.
"""

import asyncio
import math
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar, Token
from types import TracebackType
from typing import Final
from weakref import WeakKeyDictionary

from meshkit_chaos.slo import Duration

Ping = Callable[[], Awaitable[object]]
"""A function that returns once a relay has shown that it works, and raises otherwise."""

LONGEST_PAUSE_S: Final = 2.0
"""A request is abandoned once its stopwatch has been paused this long, or for its timeout if that is longer."""
_STEPS: Final = 10
_FIRST_STEP_S: Final = 0.005
_JITTER_S: Final = 0.003
"""A timer of an idle event loop can be this late."""
_NEARLY_OVER: Final = 0.75
_HANG_SHARE: Final = 0.2
"""A ping that takes this share of the timeout longer than usual shows that the relay hung."""
_PINGS_KEPT: Final = 64

_current: ContextVar[Stopwatch | None] = ContextVar("stopwatch", default=None)
_relays: WeakKeyDictionary[asyncio.AbstractEventLoop, dict[str, _Relay]] = WeakKeyDictionary()


class Stopwatch:
    """A timer for one request that separates the member's response time from delays in the tool.

    It calls ``expire`` when the member's time is up or the request is abandoned. The timeout passes in steps, and a step that
    ends late reveals a stall. With ``precise``, the first steps are short, so that a stall is also noticed during a quick
    response. All times are in seconds:

    * ``counted`` certainly was the member's time;
    * ``preparing`` certainly was not, because the request had not been sent yet;
    * ``stalled`` and ``relayed`` may have been: this process was stalled, or was waiting for a relay to answer a ping.
    """

    def __init__(self, timeout: Duration, expire: Callable[[], object], *, precise: bool = False) -> None:
        self.counted = self.preparing = self.stalled = self.relayed = 0.0
        self.running, self.expired = True, False
        self._timeout, self._expire, self._precise = timeout.seconds, expire, precise
        self._loop = asyncio.get_running_loop()
        self._trouble = self._waiting_for = self._prepared_by = ""
        self._relay: tuple[str, Ping] | None = None
        self._pinging: asyncio.Task[None] | None = None
        self._pings_due = [self._timeout, self._timeout / 3]
        self._since, self._step = self._loop.time(), 0.0
        self._timer = self._schedule_next_step()

    @contextmanager
    def as_current(self) -> Iterator[None]:
        """Make this the stopwatch of the requests and tasks that start in the block."""
        token = _current.set(self)
        try:
            yield
        finally:
            _current.reset(token)

    def stop(self) -> None:
        if self.running:
            self._account_elapsed()
            self.running = False
            if self._pinging is not None:
                self._pinging.cancel()

    def close(self) -> None:
        """Stop for good, and let go of the request.

        The callback leads to the request's task, and so to its response. Timers and connections copy the context that holds
        this stopwatch, so they would keep that response in memory.
        """
        self.stop()
        self._expire = _do_nothing
        del self._timer

    @property
    def elapsed(self) -> float:
        """The upper bound of the member's response time in seconds, including delays that may have been the tool's."""
        return self.counted + self.stalled + self.relayed

    @property
    def delay(self) -> float:
        """The most seconds by which the tool itself can have delayed the request."""
        return self.preparing + self.stalled + self.relayed

    def inconclusive_reason(self, *, succeeded: bool) -> str:
        """Return why the request's result is no evidence about the member, or an empty string if it is evidence."""
        if self._trouble and not succeeded:
            return self._trouble
        uncertain = self.stalled + self.relayed
        if self.expired or not uncertain or self.elapsed < self._timeout:
            return ""
        if not succeeded and self.counted >= _NEARLY_OVER * self._timeout:  # a check with its own timeout
            return ""
        return f"{self.cause}, so it is unknown whether the member responded within {_round_to_ms(self._timeout)}"

    @property
    def cause(self) -> str:
        """A description of the longest delay that the tool itself caused."""
        relay = self._relay[0] if self._relay is not None else ""
        seconds, what = max(
            (self.stalled, "the runner was stalled for"),
            (self.relayed, f"{relay} took"),
            (self.preparing, f"{self._prepared_by} took"),
        )
        return f"{what} {_round_to_ms(seconds)}"

    def _account_elapsed(self) -> None:
        """Attribute the time since the last update to the member, a stall of this process, a proxy or request preparation."""
        self._timer.cancel()
        now = self._loop.time()
        passed, self._since = now - self._since, now
        if self._pinging is not None:
            self.relayed += passed
        elif self._waiting_for:
            self.preparing += passed
        elif (late := passed - self._step) > _JITTER_S:
            counted = max(self._step - late, self._step / 4)  # the stall may have begun anywhere in the step
            self.counted += counted
            self.stalled += passed - counted
        else:
            self.counted += passed

    def _schedule_next_step(self) -> asyncio.TimerHandle:
        """Schedule the timer for the next slice of the request's timeout, which passes in steps so that stalls show."""
        if self._waiting_for:
            self._step = self._remaining_pause
        elif self._precise:
            self._step = min(max(self.counted, _FIRST_STEP_S), self._timeout / _STEPS, self._timeout - self.counted)
        else:
            self._step = min(max(self.counted / 2, self._timeout / _STEPS), self._timeout - self.counted)
        return self._loop.call_later(max(self._step, 0), self._on_step_end)

    @property
    def _remaining_pause(self) -> float:
        """The seconds of further delay in the tool after which the request is abandoned."""
        return max(self._timeout, LONGEST_PAUSE_S) - self.delay

    def _on_step_end(self) -> None:
        """Handle the end of one slice of a request's timeout.

        Abandon the request if the tool has delayed it for too long, ping its relay (such as a port-forward), time it out, or
        schedule the next slice.
        """
        self._account_elapsed()
        if self._remaining_pause < 1e-6:
            self._finish(f"{self._waiting_for} did not respond in time" if self._waiting_for else self.cause)
        elif self._relay is not None and self._pings_due and self.counted > self._pings_due[-1] - 1e-6:
            self._pings_due.pop()
            self._waiting_for, ping = self._relay
            self._pinging = self._loop.create_task(self._ping_relay(ping))
            self._timer = self._schedule_next_step()
        elif self.counted > self._timeout - 1e-6:
            self.expired = True
            self._finish("")
        else:
            self._timer = self._schedule_next_step()

    async def _ping_relay(self, ping: Ping) -> None:
        """Ping the relay that carries the request, such as a port-forward, and abandon the request if it has failed.

        The stopwatch is paused meanwhile. A silent member and a hung relay are indistinguishable, so a slow request counts only
        once the relay has responded.
        """
        _current.set(None)
        relay = _relays.setdefault(self._loop, {}).setdefault(self._waiting_for, _Relay())
        if problem := await relay.ping(ping):
            self._finish(f"{self._waiting_for} {problem}")
        elif self.running:
            self._account_elapsed()
            self._discount_relay_hang(until=relay.last_hung(longer_than=_HANG_SHARE * self._timeout))
            self._pinging, self._waiting_for = None, ""
            self._timer = self._schedule_next_step()

    def _discount_relay_hang(self, *, until: float) -> None:
        """Stop counting the time before ``until`` as the member's, because the request's relay was hung until then.

        The relay, such as a port-forward, may have held the request from the start.
        """
        uncertain = self.counted - max(0.0, self._loop.time() - until)
        if uncertain > 0:
            self.counted -= uncertain
            self.relayed += uncertain
            self._pings_due = [self._timeout]

    def _finish(self, tool_failure: str) -> None:
        """Stop the stopwatch and call its ``expire`` callback.

        ``tool_failure`` describes a failure in the tool, or is empty.
        """
        self._trouble = self._trouble or tool_failure
        self.stop()
        self._expire()

    def wait_for(self, what: str) -> bool:
        """Pause the stopwatch while the request waits for ``what``, until ``resume``. Returns False if already paused."""
        if self._waiting_for:
            return False
        self._account_elapsed()
        self._waiting_for = self._prepared_by = what
        self._timer = self._schedule_next_step()
        return True

    def resume(self) -> None:
        if self.running:
            self._account_elapsed()
            self._waiting_for = ""
            self._timer = self._schedule_next_step()

    def expect_late_close(self, lag_s: float) -> None:
        """Extend the timeout by the time that a relay may take to pass on the end of the response."""
        self._timeout += lag_s
        self._pings_due = [self._timeout]

    def discount_late_close(self, lag_s: float, waited_s: float) -> None:
        """Undo that extension, and remove the wait for the end of the response from the member's time."""
        if not self.running:
            return
        self.stop()
        self._timeout -= lag_s
        elapsed = max(0.0, self.elapsed - waited_s)
        self.counted = max(0.0, self.counted - waited_s)
        self.stalled = min(self.stalled, elapsed - self.counted)
        self.relayed = elapsed - self.counted - self.stalled
        if self.counted > self._timeout:
            self.expired = True
            self._finish("")

    def record_tool_failure(self, reason: str) -> None:
        """Record that the request fails for a reason that is not the member's."""
        self._trouble = reason

    def set_relay(self, name: str, ping: Ping) -> None:
        """Record the relay that the request passes through, such as a port-forward, and how to ping it."""
        self._relay = (name, ping)


class _Relay:
    """The ping history of one relay that carries requests to members, such as a Kubernetes port-forward.

    Requests share one ping at a time, so that a slow relay gets no extra load.
    """

    def __init__(self) -> None:
        self._pinging: asyncio.Task[str] | None = None
        self._pinged: deque[tuple[float, float]] = deque(maxlen=_PINGS_KEPT)
        self._silent_since: float | None = None

    async def ping(self, ping: Ping) -> str:
        """Ping the relay, or join a ping in progress, and return what is wrong with it or an empty string."""
        if self._pinging is None:
            self._pinging = asyncio.create_task(self._ping_once(ping))
        return await asyncio.shield(self._pinging)

    def last_hung(self, *, longer_than: float) -> float:
        """Return when the last ping ended that took over ``longer_than`` seconds more than the quickest, or -inf.

        The comparison is relative because a distant relay is always slow.
        """
        slow = min(ended - began for began, ended in self._pinged) + longer_than
        return max((ended for began, ended in self._pinged if ended - began > slow), default=-math.inf)

    async def _ping_once(self, ping: Ping) -> str:
        """Send one ping, record its timing, and return what is wrong with the relay or an empty string.

        A ping that timed out does not show when the hang ended, so the next ping counts as its continuation.
        """
        loop = asyncio.get_running_loop()
        began, self._silent_since = loop.time() if self._silent_since is None else self._silent_since, None
        try:
            async with asyncio.timeout(LONGEST_PAUSE_S):
                await ping()
        except TimeoutError:
            self._silent_since = began
            return "did not respond in time"
        except Exception as error:  # noqa: BLE001  # a relay failure is never the member's
            return f"failed: {error}"
        finally:
            self._pinging = None
            self._pinged.append((began, loop.time()))
        return ""


class MemberTimeout:
    """A timeout like ``asyncio.timeout`` that counts only the member's response time, and not delays in this tool.

    Inside a request that is already being timed, the outer timer applies instead.
    """

    stopwatch: Stopwatch

    def __init__(self, timeout: Duration) -> None:
        self.timeout = timeout
        self._cancelling = asyncio.timeout(None)
        self._token: Token[Stopwatch | None] | None = None

    async def __aenter__(self) -> None:
        await self._cancelling.__aenter__()
        if (outer := current_stopwatch()) is not None:
            self.stopwatch = outer
            return
        self.stopwatch = Stopwatch(self.timeout, lambda: self._cancelling.reschedule(0))
        self._token = _current.set(self.stopwatch)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if self._token is not None:
            self.stopwatch.close()
            _current.reset(self._token)
        await self._cancelling.__aexit__(kind, error, traceback)


@contextmanager
def pause_stopwatch(what: str) -> Iterator[None]:
    """Pause the current request's timeout during the block, while the unsent request waits for something else.

    ``what`` names that, such as "the Docker Engine" or a DNS lookup. The time does not count as the member's.
    """
    stopwatch = current_stopwatch()
    if stopwatch is None or not stopwatch.wait_for(what):
        yield
        return
    try:
        yield
    finally:
        stopwatch.resume()


def report_tool_failure(reason: str) -> None:
    """Record that the current request is about to fail for a reason that is not the member's."""
    if (stopwatch := current_stopwatch()) is not None:
        stopwatch.record_tool_failure(reason)


def register_relay(name: str, ping: Ping) -> None:
    """Record that the current request passes through a relay, such as a port-forward, to ping if the response is slow."""
    if (stopwatch := current_stopwatch()) is not None:
        stopwatch.set_relay(name, ping)


def current_stopwatch() -> Stopwatch | None:
    """Return the current request's stopwatch if it is still running, or None.

    A background task that a request started inherits its stopwatch, and may outlive it.
    """
    stopwatch = _current.get()
    return stopwatch if stopwatch is not None and stopwatch.running else None


def _do_nothing() -> None:
    pass


def _round_to_ms(seconds: float) -> Duration:
    return Duration(round(seconds * 1000) * 10**6)
