"""Tests that writing samples to disk does not delay sampling."""

import asyncio
import threading
from collections.abc import Callable
from types import SimpleNamespace

from meshkit_chaos.run.engine.sampling import SampleCollector, SampleSink
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round

ROUNDS = 50


class CountingSampler:
    """Records a round every millisecond, and calls ``done`` after the last one."""

    def __init__(self, done: Callable[[], None]) -> None:
        self.recorder, self._done = Recorder(), done

    def subscribe_to_rounds(self, listener: object) -> None: ...
    def add_event_listener(self, listener: object) -> None: ...
    def stop(self) -> None: ...

    async def run(self) -> None:
        for tick in range(ROUNDS):
            self.recorder.add(Round(source="scrape", tick=tick, start=tick, end=tick), {})
            await asyncio.sleep(0.001)
        self._done()


def test_a_slow_disk_neither_stalls_sampling_nor_loses_a_block() -> None:
    """The first write hangs until every round is sampled, and is still in progress when sampling stops."""
    sampled, waited, recorded, problems = threading.Event(), [], [], []

    def keep(data: bytes) -> str:
        waited.append(sampled.wait(timeout=30))
        return str(len(waited))

    async def measure() -> None:
        done = asyncio.Event()
        outlet = SampleSink(record=recorded.append, keep=keep, on_unwritable=problems.append, on_error=problems.append)
        sight = SimpleNamespace(on_round=None)
        measuring = SampleCollector(lambda: CountingSampler(done.set), lambda _: sight, outlet, flush_every_s=0.001)
        measuring.start()
        await done.wait()
        asyncio.get_running_loop().call_later(0.02, sampled.set)
        await measuring.stop()

    asyncio.run(measure())
    assert (waited, problems) == ([True, True], [])
    assert all(isinstance(event, ev.SamplesFlushed) for event in recorded)
    assert ([event.block for event in recorded], sum(event.rounds for event in recorded)) == (["1", "2"], ROUNDS)
