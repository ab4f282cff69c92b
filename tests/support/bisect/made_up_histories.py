"""Synthetic commit histories with a planted bad commit, and helpers that run whole searches and comparisons on them."""

import random
from collections.abc import Callable, Collection
from dataclasses import dataclass
from math import exp
from statistics import NormalDist

from meshkit_chaos.bisect.algorithm import CulpritSearch, SearchSettings, SearchState
from meshkit_chaos.bisect.compare_statistics import BuildDifference, default_pair_count, find_differences
from meshkit_chaos.bisect.trials import CommitTrial, InjectionPoint, ObjectiveResult
from meshkit_chaos.run.builds.commit_range import Commit, CommitRange
from meshkit_chaos.slo import Duration

SECOND = 10**9
LIMIT, ROUND, WINDOW = 3 * SECOND, SECOND // 10, 10 * SECOND
SCATTER = 0.15
RUN_MINUTES, BUILD_MINUTES = 1, 3
REGRESSION_KINDS = ("hangs", "slower", "moment", "noisy")
SETTINGS = SearchSettings(window=Duration(WINDOW))

SimulatedRun = Callable[[int, InjectionPoint], ObjectiveResult | None]
"""A function that simulates one run of a commit. None means that the run had no verdict."""


def make_commit_range(
    count: int, *, reverts: dict[int, int] | None = None, parents: dict[int, list[int]] | None = None
) -> CommitRange:
    """Return a good commit and ``count`` later ones, in a straight line unless ``parents`` overrides it."""
    return CommitRange(
        [
            Commit(
                id=f"c{number}",
                parents=tuple(f"c{parent}" for parent in (parents or {}).get(number, [number - 1])),
                reverts=f"c{reverts[number]}" if reverts and number in reverts else "",
                author="Ada",
                subject=f"Change {number}",
            )
            for number in range(count + 1)
        ]
    )


def make_objective_result(seconds: float, *, limit: int = LIMIT) -> ObjectiveResult:
    """Return the result of an objective that took this many seconds, as sampled every 100 ms."""
    lo = int(seconds * SECOND) // ROUND * ROUND
    return ObjectiveResult(failed=lo >= limit, lo=lo, hi=lo + ROUND, limit=limit)


@dataclass(frozen=True)
class PlantedRegression:
    """A commit history, the position of its bad commit, and a function that simulates runs."""

    history: CommitRange
    culprit: int
    mesh: SimulatedRun


def plant_regression(kind: str, *, rate: float, seed: int) -> PlantedRegression:
    """Return a history of 8 to 200 commits, one of which makes runs fail at this rate.

    ``hangs``: runs fail at random, and the others are as fast as before. ``slower``: all runs are slower, and some exceed the
    limit. ``moment``: runs fail in one part of the injection window, which they hit to within 0.2 s. ``noisy``: like ``hangs``,
    but good commits also fail in 2 % of runs, and an innocent commit makes all runs 40 % slower. ``machine``: all commits fail
    alike, including the good one.
    """
    chance = random.Random(f"{kind} {rate} {seed}")
    count = round(8 * (200 / 8) ** chance.random())
    culprit, innocent, phase = chance.randint(1, count), chance.randint(1, count), chance.random()
    culprit = 0 if kind == "machine" else culprit
    slowed = LIMIT / SECOND * exp(SCATTER * NormalDist().inv_cdf(min(rate, 0.99999)))

    def mesh(commit: int, aim: InjectionPoint) -> ObjectiveResult:
        bad, usual = commit >= culprit, 1.2 * (1.4 if kind == "noisy" and commit >= innocent else 1)
        if kind == "slower":
            return make_objective_result((slowed if bad else usual) * chance.lognormvariate(0, SCATTER))
        luck = (aim.moment / WINDOW + phase + chance.uniform(-0.02, 0.02)) % 1 if kind == "moment" else chance.random()
        hangs = luck < (rate if bad else 0.02 if kind == "noisy" else 0)
        return make_objective_result((8 if hangs else usual) * chance.lognormvariate(0, SCATTER))

    return PlantedRegression(make_commit_range(count), culprit, mesh)


def run_search(
    history: CommitRange,
    mesh: SimulatedRun,
    *,
    settings: SearchSettings = SETTINGS,
    broken: Collection[int] = (),
    runs: int = 1000,
    after: CulpritSearch | None = None,
    jobs: int = 1,
) -> tuple[CulpritSearch, SearchState]:
    """Search to the end, or for at most ``runs`` runs. ``broken`` commits do not build, and ``after`` is a search to resume."""
    trials = list(after.trials) if after else []
    builds: dict[int, str | None] = dict(after.builds) if after else {history.good: "good", history.bad: "bad"}
    while True:
        search = CulpritSearch(history, settings, trials=trials, builds=builds, build_cost=BUILD_MINUTES / RUN_MINUTES)
        state = search.state()
        if state.next_run is None or len(trials) >= runs:
            return search, state
        for commit, aim, purpose in search.look_ahead(jobs):
            if builds.setdefault(commit, None if commit in broken else str(commit)) is None:
                continue
            result = mesh(commit, aim)
            trials.append(
                CommitTrial(
                    id=str(len(trials)),
                    commit=f"c{commit}",
                    aim=aim,
                    purpose=purpose,
                    machine=settings.machine,
                    results={"leader": result} if result else {},
                    problem="" if result else "a member did not start",
                )
            )


def make_trial(result: ObjectiveResult | None) -> CommitTrial:
    results, problem = ({"leader": result}, "") if result else ({}, "a member did not start")
    return CommitTrial(id="", commit="", aim=InjectionPoint(seed=0), purpose="compare", results=results, problem=problem)


def simulate_comparison(*, factor: float, seed: int, scenarios: int = 1) -> tuple[BuildDifference, ...]:
    """Compare two builds whose elections take 1 to 2 s, with a second round in one run of twenty, on a machine whose speed
    drifts.

    In the first scenario, the head takes ``factor`` times as long.
    """
    chance, speed = random.Random(seed), 1.0

    def run(times: float) -> CommitTrial:
        nonlocal speed
        speed *= chance.lognormvariate(0, 0.02)
        seconds = chance.uniform(1, 2) + (chance.uniform(1, 2) if chance.random() < 0.05 else 0)
        return make_trial(make_objective_result(seconds * speed * times, limit=60 * SECOND))

    return find_differences(
        {
            str(one): [(run(1), run(1 if one else factor)) for _ in range(default_pair_count(scenarios))]
            for one in range(scenarios)
        }
    )
