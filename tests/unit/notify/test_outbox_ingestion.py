"""Tests that notifications are stored once, in one transaction that sees all earlier decisions."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.history.files.bundles import collect_evidence
from meshkit_chaos.history.importing.evaluation import evaluate_evidence
from meshkit_chaos.history.model import HistoryReader, InvocationResults
from meshkit_chaos.notify.model import Delivery, NotifyAction
from meshkit_chaos.notify.outbox.enqueue import (
    Decider,
    enqueue_for_stored,
    enqueue_notifications,
    preview_notifications,
)
from meshkit_chaos.notify.outbox.table import Outbox, load_deliveries
from tests.support.history.history_builder import evidence_of, make_variant, open_test_history, write_results_dir
from tests.support.notify.scripted_channel import START, make_action


def make_deciders(stored: Sequence[InvocationResults]) -> list[Decider]:
    """Return deciders that send one summary per invocation, and one message for a scenario that no earlier message has."""

    def decide(
        own: InvocationResults, history: HistoryReader, deliveries: Sequence[Delivery], now: int
    ) -> tuple[NotifyAction, ...]:
        invocation, scenarios = own
        assert len(history.invocations()) == len(stored), "all results are stored first"
        first = {one.scenario for one in scenarios} - {one.action.thread for one in deliveries}
        summary = make_action(f"summary-{invocation.invocation}", occasion="summary", at=now)
        return (summary, *(make_action(f"first-{invocation.invocation}", thread=name, at=now) for name in first))

    return [partial(decide, one) for one in stored]


def test_notifications_of_a_command_are_stored_atomically(tmp_path: Path) -> None:
    """If one decision raises an exception, no notification is stored. A second attempt stores all, and a third adds none."""

    def fail(*_: object) -> tuple[NotifyAction, ...]:
        raise ZeroDivisionError("by design")

    with open_test_history(tmp_path / "h") as history:
        name = history.add(write_results_dir(evidence_of(), tmp_path / "out")).invocation
        with pytest.raises(ZeroDivisionError):
            enqueue_for_stored(history, [name], lambda stored: [*make_deciders(stored), fail])
        assert Outbox(history.database).entries() == ()
        assert enqueue_for_stored(history, [name, name], make_deciders).changed_keys == {f"summary-{name}", f"first-{name}"}
        again = enqueue_for_stored(history, [name, "nonsense"], make_deciders)
        assert (again.new, [one.key for one in again.known]) == ((), [f"summary-{name}"])


def test_preview_stores_nothing(tmp_path: Path) -> None:
    """A preview decides on the same notifications as a real send, oldest result first, and then rolls everything back."""
    outs = [write_results_dir(make_variant(evidence_of(), number), tmp_path / str(number)) for number in (60, 1)]
    with open_test_history(tmp_path / "h") as history:
        states = [evaluate_evidence(collect_evidence(out)) for out in outs]
        decided, threads = preview_notifications(history, states, (), make_deciders)
        assert [one.occasion for one in decided.new] == ["summary", "first-failure", "summary"]
        assert threads == {}
        assert history.invocations() == ()
        assert Outbox(history.database).entries() == ()
        sent = enqueue_for_stored(history, [history.add(out).invocation for out in reversed(outs)], make_deciders)
        assert [one.key for one in sent.new] == [one.key for one in decided.new]


def test_superseded_rows_are_loaded_only_for_their_invocation(tmp_path: Path) -> None:
    """Superseded reminders can number in the thousands, so only those about the current invocation are loaded."""
    invocation = evaluate_evidence(evidence_of()).invocation
    first = structs.replace(make_action("a", occasion="still-failing", at=invocation.at), invocations=(invocation.invocation,))
    with open_test_history(tmp_path / "h") as history:
        enqueue_notifications(history, lambda *_: (first,))
        enqueue_notifications(history, lambda *_: (make_action("b", occasion="still-failing", replaces=("a",)),))
        with history.database.reading() as connection:
            assert [one.action.key for one in load_deliveries(connection, since=0)] == ["b"]
            assert [one.action.key for one in load_deliveries(connection, invocations=[invocation], since=0)] == ["a", "b"]
            assert load_deliveries(connection, since=max(first.at, START) + 1) == ()
