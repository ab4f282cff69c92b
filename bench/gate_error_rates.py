"""Simulate how often the gate's comparisons block an unchanged build, and how often they detect a worse one.

``--write`` updates the tables in ``docs/background/accuracy.md``. Every history is seeded, so the tables are the same on every
machine. It takes about a minute.
"""

import random
import sys
from collections.abc import Callable
from dataclasses import dataclass
from math import exp, lgamma, log, log1p
from pathlib import Path

from msgspec import structs

from meshkit_chaos.gate.policy.model import Alternative, Baseline, Regression
from meshkit_chaos.gate.regression.comparison import ObjectiveSample, compare_samples
from meshkit_chaos.history.trends.statistics import TimeInterval
from meshkit_chaos.slo import Duration, Ratio

DOCS = Path(__file__).resolve().parents[1] / "docs"
from scripts.docs.parts import part, with_part  # noqa: E402  # needs the path above

HISTORIES = 4_000
PAGE, MAKER = DOCS / "background/accuracy.md", "bench/gate_error_rates.py"
MS = 10**6
STRICT = Regression(
    false_alarms=Ratio(0.02),
    effect=Ratio(0),
    dead_band=Ratio(0),
    minimum_failures=1,
    alternative=Alternative(fails=Ratio(0.5), slower=Ratio(0.9)),
    baseline=Baseline(subject={}, releases_by="version", releases=3, lag=Duration(0), until=None, at_least=5),
    until_baseline="closed",
)
"""No floor, no dead band: the tests alone. What a policy adds to them can only lower the rate of false alarms."""

Times = Callable[[random.Random, int, int], list[TimeInterval]]
"""Draws so many times for a release (0 is the subject, 1 the release before it, and so on)."""


@dataclass(frozen=True, kw_only=True)
class World:
    """One kind of history. ``fails``: how often a run fails. ``exchangeable``: whether old and new runs are alike.

    ``name`` seeds the random numbers, so changing it changes the figures. ``label`` is shown in the table.
    """

    name: str
    label: str
    times: Times
    new: int = 5
    old: int = 20
    releases: int = 1
    fails: float = 0.0
    exchangeable: bool = True


def exact(value: float) -> TimeInterval:
    return TimeInterval(round(value), round(value))


def log_normal(chance: random.Random, release: int, runs: int) -> list[TimeInterval]:
    """Times around one second, each measured exactly."""
    del release
    return [exact(1000 * MS * chance.lognormvariate(0, 0.3)) for _ in range(runs)]


