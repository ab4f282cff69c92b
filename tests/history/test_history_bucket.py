"""Tests against a real S3-compatible bucket: as a remote, as the artifact store, and with concurrent create-only writes."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from bucket_server import BUCKET, server, variables
from history_builder import START, crashed, everything, evidence_of, opened, variant, written

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.integrity_check import verify_history
from meshkit_chaos.history.location_parser import open_history_at, open_remote_store
from meshkit_chaos.history.remote_sync import TransferReport, pull, push
from meshkit_chaos.history.s3_store import BucketStore

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with server(tmp_path_factory.mktemp("weed")) as running:
        yield running


@pytest.fixture
def remote(address: str, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> str:
    """Return a bucket URL with a prefix for this test, and set the ``AWS_*`` variables as a CI job would."""
    for name, value in variables(address).items():
        monkeypatch.setenv(name, value)
    return f"s3://{BUCKET}/{request.node.name.replace('_', '-')}"


def test_a_history_arrives_whole(remote: str, tmp_path: Path) -> None:
    """A history that is pushed and pulled has the same results on the other machine, and a second push transfers nothing."""
    with opened(tmp_path / "here") as here, opened(tmp_path / "there") as there, open_remote_store(remote) as shelf:
        assert pull(there, shelf) == TransferReport(), "nothing is there yet"
        for number in range(3):
            here.add(written(variant(evidence_of(), number), tmp_path / f"out-{number}"))
        here.mark(everything(here)[0].runs[0].run, counts=False, reason="bad lab", by="jo")
        assert push(here, shelf) == TransferReport(invocations=3, marks=1)
        assert push(here, shelf) == TransferReport()
        assert pull(there, shelf) == TransferReport(invocations=3, marks=1)
        assert everything(there) == everything(here)


def test_artifacts_may_lie_in_a_bucket(remote: str, tmp_path: Path) -> None:
    """A history whose bundles are in a bucket can import, update and verify invocations like any other."""
    whole = evidence_of()
    with open_history_at(str(tmp_path / "h"), ManualClock(wall_ns=START), artifacts=remote, create=True) as history:
        outs = [written(state, tmp_path / f"out-{number}") for number, state in enumerate((crashed(whole), whole))]
        assert [history.add(out, documents=lambda _: {"verdict.json": b"{}"}).status for out in outs] == ["new", "grew"]
        assert verify_history(history).problems == ()
        assert not (tmp_path / "h" / "artifacts").exists()
        history.store.remove(next(iter(history.bundles().values())))
        assert "cannot be read" in verify_history(history).problems[0][1]


def test_a_name_is_taken_once(remote: str) -> None:
    """Of twenty concurrent writes to one name, exactly one succeeds and its content is kept."""
    shelf = BucketStore(remote)
    with ThreadPoolExecutor(20) as crowd:
        added = list(crowd.map(lambda number: shelf.add({"runs/x": b"%d" % number}), range(20)))
    assert sorted(added) == [0] * 19 + [1]
    assert shelf.read("runs/x") == b"%d" % added.index(1)
    assert shelf.names() == {"runs/x"}


def test_the_servers_refusal_is_told(remote: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A missing object, a wrong key and an unreachable server each raise a clear error, and the wrong key is not shown."""
    with pytest.raises(HistoryProblem, match="cannot be read"):
        BucketStore(remote).read("runs/none")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "hunter2-hunter2")
    with pytest.raises(HistoryProblem) as told:
        BucketStore(remote).names()
    assert "AWS_SECRET_ACCESS_KEY" in told.value.hint
    assert "hunter2" not in told.value.message
    monkeypatch.setenv("AWS_ENDPOINT", "http://127.0.0.1:1")
    with pytest.raises(HistoryProblem, match="cannot be written"):
        BucketStore(remote).add({"runs/x": b"x"})
