"""A source of rounds that polls an external metrics server, such as Prometheus, until it is stopped.

Each round is emitted once its lag has passed. The source also reports the server's version, clock offset and warnings for the
journal. A failed request is retried after a delay that honours ``Retry-After``, and the samples from the meantime are fetched
then. A period that cannot be fetched has no rounds, and so provides no evidence. Only internal errors raise.
"""

import asyncio
import difflib
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.environments.sampling.scrape.scraper import SCRAPE
from meshkit_chaos.environments.sampling.servers.clock_offset import ClockOffset, ClockReading
from meshkit_chaos.environments.sampling.servers.interface import (
    FetchResult,
    RequestFailure,
    ServerInfo,
    SourceApi,
    SourceWindow,
)
from meshkit_chaos.environments.sampling.servers.rounds import ClockMap, RoundAssembler, ScrapeSchedule
from meshkit_chaos.environments.sampling.servers.selectors import (
    format_selector,
    health_selector,
    members_selector,
    parse_select_matchers,
    server_side_matchers,
    shared_health_selector,
    split_window,
)
from meshkit_chaos.scenario.environment.settings import ExternalMetrics
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql import Labels, Selector, label
from meshkit_chaos.slo.promql.empty_results import explain_failed_matcher
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.samples import Round, TimedSamples

OnTimedRound = Callable[[Round, dict[str, TimedSamples]], None]
OnEvent = Callable[[ev.AnyEvent], None]

_NS_PER_MS: Final = 10**6
_INITIAL_CLOCK_READINGS: Final = 8
_CLOCK_READING_INTERVAL_S: Final = 0.12
_MAX_FETCH_WINDOW_NS: Final = 5 * 60 * 10**9
_MAX_BACKOFF_S: Final = 30.0
_MIN_BACKOFF_S: Final = 0.2
_MAX_CLOCK_OFFSET_NS: Final = 10**9
"""The clock difference above which a problem is reported."""
_MAX_SUGGESTIONS: Final = 3
_MAX_CONCURRENT_QUERIES: Final = 6
_SLOW_RESPONSE_NS: Final = 10**9
_MAX_CLOCK_SYNC_NS: Final = 10**9


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchConfig:
    """The settings for what to fetch from an external metrics server, such as Prometheus, during one run.

    ``server`` is its URL, for the journal. ``selectors`` are fetched in addition to the scrape health series. ``metrics`` are
    the names that indicators read, and are reported if they are missing. ``past`` is how far the indicators look back, in ns.
    ``read`` holds the indicators' own selectors, which are used to name the matcher at fault when a selector matches nothing.
    """

    server: str
    external: ExternalMetrics
    members: dict[str, str]
    selectors: tuple[str, ...]
    metrics: tuple[str, ...]
    past: int = 0
    read: tuple[Selector, ...] = ()
    optional: frozenset[str] = frozenset()


