"""Tests that delivery records are transferred, merge in any order, and never go back from delivered to pending."""

from __future__ import annotations

import itertools
from pathlib import Path

import pytest
from history_builder import START, evidence_of, opened, written
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.file_store import FolderStore
from meshkit_chaos.history.history_store import History
from meshkit_chaos.history.integrity_check import rebuild_index, verify_history
from meshkit_chaos.history.notification_records import (
    DeliveryRecord,
    encode_delivery,
    is_delivery,
    latest_by_key,
    read_delivery,
)
from meshkit_chaos.history.remote_sync import pull, push
from meshkit_chaos.history.retention_cleanup import find_expired_deliveries, remove_deliveries
from meshkit_chaos.history.retention_rules import RetentionRules
from meshkit_chaos.json_codec import encode
from meshkit_chaos.slo import Duration

WAITING = DeliveryRecord(
    key="v1:a", channel="chat", thread="t", occasion="summary", position=1, state="pending", action="{}", at=START,
    not_before=0, attempts=0,
)  # fmt: skip
SENDING = structs.replace(WAITING, state="sending", attempts=1, tried_at=START, revision=1, claimed_until=START + 1)
DELIVERED = structs.replace(SENDING, state="delivered", receipt='{"did":"sent"}', settled_at=START, revision=2)
FAILED = structs.replace(WAITING, attempts=3, error="503", revision=6)


def put(history: History, *deliveries: DeliveryRecord) -> None:
    history.add_deliveries(dict(map(encode_delivery, deliveries)))


def test_a_record_is_read_back_as_it_was() -> None:
    """A record is decoded unchanged, and the same state always gives the same name and bytes."""
    name, data = encode_delivery(DELIVERED)
    assert is_delivery(name)
    assert name.startswith("deliveries/2026/01/")
    assert read_delivery(name, data) == DELIVERED
    assert encode_delivery(DELIVERED) == (name, data)


def test_a_storm_of_thousands_of_scenarios_travels(tmp_path: Path) -> None:
    """A record about five thousand causes is large, but still reaches the next job."""
    causes = [f"v1:scenario-{number:05d}: " + 200 * "x" for number in range(5000)]
    storm = structs.replace(DELIVERED, action=encode(causes).decode())
    with opened(tmp_path / "a") as first, opened(tmp_path / "b") as second:
        put(first, storm)
        shelf = FolderStore(tmp_path / "remote")
        push(first, shelf)
        assert pull(second, shelf).refused == ()
        assert second.deliveries() == (storm,)


def test_a_record_that_is_too_large_is_called_so() -> None:
    """The error names the size limit, so that nobody searches for tampering that did not happen."""
    name, data = encode_delivery(structs.replace(DELIVERED, action=" " * 2**26))
    with pytest.raises(HistoryProblem, match="larger than"):
        read_delivery(name, data)


@pytest.mark.parametrize("hurt", ["digest", "name", "unknown", "large"])
def test_what_was_altered_is_refused(hurt: str) -> None:
    """A record whose content does not match its name, or whose values do not fit a row, is rejected."""
    name, data = encode_delivery(DELIVERED)
    match hurt:
        case "digest":
            data = data.replace(b"sent", b"SENT")
        case "name":
            other, other_data = encode_delivery(structs.replace(DELIVERED, key="v1:b"))
            name, data = name[: name.rindex("-")] + other[other.rindex("-") :], other_data
        case "unknown":
            name = "deliveries/2026/01/x.json"
        case "large":
            name, data = encode_delivery(structs.replace(DELIVERED, at=2**63))
    with pytest.raises(HistoryProblem):
        read_delivery(name, data)


@given(st.permutations([WAITING, SENDING, DELIVERED, FAILED]))
def test_delivered_anywhere_is_delivered(states: list[DeliveryRecord]) -> None:
    """The delivered state wins whatever the order of states, even if they come from two independent jobs."""
    assert latest_by_key(states)["v1:a"] == DELIVERED
    assert latest_by_key([one for one in states if one != DELIVERED])["v1:a"] == FAILED


def test_files_join_in_any_order(tmp_path: Path) -> None:
    """The index ends up with the delivered state, whatever order the records were added in."""
    for number, states in enumerate(itertools.permutations([WAITING, SENDING, DELIVERED, FAILED])):
        with opened(tmp_path / str(number % 3)) as history:
            for one in states:
                put(history, structs.replace(one, key=f"v1:{number}"))
            found = {one.key: one for one in history.deliveries()}
            assert found[f"v1:{number}"].state == "delivered"


