"""Property test: the engine's live result for each round equals the evaluator's result from the record."""

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from random import Random

from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.run.engine.live_indicators import LiveIndicators
from meshkit_chaos.slo import Band, Duration, Indicator, Probe, TcpCheck
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.indicators import JournalFacts
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.journal.sample_store import MemberSamples, Recorder, Sample
from meshkit_chaos.verdict.journal.samples import Round
from meshkit_chaos.verdict.series import series_of
from tests.support.thoroughness import examples
from tests.support.verdict.synthetic_run import MEMBERS, MS, SERVER_DESCRIBED, T0, S, SyntheticRun, with_events

PROBE = Probe(name="writes", check=TcpCheck(address="x:1"), every=Duration(2 * S), timeout=Duration(S))
WRITES = 'max(probe_success{probe="writes"})'
GOOD = Band.parse("== 1")
QUIET = Band.parse("== 0")
INDICATORS = (
    Indicator(name="sum", query="sum(x)", band=GOOD),
    Indicator(name="least", query="min(x)", band=GOOD, missing="skip"),
    Indicator(name="errors", query="errors_total", band=QUIET, kind="event"),
    Indicator(name="known-errors", query="errors_total", band=QUIET, kind="event", missing="skip"),
    Indicator(name="one's-errors", query='errors_total{member="m2"}', band=QUIET, kind="event"),
    Indicator(name="writes", query=WRITES, band=GOOD, source="writes", probe=PROBE),
    Indicator(name="another's-probe", query=WRITES, band=GOOD),
    Indicator(name="ruled", query="mesh:x:sum", band=GOOD),
    Indicator(name="ruled-errors", query="mesh:errors", band=QUIET, kind="event"),
    Indicator(name="both", query=f"max(x) * {WRITES}", band=GOOD),
)


@dataclass(frozen=True)
class Arrival:
    """A finished round and its samples."""

    round: Round
    samples: MemberSamples


def generate_arrivals(rng: Random, *, source: str, every: int, values: Callable[[str], dict[str, float]]) -> list[Arrival]:
    """Return random rounds of one source, with varying durations, failing members and intermittent metrics."""
    found = []
    for tick in range(T0 + S // 2, T0 + 14 * S, every):
        start = tick + rng.choice([0, MS, 40 * MS])
        end = start + rng.choice([MS, 100 * MS, every // 2])
        failed = {member: "time-out" for member in MEMBERS if rng.random() < 0.1}
        samples = {
            member: [(make_labels(name, labels(member, source)), value) for name, value in values(member).items()]
            for member in MEMBERS
            if member not in failed
        }
        found.append(
            Arrival(
                Round(source=source, tick=tick, start=start, end=end, failed=failed),
                samples,
            )
        )
    return found


def generate_rule_samples(rng: Random, tick: int) -> list[Sample]:
    """Return the samples of recording rules that a scraping server evaluated somewhat earlier."""
    return [
        (make_labels("mesh:x:sum", {}), rng.choice([0.0, 1.0, 1.0])),
        (make_labels("mesh:errors", {}), float(tick // (3 * S))),
        (make_labels("scrape_duration_seconds", {}), rng.choice([0.01, 0.2])),
    ]


def labels(member: str, source: str) -> dict[str, str]:
    return {"member": member, "instance": member, **({"probe": source} if source == "writes" else {})}


def make_value_generator(rng: Random) -> Callable[[str], dict[str, float]]:
    """Return a generator of member metrics: 0 or 1 and an error count, with occasional resets, NaN and omissions."""
    counted = dict.fromkeys(MEMBERS, 0.0)

    def values(member: str) -> dict[str, float]:
        counted[member] = 0.0 if rng.random() < 0.1 else counted[member] + rng.choice([0, 0, 3])
        given = {"x": rng.choice([0.0, 1.0, 1.0, 1.0, math.nan]), "errors_total": counted[member]}
        return {name: value for name, value in given.items() if rng.random() > 0.05}

    return values


@settings(max_examples=examples(200))
@given(seed=st.integers(0, 2**32), fault=st.sampled_from(["kill", "pause"]), server=st.booleans())
def test_live_points_equal_points_from_the_record(seed: int, fault: str, *, server: bool) -> None:
    """For generated samples, every round has the same state, value, times and reason live and from the record."""
    rng = Random(seed)
    late = rng.choice([0, 30 * MS])  # delay until the engine processes a finished round
    staged = SyntheticRun(indicators=INDICATORS, fault=fault)
    journal = with_events(staged.record(), (S // 4, SERVER_DESCRIBED)) if server else staged.record()
    recorder, facts = Recorder(), JournalFacts()
    sight = LiveIndicators(staged.scenario, recorder, facts, on_trip=lambda name, detail: None)
    written = iter(journal.entries)
    entry = next(written, None)
    both = generate_arrivals(rng, source="scrape", every=500 * MS, values=make_value_generator(rng))
    both += generate_arrivals(
        rng, source="writes", every=2 * S, values=lambda _: {"probe_success": rng.choice([0.0, 1.0, 1.0])}
    )
    for arrival in sorted(both, key=lambda one: one.round.end):
        while entry is not None and entry.t <= arrival.round.end + late:
            facts.add(entry)
            entry = next(written, None)
        common = {"": generate_rule_samples(rng, arrival.round.tick)} if arrival.round.source == "scrape" else {}
        recorder.add(arrival.round, {**arrival.samples, **common})
        sight.on_round(arrival.round)
    record: Record = replace(journal, samples=recorder.samples())
    for indicator in INDICATORS:
        live, later = sight.points[indicator.name], series_of(record, indicator)
        assert live
        assert list(map(str, live)) == list(map(str, later)), indicator.name  # as text: NaN equals itself
