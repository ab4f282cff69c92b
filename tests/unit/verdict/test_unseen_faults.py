"""A long range that still holds the baseline does not pass a system that is broken when the run ends."""

import pytest

from meshkit_chaos.slo import Band, Indicator
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.unseen_faults import require_visible_fault
from tests.support.verdict.synthetic_queries import record_of
from tests.support.verdict.synthetic_run import S

PASSED = Finding(about="objective", id="quiet", verdict="pass", sentence="")
RATIO = "sum(rate(errors_total[{0}])) / sum(rate(work_total[{0}]))".format


@pytest.mark.parametrize("is_broken", [False, True])
@pytest.mark.parametrize(
    "alert",
    [
        "max_over_time(healthy[5m]) == 0",
        f"{RATIO('1h')} > 0.9 and {RATIO('1m')} > 0.9",
        f"avg_over_time(({RATIO('3s')})[5m:1s]) > 0.9",
        "increase(rare_total[5m]) > 20",
        "delta(free[5m]) < -1000",
    ],
)
def test_the_look_ahead_tells_a_broken_system_from_a_recovered_one(alert, is_broken):
    """The system breaks at 6 s, and either stays so, or recovers with the revert at 7 s."""

    def broken_for(at):
        return max(0, (at if is_broken else min(at, 7 * S)) - 6 * S) / S

    record = record_of(
        {
            "healthy": lambda member, at: float(at < 6 * S or (at > 7 * S and not is_broken)),
            "work_total": lambda member, at: 10 * at / S,
            "errors_total": lambda member, at: 10 * broken_for(at),
            "rare_total": lambda member, at: broken_for(at) // 2,
            "free": lambda member, at: 10_000 - 10 * broken_for(at),
        }
    )
    indicator = Indicator(name="quiet", query=alert, band=Band("==", 0.0), alert=True)
    assert require_visible_fault(PASSED, record, indicator).verdict == ("inconclusive" if is_broken else "pass")
