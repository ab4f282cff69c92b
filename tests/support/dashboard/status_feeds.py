"""A nightly policy, a hostile name, and the feeds that show a history's status."""

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.history.in_memory import MemoryHistory
from tests.support.gate.gate_builders import NOW, make_policy

NIGHTLY_POLICY = b"""version: 1
match: commit
requirements: [{id: all, scenarios: ["*"]}]
nightly: {cron: "0 2 * * *", grace: 1h}
"""
HOSTILE = "<script>alert(1)</script>\"'><img src=x onerror=alert(2)>&amp;\x1b[2J\u202e"


def make_status_feeds(held: MemoryHistory, *, nightly: bool = False, now: int = NOW) -> StatusFeeds:
    settings = DashboardSettings(project="mesh", policy=make_policy(NIGHTLY_POLICY) if nightly else None)
    clock = ManualClock(wall_ns=now)
    return StatusFeeds(DataSources(reader=held, settings=settings, clock=clock))
