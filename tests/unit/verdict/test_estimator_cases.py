"""Tests the recovery time estimator on small examples whose results can be read off directly."""

from dataclasses import replace

from meshkit_chaos.verdict.model import Measurement
from meshkit_chaos.verdict.objectives.estimator import (
    MeasuredInterval,
    NoOutageSeen,
    Reading,
    RecoveryQuery,
    estimate_recovery,
    required_sampling_interval,
)
from meshkit_chaos.verdict.objectives.recovery import compare_with_limit
from tests.support.verdict.readings import BASE_QUERY, parse_readings


def estimate_interval(text: str, question: RecoveryQuery = BASE_QUERY) -> MeasuredInterval:
    found = estimate_recovery(parse_readings(text), question)
    assert isinstance(found, MeasuredInterval)
    return found


def test_the_interval_reaches_from_the_last_bad_to_the_first_good_round() -> None:
    """The interval runs from the start of the last bad round to the end of the first good one, minus the injection time."""
    found = estimate_interval("...XX......")  # rounds at 5 and 15 are bad, the one at 25 is good
    assert (found.measurement.lo, found.measurement.hi) == (15 - 2, 29 - 0)
    assert found.measurement.recovered == (15, 29)
    assert found.measurement.resolution == 14
    assert (found.measurement.onset, found.measurement.flaps, found.measurement.lost) == (5, 0, 20)
    assert found.measurement.overshoot == 1.0
    assert compare_with_limit(found.measurement) == "pass"


def test_unknown_rounds_move_the_upper_end_only() -> None:
    """Unknown rounds after the last bad one move the upper bound past them. Earlier ones have no effect."""
    assert estimate_interval("...XX?......").measurement.hi == 39
    assert estimate_interval("...XX..?....").measurement.hi == 59
    assert estimate_interval("...X?X......").measurement.hi == 39
    assert {estimate_interval(text).measurement.lo for text in ("...XX?......", "...XX..?....")} == {13}


def test_two_missing_rounds_are_unknown_and_one_is_not() -> None:
    """A gap that could hide an outage of two rounds moves the upper bound past it."""
    assert estimate_interval("...XX.. .....").measurement.hi == 29
    assert estimate_interval("...XX..  .....").measurement.hi == 69


def test_unsustained_recovery_has_no_upper_bound() -> None:
    """There is no upper bound if the window ends unsettled, bad or unknown, or is too short."""
    for text, why in (("...X....X.", "unsettled"), ("...X....X", "bad"), ("...X...??", "unknown"), ("...X...", "short")):
        found = estimate_interval(text)
        assert (found.measurement.hi, found.censored) == (None, why), text


def test_a_missing_end_is_unknown() -> None:
    """If the rounds at the end of the window are missing, the result is unknown."""
    found = estimate_interval("...X.......", replace(BASE_QUERY, ended=200))
    assert (found.measurement.hi, found.censored) == (None, "unknown")


def test_an_open_interval_fails_only_if_the_limit_has_surely_passed() -> None:
    """An indicator that is still bad after the limit fails. Otherwise, an open interval is inconclusive."""
    assert compare_with_limit(estimate_interval("...XXXXXXX").measurement) == "fail"
    assert compare_with_limit(estimate_interval("...XX").measurement) == "inconclusive"
    assert compare_with_limit(estimate_interval("...XX????????").measurement) == "inconclusive"


def test_bad_rounds_before_the_injection_are_no_outage() -> None:
    """Only a bad round that started after the injection shows that the indicator detected the fault."""
    found = estimate_recovery(parse_readings("X.X........"), BASE_QUERY)  # the last of them at -5 to -1
    assert isinstance(found, NoOutageSeen)
    assert estimate_recovery(parse_readings(""), BASE_QUERY) == NoOutageSeen(instants=0, unknown=0, resolution=0, window=(0, 0))


def test_without_a_required_disturbance_the_resolution_is_the_answer() -> None:
    """Without a bad round, the interval is [0, resolution]. Unknown rounds extend it, and without rounds it is open."""
    calm = replace(BASE_QUERY, required=False)
    assert (estimate_interval("...........", calm).measurement.lo, estimate_interval("...........", calm).measurement.hi) == (
        0,
        14,
    )
    assert estimate_interval("....?.......", calm).measurement.hi == 29
    assert estimate_interval("", calm).measurement.hi is None
    assert estimate_interval("...????????", calm).measurement.hi is None


def test_flaps_are_counted_and_can_be_allowed() -> None:
    """The last bad round counts by default. If flaps are allowed, the first good stretch that lasts long enough counts."""
    text = "...XX....X........"
    assert (estimate_interval(text).measurement.lo, estimate_interval(text).measurement.flaps) == (63, 1)
    allowed = estimate_interval(text, replace(BASE_QUERY, flaps_allowed=True))
    assert (allowed.measurement.lo, allowed.measurement.hi, allowed.measurement.flaps) == (13, 29, 1)
    perhaps = estimate_interval(
        "...XX..X.......", replace(BASE_QUERY, flaps_allowed=True, settle=30)
    )  # good for 20 to 34 in between
    assert (perhaps.measurement.lo, perhaps.measurement.hi) == (13, 59)


def test_slow_injection_widens_the_interval() -> None:
    """The lower bound counts from the end of the injection, and the upper bound from its start."""
    found = estimate_interval("...XX......", replace(BASE_QUERY, origin=(0, 12)))
    assert (found.measurement.lo, found.measurement.hi) == (3, 29)


def test_recovery_before_the_revert_takes_zero_time() -> None:
    """Measured from an action that came after the recovery, the interval is [0, 0]."""
    found = estimate_interval("...XX................", replace(BASE_QUERY, origin=(100, 102)))
    assert (found.measurement.lo, found.measurement.hi) == (0, 0)


def test_the_last_bad_span_holds_the_last_event() -> None:
    """For an event indicator, the recovery lies within the last bad span itself."""
    spans = [
        Reading(tick=tick, start=tick - 10, end=tick + 4, state="bad" if tick in (15, 25) else "good")
        for tick in range(-25, 90, 10)
    ]
    found = estimate_recovery(spans, replace(BASE_QUERY, kind="event"))
    assert isinstance(found, MeasuredInterval)
    assert found.measurement.recovered == (15, 29)
    assert found.measurement.overshoot is None


def _interval(lo: int, hi: int | None, limit: int) -> Measurement:
    return Measurement(lo=lo, hi=hi, limit=limit, resolution=0, window=(0, 0))


def test_required_sampling_interval() -> None:
    """The suggested interval is half of the larger side minus the fixed uncertainty, or None if faster sampling cannot help."""
    assert required_sampling_interval(_interval(10, 50, 20), fixed=5) == 10
    assert required_sampling_interval(_interval(10, 50, 20), fixed=15) is None
    assert required_sampling_interval(_interval(10, None, 20), fixed=0) is None
    assert required_sampling_interval(_interval(10, 15, 20), fixed=0) is None
