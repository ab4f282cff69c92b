"""Tests against a real S3-compatible bucket: as a remote, as the artifact store, and with concurrent create-only writes."""

from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.maintenance.verification import verify_history
from meshkit_chaos.history.opening import open_history_at, open_remote_store
from meshkit_chaos.history.remote.selection import LAST_RESULTS, PartialPull
from meshkit_chaos.history.remote.transfer import TransferReport, pull, push
from meshkit_chaos.history.stores.s3 import BucketStore
from tests.support.history.history_bucket_setup import address, remote
from tests.support.history.history_builder import (
    SECOND,
    START,
    TWO_SCENARIOS,
    add_invocation,
    all_results,
    evidence_of,
    make_variant,
    open_test_history,
    simulate_crash,
    write_results_dir,
)

__all__ = ["address", "remote"]  # fixtures


def test_push_and_pull_through_a_bucket_copy_the_history(remote: str, tmp_path: Path) -> None:
    """A history that is pushed and pulled has the same results on the other machine, and a second push transfers nothing."""
    with (
        open_test_history(tmp_path / "here") as source,
        open_test_history(tmp_path / "there") as target,
        open_remote_store(remote) as store,
    ):
        assert pull(target, store) == TransferReport(), "nothing is there yet"
        for number in range(3):
            source.add(write_results_dir(make_variant(evidence_of(), number), tmp_path / f"out-{number}"))
        source.mark(all_results(source)[0].runs[0].run, counts=False, reason="bad lab", by="jo")
        assert push(source, store) == TransferReport(invocations=3, marks=1)
        assert push(source, store) == TransferReport()
        assert pull(target, store) == TransferReport(invocations=3, marks=1)
        assert all_results(target) == all_results(source)


def test_old_passes_in_a_bucket_are_skipped(remote: str, tmp_path: Path) -> None:
    """A partial pull takes the old failure and the newest passes, and a full pull then adds the rest."""
    with open_test_history(tmp_path / "here") as source, open_test_history(tmp_path / "there") as target:
        failed = add_invocation(source, evidence_of(TWO_SCENARIOS), at=START)
        for number in range(1, LAST_RESULTS + 4):
            add_invocation(source, evidence_of(), at=START + number * SECOND)
        push(source, BucketStore(remote))
        pull(target, BucketStore(remote), partial=PartialPull(since=START + 100 * SECOND))
        assert failed in target.bundles()
        assert pull(target, BucketStore(remote)) == TransferReport(invocations=3)


def test_artifacts_can_be_stored_in_a_bucket(remote: str, tmp_path: Path) -> None:
    """A history whose bundles are in a bucket can import, update and verify invocations like any other."""
    whole = evidence_of()
    with open_history_at(str(tmp_path / "h"), ManualClock(wall_ns=START), artifacts=remote, create=True) as history:
        outs = [
            write_results_dir(state, tmp_path / f"out-{number}") for number, state in enumerate((simulate_crash(whole), whole))
        ]
        assert [history.add(out, documents=lambda _: {"verdict.json": b"{}"}).status for out in outs] == ["new", "grew"]
        assert verify_history(history).problems == ()
        assert not (tmp_path / "h" / "artifacts").exists()
        history.store.change(dict.fromkeys(history.bundles().values()))
        assert "is missing" in verify_history(history).problems[0][1]


def test_bucket_errors_are_reported_without_the_key(remote: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A missing object, a wrong key and an unreachable server each raise a clear error, and the wrong key is not shown."""
    with pytest.raises(HistoryProblem, match="cannot be read"):
        BucketStore(remote).read("runs/none")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "hunter2-hunter2")
    with pytest.raises(HistoryProblem) as raised:
        BucketStore(remote).names()
    assert "AWS_SECRET_ACCESS_KEY" in raised.value.hint
    assert "hunter2" not in raised.value.message
    monkeypatch.setenv("AWS_ENDPOINT", "http://127.0.0.1:1")
    with pytest.raises(HistoryProblem, match="cannot be written"):
        BucketStore(remote).add({"runs/x": b"x"})


@pytest.mark.parametrize("value", ["", "$(UNDEFINED)"])
def test_empty_variables_count_as_unset(remote: str, monkeypatch: pytest.MonkeyPatch, value: str) -> None:
    """A pipeline can pass optional variables that the team has not defined."""
    for name in ("AWS_SESSION_TOKEN", "AWS_REGION", "AWS_ENDPOINT_URL", "AWS_VIRTUAL_HOSTED_STYLE_REQUEST"):
        monkeypatch.setenv(name, value)
    assert BucketStore(remote.partition("[")[0]).add({f"runs/{len(value)}": b"x"}) == 1
