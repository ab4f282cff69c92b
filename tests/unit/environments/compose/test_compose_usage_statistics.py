"""Missing statistics are no evidence that a container was not throttled."""

import time
from dataclasses import replace

import pytest

from meshkit_chaos.environments.kinds.compose.faults.resources import ResourceUsage, _lacks_statistics


@pytest.mark.parametrize(
    ("age_s", "span_s", "throttled", "lacking"), [(-60, 5, 0, False), (-60, 0, 0, True), (4, 1, 0, True), (4, 1, 3, False)]
)
def test_an_old_sample_counts_only_if_it_shows_throttling(age_s, span_s, throttled, lacking):
    """A negative age keeps the sample fresh however slowly the test runs."""
    last = replace(ResourceUsage.zero(), at=time.monotonic_ns() - age_s * 10**9, throttled_periods=throttled)
    assert _lacks_statistics(replace(last, at=last.at - span_s * 10**9, throttled_periods=0), last) == lacking
