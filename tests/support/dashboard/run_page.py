"""Builds a site with one run, and renders that run's page."""

from datetime import UTC, datetime, timedelta
from functools import partial

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.downloads import load_download
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.history.files.extraction import open_stored_results
from meshkit_chaos.history.files.logs import read_logs
from meshkit_chaos.history.index.overview import DatabaseOverview
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.history.store import History
from meshkit_chaos.slo.json_codec import encode
from tests.support.gate.gate_builders import NOW
from tests.support.history.history_builder import START

RUN_START = datetime.fromtimestamp(START // 10**9 + 1000, tz=UTC)
"""The wall-clock time at which the simulated run began."""


def make_site(history: History, *, served: bool = False, files: bool = False) -> Site:
    return Site(
        DataSources(
            reader=DatabaseOverview(history.database),
            settings=DashboardSettings(project="mesh", served=served, files=files),
            clock=ManualClock(wall_ns=NOW),
            evidence=lambda invocation: open_stored_results(history.database, history.store, invocation),
            logs=lambda invocation: read_logs(history.database, history.store, invocation),
            download=partial(load_download, history.database, history.store),
        )
    )


def render_only_run_page(site: Site, history: History) -> str:
    (run,) = (run.run for one in history.results(ResultQuery(invalidated=True)) for run in one.runs)
    return site.page(f"run/{run}.html") or ""


def make_log_line(second: float, text: str, level: str = "info") -> bytes:
    at = RUN_START + timedelta(seconds=second)
    return encode({"level": level, "ts": at.isoformat(), "msg": text}) + b"\n"
