"""Builders, fixtures and sample values for ``test_dashboard_feeds.py`` and the tests that build on it."""

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.history.in_memory import MemoryHistory
from tests.support.dashboard.dashboard_pages_setup import NIGHTLY_POLICY
from tests.support.gate.gate_builders import NOW, make_policy


def make_status_feeds(held: MemoryHistory, *, nightly: bool = False, now: int = NOW) -> StatusFeeds:
    settings = DashboardSettings(project="mesh", policy=make_policy(NIGHTLY_POLICY) if nightly else None)
    clock = ManualClock(wall_ns=now)
    return StatusFeeds(DataSources(reader=held, settings=settings, clock=clock))
