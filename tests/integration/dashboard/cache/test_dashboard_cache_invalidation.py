"""Tests that cached pages equal uncached pages after any ingest, change or prune."""

import tempfile
from pathlib import Path

from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.router import PAGES, Site
from meshkit_chaos.dashboard.server.api import ENDPOINTS, Api, call_endpoint
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.index import writes
from meshkit_chaos.history.model import OverviewReader
from tests.support.dashboard.cache_harness import (
    CHANGE_SEQUENCE,
    SCENARIOS,
    HistoryChange,
    build_ingested_invocation,
    open_cache_harness,
    run_cacheable_queries,
)
from tests.support.gate.gate_builders import NOW, make_policy
from tests.support.history.history_builder import open_test_history
from tests.support.history.postgres_server import create_database
from tests.support.thoroughness import examples, thorough

POLICY = b"""version: 1
match: commit
requirements:
  - {id: all, scenarios: ["*"], regression: on}
regression: {false_alarms: 5%, baseline: {subject: {branch: main}, releases_by: version}, until_baseline: absolute-only}
"""


VERDICTS = st.sampled_from(("pass", "fail", "inconclusive", "not-run", None))
HISTORY_CHANGES = st.builds(
    HistoryChange,
    st.sampled_from(("ingest", "ingest", "ingest", "prune", "mark", "unmark", "deliver")),
    st.integers(0, 9),
    st.tuples(VERDICTS, VERDICTS, VERDICTS),
    st.sampled_from(("main", "release-1")),
    st.integers(1, 2),
)


def render_pages_and_feeds(reader: OverviewReader) -> dict[str, object]:
    """Render every overview page, one scenario page, the metrics, the badges and an API response."""
    sources = DataSources(
        reader=reader,
        settings=DashboardSettings(project="mesh", policy=make_policy(POLICY), served=True),
        clock=ManualClock(wall_ns=NOW),
    )
    site, feeds = Site(sources), StatusFeeds(sources)
    api = Api(sources)
    one = f"scenario/{SCENARIOS[0]}.html"
    return {
        **{path: site.page(path) for path in (*PAGES, one)},
        "metrics": feeds.metrics(),
        "badges": dict(feeds.render_all_badges()),
        "scenarios": call_endpoint(api, ENDPOINTS[0], {}),
    }


@settings(max_examples=examples(12), deadline=None)
@given(st.lists(HISTORY_CHANGES, min_size=1, max_size=12))
def test_cache_matches_database_after_any_change(acts: list[HistoryChange]) -> None:
    """Cached results equal the database's after late or extended invocations, other branches, prunes and marks, alone or
    batched.
    """
    check_cache_after_changes(acts)


def check_cache_after_changes(acts: list[HistoryChange]) -> None:
    """Apply the changes, comparing cached and uncached queries along the way and pages at the end."""
    with tempfile.TemporaryDirectory() as folder:
        with open_test_history(Path(folder) / "h"):
            pass
        with open_cache_harness(str(Path(folder) / "h"), Path(folder)) as held:
            for number, act in enumerate(acts):
                held.do(act)
                if number % 3 != 1:  # sometimes no query runs between two changes
                    assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
            assert render_pages_and_feeds(held.kept) == render_pages_and_feeds(held.plain)


def test_cached_pages_follow_changes_in_either_database(location: str, tmp_path: Path) -> None:
    """Cached pages stay correct through a fixed sequence of ingests, marks and prunes.

    The sequence covers new, late, extended and re-ingested invocations, another branch, a withdrawn mark, and pruning an
    unknown invocation. Pages are slow to render, so they are compared after each change only in `make nightly`, and otherwise
    at the end.
    """
    with open_cache_harness(location, tmp_path) as held:
        for act in CHANGE_SEQUENCE:
            held.do(act)
            assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain), act
            if thorough() or act is CHANGE_SEQUENCE[-1]:
                assert render_pages_and_feeds(held.kept) == render_pages_and_feeds(held.plain), act


def test_results_without_runs_keep_announced_order(location: str, tmp_path: Path) -> None:
    """The database and the in-memory history return results in announced order, and none for an unknown invocation."""
    with open_cache_harness(location, tmp_path) as held:
        held.do(CHANGE_SEQUENCE[0])
        past, results = build_ingested_invocation(CHANGE_SEQUENCE[0])
        expected = tuple(structs.replace(one, runs=()) for one in results)
        assert held.plain.results_without_runs("I4") == MemoryHistory([past], results).results_without_runs("I4") == expected
        assert held.plain.results_without_runs("I5") == MemoryHistory().results_without_runs("I5") == ()


def test_out_of_order_commit_is_not_missed(tmp_path: Path) -> None:
    """PostgreSQL transactions may commit in a different order than they began. Each is shown once it is visible."""
    with create_database() as url, open_cache_harness(url, tmp_path) as held:
        with held.writer.writing() as slow:
            writes.put_invocation(slow, *build_ingested_invocation(CHANGE_SEQUENCE[0]), bundle="b")
            held.do(CHANGE_SEQUENCE[1])
            assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
        assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
        assert len(held.kept.newest(3)) == 2


def test_writes_to_other_tables_keep_the_cache_in_postgresql(tmp_path: Path) -> None:
    """Other applications on the same server must not make the gate decide again and again."""
    with create_database() as url, open_cache_harness(url, tmp_path) as held:
        before = held.kept
        held.do(HistoryChange("deliver", 0))
        assert held.kept is before