def test_what_was_told_travels(tmp_path: Path) -> None:
    """Pending and delivered messages keep their state after a push and pull, and a repeat transfers nothing."""
    shelf = FolderStore(tmp_path / "shelf")
    with opened(tmp_path / "a") as first, opened(tmp_path / "b") as second:
        put(first, WAITING, structs.replace(DELIVERED, key="v1:b"))
        assert push(first, shelf).deliveries == 2
        assert push(first, shelf).deliveries == 0
        assert pull(second, shelf).deliveries == 2
        assert pull(second, shelf).deliveries == 0
        assert second.deliveries() == first.deliveries()
        put(second, DELIVERED)
        assert push(second, shelf).deliveries == 1
        pull(first, shelf)
        assert {one.state for one in first.deliveries()} == {"delivered"}


def test_a_pull_that_was_cut_short_sends_nothing_again(tmp_path: Path) -> None:
    """Records are imported all at once, so an outdated pending state never appears alone and causes a resend."""

    class Breaking(FolderStore):
        """A store that fails on the third read."""

        count = 0

        def read(self, name: str) -> bytes:
            self.count += 1
            if self.count == 3:
                raise RuntimeError("the job was ended")
            return super().read(name)

    folder = tmp_path / "shelf"
    FolderStore(folder).add(dict(map(encode_delivery, (WAITING, SENDING, DELIVERED))))
    with opened(tmp_path / "a") as history:
        with pytest.raises(RuntimeError):
            pull(history, Breaking(folder))
        assert history.deliveries() == ()
        pull(history, FolderStore(folder))
        assert [one.state for one in history.deliveries()] == ["delivered"]


def test_an_altered_record_is_refused_by_name(tmp_path: Path) -> None:
    """A pull rejects an altered record by name, and imports the other records."""
    shelf = FolderStore(tmp_path / "shelf")
    name, data = encode_delivery(DELIVERED)
    shelf.add({name: data.replace(b"sent", b"SENT"), **dict([encode_delivery(structs.replace(WAITING, key="v1:b"))])})
    with opened(tmp_path / "a") as history:
        moved = pull(history, shelf)
        assert [one for one, _ in moved.refused] == [name]
        assert moved.deliveries == 1
        assert [one.key for one in history.deliveries()] == ["v1:b"]


def test_an_index_that_is_made_again_remembers(tmp_path: Path) -> None:
    """After the index is lost, ``verify`` reports the missing deliveries and a rebuild restores them from the store."""
    with opened(tmp_path / "a") as history:
        history.add(written(evidence_of(), tmp_path / "out"))
        put(history, WAITING, DELIVERED)
        assert verify_history(history).problems == ()
        assert verify_history(history).deliveries == 2
    for file in (tmp_path / "a").glob("index.sqlite*"):
        file.unlink()
    with opened(tmp_path / "a") as history:
        assert any("index" in why for name, why in verify_history(history).problems if is_delivery(name))
        assert rebuild_index(history).deliveries == 2
        assert history.deliveries() == (DELIVERED,)
        assert verify_history(history).problems == ()


def test_writing_records_is_idempotent(tmp_path: Path) -> None:
    """The same state is stored as one file, however often it is written."""
    with opened(tmp_path / "a") as history:
        put(history, DELIVERED)
        names = history.write_deliveries()
        assert names == history.write_deliveries() == history.write_deliveries({"v1:a"})
        assert sum(map(is_delivery, history.store.names())) == 1


def test_old_threads_are_forgotten(tmp_path: Path) -> None:
    """A thread that has been idle for longer than failures are kept is removed, as are earlier states.

    Pending messages stay.
    """
    clock = ManualClock(wall_ns=START + 400 * 24 * 3600 * 10**9)
    rules = RetentionRules(keep=Duration.parse("90d"), keep_failing=Duration.parse("365d"), keep_last=1)
    with opened(tmp_path / "a", clock=clock) as history:
        waits = structs.replace(FAILED, key="v1:b", thread="u")
        young = structs.replace(DELIVERED, key="v1:c", thread="v", at=clock.wall_ns())
        history.store.add(dict([encode_delivery(structs.replace(waits, revision=0))]))
        put(history, WAITING, DELIVERED, waits, young)
        old = find_expired_deliveries(history, rules)
        assert [one.key for one in old] == ["v1:a"]
        assert remove_deliveries(history, old) == 3
        assert {one.key for one in history.deliveries()} == {"v1:b", "v1:c"}
        assert verify_history(history).problems == ()
