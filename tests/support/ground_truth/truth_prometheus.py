"""A Prometheus in virtual time that scrapes the true system, each member at its own offset in the interval.

It also evaluates one recording rule. While it is stalled, it neither scrapes, nor evaluates, nor answers.
"""

import asyncio
import math
import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import product
from random import Random

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.sampling.servers.connection import ServerConnection
from meshkit_chaos.environments.sampling.servers.interface import FetchResult, RawSeries, ServerInfo, SourceApi, SourceWindow
from meshkit_chaos.environments.sampling.servers.requests import ServerSession
from meshkit_chaos.slo.promql.storage import Labels, make_labels
from tests.support.ground_truth.truth_cases import MEMBERS, RULE
from tests.support.ground_truth.truth_system import TrueSystem, end_of

_MS = 10**6
_LOOKBACK = 300


class TruePrometheus:
    """A ``SourceApi`` whose samples have the start time of their scrape, and become visible once the scrape has ended."""

    resolution = _MS

    def __init__(self, system: TrueSystem, clock: Clock) -> None:
        self._system, self._clock = system, clock
        rng = Random(f"prometheus/{system.case.seed}")
        self._offsets = {name: round(rng.random() * system.case.interval, 3) for name in MEMBERS}
        self._rule_offset = round(rng.random() * system.case.rule_every, 3)
        self._ahead = clock.wall_ns() - clock.monotonic_ns()

    async def fetch_info(self) -> ServerInfo:
        return ServerInfo(version="3.0.0", range_boundaries="left-open")

    async def now(self) -> int:
        return self._clock.wall_ns() // _MS * _MS

    async def fetch_metric_names(self) -> tuple[str, ...]:
        return ()

    async def raw(self, selector: str, window: SourceWindow) -> FetchResult:
        system = self._system
        for kind, name in product(("hung-relay", "server-stall"), MEMBERS):
            for _, end in system.troubles(kind, name, system.now()):
                await asyncio.sleep(end - system.now())
        series: dict[Labels, list[tuple[int, float]]] = {}
        selected = set(re.findall(r"[\w:]+", selector))
        for metric, labels, instant, value in self._samples(*((at - self._ahead) / 1e9 for at in (window.start, window.end))):
            if metric in selected:
                series.setdefault(make_labels(metric, labels), []).append((round(instant * 1000) * _MS + self._ahead, value))
        return FetchResult(series=tuple(RawSeries(labels, *zip(*samples, strict=True)) for labels, samples in series.items()))

    def _samples(self, start: float, end: float) -> Iterator[tuple[str, dict[str, str], float, float]]:
        case = self._system.case
        for name, offset in self._offsets.items():
            for instant in self._ticks(start, end, offset, case.interval):
                for metric, value in self._scrape(name, instant, self._system.now()).items():
                    yield metric, {"job": "system", "instance": name}, instant, value
        for instant in self._ticks(start, end, self._rule_offset, case.rule_every) if case.rule_every else ():
            pages = [self._last_scrape(name, instant) for name in MEMBERS]
            if values := [page["member_ok"] for page in pages if "member_ok" in page]:
                yield RULE, {"job": "system"}, instant, sum(values)

    def _ticks(self, start: float, end: float, offset: float, every: float) -> list[float]:
        numbers = range(math.floor((start - offset) / every) + 1, math.floor((end - offset) / every) + 1)
        instants = (offset + number * every for number in numbers)
        return [one for one in instants if not any(self._system.troubles("server-stall", MEMBERS[0], one))]

    def _last_scrape(self, name: str, by: float) -> dict[str, float]:
        """What a rule sees of a member: the newest scrape that has ended, however long a stall ago that was."""
        interval, offset = self._system.case.interval, self._offsets[name]
        for end in (by - number * interval for number in range(math.ceil(_LOOKBACK / interval))):
            for instant in self._ticks(end - interval, end, offset, interval):
                if page := self._scrape(name, instant, by):
                    return page
        return {}

    def _scrape(self, name: str, instant: float, by: float) -> dict[str, float]:
        """Return the samples of one scrape, or nothing if it has not ended at the time ``by``."""
        system = self._system
        member, took = system.members_by_name[name], system.case.latency
        answered = instant
        if (resumed := end_of(member.frozen_during, instant)) is not None:
            took = min(system.case.timeout, resumed + took - instant)
            answered = instant + took if took < system.case.timeout else instant  # its samples still bear the earlier time
        if instant + took > by:
            return {}
        if end_of(member.away, answered) is not None or system.misses_scrape(name, instant):
            return {"up": 0, "scrape_duration_seconds": took}
        return {"up": 1, "scrape_duration_seconds": took, **system.page(name, answered)}


@dataclass(frozen=True, kw_only=True)
class TrueConnection(ServerConnection):
    """The product's reader of a Prometheus, without HTTP in between."""

    server: TruePrometheus

    def _create_api(self, session: ServerSession) -> SourceApi:
        return self.server
