"""Tests that a member that is too slow to respond under pressure is unknown, and absent only if it was stopped or crashed."""

import pytest

from meshkit_chaos.verdict.indicators.completeness import expected_absent_members
from meshkit_chaos.verdict.journal.record import FaultWindow
from meshkit_chaos.verdict.journal.samples import Round

TIMEOUT, REFUSED, PROMETHEUS = "no whole answer within 200ms", "connection refused", "its scrape failed (up is not 1)"


@pytest.mark.parametrize(
    ("faults", "cause", "absent"),
    [
        (["cpu-pressure"], TIMEOUT, False),
        (["cpu-pressure"], PROMETHEUS, False),
        (["memory-pressure"], TIMEOUT, False),
        (["memory-pressure"], REFUSED, True),
        (["disk-full"], TIMEOUT, False),
        (["pause"], TIMEOUT, True),
        (["lever"], TIMEOUT, True),
        (["kill"], PROMETHEUS, True),
        (["cpu-pressure", "pause"], TIMEOUT, True),
        (["partition"], REFUSED, False),
    ],
)
def test_failed_scrape_is_expected_only_if_the_member_is_down(faults, cause, absent):
    """A failed scrape is expected only if a fault stopped or crashed the member. Otherwise, the round is unknown."""
    windows = tuple(FaultWindow(node=name, fault=name, members=("m1",), undo=(), deadline=9, intended=0) for name in faults)
    assert (
        "m1" in expected_absent_members(windows, Round(source="scrape", tick=1, start=1, end=2, failed={"m1": cause}))
    ) == absent
