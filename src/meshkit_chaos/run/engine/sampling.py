"""Background sampling during a run, and detection of stalls in the runner itself.

A block that cannot be written is reported to the owner of the journal. Any other error ends the run.
"""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Final, Protocol

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import JournalUnwritable
from meshkit_chaos.run.engine.live_indicators import LiveIndicators
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.events import STALL_CHECK_NS, UNRECORDED_STALL_NS, RunnerStalled
from meshkit_chaos.verdict.journal.sample_codec import Block, encode_block
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round

_STALLED_AFTER_NS: Final = UNRECORDED_STALL_NS - STALL_CHECK_NS


class StallDetector:
    """Detects stalls of the runner's event loop. ``total`` is the stalled time so far, in ns."""

    def __init__(self, clock: Clock) -> None:
        self.total = 0
        self._clock = clock

    async def watch(self, on_stall: Callable[[RunnerStalled], object]) -> None:
        """Check for stalls of the event loop until cancelled, and report each one as soon as it ends."""
        while True:
            due = self._clock.monotonic_ns() + STALL_CHECK_NS
            await asyncio.sleep(STALL_CHECK_NS / 1e9)
            if (late := self._clock.monotonic_ns() - due) >= _STALLED_AFTER_NS:
                self.total += late
                on_stall(RunnerStalled(since=due))


FLUSH_EVERY_S: Final = 1.0
FLUSH_IN_VIRTUAL_TIME_S: Final = 60.0
"""The flush interval in virtual time.

A virtual second passes faster than a file is synced, and no reader follows such a run.
"""
_LAST_ROUNDS_TIMEOUT_S: Final = 2.0


class RunSampler(Protocol):
    """The interface that a run needs from a metrics sampler.

    The sampler scrapes and probes until it is stopped, and reports each completed round of samples and any problems of its
    sources.
    """

    @property
    def recorder(self) -> Recorder: ...

    def subscribe_to_rounds(self, listener: Callable[[Round], None]) -> None:
        """Call ``listener`` with every scrape or probe round that completes from now on."""
        ...

    def add_event_listener(self, listener: Callable[[ev.AnyEvent], object]) -> None:
        """Call ``listener`` with the journal events in which metrics sources describe themselves or their problems."""
        ...

    def current_problem(self, source: str) -> str:
        """Return why a metrics source currently delivers no samples, or an empty string if it has no problem."""
        ...

    def set_accelerated(self, source: str, *, enabled: bool) -> None: ...

    async def run(self) -> None:
        """Take samples until ``stop`` is called."""
        ...

    async def stop_workload_probes(self) -> None:
        """Complete the samples of the indicators that measure a workload, and take no more."""
        ...

    def stop(self) -> None: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class SampleSink:
    """The callbacks that receive the output and the errors of a run's sample collection.

    ``record`` appends an event to the journal. ``keep`` stores a block of samples and returns its name, or raises
    JournalUnwritable, which is passed to ``on_unwritable``. ``on_error`` receives any exception from a background task.
    """

    record: Callable[[ev.AnyEvent], object]
    keep: Callable[[bytes], str]
    on_unwritable: Callable[[JournalUnwritable], None]
    on_error: Callable[[BaseException], None]


class SampleCollector:
    """Runs the sampler of one run in the background from ``start`` to ``stop``, and flushes samples to the journal."""

    def __init__(
        self,
        make_sampler: Callable[[], RunSampler],
        make_live: Callable[[RunSampler], LiveIndicators],
        sink: SampleSink,
        *,
        flush_every_s: float,
    ) -> None:
        self._make_sampler = make_sampler
        self._make_live = make_live
        self._sink = sink
        self._flush_every_s = flush_every_s
        self._sampler: RunSampler | None = None
        self._live: LiveIndicators | None = None
        self._background: list[asyncio.Task[None]] = []
        self._writing: asyncio.Task[None] | None = None

    @property
    def live_indicators(self) -> LiveIndicators:
        """The object that evaluates the indicators (SLIs) as samples arrive. It is available only after ``start``."""
        assert self._live is not None
        return self._live

    @property
    def started(self) -> bool:
        return self._live is not None

    def start(self, *extra_tasks: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Start sampling, periodic flushing and the extra background tasks. All of them run until ``stop``."""
        self._sampler = sampler = self._make_sampler()
        self._live = self._make_live(sampler)
        sampler.add_event_listener(self._sink.record)
        sampler.subscribe_to_rounds(self._live.on_round)
        for work in (sampler.run, self._flush_periodically, *extra_tasks):  # the sampler is first, because `stop` waits for it
            task = asyncio.create_task(work())
            task.add_done_callback(self._on_task_done)
            self._background.append(task)

    async def prepare_for_final_read(self) -> None:
        """Keep sampling the system, but not the workloads, whose clients stop. No fault is left for a guard rail to end."""
        if self._sampler is not None:
            self.live_indicators.disable_guard_rails()
            await self._sampler.stop_workload_probes()

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        """Report the exception of a finished background task, if it raised one."""
        if not task.cancelled() and (error := task.exception()) is not None:
            self._sink.on_error(error)

    async def _flush_periodically(self) -> None:
        while True:
            await asyncio.sleep(self._flush_every_s)
            await self._flush()

    async def _flush(self) -> None:
        """Write what was sampled since the last flush. Blocks are written in order, and a cancellation loses none."""
        if self._sampler is not None and (block := self._sampler.recorder.take_block()) is not None:
            self._writing = asyncio.create_task(self._write_block(block, after=self._writing))
        if self._writing is not None and not self._writing.done():
            await asyncio.shield(self._writing)

    async def _write_block(self, block: Block, *, after: asyncio.Task[None] | None) -> None:
        """Write a sample block once the task ``after`` has finished, and record it in the journal."""
        if after is not None and not after.done():
            await asyncio.wait([after])
        data = encode_block(block)
        try:
            name = await asyncio.to_thread(self._sink.keep, data)  # a slow disk must not make the probes late
        except JournalUnwritable as error:
            self._sink.on_unwritable(error)
            return
        samples = sum(len(series.times) for series in block.series)
        self._sink.record(ev.SamplesFlushed(block=name, bytes=len(data), rounds=len(block.rounds), samples=samples))

    async def stop(self) -> None:
        """Stop sampling, and write the remaining samples.

        Scrapes and probes in progress get a short time to finish, because a slow answer is evidence too.
        """
        background, self._background = self._background, []
        if self._sampler is not None:
            self._sampler.stop()
        if background:  # empty on a second call
            await asyncio.wait(background[:1], timeout=_LAST_ROUNDS_TIMEOUT_S)
        for task in background:
            task.cancel()
        await asyncio.gather(*background, return_exceptions=True)
        await self._flush()
        self._sampler = None