class ExternalSource:
    """Polls an external metrics server, such as Prometheus, for the samples of one run.

    It groups them into rounds of one scrape of each member, which ``on_round`` receives in chronological order.
    """

    def __init__(
        self,
        api: SourceApi,
        config: FetchConfig,
        *,
        clock: Clock,
        on_round: OnTimedRound,
        on_event: OnEvent,
    ) -> None:
        self._api, self._config, self._clock = api, config, clock
        self._on_round, self._on_event = on_round, on_event
        self._select = parse_select_matchers(config.external.select)
        self._health = health_selector(config.external.member_label, config.members, self._select)
        self._stopped = asyncio.Event()
        self._offset: ClockOffset | None = None
        self._applied_offset = 0
        self._assembler: RoundAssembler | None = None
        self._reported: set[str] = set()
        self._failures = 0
        self._begun = 0
        self._retry_after_ns = 0
        self._present: set[str] = set()
        self._matched: set[str] = set()
        self._emitted = 0
        self._slowest_reported = 0
        self.trouble = ""

    def stop(self) -> None:
        """Make ``run`` poll the metrics server once more, pass on the scrape rounds that are complete, and return."""
        self._stopped.set()

    async def run(self) -> None:
        """Poll the metrics server until stopped or cancelled. Samples count from now, however long the first requests take."""
        self._begun = self._clock.monotonic_ns()
        if not await self._retry_until_success(self._initialize):
            return
        while not self._stopped.is_set():
            await self._retry_until_success(self._poll)
            await self._sleep_unless_stopped(self._seconds_until_next_poll())
        if self._clock.monotonic_ns() >= self._retry_after_ns:
            await self._poll()

    async def _retry_until_success(self, step: Callable[[], Awaitable[RequestFailure | None]]) -> bool:
        """Repeat ``step`` with backoff until it succeeds. Return False if the source is stopped first."""
        while True:
            failure = await step()
            if failure is None:
                self._failures, self.trouble = 0, ""
                return True
            self.trouble = failure.cause
            self._report_once(f"no response: {failure.cause}")
            if self._stopped.is_set():
                return False
            await self._sleep_unless_stopped(self._next_backoff(failure))
            if self._stopped.is_set():
                return False

    def _next_backoff(self, failure: RequestFailure) -> float:
        """Count a failure, and return the retry delay in seconds: exponential, or longer if the server requests it."""
        self._failures += 1
        usual = max(_MIN_BACKOFF_S, min(1.0, self._config.external.every.seconds)) * 2.0 ** min(self._failures - 1, 10)
        requested = failure.wait.seconds if failure.wait is not None else 0.0
        self._retry_after_ns = self._clock.monotonic_ns() + round(requested * 10**9)
        return max(requested, min(usual, _MAX_BACKOFF_S))

    async def _sleep_unless_stopped(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(max(0.0, seconds)):
                await self._stopped.wait()

    def _seconds_until_next_poll(self) -> float:
        """Return how long to wait until the metrics server can have the next complete scrape round, by its own clock."""
        every = self._config.external.every.seconds
        due = self._assembler.next_due() if self._assembler is not None else None
        if due is None or self._offset is None:
            return every / 2
        now = self._clock.monotonic_ns()
        ahead = due - self._offset.project_to(now).lo - now
        return min(max(ahead / 10**9, every / 20), every)

    async def _initialize(self) -> RequestFailure | None:
        """Prepare for polling: fetch the server's version, measure its clock offset, and set up the grouping of samples.

        Return the failure, if any.
        """
        info = await self._api.fetch_info()
        if isinstance(info, RequestFailure):
            return info
        until = self._clock.monotonic_ns() + _MAX_CLOCK_SYNC_NS
        for attempt in range(_INITIAL_CLOCK_READINGS):
            failure = await self._read_server_clock()
            if failure is not None:
                return failure
            if self._clock.monotonic_ns() > until:
                break  # slow server: do not delay the first round
            if attempt + 1 < _INITIAL_CLOCK_READINGS:
                await self._sleep_unless_stopped(_CLOCK_READING_INTERVAL_S if self._api.resolution > _NS_PER_MS else 0)
        assert self._offset is not None
        self._applied_offset = self._offset.middle
        external = self._config.external
        self._assembler = RoundAssembler(
            ScrapeSchedule(
                every=external.every.ns,
                lag=external.lag.ns,
                member_label=external.member_label,
                members=self._config.members,
                selected=bool(external.select),
                past=self._config.past,
                optional=self._config.optional,
            ),
            begin=self._begun + self._offset.lo,
        )
        self._report_server(info, self._offset)
        return None

    def _report_server(self, info: ServerInfo, offset: ClockOffset) -> None:
        """Record the server's version and clock offset in the journal, and warn if the offset is large."""
        external = self._config.external
        skew = offset.middle - (self._clock.wall_ns() - self._clock.monotonic_ns())
        error = (offset.hi - offset.lo) // 2
        self._on_event(
            ev.SourceDescribed(
                source=SCRAPE,
                server=self._config.server,
                flavour=external.flavour,
                version=info.version,
                range_boundaries=info.range_boundaries,
                offset=skew,
                error=error,
                every=external.every.ns,
                lag=external.lag.ns,
            )
        )
        for text in info.notes:
            self._report_once(text)
        if abs(skew) - error > _MAX_CLOCK_OFFSET_NS:
            skew_text = (
                f"{Duration(abs(skew) // _NS_PER_MS * _NS_PER_MS)} {'ahead of' if skew > 0 else 'behind'} this machine's"
            )
            self._report_once(
                f"its clock is {skew_text} (±{Duration(error // 1000 * 1000)}); sample times are corrected by that "
                "difference, but you should synchronise both clocks"
            )

    async def _read_server_clock(self) -> RequestFailure | None:
        """Query the server's time to refine the clock offset. Return the failure, if any."""
        sent_at = self._clock.monotonic_ns()
        server_time = await self._api.now()
        if isinstance(server_time, RequestFailure):
            return server_time
        reading = ClockReading(
            sent_at=sent_at, received_at=self._clock.monotonic_ns(), remote_time=server_time, resolution=self._api.resolution
        )
        self._offset = ClockOffset.first(reading) if self._offset is None else self._offset.refine(reading)
        if self._offset.stepped:
            self._report_once("its clock was changed during the run, so later sample times are less precise by that amount")
        return None

    async def _poll(self) -> RequestFailure | None:
        """Fetch new samples from the metrics server, and pass on the scrape rounds that are complete.

        Return the failure, if any. The requests run concurrently, so a slow server delays the poll only once.
        """
        if self._assembler is None or self._offset is None:
            return None
        started = self._clock.monotonic_ns()
        seen = started + self._offset.project_to(started).lo
        window = SourceWindow(start=self._assembler.fetch_from, end=started + self._offset.project_to(started).hi)
        warnings: dict[str, None] = {}
        clock_task = asyncio.ensure_future(self._read_server_clock())
        try:
            for chunk in split_window(window, _MAX_FETCH_WINDOW_NS):
                found = await self._fetch(chunk, (self._health, *self._config.selectors))
                if isinstance(found, RequestFailure):
                    return found
                found = await self._add_shared_target_health(found, chunk)
                if isinstance(found, RequestFailure):
                    return found
                warnings |= dict.fromkeys(found.warnings)
                self._check_future_timestamps(found, chunk.end, warnings)
                self._assembler.take(found.series)
        finally:
            failure = await clock_task
        if failure is not None:
            return failure
        self._warn_if_slow(self._clock.monotonic_ns() - started)
        self._emit_rounds(seen, "; ".join(warnings))
        await self._report_missing_metrics(SourceWindow(start=self._assembler.fetch_from, end=window.end))
        return None

    def _warn_if_slow(self, duration_ns: int) -> None:
        """Report a slow response of the metrics server, because it delays the samples. Report again only if much slower."""
        if duration_ns > max(_SLOW_RESPONSE_NS, self._config.external.every.ns, 2 * self._slowest_reported):
            self._slowest_reported = duration_ns
            self._report_once(
                f"it took {Duration(duration_ns // _NS_PER_MS * _NS_PER_MS)} to respond, so samples arrive that much later"
            )

    async def _add_shared_target_health(self, result: FetchResult, window: SourceWindow) -> FetchResult | RequestFailure:
        """Add ``up`` and the scrape duration of targets that export members' series but lack the member label themselves."""
        assert self._assembler is not None
        selector = shared_health_selector(self._assembler.find_shared_targets(result.series), self._select)
        if not selector:
            return result
        common = await self._fetch(window, (selector,))
        if isinstance(common, RequestFailure):
            return common
        return FetchResult(series=(*result.series, *common.series), warnings=(*result.warnings, *common.warnings))

    async def _fetch(self, window: SourceWindow, selectors: tuple[str, ...]) -> FetchResult | RequestFailure:
        """Fetch the raw samples of all selectors in one time window, and report the server's warnings.

        Samples that are too recent to be complete are fetched again before they are emitted.
        """
        found: list[FetchResult] = []
        for start in range(0, len(selectors), _MAX_CONCURRENT_QUERIES):
            responses = await asyncio.gather(
                *(self._api.raw(text, window) for text in selectors[start : start + _MAX_CONCURRENT_QUERIES])
            )
            for response in responses:
                if isinstance(response, RequestFailure):
                    return response
                found.append(response)
        self._matched.update(text for text, one in zip(selectors, found, strict=True) if one.series)
        for text in dict.fromkeys(text for one in found for text in one.infos):
            self._report_once(f"it returned a notice: {text}")
        warnings = tuple(dict.fromkeys(text for one in found for text in one.warnings))
        for text in warnings:
            self._report_once(f"it returned a warning: {text}")
        return FetchResult(series=tuple(series for one in found for series in one.series), warnings=warnings)

    def _check_future_timestamps(self, result: FetchResult, now: int, warnings: dict[str, None]) -> None:
        """Add a warning to ``warnings`` if samples are more than one interval ahead of the server's own time ``now``."""
        newest = max((series.times[-1] for series in result.series), default=0)
        if newest > now + self._config.external.every.ns:
            warnings[f"sample timestamps are {format_duration(newest - now)} ahead of the source's own clock"] = None

    def _emit_rounds(self, fetched_until: int, warning: str) -> None:
        """Pass the completed scrape rounds to ``on_round``, and warn if the server scrapes less often than configured.

        ``fetched_until`` is the server time up to which samples were fetched. A non-empty ``warning`` from the server marks the
        rounds as unreliable.
        """
        assert self._assembler is not None
        assert self._offset is not None
        if warning:
            warning = f"the metrics source warns that its response may be incomplete: {warning}"
        clock_map = ClockMap(offset=self._applied_offset, error=self._clock_uncertainty())
        for round_, samples in self._assembler.emit_due_rounds(fetched_until, clock_map, warning):
            self._present.update(name for timed in samples.values() for header in timed.headers for name in header.names)
            self._emitted += 1
            self._on_round(round_, samples)
        if (spacing := self._assembler.detect_slower_interval()) is not None:
            every = self._config.external.every
            self._report_once(
                f"it scrapes every {Duration(spacing // _NS_PER_MS * _NS_PER_MS)}, but the environment file has every: {every}"
            )

    def _clock_uncertainty(self) -> int:
        """Return the maximum error of a timestamp that is converted to the local clock, in ns.

        With Thanos and Mimir, other machines timestamp the samples. The server's offset is added then, because it is the only
        estimate of how far those clocks may differ.
        """
        assert self._offset is not None
        now = self._clock.monotonic_ns()
        error = self._offset.project_to(now).max_error(self._applied_offset)
        if self._config.external.flavour in {"thanos", "mimir"}:
            error += abs(self._applied_offset - (self._clock.wall_ns() - now))
        return error

    async def _report_missing_metrics(self, recent: SourceWindow) -> None:
        """Report the queried metrics that never appeared, with similar names on the server. Runs once, after two scrapes."""
        if self._emitted < 2 or "missing" in self._reported:
            return
        self._reported.add("missing")
        explained = await self._report_empty_selectors(recent)
        missing = [name for name in self._config.metrics if name not in self._present and name not in explained]
        foreign = self._assembler.belonging.foreign if self._assembler is not None else {}
        known = await self._api.fetch_metric_names() if missing else ()
        for name in missing:
            if name in foreign:
                self._on_event(
                    ev.MetricMissing(source=SCRAPE, metric=name, near=(), others=_describe_foreign_series(foreign[name]))
                )
            elif name not in known:
                near = tuple(difflib.get_close_matches(name, known, n=_MAX_SUGGESTIONS, cutoff=0.6))
                self._on_event(ev.MetricMissing(source=SCRAPE, metric=name, near=near))

    async def _report_empty_selectors(self, recent: SourceWindow) -> set[str]:
        """Record which matcher left each selector without series, and return the affected metric names.

        The server applies the matchers, so the record alone does not show what they excluded.
        """
        explained = set()
        for selector in self._config.read:
            sent = Selector(selector.metric, (*self._select, *server_side_matchers(selector)))
            if not (sent.metric and sent.matchers) or format_selector(selector, self._select) in self._matched:
                continue
            everything = members_selector(sent.metric, self._config.external.member_label, self._config.members)
            found = await self._api.raw(everything, recent)
            if isinstance(found, FetchResult) and (
                blamed := explain_failed_matcher(sent, [one.labels for one in found.series])
            ):
                self._on_event(ev.MetricMissing(source=SCRAPE, metric=sent.metric, near=(), matcher=blamed))
                explained.add(sent.metric)
        return explained

    def _report_once(self, text: str) -> None:
        """Record a problem with the metrics server in the journal, unless it was already recorded."""
        if text not in self._reported:
            self._reported.add(text)
            self._on_event(ev.ProblemNoted(where=f"metric source {self._config.server}", message=text))


def _describe_foreign_series(labels: Labels) -> str:
    """Return a hint that names the other target that exports a metric, and explains how to select it."""
    instance, job = label(labels, "instance"), label(labels, "job")
    target = " of ".join(part for part in (instance, f"the job {job}" if job else "") if part) or "another target"
    return (
        f"{target} has it; if that target is a member, set `member_value` so that it matches its `member_label`; if it is "
        f"another part of your system, select it next to `url`, for example with select: 'job=\"{job or '…'}\"'"
    )
