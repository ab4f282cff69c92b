"""Tests the estimator against outages with known true times, from samples and journal through to the finding."""

from collections import Counter

import pytest

from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal.record import fault_windows
from meshkit_chaos.verdict.model import Finding, Measurement
from meshkit_chaos.verdict.objectives.recovery import judge_recovery_time
from tests.support.run.simulation.known_outages import KnownOutage, generate_known_outage
from tests.support.thoroughness import examples

QUICK = examples(2_000)
MANY = 20_000


def _judged(world: KnownOutage) -> Finding:
    return judge_recovery_time(world.record, world.objective, world.indicator)


def _find_contradictions(world: KnownOutage, found: Finding) -> list[str]:
    """Return the contradictions with the ground truth: a true time outside the interval, or a wrong verdict."""
    assert world.objective.within is not None
    limit, out = world.objective.within.ns, []
    measured = found.measured
    if measured is None:
        return [] if found.verdict == "inconclusive" else [f"{found.verdict} without a measurement"]
    if _reports_no_outage(found):  # no disturbance was required or seen, so the finding gives the longest possible one
        hidden = world.shortest > (measured.hi or 0) and world.clear
        return [f"it may have been no longer than {measured.hi}, and was {world.shortest}"] if hidden else []
    if world.truth is not None and measured.lo > world.truth:
        out.append(f"it starts at {measured.lo}, after the truth")
    if measured.hi is not None and (world.truth is None or world.truth > measured.hi):
        out.append(f"it ends at {measured.hi}, before the truth")
    if found.verdict == "pass" and (world.truth is None or world.truth > limit):
        out.append(f"a pass, and the truth is over the limit of {limit}")
    if found.verdict == "fail" and world.truth is not None and world.truth <= limit:
        out.append(f"a fail, and the truth is within the limit of {limit}")
    return out


def _reports_no_outage(found: Finding) -> bool:
    return found.measured is None or "there was no outage longer than" in found.sentence


def _check_seeds(seeds: range, *, least: int) -> Counter[str]:
    """Evaluate the case of every seed, fail with all contradictions, and return the counts of outcomes."""
    seen: Counter[str] = Counter()
    wrong: list[str] = []
    for seed in seeds:
        world = generate_known_outage(seed, least=least)
        found = _judged(world)
        seen["not seen" if _reports_no_outage(found) else found.verdict] += 1
        wrong += [f"{world.told}; truth {world.truth}: {told}; {found.sentence}" for told in _find_contradictions(world, found)]
        if least and world.clear and world.shortest and _reports_no_outage(found):
            wrong.append(f"{world.told}: an outage of two rounds was not seen: {found.sentence}")
        if least and world.clear and world.shortest and found.measured is not None:
            wrong += _check_width(world, found.measured)
    assert not wrong, f"{len(wrong)} of {len(seeds)}:\n" + "\n".join(wrong[:20])
    return seen


def _check_width(world: KnownOutage, measured: Measurement) -> list[str]:
    """Check that, with every round known, the width is at most one interval plus the durations of the round and the action."""
    widest = world.every + world.longest_round + world.every // 10 + world.acting
    restarted = fault_windows(world.record)[0].members != ("bystander",)
    if world.indicator.kind == "event" and restarted:
        return []  # what a member counted before its first scrape may be as old as its process
    if world.acting >= world.objective.observed_for.ns:
        return []  # the undo may have ended the window
    if world.indicator.kind == "event":
        widest += world.every // 10
    if measured.hi is None or measured.hi - measured.lo <= widest:
        return []
    return [f"{world.told}: {measured.hi - measured.lo} wide, promised {widest}"]


def _chunks(count: int) -> list[range]:
    return [range(start, min(start + 1000, count)) for start in range(0, count, 1000)]


@pytest.mark.parametrize("seeds", _chunks(QUICK), ids=str)
def test_the_interval_holds_the_truth(seeds: range) -> None:
    """For outages of at least two rounds the interval always contains the true time, and no verdict contradicts it."""
    seen = _check_seeds(seeds, least=1)
    assert min(seen["pass"], seen["fail"], seen["inconclusive"]) > len(seeds) // 20, seen


@pytest.mark.sample(1)
@pytest.mark.parametrize("seeds", _chunks(MANY)[QUICK // 1000 :], ids=str)
def test_interval_contains_the_truth_for_many_seeds(seeds: range) -> None:
    """The interval contains the true time for twenty thousand seeds."""
    _check_seeds(seeds, least=1)


@pytest.mark.parametrize("seeds", _chunks(examples(1000)), ids=str)
def test_short_outage_is_contained_or_reported_as_unseen(seeds: range) -> None:
    """For a single outage of any length, the interval contains the true time or the finding reports that nothing was seen."""
    seen = _check_seeds(seeds, least=0)
    assert seen["not seen"] > len(seeds) // 20, seen


def test_unseen_outage_is_reported_and_does_not_pass() -> None:
    """If the indicator never turned bad after the fault, the finding says so and the run does not pass."""
    unmeasured = 0
    for seed in range(examples(600)):
        world = generate_known_outage(seed, least=0)
        found = _judged(world)
        if found.measured is None:
            unmeasured += 1
            phrases = ("did not see the fault", "has no samples", "was never reverted", "cannot be measured")
            assert any(words in found.sentence for words in phrases), found.sentence
            assert found.verdict == "inconclusive"
            assert judge(world.record).verdict != "pass"
    assert unmeasured > examples(600) // 40
