"""A source of rounds that polls an external metrics server, such as Prometheus, until it is stopped.

Each round is emitted once its lag has passed. The source also reports the server's version, clock offset and warnings for the
journal. A failed request is retried after a delay that honours ``Retry-After``, and the samples from the meantime are fetched
then. A period that cannot be fetched has no rounds, and so provides no evidence. Only internal errors raise.
"""

from __future__ import annotations

import asyncio
import difflib
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.rows import Timed
from meshkit_chaos.journal.samples import Round
from meshkit_chaos.measure.assembling import Assembler, ClockMap, Schedule
from meshkit_chaos.measure.offset import ClockOffset, ClockReading
from meshkit_chaos.measure.scrape import SCRAPE
from meshkit_chaos.measure.selecting import (
    common_health_selector,
    health_selector,
    members_selector,
    pieces,
    selecting,
    selector_text,
    sent_matchers,
)
from meshkit_chaos.measure.source import Fetched, Introduction, NoAnswer, SourceApi, SourceWindow
from meshkit_chaos.promql import Labels, Selector, label
from meshkit_chaos.promql.emptiness import blame_matcher
from meshkit_chaos.scenario.metric_sources import ExternalMetrics
from meshkit_chaos.slo import Duration

OnTimedRound = Callable[[Round, dict[str, Timed]], None]
Note = Callable[[ev.AnyEvent], None]

_MS: Final = 10**6
_FIRST_LOOKS: Final = 8
_LOOK_EVERY_S: Final = 0.12
_LONGEST_PIECE: Final = 5 * 60 * 10**9
_LONGEST_BACK_OFF_S: Final = 30.0
_SHORTEST_BACK_OFF_S: Final = 0.2
_TOO_FAR: Final = 10**9
"""The clock difference above which a problem is reported."""
_NEAR_NAMES: Final = 3
_AT_ONCE: Final = 6
_SLOW: Final = 10**9
_LONGEST_LOOKING: Final = 10**9


