"""Tests that assembling rounds in batches gives the same result as assembling them all at once."""

import random
from collections import defaultdict

import pytest

from meshkit_chaos.environments.sampling.servers import rounds
from meshkit_chaos.environments.sampling.servers.interface import RawSeries
from meshkit_chaos.environments.sampling.servers.rounds import ClockMap, RoundAssembler, ScrapeSchedule
from meshkit_chaos.slo.promql.storage import make_labels
from meshkit_chaos.verdict.journal.sample_store import Recorder
from tests.support.thoroughness import examples

MS = 10**6
S = 10**9
BEGIN = 1000 * S
SECONDS = 150
ANOMALIES = ("down", "late", "gap", "twice", "more", "fewer", "rule", "other port", "stamped", "took")


def generate_scrapes(rng: random.Random, members: list[str]) -> dict:
    """Return label set → time → value for scrapes with some jitter and occasional anomalies."""
    series = defaultdict(dict)
    for member in members:
        at, timed = BEGIN - rng.randrange(20) * 50 * MS, rng.random() < 0.8
        while at < BEGIN + SECONDS * S:
            anomaly = rng.choice(ANOMALIES) if rng.random() < 0.01 else ""
            own = {"instance": member, "job": "mesh"}
            series[make_labels("up", own)][at] = float(anomaly != "down")
            if timed:
                series[make_labels("scrape_duration_seconds", own)][at] = 9.0 if anomaly == "took" else rng.random() / 2
            if anomaly != "fewer":
                series[make_labels("load", own)][at - 30 * MS * (anomaly == "stamped")] = rng.random()
            if anomaly == "more":
                series[make_labels("errors", own)][at + rng.choice((0, 20 * MS))] = 1.0
            if anomaly == "rule":
                series[make_labels("job:load", own | {"since": str(at)})].update({at: 1.0, at + 3 * S: 2.0})
            if anomaly == "other port":
                series[make_labels("up", own | {"port": "2"})][at - 5 * MS] = 1.0
            unusual = {"late": rng.randint(1300, 1600), "gap": 4000, "twice": rng.randint(40, 140)}
            at += unusual.get(anomaly, rng.choice((950, 1000, 1000, 1050))) * MS
    return series


def assemble_rounds(seed: int) -> tuple:
    """Return all rounds and samples from polling at uneven times."""
    rng = random.Random(seed)
    members = ["a", "b", "c", "d"][: rng.randint(1, 4)]
    series = generate_scrapes(rng, members)
    assembler = RoundAssembler(
        ScrapeSchedule(every=S, lag=0, member_label="instance", members={one: one for one in members}), begin=BEGIN
    )
    recorder, seen = Recorder(), BEGIN
    while seen < BEGIN + SECONDS * S:
        since, seen = assembler.fetch_from, seen + rng.randint(500, 40_000) * MS
        fetched = {labels: {at: value for at, value in one.items() if since < at <= seen} for labels, one in series.items()}
        assembler.take(RawSeries(labels, tuple(one), tuple(one.values())) for labels, one in fetched.items())
        for round_, samples in assembler.emit_due_rounds(seen, ClockMap(offset=7 * S, error=MS), rng.choice(("", "partial"))):
            recorder.add_timed(round_, samples)
    return (recorder.rounds_of("scrape"), {one.labels: (one.times, one.values.tobytes()) for one in recorder.named("")})


def test_batched_and_unbatched_assembly_give_the_same_record(monkeypatch: pytest.MonkeyPatch) -> None:
    """The records are identical bit for bit, wherever a batch ends."""
    seeds = range(examples(300))
    monkeypatch.setattr(rounds, "_SLOTS_PER_BATCH", 100)
    at_once = [assemble_rounds(seed) for seed in seeds]
    monkeypatch.setattr(rounds, "_SLOTS_PER_BATCH", 10**9)
    for seed, record in zip(seeds, at_once, strict=True):
        assert assemble_rounds(seed) == record, seed
