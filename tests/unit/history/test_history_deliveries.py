"""Tests that delivery records are transferred, merge in any order, and never go back from delivered to pending."""

import itertools
import re
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.deliveries import (
    DeliveryRecord,
    encode_delivery,
    is_delivery,
    latest_by_key,
    read_delivery,
    select_deliveries,
)
from meshkit_chaos.history.maintenance.retention import RetentionRules, find_expired_deliveries, remove_deliveries
from meshkit_chaos.history.maintenance.verification import rebuild_index, verify_history
from meshkit_chaos.history.remote.transfer import pull, push
from meshkit_chaos.history.store import History
from meshkit_chaos.history.stores.folder import FolderStore
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode
from tests.support.history.history_builder import START, evidence_of, open_test_history, write_results_dir

PENDING = DeliveryRecord(
    key="v1:a", channel="chat", thread="t", occasion="summary", position=1, state="pending", action="{}", at=START,
    not_before=0, attempts=0,
)  # fmt: skip
SENDING = structs.replace(PENDING, state="sending", attempts=1, tried_at=START, revision=1, claimed_until=START + 1)
DELIVERED = structs.replace(SENDING, state="delivered", receipt='{"did":"sent"}', settled_at=START, revision=2)
FAILED = structs.replace(PENDING, attempts=3, error="503", revision=6)


def store_deliveries(history: History, *deliveries: DeliveryRecord) -> None:
    history.add_deliveries(dict(map(encode_delivery, deliveries)))


def test_delivery_record_round_trips() -> None:
    """A record is decoded unchanged, and the same state always gives the same name and bytes."""
    name, data = encode_delivery(DELIVERED)
    assert is_delivery(name)
    assert name.startswith("deliveries/2026/01/")
    assert read_delivery(name, data) == DELIVERED
    assert encode_delivery(DELIVERED) == (name, data)


def test_large_storm_record_is_pushed_and_pulled(tmp_path: Path) -> None:
    """A record about five thousand causes is large, but still reaches the next job."""
    causes = [f"v1:scenario-{number:05d}: " + 200 * "x" for number in range(5000)]
    storm = structs.replace(DELIVERED, action=encode(causes).decode())
    with open_test_history(tmp_path / "a") as first, open_test_history(tmp_path / "b") as second:
        store_deliveries(first, storm)
        remote = FolderStore(tmp_path / "remote")
        push(first, remote)
        assert pull(second, remote).refused == ()
        assert second.deliveries() == (storm,)


def test_oversized_record_is_reported_as_too_large() -> None:
    """The error names the size limit, so that nobody searches for tampering that did not happen."""
    name, data = encode_delivery(structs.replace(DELIVERED, action=" " * 2**26))
    with pytest.raises(HistoryProblem, match="larger than"):
        read_delivery(name, data)


@pytest.mark.parametrize("hurt", ["digest", "name", "unknown", "large"])
def test_altered_or_invalid_record_is_rejected(hurt: str) -> None:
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


@given(st.permutations([PENDING, SENDING, DELIVERED, FAILED]))
def test_delivered_state_wins_in_any_order(states: list[DeliveryRecord]) -> None:
    """The delivered state wins whatever the order of states, even if they come from two independent jobs."""
    assert latest_by_key(states)["v1:a"] == DELIVERED
    assert latest_by_key([one for one in states if one != DELIVERED])["v1:a"] == FAILED


def test_records_merge_into_the_index_in_any_order(tmp_path: Path) -> None:
    """The index ends up with the delivered state, whatever order the records were added in."""
    for number, states in enumerate(itertools.permutations([PENDING, SENDING, DELIVERED, FAILED])):
        with open_test_history(tmp_path / str(number % 3)) as history:
            for one in states:
                store_deliveries(history, structs.replace(one, key=f"v1:{number}"))
            found = {one.key: one for one in history.deliveries()}
            assert found[f"v1:{number}"].state == "delivered"


def test_delivery_states_are_pushed_and_pulled(tmp_path: Path) -> None:
    """Pending and delivered messages keep their state after a push and pull, and a repeat transfers nothing."""
    remote = FolderStore(tmp_path / "shelf")
    with open_test_history(tmp_path / "a") as first, open_test_history(tmp_path / "b") as second:
        store_deliveries(first, PENDING, structs.replace(DELIVERED, key="v1:b"))
        assert push(first, remote).deliveries == 2
        assert push(first, remote).deliveries == 0
        assert pull(second, remote).deliveries == 2
        assert pull(second, remote).deliveries == 0
        assert second.deliveries() == first.deliveries()
        store_deliveries(second, DELIVERED)
        assert push(second, remote).deliveries == 1
        pull(first, remote)
        assert {one.state for one in first.deliveries()} == {"delivered"}


