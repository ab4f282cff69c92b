"""Compare how long a range query stays outside its threshold with the true length of an outage.

Every request fails for exactly 20 seconds, and a counter of the failures is scraped at every phase of the scrape interval. The
naive result is the first second from which the query is good again. The table also shows the interval that the estimator
derives from the raw samples. ``--write`` updates the documentation.
"""

import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from meshkit_chaos.slo import Band
from meshkit_chaos.slo.promql import Evaluator, parse, to_single_number
from meshkit_chaos.slo.promql.storage import Series, make_labels
from meshkit_chaos.verdict.objectives.estimator import MeasuredInterval, Reading, RecoveryQuery, estimate_recovery

DOCS = Path(__file__).resolve().parents[1] / "docs"
from scripts.docs.parts import part, with_part  # noqa: E402  # needs the path above

S = 10**9
OUTAGE = 20 * S
BEGAN = 1_000 * S
PER_SECOND = 50
PHASES = 15
PAGE, MAKER = DOCS / "background/accuracy.md", "bench/bias_table.py"
ROWS = (("rate", 300, 15), ("rate", 120, 15), ("rate", 60, 15), ("rate", 60, 1), ("rate", 10, 1), ("increase", 300, 15))


@dataclass(frozen=True, slots=True)
class Samples:
    """One series as a storage."""

    series: Series

    def named(self, name: str) -> tuple[Series, ...]:
        return (self.series,) if name in ("", "errors_total") else ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """Seconds over all phases: the query's minimum, mean and maximum, and the estimator's widest interval."""

    query: str
    every: int
    least: float
    mean: float
    most: float
    lo: float
    hi: float
    contained: int
    phases: int


def errors(at: int) -> float:
    """The counter's true value."""
    return PER_SECOND * max(0, min(at - BEGAN, OUTAGE)) / S


def scraped(every: int, phase: int, until: int) -> Samples:
    times = tuple(range(phase, until, every))
    return Samples(Series(make_labels("errors_total", {"member": "m"}), times, tuple(errors(time) for time in times)))


def naive(query: str, samples: Samples, *, until: int) -> float:
    """Return the seconds from the start of the outage until the query stays good, checking once per second."""
    evaluator = Evaluator(parse(query))
    band = Band.parse("<= 0")
    last_bad = BEGAN
    for at in range(BEGAN, until, S):
        value = to_single_number(evaluator.at(samples, at))
        if isinstance(value, float) and band.assess(value) == "bad":
            last_bad = at
    return (last_bad + S - BEGAN) / S


def estimated(samples: Samples, every: int, *, until: int) -> tuple[float, float]:
    """The estimator's interval from the raw samples, in seconds."""
    times, values = samples.series.times, samples.series.values
    spans = tuple(
        Reading(tick=later, start=earlier, end=later, state="bad" if after > before else "good")
        for earlier, later, before, after in zip(times, times[1:], values, values[1:], strict=False)
    )
    question = RecoveryQuery(
        kind="event",
        since=BEGAN,
        origin=(BEGAN, BEGAN),
        limit=60 * S,
        settle=0,
        watched=OUTAGE,
        every=every,
        until=until,
        ended=until,
    )
    found = estimate_recovery(spans, question)
    assert isinstance(found, MeasuredInterval)
    assert found.measurement.hi is not None
    return found.measurement.lo / S, found.measurement.hi / S


def rows() -> Iterator[Row]:
    """Compute one row for each query and scrape interval, over all phases of the scrape."""
    for function, window, seconds in ROWS:
        query, every = f"{function}(errors_total[{window}s])", seconds * S
        until = BEGAN + OUTAGE + (window + 4 * seconds) * S
        read, intervals = [], []
        for number in range(PHASES):
            samples = scraped(every, BEGAN - (window + 5) * S + number * every // PHASES, until)
            read.append(naive(query, samples, until=until))
            intervals.append(estimated(samples, every, until=until))
        yield Row(
            query=query,
            every=seconds,
            least=min(read),
            mean=sum(read) / len(read),
            most=max(read),
            lo=min(lo for lo, _ in intervals),
            hi=max(hi for _, hi in intervals),
            contained=sum(lo <= OUTAGE / S <= hi for lo, hi in intervals),
            phases=len(intervals),
        )


def published_tables() -> str:
    """Return the tables that the documentation shows now."""
    return part(PAGE.read_text(encoding="utf-8"), MAKER)


def render_tables() -> str:
    """Compute the tables as Markdown."""
    lines = [
        f"In this simulation, every request fails for exactly 20 s. Each row covers {PHASES} alignments of the outage with the",
        "scrapes, and shows the lowest and the highest result:",
        "",
        "| Query | Scrape interval | Outage according to the query | Outage according to the raw counter |",
        "|---|---|---|---|",
    ]
    lines += [
        f"| `{row.query}` | {row.every} s | {row.least:.0f}–{row.most:.0f} s | {row.lo:.0f}–{row.hi:.0f} s |" for row in rows()
    ]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    if sys.argv[1:] == ["--write"]:
        PAGE.write_text(with_part(PAGE.read_text(encoding="utf-8"), MAKER, render_tables()), encoding="utf-8")
    else:
        sys.stdout.write(render_tables())
