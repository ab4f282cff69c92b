"""Tests that the design's invariants hold in many seeded runs in virtual time, whatever goes wrong in them."""

from collections import Counter

import pytest

from tests.support.run.simulation.replay import replay_seed

BATCH = 50
QUICK = 100
MANY = 1500


def _batches(first: int, last: int) -> list[range]:
    return [range(start, min(start + BATCH, last)) for start in range(first, last, BATCH)]


def _run(seeds: range) -> Counter[str]:
    """Run every seed, and fail with all violations at once, each with the command that replays it."""
    wrong: list[str] = []
    seen: Counter[str] = Counter()
    for seed in seeds:
        run, broken = replay_seed(seed)
        seen[run.verdict.verdict] += 1
        seen[run.verdict.environment] += 1
        wrong += [f"python tests/support/run/simulation/replay.py {seed}  # {told[:300]}" for told in broken]
    assert not wrong, "\n".join(wrong)
    return seen


@pytest.mark.parametrize("seeds", _batches(0, QUICK), ids=lambda seeds: f"{seeds.start}-{seeds.stop - 1}")
def test_every_invariant_holds(seeds: range) -> None:
    """Every invariant holds for every seed, and the seeds include both passing and disturbed runs."""
    seen = _run(seeds)
    assert seen["pass"] > BATCH // 20
    assert seen["inconclusive"] + seen["invalid"] > BATCH // 5


@pytest.mark.sample(1)
@pytest.mark.parametrize("seeds", _batches(QUICK, MANY), ids=lambda seeds: f"{seeds.start}-{seeds.stop - 1}")
def test_every_invariant_holds_for_many_seeds(seeds: range) -> None:
    """Every invariant holds for more than a thousand further seeds."""
    _run(seeds)