@dataclass(frozen=True, slots=True, kw_only=True)
class ExternalQuery:
    """What to fetch from an external metrics server during one run.

    ``server`` is its URL, for the journal. ``selectors`` are fetched in addition to the scrape health series. ``metrics`` are
    the names that indicators read, and are reported if they are missing. ``past`` is how far the indicators look back, in ns.
    ``indicator_selectors`` are used to name the matcher at fault when a selector matches nothing.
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
    """A poller of an external metrics server for one run. ``on_round`` receives the rounds in tick order."""

    def __init__(
        self,
        api: SourceApi,
        asked: ExternalQuery,
        *,
        clock: Clock,
        on_round: OnTimedRound,
        note: Note,
    ) -> None:
        self._api, self._asked, self._clock = api, asked, clock
        self._on_round, self._note = on_round, note
        self._select = selecting(asked.external.select)
        self._health = health_selector(asked.external.member_label, asked.members, self._select)
        self._stopped = asyncio.Event()
        self._offset: ClockOffset | None = None
        self._used = 0
        self._assembler: Assembler | None = None
        self._noted: set[str] = set()
        self._failures = 0
        self._begun = 0
        self._alone_until = 0
        self._present: set[str] = set()
        self._matched: set[str] = set()
        self._emitted = 0
        self._slowest_told = 0
        self.trouble = ""

    def stop(self) -> None:
        """Make ``run`` poll once more, emit the rounds that are due, and return."""
        self._stopped.set()

    async def run(self) -> None:
        """Poll the server until stopped or cancelled. Rounds start from now, however long the first requests take."""
        self._begun = self._clock.monotonic_ns()
        if not await self._persistently(self._introduce):
            return
        while not self._stopped.is_set():
            await self._persistently(self._poll)
            await self._pause(self._until_next())
        if self._clock.monotonic_ns() >= self._alone_until:
            await self._poll()

    async def _persistently(self, step: Callable[[], Awaitable[NoAnswer | None]]) -> bool:
        """Repeat ``step`` with backoff until it succeeds. Return False if the source is stopped first."""
        while True:
            failed = await step()
            if failed is None:
                self._failures, self.trouble = 0, ""
                return True
            self.trouble = failed.cause
            self._say(f"no response: {failed.cause}")
            if self._stopped.is_set():
                return False
            await self._pause(self._back_off(failed))
            if self._stopped.is_set():
                return False

    def _back_off(self, failed: NoAnswer) -> float:
        """Count a failure, and return the retry delay in seconds: exponential, or longer if the server requests it."""
        self._failures += 1
        usual = max(_SHORTEST_BACK_OFF_S, min(1.0, self._asked.external.every.seconds)) * 2.0 ** min(self._failures - 1, 10)
        wanted = failed.wait.seconds if failed.wait is not None else 0.0
        self._alone_until = self._clock.monotonic_ns() + round(wanted * 10**9)
        return max(wanted, min(usual, _LONGEST_BACK_OFF_S))

    async def _pause(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(max(0.0, seconds)):
                await self._stopped.wait()

    def _until_next(self) -> float:
        """Return how long to wait until the next round can be due by the server's clock."""
        every = self._asked.external.every.seconds
        due = self._assembler.next_due() if self._assembler is not None else None
        if due is None or self._offset is None:
            return every / 2
        now = self._clock.monotonic_ns()
        ahead = due - self._offset.by(now).lo - now
        return min(max(ahead / 10**9, every / 20), every)

    async def _introduce(self) -> NoAnswer | None:
        """Fetch the server's version, measure its clock offset and create the assembler. Return the failure, if any."""
        found = await self._api.introduce()
        if isinstance(found, NoAnswer):
            return found
        until = self._clock.monotonic_ns() + _LONGEST_LOOKING
        for look in range(_FIRST_LOOKS):
            failed = await self._look_at_clock()
            if failed is not None:
                return failed
            if self._clock.monotonic_ns() > until:
                break  # slow server: do not delay the first round
            if look + 1 < _FIRST_LOOKS:
                await self._pause(_LOOK_EVERY_S if self._api.resolution > _MS else 0)
        assert self._offset is not None
        self._used = self._offset.middle
        external = self._asked.external
        self._assembler = Assembler(
            Schedule(
                every=external.every.ns,
                lag=external.lag.ns,
                member_label=external.member_label,
                members=self._asked.members,
                selected=bool(external.select),
                past=self._asked.past,
                optional=self._asked.optional,
            ),
            begin=self._begun + self._offset.lo,
        )
        self._describe(found, self._offset)
        return None

    def _describe(self, found: Introduction, offset: ClockOffset) -> None:
        """Record the server's version and clock offset in the journal, and warn if the offset is large."""
        external = self._asked.external
        apart = offset.middle - (self._clock.wall_ns() - self._clock.monotonic_ns())
        error = (offset.hi - offset.lo) // 2
        self._note(
            ev.SourceDescribed(
                source=SCRAPE,
                server=self._asked.server,
                flavour=external.flavour,
                version=found.version,
                range_boundaries=found.range_boundaries,
                offset=apart,
                error=error,
                every=external.every.ns,
                lag=external.lag.ns,
            )
        )
        for text in found.notes:
            self._say(text)
        if abs(apart) - error > _TOO_FAR:
            far = f"{Duration(abs(apart) // _MS * _MS)} {'ahead of' if apart > 0 else 'behind'} this machine's"
            self._say(
                f"its clock is {far} (±{Duration(error // 1000 * 1000)}); sample times are corrected by that difference, but "
                "you should synchronise both clocks"
            )

    async def _look_at_clock(self) -> NoAnswer | None:
        """Query the server's time to refine the clock offset. Return the failure, if any."""
        asked = self._clock.monotonic_ns()
        said = await self._api.now()
        if isinstance(said, NoAnswer):
            return said
        reading = ClockReading(asked=asked, answered=self._clock.monotonic_ns(), said=said, resolution=self._api.resolution)
        self._offset = ClockOffset.first(reading) if self._offset is None else self._offset.refined(reading)
        if self._offset.stepped:
            self._say("its clock was changed during the run, so later sample times are less precise by that amount")
        return None

    async def _poll(self) -> NoAnswer | None:
        """Fetch new samples and emit the rounds that are due. Return the failure, if any.

        The requests run concurrently, so a slow server delays the poll only once.
        """
        if self._assembler is None or self._offset is None:
            return None
        asked = self._clock.monotonic_ns()
        seen = asked + self._offset.by(asked).lo
        window = SourceWindow(start=self._assembler.wanted_from, end=asked + self._offset.by(asked).hi)
        doubts: dict[str, None] = {}
        looked = asyncio.ensure_future(self._look_at_clock())
        try:
            for piece in pieces(window, _LONGEST_PIECE):
                found = await self._fetch(piece, (self._health, *self._asked.selectors))
                if isinstance(found, NoAnswer):
                    return found
                found = await self._with_common(found, piece)
                if isinstance(found, NoAnswer):
                    return found
                doubts |= dict.fromkeys(found.warnings)
                self._from_the_future(found, piece.end, doubts)
                self._assembler.take(found.series)
        finally:
            failed = await looked
        if failed is not None:
            return failed
        self._mind_slowness(self._clock.monotonic_ns() - asked)
        self._give(seen, "; ".join(doubts))
        await self._miss(SourceWindow(start=self._assembler.wanted_from, end=window.end))
        return None

    def _mind_slowness(self, took: int) -> None:
        """Report a slow response, because it delays the rounds. Report again only if it gets much slower."""
        if took > max(_SLOW, self._asked.external.every.ns, 2 * self._slowest_told):
            self._slowest_told = took
            self._say(f"it took {Duration(took // _MS * _MS)} to respond, so samples arrive that much later")

    async def _with_common(self, found: Fetched, window: SourceWindow) -> Fetched | NoAnswer:
        """Add the scrape health series of targets that export members' series but lack the member label."""
        assert self._assembler is not None
        selector = common_health_selector(self._assembler.without_targets(found.series), self._select)
        if not selector:
            return found
        common = await self._fetch(window, (selector,))
        if isinstance(common, NoAnswer):
            return common
        return Fetched(series=(*found.series, *common.series), warnings=(*found.warnings, *common.warnings))

    async def _fetch(self, window: SourceWindow, selectors: tuple[str, ...]) -> Fetched | NoAnswer:
        """Fetch the raw samples of all selectors in one time window, and report the server's warnings.

        Samples that are too recent to be complete are fetched again before they are emitted.
        """
        found: list[Fetched] = []
        for start in range(0, len(selectors), _AT_ONCE):
            answers = await asyncio.gather(*(self._api.raw(text, window) for text in selectors[start : start + _AT_ONCE]))
            for answer in answers:
                if isinstance(answer, NoAnswer):
                    return answer
                found.append(answer)
        self._matched.update(text for text, one in zip(selectors, found, strict=True) if one.series)
        for text in dict.fromkeys(text for one in found for text in one.infos):
            self._say(f"it returned a notice: {text}")
        warnings = tuple(dict.fromkeys(text for one in found for text in one.warnings))
        for text in warnings:
            self._say(f"it returned a warning: {text}")
        return Fetched(series=tuple(series for one in found for series in one.series), warnings=warnings)

    def _from_the_future(self, found: Fetched, now: int, doubts: dict[str, None]) -> None:
        """Add a warning to ``doubts`` if samples are more than one interval ahead of the server's own clock."""
        newest = max((series.times[-1] for series in found.series), default=0)
        if newest > now + self._asked.external.every.ns:
            doubts[f"sample timestamps are {Duration(newest - now)} ahead of the source's own clock"] = None

    def _give(self, seen: int, doubt: str) -> None:
        """Pass the rounds that are due to ``on_round``, and warn if the server scrapes less often than configured."""
        assert self._assembler is not None
        assert self._offset is not None
        if doubt:
            doubt = f"the metrics source warns that its response may be incomplete: {doubt}"
        mapping = ClockMap(offset=self._used, error=self._error())
        for round_, samples in self._assembler.due(seen, mapping, doubt):
            self._present.update(name for timed in samples.values() for header in timed.headers for name in header.names)
            self._emitted += 1
            self._on_round(round_, samples)
        if (spacing := self._assembler.slower_spacing()) is not None:
            every = self._asked.external.every
            self._say(f"it scrapes every {Duration(spacing // _MS * _MS)}, but the environment file has every: {every}")

    def _error(self) -> int:
        """Return the maximum error of a timestamp that is converted to the local clock, in ns.

        With Thanos and Mimir, other machines timestamp the samples. The server's offset is added then, because it is the only
        estimate of how far those clocks may differ.
        """
        assert self._offset is not None
        now = self._clock.monotonic_ns()
        error = self._offset.by(now).error_of(self._used)
        if self._asked.external.flavour in {"thanos", "mimir"}:
            error += abs(self._used - (self._clock.wall_ns() - now))
        return error

    async def _miss(self, recent: SourceWindow) -> None:
        """Report the metrics that never appeared, with similar names on the server. Runs once, after two rounds."""
        if self._emitted < 2 or "missing" in self._noted:
            return
        self._noted.add("missing")
        explained = await self._blame_matchers(recent)
        missing = [name for name in self._asked.metrics if name not in self._present and name not in explained]
        foreign = self._assembler.belonging.foreign if self._assembler is not None else {}
        known = await self._api.metric_names() if missing else ()
        for name in missing:
            if name in foreign:
                self._note(ev.MetricMissing(source=SCRAPE, metric=name, near=(), others=_of_others(foreign[name])))
            elif name not in known:
                near = tuple(difflib.get_close_matches(name, known, n=_NEAR_NAMES, cutoff=0.6))
                self._note(ev.MetricMissing(source=SCRAPE, metric=name, near=near))

    async def _blame_matchers(self, recent: SourceWindow) -> set[str]:
        """Record which matcher left each selector without series, and return the affected metric names.

        The server applies the matchers, so the record alone does not show what they excluded.
        """
        explained = set()
        for selector in self._asked.read:
            sent = Selector(selector.metric, (*self._select, *sent_matchers(selector)))
            if not (sent.metric and sent.matchers) or selector_text(selector, self._select) in self._matched:
                continue
            everything = members_selector(sent.metric, self._asked.external.member_label, self._asked.members)
            found = await self._api.raw(everything, recent)
            if isinstance(found, Fetched) and (blamed := blame_matcher(sent, [one.labels for one in found.series])):
                self._note(ev.MetricMissing(source=SCRAPE, metric=sent.metric, near=(), matcher=blamed))
                explained.add(sent.metric)
        return explained

    def _say(self, text: str) -> None:
        """Record a problem with the metrics server in the journal, unless it was already recorded."""
        if text not in self._noted:
            self._noted.add(text)
            self._note(ev.ProblemNoted(where=f"metric source {self._asked.server}", message=text))


def _of_others(labels: Labels) -> str:
    """Return a hint that names the other target that exports a metric, and explains how to select it."""
    instance, job = label(labels, "instance"), label(labels, "job")
    who = " of ".join(part for part in (instance, f"the job {job}" if job else "") if part) or "another target"
    return (
        f"{who} has it; if that target is part of your system, select it next to `url`, for example with select: "
        f"'job=\"{job or '…'}\"'; if it is a member, set `member_value` so that it matches its `member_label`"
    )