def test_interrupted_pull_imports_no_deliveries(tmp_path: Path) -> None:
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
    FolderStore(folder).add(dict(map(encode_delivery, (PENDING, SENDING, DELIVERED))))
    with open_test_history(tmp_path / "a") as history:
        with pytest.raises(RuntimeError):
            pull(history, Breaking(folder))
        assert history.deliveries() == ()
        pull(history, FolderStore(folder))
        assert [one.state for one in history.deliveries()] == ["delivered"]


def test_pull_names_an_altered_record_and_imports_the_rest(tmp_path: Path) -> None:
    """A pull rejects an altered record by name, and imports the other records."""
    remote = FolderStore(tmp_path / "shelf")
    name, data = encode_delivery(DELIVERED)
    remote.add({name: data.replace(b"sent", b"SENT"), **dict([encode_delivery(structs.replace(PENDING, key="v1:b"))])})
    with open_test_history(tmp_path / "a") as history:
        moved = pull(history, remote)
        assert [one for one, _ in moved.refused] == [name]
        assert moved.deliveries == 1
        assert [one.key for one in history.deliveries()] == ["v1:b"]


def test_rebuild_restores_delivery_records(tmp_path: Path) -> None:
    """After the index is lost, ``verify`` reports the missing deliveries and a rebuild restores them from the store."""
    with open_test_history(tmp_path / "a") as history:
        history.add(write_results_dir(evidence_of(), tmp_path / "out"))
        store_deliveries(history, PENDING, DELIVERED)
        assert verify_history(history).problems == ()
        assert verify_history(history).deliveries == 2
    for file in (tmp_path / "a").glob("index.sqlite*"):
        file.unlink()
    with open_test_history(tmp_path / "a") as history:
        assert any("index" in why for name, why in verify_history(history).problems if is_delivery(name))
        assert rebuild_index(history).deliveries == 2
        assert history.deliveries() == (DELIVERED,)
        assert verify_history(history).problems == ()


def test_writing_records_is_idempotent(tmp_path: Path) -> None:
    """The same state is stored as one file, however often it is written."""
    with open_test_history(tmp_path / "a") as history:
        store_deliveries(history, DELIVERED)
        names = history.write_deliveries()
        assert names == history.write_deliveries() == history.write_deliveries({"v1:a"})
        assert sum(map(is_delivery, history.store.names())) == 1


@pytest.mark.parametrize(("last", "expired"), [("recovered", ["v1:a"]), ("still-failing", []), ("changed", [])])
def test_pruning_keeps_what_numbers_a_failures_next_message(tmp_path: Path, last: str, expired: list[str]) -> None:
    """Otherwise the next failure would reuse the key of a closed ticket."""
    clock = ManualClock(wall_ns=START + 400 * 24 * 3600 * 10**9)
    rules = RetentionRules(keep=Duration.parse("90d"), keep_failing=Duration.parse("365d"), keep_logs=Duration(0))
    with open_test_history(tmp_path, clock=clock) as history:
        store_deliveries(history, DELIVERED, structs.replace(DELIVERED, key="v1:b", occasion=last, at=DELIVERED.at + 1))
        assert [one.key for one in find_expired_deliveries(history, rules)] == expired


def test_old_threads_are_pruned(tmp_path: Path) -> None:
    """A thread that has been idle for longer than failures are kept is removed, as are earlier states.

    Pending messages stay.
    """
    clock = ManualClock(wall_ns=START + 400 * 24 * 3600 * 10**9)
    rules = RetentionRules(keep=Duration.parse("90d"), keep_failing=Duration.parse("365d"), keep_logs=Duration(0))
    with open_test_history(tmp_path / "a", clock=clock) as history:
        waits = structs.replace(FAILED, key="v1:b", thread="u")
        young = structs.replace(DELIVERED, key="v1:c", thread="v", at=clock.wall_ns())
        history.store.add(dict([encode_delivery(structs.replace(waits, revision=0))]))
        store_deliveries(history, *(structs.replace(one, occasion="summary") for one in (PENDING, DELIVERED)), waits, young)
        old = find_expired_deliveries(history, rules)
        assert [one.key for one in old] == ["v1:a"]
        assert remove_deliveries(history, old) == 3
        assert {one.key for one in history.deliveries()} == {"v1:b", "v1:c"}
        assert verify_history(history).problems == ()


def test_old_summaries_are_not_selected_in_any_state() -> None:
    """An earlier release stored the pending state without its day, and pulling only that state would send it again."""
    pending, delivered = (encode_delivery(structs.replace(one, occasion="summary"))[0] for one in (PENDING, DELIVERED))
    failure = encode_delivery(structs.replace(DELIVERED, key="v1:b", occasion="first-failure"))[0]
    names = [re.sub(r"/\d\d/(\w+-)", r"/\1", pending), delivered, failure]
    assert select_deliveries(names, since=DELIVERED.at) == names
    assert select_deliveries(names, since=DELIVERED.at + 86_400 * 10**9) == [failure]
