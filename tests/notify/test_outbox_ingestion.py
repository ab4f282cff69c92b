"""Tests that results and their notifications are stored once, in one transaction that sees all earlier decisions."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest
from history_builder import evidence_of, make_variant, open_test_history, write_results_dir
from msgspec import structs
from scripted_channel import make_action

from meshkit_chaos.history.bundle_evaluation import evaluate_evidence
from meshkit_chaos.history.data_model import HistoryReader, PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.evidence_archives import collect_evidence
from meshkit_chaos.notify.delivery_types import Delivery, NotifyAction
from meshkit_chaos.notify.outbox import Outbox, load_deliveries
from meshkit_chaos.notify.result_import_and_enqueue import (
    Decider,
    enqueue_for_stored,
    enqueue_notifications,
    ingest_and_enqueue,
    preview_notifications,
)


def make_decider(invocation: PastInvocation, scenarios: tuple[PastScenario, ...]) -> Decider:
    """Return a decider that sends one summary per invocation, and one message for the first result of each scenario."""

    def decide(history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> tuple[NotifyAction, ...]:
        assert any(one.invocation == invocation.invocation for one in history.invocations()), "it sees what was just taken in"
        first = [one.scenario for one in scenarios if len(history.results(ResultQuery(scenarios=(one.scenario,)))) == 1]
        assert not {f"first-{name}" for name in first} & {one.action.key for one in deliveries}
        summary = make_action(f"summary-{invocation.invocation}", occasion="summary", at=now)
        return (summary, *(make_action(f"first-{name}", thread=name, at=now) for name in first))

    return decide


def make_failing_decider(invocation: PastInvocation, scenarios: tuple[PastScenario, ...]) -> Decider:
    del invocation, scenarios

    def decide(history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> tuple[NotifyAction, ...]:
        raise ZeroDivisionError("by design")

    return decide


def test_results_and_notifications_are_stored_atomically(tmp_path: Path) -> None:
    """If deciding raises an exception, neither results nor notifications are stored. A second attempt stores both."""
    out = write_results_dir(evidence_of(), tmp_path / "out")
    with open_test_history(tmp_path / "h") as history:
        with pytest.raises(ZeroDivisionError):
            ingest_and_enqueue(history, out, make_failing_decider)
        assert history.invocations() == ()
        assert Outbox(history.database).entries() == ()
        added, decided = ingest_and_enqueue(history, out, make_decider)
        assert added.status == "new"
        assert {one.key for one in decided.new} == {f"summary-{added.invocation}", "first-leader-killed"}
        assert len(Outbox(history.database).entries()) == 2


def test_ingesting_twice_adds_no_duplicates(tmp_path: Path) -> None:
    """Ingesting the same results again enqueues only notifications whose keys are new."""
    out = write_results_dir(evidence_of(), tmp_path / "out")
    with open_test_history(tmp_path / "h") as history:
        ingest_and_enqueue(history, out, lambda *given: lambda *_: (make_action("a"),))
        added, decided = ingest_and_enqueue(history, out, lambda *given: lambda *_: (make_action("a"), make_action("b")))
        assert added.status == "known"
        assert ([one.key for one in decided.new], [one.key for one in decided.known]) == (["b"], ["a"])


def test_imported_results_can_be_notified_later(tmp_path: Path) -> None:
    """``history import`` sends nothing, but notifications for its results can be enqueued afterwards."""
    with open_test_history(tmp_path / "h") as history:
        added = history.add(write_results_dir(evidence_of(), tmp_path / "out"))
        assert len(enqueue_for_stored(history, added.invocation, make_decider).new) == 2
        assert enqueue_for_stored(history, "nonsense", make_decider).new == ()
        assert len(enqueue_notifications(history, lambda *_: (make_action("a"),)).changed_keys) == 1


def test_preview_stores_nothing(tmp_path: Path) -> None:
    """A preview decides on the same notifications as a real send, in the same order, and then rolls everything back."""
    first, second = evidence_of(), make_variant(evidence_of(), 60)
    with open_test_history(tmp_path / "h") as history:
        states = [
            evaluate_evidence(collect_evidence(write_results_dir(one, tmp_path / str(number))))
            for number, one in enumerate((first, second))
        ]
        decided, threads = preview_notifications(history, states, (), make_decider)
        assert [one.occasion for one in decided.new] == ["summary", "first-failure", "summary"]
        assert threads == {}
        assert history.invocations() == ()
        assert Outbox(history.database).entries() == ()
        _, again = ingest_and_enqueue(history, tmp_path / "0", make_decider)
        assert again.new == decided.new[:2] or [one.key for one in again.new] == [one.key for one in decided.new[:2]]


def test_superseded_rows_are_loaded_only_for_their_invocation(tmp_path: Path) -> None:
    """Superseded reminders can number in the thousands, so only those about the current invocation are loaded."""
    first = structs.replace(make_action("a", occasion="still-failing"), invocations=("01KDVDNA00DECB4G9W1MCZ50J3",))
    with open_test_history(tmp_path / "h") as history:
        enqueue_notifications(history, lambda *_: (first,))
        enqueue_notifications(history, lambda *_: (make_action("b", occasion="still-failing", replaces=("a",)),))
        with history.database.reading() as connection:
            assert [one.action.key for one in load_deliveries(connection, since=0)] == ["b"]
            assert [one.action.key for one in load_deliveries(connection, invocation=first.invocations[0], since=0)] == [
                "a",
                "b",
            ]
            assert load_deliveries(connection, since=first.at + 1) == ()
