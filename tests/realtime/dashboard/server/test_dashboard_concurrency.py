"""Tests the server with two hundred concurrent readers while results are being written."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.history.opening import open_history_at
from meshkit_chaos.history.store import History
from tests.support.dashboard.dashboard_server import Client, serve_history
from tests.support.history.history_builder import START, TWO_SCENARIOS, evidence_of, make_variant, write_results_dir

pytestmark = pytest.mark.timeout(400)

READERS = 200
REQUESTS_PER_READER = 3
INVOCATIONS_WRITTEN = 20
PATHS = (
    "/", "/grid.html", "/coverage.html", "/scenario/too-strict.html", "/metrics", "/badge/release.svg", "/api/v1/scenarios",
)  # fmt: skip


def open_test_history(location: str, tmp_path: Path) -> History:
    return open_history_at(location, ManualClock(wall_ns=START), artifacts=str(tmp_path / "artifacts"))


@pytest.mark.sample(1)
def test_no_reader_meets_an_error_while_others_write(location: str, tmp_path: Path) -> None:
    """All 600 requests for pages, metrics, badges and the API succeed while 20 invocations are ingested."""
    evidence = evidence_of(TWO_SCENARIOS)
    outs = [
        write_results_dir(make_variant(evidence, number * 90_000), tmp_path / f"out{number}")
        for number in range(INVOCATIONS_WRITTEN + 1)
    ]
    with open_test_history(location, tmp_path) as writer, open_test_history(location, tmp_path) as reader:
        writer.add(outs[0])
        run = writer.results(ResultQuery())[0].runs[0].run
        what_if = f"/api/v1/runs/{run}/what-if?objective=converge-one-leader&within=3"
        paths = (*PATHS, f"/run/{run}.html", what_if)
        with serve_history(reader) as client, ThreadPoolExecutor(READERS + 1) as pool:
            writing = pool.submit(lambda: [writer.add(out) for out in outs[1:]])
            asked = [pool.submit(_read, client, paths, number) for number in range(READERS)]
            statuses = Counter(status for future in asked for status in future.result(300))
            assert len(writing.result(300)) == INVOCATIONS_WRITTEN
        assert statuses == {200: READERS * REQUESTS_PER_READER}
        with pytest.raises(HistoryProblem, match="read"), reader.database.reading() as connection:
            connection.exec_driver_sql("DELETE FROM results")
        assert len(writer.invocations()) == INVOCATIONS_WRITTEN + 1


def _read(client: Client, paths: tuple[str, ...], number: int) -> list[int]:
    return [client.get(paths[(number + step) % len(paths)]).status for step in range(REQUESTS_PER_READER)]
