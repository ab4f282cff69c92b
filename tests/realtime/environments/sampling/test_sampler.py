"""Tests the sampler as the engine uses it, with real targets, probes and indicator trackers."""

import asyncio
from collections.abc import Coroutine
from typing import Any

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.sampling import Sampler
from meshkit_chaos.slo import Duration, Indicator
from meshkit_chaos.slo.promql import evaluate, parse
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.journal.sample_codec import decode_block, encode_block, join_blocks
from meshkit_chaos.verdict.journal.samples import Round
from tests.support.environments.sampling.misbehaving_targets import Behaviour, never_respond, respond_with, serve_target
from tests.support.environments.sampling.sampled_indicators import LEADERS, SECOND, make_indicator, passing_check, points_of


def run[T](work: Coroutine[Any, Any, T]) -> T:
    return asyncio.run(asyncio.wait_for(work, 30))


def leader_page(value: int) -> Behaviour:
    return respond_with(f"leader {value}\nother 5\n".encode())


async def sample_rounds(
    indicator: Indicator, behaviours: tuple[Behaviour, Behaviour], *, count: int, held: tuple[str, ...] = ()
) -> tuple[IndicatorPoint, Sampler]:
    """Sample the members n1 and n2 for ``count`` rounds, and return the last point and the sampler."""
    async with serve_target(behaviours[0]) as first, serve_target(behaviours[1]) as second:
        sampler = Sampler(
            indicators=[indicator],
            members=("n1", "n2"),
            targets={"n1": first, "n2": second},
            every=SECOND,
            timeout=Duration.parse("2s"),
            check=passing_check,
            clock=SystemClock(),
        )
        seen: list[Round] = []

        def on_round(round_: Round) -> None:
            seen.append(round_)
            if len(seen) >= count:
                sampler.stop()

        sampler.subscribe_to_rounds(on_round)
        await sampler.run()
    return points_of(sampler, indicator, held)[-1], sampler


def test_an_indicator_is_read_in_the_last_round() -> None:
    """The indicator is the sum of what two responding members export, compared with its threshold."""
    reading, sampler = run(sample_rounds(make_indicator(), (leader_page(1), leader_page(0)), count=1))
    assert (reading.state, reading.value) == ("good", 1)
    assert sampler.skipped == {"scrape": 0}
    bad, _ = run(sample_rounds(make_indicator(), (leader_page(1), leader_page(1)), count=1))
    assert bad.state == "bad"


def test_missing_member_gives_unknown_unless_it_is_under_a_fault() -> None:
    """A sum over half of the members is no evidence, unless the missing members are under a fault."""
    unknown, _ = run(sample_rounds(make_indicator(), (leader_page(1), never_respond), count=1))
    assert unknown.state == "unknown"
    assert "no metrics from n2: no whole answer" in unknown.reason
    held, _ = run(sample_rounds(make_indicator(), (leader_page(1), never_respond), count=1, held=("n2",)))
    assert held.state == "good"


@pytest.mark.parametrize(
    ("query", "said"),
    [("absent_metric", "nothing"), ("leader", "2 series"), ("leader / 0", "2 series"), ("sum(leader) / 0 - 1 / 0", "NaN")],
)
def test_query_without_a_single_number_is_unknown(query: str, said: str) -> None:
    """An empty result, several series and NaN are all unknown, and the reason says which it was."""
    reading, _ = run(sample_rounds(make_indicator(query, band=">= 0"), (leader_page(1), leader_page(0)), count=1))
    assert reading.state == "unknown"
    assert said in reading.reason


def test_a_query_that_cannot_be_evaluated_is_unknown() -> None:
    """An ambiguous vector match makes the sample unknown with a reason, and does not end the run."""
    reading, _ = run(sample_rounds(make_indicator("leader * on() other"), (leader_page(1), leader_page(0)), count=1))
    assert reading.state == "unknown"
    assert reading.reason


def test_an_event_indicator_reads_increases() -> None:
    """A constant counter is good from the second round on."""
    indicator = make_indicator('leader{member="n1"}', kind="event", band="== 0")
    second, sampler = run(sample_rounds(indicator, (leader_page(7), leader_page(0)), count=2))
    assert (second.state, second.value) == ("good", 0)
    assert len(points_of(sampler, indicator)) == 1, "the first round has nothing to be compared with"


def test_recorded_samples_round_trip() -> None:
    """An encoded and decoded block contains only the wanted series, and gives the same value as the live run."""
    reading, sampler = run(sample_rounds(make_indicator(), (leader_page(1), leader_page(0)), count=1))
    block = sampler.recorder.take_block()
    assert block is not None
    samples = join_blocks([decode_block(encode_block(block))])
    assert set(samples.series) == {"leader", "up"}
    assert evaluate(parse(LEADERS), samples, reading.tick) == evaluate(parse(LEADERS), sampler.recorder, reading.tick)
