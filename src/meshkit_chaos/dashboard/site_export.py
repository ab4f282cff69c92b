"""Export the whole dashboard, for ``dashboard export`` and ``ci dashboard``."""

from __future__ import annotations

from pathlib import Path

from meshkit_chaos.dashboard.data_sources import DataSources
from meshkit_chaos.dashboard.export_selection import DEFAULT_PAGES
from meshkit_chaos.dashboard.monitoring.metrics_and_badge_provider import StatusFeeds
from meshkit_chaos.dashboard.page_router import Site
from meshkit_chaos.dashboard.static_export import export_site
from meshkit_chaos.logs import logger

_PAGES_PER_PROGRESS_MESSAGE = 500


def export_with_badges(sources: DataSources, folder: Path, *, max_runs: int = DEFAULT_PAGES) -> int:
    """Write the pages and the badges into ``folder``, and return the number of pages."""
    badges = StatusFeeds(sources).render_all_badges()
    return export_site(Site(sources), folder, progress=_log_progress, max_runs=max_runs, extra_files=badges)


def _log_progress(count: int) -> None:
    if count % _PAGES_PER_PROGRESS_MESSAGE == 0:
        logger.info(f"{count} pages written")
