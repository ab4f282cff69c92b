"""An indicator's result for one sampling round."""

from msgspec import Struct

from meshkit_chaos.slo import Goodness
from meshkit_chaos.slo.promql import Labels


class IndicatorPoint(Struct, frozen=True, kw_only=True):
    """An indicator's value and its good, bad or unknown state in one scrape or probe round.

    For an indicator that counts events, it covers the time since the previous round.

    Times are monotonic ns. ``tick`` is when the round was due, and ``end`` is when its last response arrived. ``start`` is when
    its first request was sent, or that of the previous round for an event indicator, or of the other sources' rounds if the
    query reads any. If the pages may have come from a cache, ``start`` is earlier than that by ``cached``.

    ``value`` is the query's value, or the counter's increase. ``reason`` explains an unknown or bad state. ``lost`` is true if
    the state is unknown because the probe itself failed. ``rose`` holds the time ranges in which a bad or doubtful increase
    can have happened. ``series`` are those that an alert's expression returns, and ``pending_since`` is when the oldest one
    that is pending or firing appeared.
    """

    tick: int
    start: int
    end: int
    value: float | None
    state: Goodness
    reason: str = ""
    lost: bool = False
    rose: tuple[tuple[int, int], ...] = ()
    series: frozenset[Labels] = frozenset()
    pending_since: int | None = None
    cached: int = 0

    @property
    def requested(self) -> int:
        """The ``start`` that the point would have if no page were cached."""
        return self.start + self.cached
