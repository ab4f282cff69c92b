"""The interface of an external metrics server, and the types of its responses.

All times are Unix ns on the server's own clock. ``servers.clock_offset`` converts them to local time.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, Literal, Protocol

import msgspec

from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql.storage import Labels

RangeBoundaries = Literal["left-open", "closed"]
DECODE_ERRORS: Final = (msgspec.MsgspecError, ValueError, RecursionError, OverflowError)
"""The errors that decoding a response can raise: invalid JSON or UTF-8, excessive nesting, or a huge number."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceWindow:
    """A time range on the server's clock, in ns. It excludes ``start`` and includes ``end``."""

    start: int
    end: int


class RawSeries(msgspec.Struct, frozen=True):
    """The samples of one series as they were scraped: oldest first, with true timestamps and no staleness markers."""

    labels: Labels
    times: tuple[int, ...]
    values: Sequence[float]


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchResult:
    """The series that a server returned. ``warnings`` mean that data may be missing, and ``infos`` are only notices."""

    series: tuple[RawSeries, ...] = ()
    warnings: tuple[str, ...] = ()
    infos: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestFailure:
    """The reason why a request to a metrics server failed.

    ``wait`` is the delay that the server requested before a retry, if any. ``final`` is true if a retry is useless, because the
    server rejected the credentials or the query.
    """

    cause: str
    wait: Duration | None = None
    final: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerInfo:
    """A metrics server's version, and whether its range selectors include a sample at the very start of the range.

    ``notes`` lists mismatches with the environment file.
    """

    version: str
    range_boundaries: RangeBoundaries
    notes: tuple[str, ...] = ()


class SourceApi(Protocol):
    """A client for an external metrics server. Failures are returned as values, and only internal errors raise."""

    async def fetch_info(self) -> ServerInfo | RequestFailure:
        """Return the server's version, and whether its range selectors include a sample at the very start of the range."""
        ...

    async def now(self) -> int | RequestFailure:
        """Return the server's Unix time in ns, truncated to ``resolution``."""
        ...

    @property
    def resolution(self) -> int:
        """The precision of the server's clock readings, in ns."""
        ...

    async def raw(self, selector: str, window: SourceWindow) -> FetchResult | RequestFailure:
        """Return the raw samples in a time window for a selector, which must not have a range."""
        ...

    async def fetch_metric_names(self) -> tuple[str, ...]:
        """Return all metric names on the server; empty if they cannot be fetched."""
        ...
