"""Tests detecting that recovery time depends on the injection offset: few false positives, and cycles are found."""

import random

import pytest

from meshkit_chaos.plan import seeded_injection_offset
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.repeats.injection_offsets import MIN_INJECTIONS, SIGNIFICANCE_LEVEL, depends_on_offset

WINDOW = Duration.parse("10s")
SECOND = 10**9


def count_detections(strikes: int, *, cycle: float, scenarios: int, rises: float = 0, jumps: float = 0) -> int:
    """Return in how many simulated scenarios a dependence is detected. ``cycle`` is the lease period, or 0 for random times.

    Between the first and the last run, the time drifts by ``rises`` seconds, or changes once by ``jumps``.
    """
    rng = random.Random(f"{strikes} {cycle}")
    found = 0
    for _ in range(scenarios):
        seed, phase = rng.randrange(2**40), rng.random() * 10
        moments = [seeded_injection_offset(WINDOW, seed=seed + number).ns for number in range(strikes)]
        late = [(moment / SECOND + phase) % cycle if cycle else rng.random() for moment in moments]
        late = [one - rises * at / strikes - jumps * (at > strikes * 0.6) for at, one in enumerate(late)]
        times = [int((8 - one + rng.random() * 0.9) * SECOND) for one in late]
        found += depends_on_offset(list(zip(moments, times, strict=True)), window=WINDOW.ns)
    return found


@pytest.mark.parametrize("course", [{}, {"rises": 5}, {"jumps": 5}], ids=["steady", "rising", "jumping"])
@pytest.mark.parametrize("strikes", [8, 12])
def test_false_positive_rate_is_as_stated(strikes: int, course: dict[str, float]) -> None:
    """The 1 % error rate holds even if recovery times drift between runs. Chance allows up to 11 of 400."""
    assert SIGNIFICANCE_LEVEL == 0.01
    assert count_detections(strikes, cycle=0, scenarios=400, **course) <= 11


def test_lease_cycle_is_detected() -> None:
    """Twelve injections reveal the sawtooth of a lease that is renewed every 5 s or every 9 s."""
    assert count_detections(12, cycle=5, scenarios=20) >= 18
    assert count_detections(12, cycle=9, scenarios=20) >= 18


def test_few_injections_or_constant_times_show_no_dependence() -> None:
    """Too few injections or identical times are no evidence, and the order of the inputs does not matter."""
    rising = [(number * SECOND, number) for number in range(9)]
    assert depends_on_offset(rising, window=WINDOW.ns)
    assert depends_on_offset(rising[::-1], window=WINDOW.ns)
    assert not depends_on_offset(rising[: MIN_INJECTIONS - 1], window=WINDOW.ns)
    assert not depends_on_offset([(moment, 3) for moment, _ in rising], window=WINDOW.ns)
