"""Builds a dashboard over in-memory results, and reads its pages as text."""

import html
import re

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.history.views.renames import RenamingReader
from tests.support.gate.gate_builders import NOW, make_history


def make_sources(*results, policy=None, overrides=None, deliveries=(), now=NOW, served=True):
    return DataSources(
        reader=RenamingReader(make_history(*results)),
        settings=DashboardSettings(project="mesh", policy=policy, served=served, compare="https://forge/{last}...{first}"),
        clock=ManualClock(wall_ns=now),
        gate_files=GateFiles(overrides=lambda: overrides or Overrides()),
        deliveries=lambda count: tuple(deliveries)[:count],
    )


def main_text(page):
    """Return the text of a page's main element."""
    main = page.partition("<main")[2].partition(">")[2].partition("<footer")[0]
    markup = re.sub(r"</?(span|a|code|strong)\b[^>]*>", "", main)
    return html.unescape(" ".join(re.sub(r"<[^>]*>", " ", markup).split()))


def page_text(sources, path="index.html", **parameters):
    return main_text(Site(sources).page(path, parameters))


def badge_text(sources, path="release.svg"):
    return html.unescape(StatusFeeds(sources).render_badge_at(path).partition('aria-label="')[2].partition('"')[0])
