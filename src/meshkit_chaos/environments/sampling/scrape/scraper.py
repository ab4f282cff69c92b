"""Scrape the members' metrics pages, and add the target labels and the ``up`` series.

Samples get the labels ``instance`` and ``member``, and a target's own labels of these names become ``exported_…``, as in
Prometheus. Each member gets an ``up`` sample of 1 or 0. A page with any problem yields only the cause, because a partial page
is not evidence. A sample with its own timestamp is recorded with its age, because exporters may respond from a cache. The
timeout must not exceed the interval.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache, partial
from typing import Final

import httpx2
from msgspec import UNSET, structs

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.sampling.overlapping_pods import HasOverlappingPods, OverlapRound
from meshkit_chaos.environments.sampling.scrape.fetcher import MetricsPage, ScrapeFailure, fetch_page
from meshkit_chaos.environments.sampling.scrape.parser import MAX_PAGE_BYTES, MetricFilter, ParsedPage, parse_page
from meshkit_chaos.environments.sampling.ticker import Ticker
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql.selection import age_labels
from meshkit_chaos.slo.promql.storage import Labels, make_labels
from meshkit_chaos.verdict.indicators.completeness import format_by_cause
from meshkit_chaos.verdict.journal.sample_store import MemberSamples, Sample
from meshkit_chaos.verdict.journal.samples import Round


def label_scraped_samples(samples: Sequence[Sample], *, member: str, is_up: bool) -> list[Sample]:
    """Add the target labels to a member's samples, and append its ``up`` sample, which replaces an exported one."""
    up = up_labels(member)
    own = [(add_target_labels(labels, member), value) for labels, value in samples]
    return [*(sample for sample in own if sample[0] != up), (up, 1.0 if is_up else 0.0)]


@lru_cache(maxsize=1024)
def up_labels(member: str) -> Labels:
    """Return the labels of the ``up`` series, which shows whether a member's scrape succeeded."""
    return make_labels("up", {"instance": member, "member": member})


@lru_cache(maxsize=65_536)
def add_target_labels(labels: Labels, member: str) -> Labels:
    """Add the ``instance`` and ``member`` labels. Existing labels of these names get the prefix ``exported_``."""
    moved = dict(labels)
    for name in ("instance", "member"):
        if name in moved:
            free = f"exported_{name}"
            while free in moved:
                free = f"exported_{free}"
            moved[free] = moved.pop(name)
        moved[name] = member
    return tuple(sorted(moved.items()))


SCRAPE: Final = "scrape"
_NS_PER_MS: Final = 10**6
OnRound = Callable[[Round, MemberSamples], None]


