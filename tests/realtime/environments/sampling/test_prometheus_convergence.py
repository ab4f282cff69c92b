"""Tests that Prometheus at 1 s, direct scrapes at 200 ms and a probe at 50 ms measure the same convergence."""

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path
from statistics import median

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import Clock, SystemClock
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.sampling.coordinator import Sampler
from meshkit_chaos.plan import Plan
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.journal.samples import Samples
from meshkit_chaos.verdict.objectives.estimator import unsampled_time
from meshkit_chaos.verdict.series import sampling_interval, series_of, to_readings
from tests.support.environments.sampling.metric_servers import free_port
from tests.support.environments.sampling.prometheus_lab import deploy_lab, run_in_lab, skip_unless_lab_available

RUNS = int(os.environ.get("MESHKIT_CHAOS_CONVERGENCE_RUNS", "3"))
MS = 10**6
DIRECT_INTERVAL = Duration(200 * 10**6)
MAX_MEDIAN_WIDTHS = (2200 * MS, 400 * MS, 200 * MS)
"""For each source, the limit on the median interval width in ns: two rounds plus their duration."""
pytestmark = pytest.mark.timeout(120 + 60 * RUNS)

SOURCE = """prometheus:
    url: http://127.0.0.1:PORT
    every: 1s
    lag: 500ms
    member_value: ${member.host}:${member.port.client}"""

SCENARIO = b"""
version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
  leads:
    probe:
      http:
        method: POST
        url: http://${member.host}:${member.port.client}/v3/maintenance/status
        body: "{}"
        path: leader
        equals_path: header.member_id
      every: 50ms
      timeout: 1s
      need: any
scenarios:
  - id: leader-killed
    title: A killed leader is replaced within nine seconds
    steady_state: {for: 3s, indicators: [one-leader, leads]}
    steps: [{fault: kill, id: leader-dies, target: {role: leader}, hold: 10s}]
    objectives:
      - {converge: one-leader, within: 9s}
      - {converge: leads, within: 9s}
"""


def make_direct_sampler(plan: Plan, environment: ProcessEnvironment, clock: Clock) -> Sampler:
    """Return a sampler that scrapes the members directly, as the tool does without a metric server."""
    targets = {
        spec.name: f"http://{spec.values['member.host']}:{spec.values['member.port.client']}/metrics"
        for spec in environment.state.members
    }
    return Sampler(
        indicators=plan.scenario.indicators[:1], members=targets, targets=targets,
        every=DIRECT_INTERVAL, timeout=DIRECT_INTERVAL,
        check=environment.check, clock=clock,
    )  # fmt: skip


def with_direct_samples(record: Record, samples: Samples) -> Record:
    """Return the record of the same run as if only the direct scrapes had been recorded."""
    entries = tuple(entry for entry in record.entries if not isinstance(entry.event, ev.SourceDescribed))
    started = record.started
    assert started is not None
    mine = structs.replace(started, plan=structs.replace(started.plan, round_every=DIRECT_INTERVAL, sample_lag=Duration(0)))
    first = structs.replace(entries[0], event=mine)
    renumbered = tuple(structs.replace(entry, seq=seq) for seq, entry in enumerate((first, *entries[1:])))
    return replace(record, entries=renumbered, samples=samples)


@dataclass(frozen=True)
class SourceInterval:
    """The interval that one source measured. ``sighted`` means that it missed no round after the last bad one."""

    lo: int
    hi: int
    sighted: bool

    @property
    def width(self) -> int:
        return self.hi - self.lo


def measured_interval(record: Record, objective: str) -> SourceInterval:
    """Return the measured interval of an objective, and assert a pass if no round since the recovery was missed.

    A source that misses even two rounds after the recovery has a wider interval, and may be inconclusive.
    """
    finding = next(found for found in judge(record).findings if found.id == objective)
    assert finding.measured is not None, finding
    assert finding.verdict in {"pass", "inconclusive"}, finding
    if finding.measured.hi is None or finding.measured.recovered is None:
        assert finding.verdict == "inconclusive", finding
        return SourceInterval(finding.measured.lo, sys.maxsize, sighted=False)
    assert record.started is not None
    indicator = next(one for one in record.started.plan.scenario.indicators if one.name == finding.indicator)
    begin, end = finding.measured.recovered[0], finding.measured.window[1]
    points = tuple(point for point in series_of(record, indicator) if begin <= point.start and point.end <= end)
    every = sampling_interval(record, indicator)
    missing = unsampled_time(to_readings(points, indicator.band), every=every, start=points[0].tick, end=points[-1].tick)
    sighted = not missing and all(point.state != "unknown" for point in points)
    assert finding.verdict == "pass" or not sighted, finding
    return SourceInterval(finding.measured.lo, finding.measured.hi, sighted=sighted)


def intervals_by_source(record: Record, samples: Samples) -> tuple[SourceInterval, SourceInterval, SourceInterval]:
    """Return the interval of each source, slowest first, and assert that the run did not fail and left the lab clean.

    A busy machine skips 50 ms rounds, and a baseline with a gap is then correctly inconclusive.
    """
    verdict = judge(record)
    assert verdict.verdict in {"pass", "inconclusive"}, [finding for finding in verdict.findings if finding.verdict != "pass"]
    assert verdict.environment == "clean"
    return (
        measured_interval(record, "converge-one-leader"),
        measured_interval(with_direct_samples(record, samples), "converge-one-leader"),
        measured_interval(record, "converge-leads"),
    )


@pytest.mark.punctual
def test_three_sources_agree_and_the_faster_one_is_narrower(tmp_path: Path, request: pytest.FixtureRequest) -> None:
    """The three intervals overlap in every run, and a faster source gives a narrower one if neither source missed rounds.

    A source that misses two or more rounds on a busy machine gives a wide but correct interval. At least a third of the runs
    must have no missed rounds, or the test proves nothing.
    """
    skip_unless_lab_available()
    clock = SystemClock()

    async def runs() -> list[tuple[Record, Samples]]:
        port, found = free_port(), []
        async with deploy_lab(tmp_path, clock, source=SOURCE.replace("PORT", str(port)), port=port) as environment:
            for number in range(RUNS):
                own: list[Sampler] = []

                @asynccontextmanager
                async def beside(plan: Plan, own: list[Sampler] = own) -> AsyncIterator[None]:
                    own.append(make_direct_sampler(plan, environment, clock))
                    task = asyncio.create_task(own[0].run())
                    yield
                    own[0].stop()
                    await task

                record = await run_in_lab(
                    environment, tmp_path / f"{number:03d}", clock, scenario=SCENARIO, seed=number, beside=beside
                )
                found.append((record, own[0].recorder.samples()))
        return found

    found = [intervals_by_source(record, samples) for record, samples in asyncio.run(runs())]
    summary = [[(one.lo // MS, one.hi // MS, one.sighted) for one in several] for several in found]
    request.node.user_properties.append(("lo, hi in ms, sighted: Prometheus, own rounds, probe", summary))
    for several in found:
        assert max(one.lo for one in several) <= min(one.hi for one in several), summary
        for slower, faster in pairwise(several):
            assert faster.width < slower.width or not (faster.sighted and slower.sighted), summary
    seen_by_all = [several for several in found if all(one.sighted for one in several)]
    assert len(seen_by_all) >= max(1, RUNS // 3), summary
    widths = [median(one.width for one in column) for column in zip(*seen_by_all, strict=True)]
    assert all(width < most for width, most in zip(widths, MAX_MEDIAN_WIDTHS, strict=True)), summary
