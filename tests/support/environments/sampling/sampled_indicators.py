"""Builds the indicators that a sampler collects, and reads their samples."""

from meshkit_chaos.environments.sampling import Sampler, unique_probes
from meshkit_chaos.slo import Band, Check, CheckResult, Duration, Indicator, IndicatorKind, Probe
from meshkit_chaos.verdict.indicators import IndicatorPoint, IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal import events as ev

SECOND = Duration.parse("1s")
LEADERS = "sum(leader)"


def make_indicator(
    query: str = LEADERS, *, kind: IndicatorKind = "state", band: str = "== 1", probe: Probe | None = None
) -> Indicator:
    source = probe.name if probe else "scrape"
    return Indicator(name="i", query=query, band=Band.parse(band), kind=kind, probe=probe, source=source)


async def passing_check(member: str, check: Check, within: Duration) -> CheckResult:
    return CheckResult(True, "fine")


def points_of(sampler: Sampler, indicator: Indicator, held: tuple[str, ...] = ()) -> list[IndicatorPoint]:
    """Return the indicator's point in every round, with the members in ``held`` under a fault throughout."""
    follower = IndicatorTracker(indicator, {probe.name: probe for probe in unique_probes([indicator])})
    rounds = sampler.recorder.rounds_of(follower.source)
    intent = ev.FaultIntended(node="it", fault="pause", members=held, calls=(), undo=(), deadline=0)
    facts = JournalFacts([ev.Entry(seq=0, t=0, event=intent)])
    points = (follower.at(sampler.recorder, one, facts) for one in rounds)
    return [point for point in points if point is not None]