class Scraper:
    """Scrapes the metrics of all members concurrently on a fixed schedule, however long the previous scrape took."""

    def __init__(
        self,
        *,
        targets: Mapping[str, str],
        every: Duration,
        timeout: Duration,
        wanted: MetricFilter,
        client: httpx2.AsyncClient,
        clock: Clock,
        on_round: OnRound,
        max_page_bytes: int = MAX_PAGE_BYTES,
        overlaps: HasOverlappingPods | None = None,
    ) -> None:
        if not Duration(0) < timeout <= every:
            raise ValueError(f"a scrape's timeout is {timeout}; expected more than 0s and at most its interval, {every}")
        self._targets, self._wanted, self._client = targets, wanted, client
        self._timeout, self._max_page_bytes = timeout, max_page_bytes
        self._clock, self._on_round, self._overlaps = clock, on_round, overlaps
        # The deadline is tick + timeout, so rounds never overlap. A late start shortens the time left. With less than half
        # left, a timeout would be the runner's fault and not the member's, so the round is skipped.
        self._ticker = Ticker(every=every, grace=Duration(timeout.ns // 2), clock=clock)

    @property
    def skipped(self) -> int:
        """The number of scheduled scrapes that were skipped because they would have started too late."""
        return self._ticker.skipped

    def stop(self) -> None:
        """Make ``run`` return once the scrape in progress is complete."""
        self._ticker.stop()

    async def run(self) -> None:
        """Scrape all members at every tick until stopped or cancelled."""
        while (tick := await self._ticker.next()) is not None:
            self._on_round(*await self._scrape_round(tick))

    async def _scrape_round(self, tick: int) -> tuple[Round, dict[str, list[Sample]]]:
        start = max(tick, self._clock.monotonic_ns())
        within = Duration(tick + self._timeout.ns - start)
        targets = dict(self._targets)
        overlap = OverlapRound(self._overlaps) if self._overlaps else None
        fetching = asyncio.gather(*(self._fetch(url, within=within, start=start) for url in targets.values()))
        if overlap:
            await asyncio.gather(fetching, overlap.collect(partial(self._scrape_second_pod, within=within, start=start)))
        pages = await fetching
        end = max(start, self._clock.monotonic_ns())
        failed: dict[str, str] = {}
        samples: dict[str, list[Sample]] = {}
        wall_offset = self._clock.wall_ns() - self._clock.monotonic_ns()
        # Parse only after all responses have arrived, because parsing would delay the outstanding ones.
        for member, page in zip(targets, pages, strict=True):
            found = self._parse_or_explain(page, member)
            if isinstance(found, str):
                failed[member] = found
            own = [] if isinstance(found, str) else found.samples
            samples[member] = label_scraped_samples(own, member=member, is_up=member not in failed)
            if isinstance(found, ParsedPage) and found.instants:
                samples[member] += _build_age_samples(found, member=member, at_ns=tick + wall_offset)
        runner_failures = {
            member: one.cause
            for member, one in zip(targets, pages, strict=True)
            if isinstance(one, ScrapeFailure) and one.instrument
        }
        return Round(
            source=SCRAPE,
            tick=tick,
            start=start,
            end=end,
            failed=failed,
            doubt=format_by_cause(runner_failures, "no result for {members}: {cause}"),
            stalled=max((page.delay for page in pages if isinstance(page, MetricsPage)), default=0),
            took=max((page.took for page in pages if isinstance(page, MetricsPage)), default=0),
            overlapping=overlap.result() if overlap else UNSET,
        ), samples

    async def _scrape_second_pod(self, member: str, *, within: Duration, start: int) -> tuple[list[Sample], str]:
        """Scrape a pod that is starting or terminating. It need not respond, and then has no samples."""
        if member not in self._targets:
            return [], ""
        page = await self._fetch(self._targets[member], within=within, start=start)
        if isinstance(page, ScrapeFailure):
            return [], page.cause if page.instrument else ""
        if isinstance(found := self._parse_or_explain(page, member), str):
            return [], found
        return label_scraped_samples(found.samples, member=member, is_up=True), ""

    async def _fetch(self, url: str, *, within: Duration, start: int) -> MetricsPage | ScrapeFailure:
        """Fetch one metrics page. Its ``delay`` includes the time since the ``start`` of the round."""
        waited = max(0, self._clock.monotonic_ns() - start)
        page = await fetch_page(
            self._client, url, within=within, max_bytes=self._max_page_bytes, any_names=self._wanted.any_names
        )
        return structs.replace(page, delay=page.delay + waited) if isinstance(page, MetricsPage) else page

    def _parse_or_explain(self, page: MetricsPage | ScrapeFailure, member: str) -> ParsedPage | str:
        """Return the parsed page, or the reason why the scrape has no usable samples."""
        if isinstance(page, ScrapeFailure):
            return page.cause
        parsed = parse_page(page.body, self._wanted, openmetrics=page.openmetrics, complete=page.whole, target=member)
        if not parsed.problems:
            return parsed
        more = f" (and {len(parsed.problems) - 1} more)" if len(parsed.problems) > 1 else ""
        return f"its metrics page cannot be used: {parsed.problems[0]}{more}"


def _build_age_samples(page: ParsedPage, *, member: str, at_ns: int) -> list[Sample]:
    """Return the age, at the Unix time ``at_ns``, of each sample that has its own timestamp."""
    return [
        (age_labels(add_target_labels(labels, member)), (at_ns - ms * _NS_PER_MS) / 10**9)
        for labels, ms in page.instants.items()
    ]
