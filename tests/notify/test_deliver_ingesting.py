"""Tests that results and their notifications are stored once, in one transaction that sees all earlier decisions."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest
from history_builder import evidence_of, opened, variant, written
from msgspec import structs
from scripted_channel import action

from meshkit_chaos.history.data_model import HistoryReader, PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.evidence_archives import collect_evidence
from meshkit_chaos.history.history_store import evaluate_evidence
from meshkit_chaos.notify.delivery_types import Delivery, NotifyAction
from meshkit_chaos.notify.outbox import Outbox, load_deliveries
from meshkit_chaos.notify.result_ingestion import (
    Decider,
    enqueue_for_stored,
    enqueue_notifications,
    ingest_and_enqueue,
    preview_notifications,
)


def deciding(invocation: PastInvocation, scenarios: tuple[PastScenario, ...]) -> Decider:
    """Return a decider that sends one summary per invocation, and one message for the first result of each scenario."""

    def decide(history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> tuple[NotifyAction, ...]:
        assert any(one.invocation == invocation.invocation for one in history.invocations()), "it sees what was just taken in"
        first = [one.scenario for one in scenarios if len(history.results(ResultQuery(scenarios=(one.scenario,)))) == 1]
        assert not {f"first-{name}" for name in first} & {one.action.key for one in deliveries}
        summary = action(f"summary-{invocation.invocation}", occasion="summary", at=now)
        return (summary, *(action(f"first-{name}", thread=name, at=now) for name in first))

    return decide


def broken(invocation: PastInvocation, scenarios: tuple[PastScenario, ...]) -> Decider:
    del invocation, scenarios

    def decide(history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> tuple[NotifyAction, ...]:
        raise ZeroDivisionError("by design")

    return decide


def test_both_are_there_or_neither(tmp_path: Path) -> None:
    """If deciding raises an exception, neither results nor notifications are stored. A second attempt stores both."""
    out = written(evidence_of(), tmp_path / "out")
    with opened(tmp_path / "h") as history:
        with pytest.raises(ZeroDivisionError):
            ingest_and_enqueue(history, out, broken)
        assert history.invocations() == ()
        assert Outbox(history.database).entries() == ()
        added, decided = ingest_and_enqueue(history, out, deciding)
        assert added.status == "new"
        assert {one.key for one in decided.new} == {f"summary-{added.invocation}", "first-leader-killed"}
        assert len(Outbox(history.database).entries()) == 2


def test_twice_is_once(tmp_path: Path) -> None:
    """Ingesting the same results again enqueues only notifications whose keys are new."""
    out = written(evidence_of(), tmp_path / "out")
    with opened(tmp_path / "h") as history:
        ingest_and_enqueue(history, out, lambda *given: lambda *_: (action("a"),))
        added, decided = ingest_and_enqueue(history, out, lambda *given: lambda *_: (action("a"), action("b")))
        assert added.status == "known"
        assert ([one.key for one in decided.new], [one.key for one in decided.known]) == (["b"], ["a"])


def test_what_was_taken_in_silently_can_be_told(tmp_path: Path) -> None:
    """``history import`` sends nothing, but notifications for its results can be enqueued afterwards."""
    with opened(tmp_path / "h") as history:
        added = history.add(written(evidence_of(), tmp_path / "out"))
        assert len(enqueue_for_stored(history, added.invocation, deciding).new) == 2
        assert enqueue_for_stored(history, "nonsense", deciding).new == ()
        assert len(enqueue_notifications(history, lambda *_: (action("a"),)).changed_keys) == 1


def test_a_rehearsal_leaves_nothing(tmp_path: Path) -> None:
    """A preview decides on the same notifications as a real send, in the same order, and then rolls everything back."""
    first, second = evidence_of(), variant(evidence_of(), 60)
    with opened(tmp_path / "h") as history:
        states = [
            evaluate_evidence(collect_evidence(written(one, tmp_path / str(number))))
            for number, one in enumerate((first, second))
        ]
        decided, threads = preview_notifications(history, states, (), deciding)
        assert [one.occasion for one in decided.new] == ["summary", "first-failure", "summary"]
        assert threads == {}
        assert history.invocations() == ()
        assert Outbox(history.database).entries() == ()
        _, again = ingest_and_enqueue(history, tmp_path / "0", deciding)
        assert again.new == decided.new[:2] or [one.key for one in again.new] == [one.key for one in decided.new[:2]]


def test_what_was_replaced_is_only_looked_at_where_it_matters(tmp_path: Path) -> None:
    """Superseded reminders can number in the thousands, so only those about the current invocation are loaded."""
    first = structs.replace(action("a", occasion="still-failing"), invocations=("01KDVDNA00DECB4G9W1MCZ50J3",))
    with opened(tmp_path / "h") as history:
        enqueue_notifications(history, lambda *_: (first,))
        enqueue_notifications(history, lambda *_: (action("b", occasion="still-failing", replaces=("a",)),))
        with history.database.reading() as connection:
            assert [one.action.key for one in load_deliveries(connection, since=0)] == ["b"]
            assert [one.action.key for one in load_deliveries(connection, invocation=first.invocations[0], since=0)] == [
                "a",
                "b",
            ]
            assert load_deliveries(connection, since=first.at + 1) == ()
