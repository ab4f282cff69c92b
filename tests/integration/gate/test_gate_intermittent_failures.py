"""Tests of defects that show only at some injection offsets: the gate stays closed until enough offsets have passed."""

from types import ModuleType

from tests.support.gate.intermittent_nights import nights

__all__ = ["nights"]  # fixtures


def test_regression_at_a_quarter_of_the_offsets_is_found(nights: ModuleType) -> None:
    """With five injections a night, the first bad build is nearly always blocked, and the change is reported within five
    nights.
    """
    found = nights.detect_regression(nights.Nights(strikes=5, spread=True), histories=40)
    assert found.shut >= 0.9
    assert found.told >= 0.95
    assert found.lucky <= 0.01
    blind = nights.detect_regression(nights.Nights(strikes=1, spread=False), histories=20)
    assert blind.shut <= 0.6
    assert blind.lucky >= 0.3


def test_unchanged_system_rarely_causes_a_false_alarm(nights: ModuleType) -> None:
    """An unchanged system rarely shows a change, whether or not it fails at some offsets."""
    kind = nights.Nights(strikes=5, spread=True, restarted=False)
    assert nights.false_alarms(kind, 12.0, histories=60) <= 3
    assert nights.false_alarms(kind, 8.0, histories=20) == 0