def scraped(chance: random.Random, release: int, runs: int) -> list[TimeInterval]:
    """Log-normal times that are measured as intervals, with a scrape every 200 ms."""
    return [
        TimeInterval(one.lo // (200 * MS) * 200 * MS, (one.lo // (200 * MS) + 1) * 200 * MS)
        for one in log_normal(chance, release, runs)
    ]


def tied(chance: random.Random, release: int, runs: int) -> list[TimeInterval]:
    """Whole seconds: nearly all are ties."""
    del release
    return [exact(chance.choice([1, 1, 1, 2, 3]) * 1000 * MS) for _ in range(runs)]


def censored(chance: random.Random, release: int, runs: int) -> list[TimeInterval]:
    """One recovery in five does not finish while it is observed."""
    return [TimeInterval(one.lo, None) if chance.random() < 0.2 else one for one in log_normal(chance, release, runs)]


def drifting(chance: random.Random, release: int, runs: int) -> list[TimeInterval]:
    """Every release is 10 % slower than the one before, for reasons outside the build."""
    return [exact(one.lo * 1.1**-release) for one in log_normal(chance, release, runs)]


def varying_by_day(chance: random.Random, release: int, runs: int) -> list[TimeInterval]:
    """Each release is measured on a different day, and days differ by 30 %."""
    day = chance.lognormvariate(0, 0.3)
    return [exact(one.lo * day) for one in log_normal(chance, release, runs)]


WORLDS = (
    World(name="times, one release", label="One earlier release", times=log_normal),
    World(name="times, the worst of three releases", label="Three earlier releases", times=log_normal, releases=3),
    World(name="times, 10 new runs against 60", label="More runs", times=log_normal, new=10, old=60),
    World(name="times as intervals of 200 ms", label="Times measured as 200 ms intervals", times=scraped),
    World(name="times in whole seconds: ties", label="Times in whole seconds, with many ties", times=tied),
    World(name="times, one in five censored", label="One time in five has no upper bound", times=censored),
    World(name="times and 10 % failures", label="10 % of runs fail", times=log_normal, fails=0.1, releases=3),
    World(name="30 % failures, 10 new runs", label="30 % of runs fail", times=log_normal, fails=0.3, new=10, old=60),
    World(
        name="**drift**: each release 10 % slower",
        label="**Drift**: conditions get 10 % slower with each release",
        times=drifting,
        releases=3,
        exchangeable=False,
    ),
    World(
        name="**drift**: a good or bad day for each release",
        label="**Drift**: each release is measured on a fast or a slow day",
        times=varying_by_day,
        releases=3,
        exchangeable=False,
    ),
)


def sample(world: World, chance: random.Random, *, release: int, runs: int) -> ObjectiveSample:
    failed = [chance.random() < world.fails for _ in range(runs)]
    times = [time for time, bad in zip(world.times(chance, release, runs), failed, strict=True) if not bad]
    return ObjectiveSample(runs=runs, failures=sum(failed), times=tuple(times))


def false_alarms(world: World, *, histories: int = HISTORIES) -> int:
    """Count the histories in which an unchanged build is blocked."""
    blamed = 0
    for seed in range(histories):
        chance = random.Random(f"{world.name} {seed}")
        earlier = [(str(k), sample(world, chance, release=k, runs=world.old)) for k in range(1, world.releases + 1)]
        new = sample(world, chance, release=0, runs=world.new)
        blamed += any(one.worse for one in compare_samples("x", new=new, earlier=earlier, rules=STRICT))
    return blamed


def upper_bound(seen: int, of: int, *, confidence: float = 0.99) -> float:
    """The one-sided upper bound of Clopper and Pearson (*Biometrika* 26 (1934) 404-413) of a rate, by bisection."""
    if seen == of:
        return 1.0
    low, high = seen / of, 1.0
    for _ in range(60):
        middle = (low + high) / 2
        low, high = (middle, high) if _tail(seen, of, middle) > 1 - confidence else (low, middle)
    return high


def _tail(seen: int, of: int, rate: float) -> float:
    """Return the lower tail of the binomial distribution."""
    whole = lgamma(of + 1)
    return sum(
        exp(whole - lgamma(k + 1) - lgamma(of - k + 1) + k * log(rate) + (of - k) * log1p(-rate)) for k in range(seen + 1)
    )


@dataclass(frozen=True, kw_only=True)
class Power:
    """The description of one kind of comparison, and how often it blocked the build."""

    kind: str
    new: int
    old: int
    rate: float
    printed: float
    seen: float


POWERS = [(kind, new, old) for kind in ("failures", "time") for new, old in ((3, 20), (5, 20), (5, 60), (10, 60))]


def power(kind: str, new: int, old: int, *, histories: int = HISTORIES, rate: float = 0.02) -> Power:
    """Compare a build that is as bad as the stated alternative: half of its runs fail, or 9 in 10 are slower."""
    rules = structs.replace(STRICT, false_alarms=Ratio(rate))
    blamed, printed = 0, 0.0
    for seed in range(histories):
        chance = random.Random(f"power {kind} {new} {old} {seed}")
        before, after = alternative(kind, chance, new=new, old=old)
        found = [one for one in compare_samples("x", new=after, earlier=[("before", before)], rules=rules) if one.kind == kind]
        blamed += found[0].worse
        printed = found[0].power
    return Power(kind=kind, new=new, old=old, rate=rate, printed=printed, seen=blamed / histories)


def alternative(kind: str, chance: random.Random, *, new: int, old: int) -> tuple[ObjectiveSample, ObjectiveSample]:
    """Failures: one in twenty before. Times: a new one is as the longest of nine old ones, so it is slower 9 times in 10."""
    if kind == "failures":
        failed = sum(chance.random() < 0.5 for _ in range(new))
        return ObjectiveSample(runs=old, failures=old // 20, times=()), ObjectiveSample(runs=new, failures=failed, times=())
    before = tuple(exact(10**12 * chance.random()) for _ in range(old))
    after = tuple(exact(10**12 * chance.random() ** (1 / 9)) for _ in range(new))
    return ObjectiveSample(runs=old, failures=0, times=before), ObjectiveSample(runs=new, failures=0, times=after)


def published_tables() -> str:
    """Return the tables that the documentation shows now."""
    return part(PAGE.read_text(encoding="utf-8"), MAKER)


def render_tables() -> str:
    """Compute the tables as Markdown."""
    lines = [_OPENING, _HEAD]
    for world in WORLDS:
        blamed = false_alarms(world)
        bound = upper_bound(blamed, HISTORIES)
        word = "within the rate" if bound <= STRICT.false_alarms.value else "**exceeded**"
        word = word if world.exchangeable else f"not guaranteed: {word}"
        old = f"{world.releases} × {world.old}" if world.releases > 1 else str(world.old)
        share = f"{100 * blamed / HISTORIES:.2f} %"
        lines.append(f"| {world.label} | {world.new} | {old} | {share} | {100 * bound:.2f} % | 2 % | {word} |")
    lines += [_POWER, "| Comparison | New runs | Old runs | Reported power | Simulated power |", "|---|---|---|---|---|"]
    for kind, new, old in POWERS:
        one = power(kind, new, old)
        lines.append(f"| {kind} | {new} | {old} | {100 * one.printed:.1f} % | {100 * one.seen:.1f} % |")
    return "\n".join(lines) + "\n"


_OPENING = f"""Each row is based on {HISTORIES:,} simulated histories with fixed seeds.

**False alarms.** In these histories, the new build is as good as every earlier release, so every reported regression is a false
alarm. The `effect` and `dead_band` thresholds are set to zero. Higher thresholds can only reduce the number of false alarms.
"""
_HEAD = """| Simulated history | New runs | Old runs | False alarms | 99 % upper bound | Configured rate | Result |
|---|---|---|---|---|---|---|"""
_POWER = """
**Power.** Power is the probability that the gate detects a real regression. In the *failures* rows, half of the new build's
runs fail, compared with one in twenty before. In the *time* rows, a new run is slower than an old run 9 times out of 10. The
reported power is the value that `gate check` prints next to the comparison.
"""

if __name__ == "__main__":
    if sys.argv[1:] == ["--write"]:
        tables = render_tables()
        PAGE.write_text(with_part(PAGE.read_text(encoding="utf-8"), MAKER, tables), encoding="utf-8")
    else:
        sys.stdout.write(render_tables())
