"""Measure the accuracy and cost of `bisect` against `git bisect run` and git-bayesect, and those of `compare`.

It prints the figures in ``docs/background/accuracy.md``. All tools get the same seeded histories. It needs the package
git-bayesect, and takes about ten minutes. Arguments select kinds of history.
"""

import random
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from statistics import fmean
from typing import Final, NamedTuple

from git_bayesect import Bisector

from meshkit_chaos.bisect.trials import InjectionPoint

ROOT = Path(__file__).resolve().parents[1]
from tests.support.bisect import made_up_histories as made_up  # noqa: E402  # the histories of the tests

HISTORIES: Final = {"hangs": 200, "slower": 200, "moment": 200, "noisy": 50, "machine": 50}
COMPARISONS: Final = 1000
MOST_RUNS: Final = 1000
RATES: Final = (1, 0.5, 0.2)


class Answer(NamedTuple):
    """``commit`` is the commit that a tool blames: 0 if it blames none, and None if it gives no answer."""

    commit: int | None
    runs: int
    builds: int


def meshkit_chaos_bisect(world: made_up.PlantedRegression, chance: random.Random) -> Answer:
    del chance
    search, state = made_up.run_search(world.history, world.mesh, runs=MOST_RUNS)
    if state.outcome not in ("found", "good-fails-too"):
        return Answer(None, len(search.trials), len(search.builds))
    return Answer(max(0, state.suspects.commits.bit_length() - 1), len(search.trials), len(search.builds))


def fails(world: made_up.PlantedRegression, commit: int, chance: random.Random) -> bool:
    """Simulate one `meshkit-chaos run` at a random injection offset."""
    return world.mesh(commit, InjectionPoint(seed=0, moment=chance.randrange(made_up.WINDOW))).failed


def git_bisect(world: made_up.PlantedRegression, chance: random.Random, *, repeats: int) -> Answer:
    """Search as `git bisect run` does on a linear history, with a script that stops at the first failure."""
    good, bad, runs, builds = 0, world.history.bad, 0, 0
    while bad - good > 1:
        middle = (good + bad) // 2
        failed_at = next((number for number in range(1, repeats + 1) if fails(world, middle, chance)), None)
        good, bad = (good, middle) if failed_at else (middle, bad)
        runs, builds = runs + (failed_at or repeats), builds + 1
    return Answer(bad, runs, builds)


def bayesect(world: made_up.PlantedRegression, chance: random.Random) -> Answer:
    """Search with the defaults of git-bayesect, which counts from the newest commit."""
    newest, tried = world.history.bad, []
    search = Bisector([1] * (newest + 1))
    while search.distribution.max() < 0.95 and len(tried) < MOST_RUNS:
        tried.append(search.select())
        search.record(tried[-1], fails(world, newest - tried[-1], chance))
    return Answer(newest - int(search.distribution.argmax()), len(tried), len(set(tried)))


METHODS: Final = {
    "`bisect`": meshkit_chaos_bisect,
    "git-bayesect": bayesect,
    **{f"`git bisect` ×{repeats}": partial(git_bisect, repeats=repeats) for repeats in (1, 3, 5)},
}


def answers(method: Callable[..., Answer], kind: str, rate: float, count: int) -> Iterator[tuple[bool, Answer]]:
    for seed in range(count):
        world = made_up.plant_regression(kind, rate=rate, seed=1000 + seed)  # the tests have the first seeds
        answer = method(world, random.Random(seed))
        yield answer.commit == world.culprit, answer


def cell(found: list[tuple[bool, Answer]]) -> str:
    runs, builds = fmean(one.runs for _, one in found), fmean(one.builds for _, one in found)
    hours = (runs * made_up.RUN_MINUTES + builds * made_up.BUILD_MINUTES) / 60
    return f"{100 * fmean(right for right, _ in found):.3g} %, {runs:.0f}, {hours:.1f} h"


def lines(kinds: Iterable[str]) -> Iterator[str]:
    yield f"| History | Failure rate | {' | '.join(METHODS)} |"
    yield "|---" * (len(METHODS) + 2) + "|"
    given = []
    for kind in kinds:
        for rate in RATES:
            methods = (
                [meshkit_chaos_bisect] if kind == "machine" else METHODS.values()
            )  # the others take for granted that a commit did it
            found = [list(answers(method, kind, rate, HISTORIES[kind])) for method in methods]
            given += [right for right, one in found[0] if one.commit is not None]
            yield f"| {kind} | {100 * rate:g} % | {' | '.join(map(cell, found))} |" + " |" * (len(METHODS) - len(found))
    yield f"\nOf the {len(given):,} answers that `bisect` gave with at least 95 % certainty, {sum(given):,} were correct."
    yield f"\n| {COMPARISONS:,} comparisons | False alarms for equal builds | Doubled recovery time detected |\n|---|---|---|"
    for name, scenarios in (("one scenario", 1), ("five scenarios", 5)):
        both = [
            [made_up.simulate_comparison(factor=by, seed=seed, scenarios=scenarios) for seed in range(COMPARISONS)]
            for by in (1, 2)
        ]
        claimed = sum(any(one.kind != "same" for one in found) for found in both[0])
        yield f"| {name} | {claimed} | {sum(found[0].kind == 'slower' for found in both[1])} |"


if __name__ == "__main__":
    for line in lines(sys.argv[1:] or HISTORIES):
        print(line, flush=True)
