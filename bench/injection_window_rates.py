"""Simulate what repeats, nightly runs and the gate detect in a cyclic system, with and without random injection offsets.

``--write`` updates the tables in ``docs/background/accuracy.md``. Every system is seeded, so the tables are the same on every
machine. It takes about a minute.
"""

import random
import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from math import ceil
from pathlib import Path

from meshkit_chaos.gate.policy.model import Alternative, Baseline, Regression
from meshkit_chaos.gate.regression.comparison import ObjectiveSample, compare_samples
from meshkit_chaos.history.trends.statistics import TimeInterval
from meshkit_chaos.plan import seed_of_night, seeded_injection_offset
from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.slo import Duration, Ratio
from meshkit_chaos.verdict.repeats.scenario import failure_probability

DOCS = Path(__file__).resolve().parents[1] / "docs"
from scripts.docs.parts import part, with_part  # noqa: E402  # needs the path above

PAGE, MAKER = DOCS / "background/accuracy.md", "bench/injection_window_rates.py"
SECOND = 10**9
MESHES = 1_000
MOST = 100
"""A failure that so many runs do not find is told as not found."""
CYCLES = (1, 2, 5, 8, 10, 15, 20, 30)
SHARES = (0.05, 0.1, 0.2, 0.4, 0.6)
STRUCK = (
    ("None", 0, CYCLES),
    ("10 s", 10, (1, 2, 5, 8, 10)),
    ("10 s", 10, (20,)),
    ("30 s", 30, CYCLES),
)
"""How runs strike, the window, and the cycles of the meshes in seconds."""
PLANS = (Repeats(up_to=3, fail_at=1), Repeats(up_to=3, fail_at=2), Repeats(up_to=5, fail_at=2))
RULES = Regression(
    false_alarms=Ratio(0.02),
    effect=Ratio(0),
    dead_band=Ratio(0),
    minimum_failures=1,
    alternative=Alternative(fails=Ratio(0.5), slower=Ratio(0.9)),
    baseline=Baseline(subject={}, releases_by="version", releases=3, lag=Duration(0), until=None, at_least=5),
    until_baseline="closed",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Mesh:
    """A system with one cycle, in seconds. A run's baseline ends at ``offset`` in the cycle, or up to 200 ms later."""

    cycle: float
    offset: float
    chance: random.Random

    def phases(self, window: int, seeds: Sequence[int]) -> Iterator[float]:
        """Return where in the cycle, from 0 to 1, runs with these seeds inject their fault."""
        for seed in seeds:
            moment = seeded_injection_offset(Duration(window * SECOND), seed=seed).ns / SECOND
            yield (self.offset + moment + 0.2 * self.chance.random()) % self.cycle / self.cycle


def meshes(cycle: float, *, about: str, count: int) -> Iterator[tuple[Mesh, int]]:
    """Generate systems, each with the first seed of its runs."""
    for number in range(count):
        chance = random.Random(f"{about} {cycle} {number}")
        yield Mesh(cycle=cycle, offset=cycle * chance.random(), chance=chance), chance.randrange(10**6)


def runs_needed(cycle: int, window: int, *, count: int = MESHES) -> dict[float, list[int]]:
    """Return the sorted numbers of each system's first failing run, by the share of the cycle in which an injection fails."""
    found: dict[float, list[int]] = {share: [] for share in SHARES}
    for mesh, first in meshes(cycle, about="found", count=count):
        phases = list(mesh.phases(window, range(first, first + MOST)))
        for share, numbers in found.items():
            numbers.append(next((number for number, phase in enumerate(phases, 1) if phase < share), MOST + 1))
    return {share: sorted(numbers) for share, numbers in found.items()}


def blamed(plan: Repeats, share: float, cycle: int, window: int, *, count: int = MESHES) -> float:
    """Return how often a repeat plan fails a system that fails at this share of injection offsets."""
    failed = 0
    for mesh, first in meshes(cycle, about="blamed", count=count):
        phases = mesh.phases(window, range(first, first + plan.up_to))
        failed += sum(phase < share for phase in phases) >= plan.fail_at
    return failed / count


@dataclass(frozen=True, kw_only=True)
class Comparison:
    """The gate compares two builds of one mesh. ``earlier``: by how much the new one is ready sooner, in seconds."""

    name: str
    window: int
    earlier: float = 0.0


COMPARISONS = (
    Comparison(name="No `spread`", window=0),
    Comparison(name="No `spread`, and the new build is ready 0.5 s sooner", window=0, earlier=0.5),
    Comparison(name="`spread: 10s`", window=10),
    Comparison(name="`spread: 10s`, and the new build is ready 0.5 s sooner", window=10, earlier=0.5),
)


def false_alarms(one: Comparison, cycle: int, *, count: int = MESHES) -> float:
    """How often the new build is blamed, which is as good as the old one: 20 nights with one run against one with 5.

    A crash costs 8 s right after a renewal, and evenly less down to 3 s; the limit is 7 s.
    """
    alarms = 0
    for mesh, first in meshes(cycle, about="compared", count=count):
        night = first % 1000
        old = sample(mesh.phases(one.window, [seed_of_night(night + number) for number in range(20)]))
        start = seed_of_night(night + 20)
        sooner = Mesh(cycle=cycle, offset=mesh.offset - one.earlier, chance=mesh.chance)
        new = sample(sooner.phases(one.window, range(start, start + 5)))
        alarms += any(found.worse for found in compare_samples("x", new=new, earlier=[("before", old)], rules=RULES))
    return alarms / count


def sample(phases: Iterator[float]) -> ObjectiveSample:
    """Return times as measured with a scrape every 200 ms. Those over the limit are failures."""
    times = [8 - 5 * phase for phase in phases]
    spans = (TimeInterval(int(time / 0.2) * SECOND // 5, (int(time / 0.2) + 1) * SECOND // 5) for time in times if time <= 7)
    return ObjectiveSample(runs=len(times), failures=sum(time > 7 for time in times), times=tuple(spans))


def published_tables() -> str:
    """Return the tables that the documentation shows now."""
    return part(PAGE.read_text(encoding="utf-8"), MAKER)


def render_tables() -> str:
    """Compute the tables as Markdown."""
    return "\n".join([_OPENING, *_needed_table(), _REPEATS, *_repeat_table(), _GATE, *_gate_table()]) + "\n"


def _needed_table() -> Iterator[str]:
    yield (
        "| `spread` | Cycle length | "
        + " | ".join(f"Fails in {share:.0%} of the cycle".replace("%", " %") for share in SHARES)
        + " |"
    )
    yield "|---" * (len(SHARES) + 2) + "|"
    for name, window, cycles in STRUCK:
        found = [runs_needed(cycle, window) for cycle in cycles]
        cells = (needed_cell([one[share] for one in found]) for share in SHARES)
        yield f"| {name} | {_between([f'{cycle} s' for cycle in cycles])} | {' | '.join(cells)} |"


def needed_cell(meshes: Sequence[Sequence[int]]) -> str:
    """Format the runs that detect the defect in 95 % of systems, or else the share that 100 runs miss."""
    needed = sorted(numbers[ceil(0.95 * len(numbers)) - 1] for numbers in meshes)
    if needed[-1] <= MOST:
        return _between([str(runs) for runs in needed])
    return f"missed in {_range(sum(number > MOST for number in numbers) / len(numbers) for numbers in meshes)}"


def _between(ordered: Sequence[str]) -> str:
    return ordered[0] if ordered[0] == ordered[-1] else f"{ordered[0]} to {ordered[-1]}"


def _range(shares: Iterable[float]) -> str:
    return _between([_percent(share) for share in sorted(shares)])


def _repeat_table() -> Iterator[str]:
    yield "| `repeats` | Share of offsets that fail | Independent runs | No `spread` | `spread: 10s` |"
    yield "|---|---|---|---|---|"
    for plan in PLANS:
        for share in (0.1, 0.5):
            spread = _range(blamed(plan, share, cycle, 10) for cycle in range(1, 11))
            words = f"up to {plan.up_to}, fail at {plan.fail_at}"
            row = (failure_probability(plan, share), blamed(plan, share, 8, 0))
            yield f"| {words} | {_percent(share)} | {' | '.join(map(_percent, row))} | {spread} |"


def _gate_table() -> Iterator[str]:
    yield "| Old and new runs | False alarms |"
    yield "|---|---|"
    for one in COMPARISONS:
        yield f"| {one.name} | {_range(false_alarms(one, cycle) for cycle in (5, 8, 10))} |"


def _percent(share: float) -> str:
    return f"{100 * share:.1f} %" if 0 < share < 0.1 else f"{100 * share:.0f} %"


_OPENING = f"""Each simulated system has one periodic cycle, and fails if the fault is injected during a certain share of that
cycle. The simulation uses {MESHES:,} systems for each cycle length, with fixed seeds.

The first table shows how many runs are needed to find the failure in 95 % of the systems. Where {MOST} runs are not enough, it
shows the share of systems in which those runs missed the failure. Ranges cover the different cycle lengths.
"""
_REPEATS = """
The second table shows how often a repeated scenario fails when the system fails at a given share of the injection offsets.
"Independent runs" is the theoretical rate for runs that are statistically independent. Without `spread`, repeating a scenario
finds no more than a single run does, because every run tests the same offset.
"""
_GATE = """
The third table shows how often the release gate reports a regression for a build that is as good as the previous build. The
gate is configured for 2 % false alarms. It compares five new runs with twenty earlier nightly runs, on systems with cycles of
5 to 10 s.
"""

if __name__ == "__main__":
    if sys.argv[1:] == ["--write"]:
        tables = render_tables()
        PAGE.write_text(with_part(PAGE.read_text(encoding="utf-8"), MAKER, tables), encoding="utf-8")
    else:
        sys.stdout.write(render_tables())
