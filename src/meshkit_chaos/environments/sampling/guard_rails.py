"""The state of a guard rail, which trips when its indicator has been bad for too long.

Anything that was not observed counts as unknown, never as good.
"""

from dataclasses import dataclass, replace

from msgspec import Struct

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.slo import Duration, Goodness


class IndicatorReading(Struct, frozen=True, kw_only=True):
    """An indicator's good, bad or unknown state in one sample, with an explanation.

    ``tick`` is the sample's scheduled time, or None if there is no sample yet. ``silent`` is true if the state is unknown
    because members that are under no fault did not respond.
    """

    indicator: str
    state: Goodness
    detail: str
    tick: int | None = None
    silent: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class GuardRailState:
    """The state of one guard rail (abort condition), which trips once its indicator has been bad for ``bad_for``.

    Only a good sample resets the timer. An unknown sample does not, because missing data is no proof of health, and a system
    that breaks its own metrics must not escape its guard rail. Nor does an unknown sample count as bad. The timer pauses there,
    and each bad sample after the first adds the time since the previous sample.

    The guard rail also trips if members do not respond for ``bad_for`` without interruption. Once tripped, it stays tripped.
    """

    indicator: str
    bad_for: Duration
    bad_ns: int | None = None
    last_tick: int | None = None
    silent_since: int | None = None
    tripped: bool = False
    detail: str = ""

    def advance(self, reading: IndicatorReading) -> GuardRailState:
        """Return the guard rail's state after another reading of its indicator. One that is not newer changes nothing."""
        if self.tripped or reading.tick is None or (self.last_tick is not None and reading.tick <= self.last_tick):
            return self
        match reading.state:
            case "good":
                return replace(self, bad_ns=None, silent_since=None, last_tick=reading.tick)
            case "unknown":
                return self._advance_unknown(reading, reading.tick)
            case "bad":
                return self._advance_bad(reading, reading.tick)

    def _advance_unknown(self, reading: IndicatorReading, tick: int) -> GuardRailState:
        """Return the state after an unknown reading, which trips it if members have not responded for ``bad_for``."""
        if not reading.silent:
            return replace(self, silent_since=None, last_tick=tick)
        since = tick if self.silent_since is None else self.silent_since
        tripped = tick - since >= self.bad_for.ns
        detail = f"{self.indicator} was unknown for {format_duration(tick - since)} (limit {self.bad_for}): {reading.detail}"
        return replace(self, silent_since=since, last_tick=tick, tripped=tripped, detail=detail if tripped else "")

    def _advance_bad(self, reading: IndicatorReading, tick: int) -> GuardRailState:
        """Return the state after a bad reading, which trips it once the bad time reaches ``bad_for``."""
        span = 0 if self.bad_ns is None or self.last_tick is None else tick - self.last_tick
        bad_ns = (self.bad_ns or 0) + span
        tripped = bad_ns >= self.bad_for.ns
        detail = f"{self.indicator} was continuously bad for {format_duration(bad_ns)} (limit {self.bad_for}): {reading.detail}"
        return replace(
            self, bad_ns=bad_ns, silent_since=None, last_tick=tick, tripped=tripped, detail=detail if tripped else ""
        )
