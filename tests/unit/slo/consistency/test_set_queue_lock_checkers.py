"""Tests of the anomalies that the set, queue and lock checkers find, and of the histories that they must not blame."""

import pytest

from tests.support.slo.consistency.history_builders import check


def summarise(text, model):
    result = check(text, model)
    assert all(anomaly.witness for anomaly in result.anomalies)
    return {anomaly.kind: len(anomaly.affected) for anomaly in result.anomalies} or result.verdict


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("0 add 1; 0 add 2; 1 read [2,1]", "pass"),
        ("0 add 1; 0 add 2; 0 add 3; 1 read [2]", {"lost": 2}),
        ("0 add 1; 1 read null", {"lost": 1}),
        ("0 add 1; 0 add? 2; 1 add? 3; 2 read [1,3]", "pass"),
        ("0 add 1; 0 add? 2; 2 read [1,2]; 2 read [1]", {"lost": 1}),
        ("0 add? 2; 2 read [2]; 1 add 1; 2 read []", {"lost": 2}),
        ("0 add? 2; 2 read [2]; 2 read []", {"lost": 1}),
        ("0 add 1; 0 add? 2; 2 read [1,2]; 2 read [1]; 2 read [1,2]", "pass"),
        ("0 add 1; 0 add? 2; 1 invoke read; 2 invoke read; 1 ok read [1,2]; 2 ok read [1]", "pass"),
        ("0 add 1; 0 add 2; 1 read [1,2,1]", {"duplicated": 1}),
        ("0 add? 1; 0 add 1; 1 read [1,1]", "pass"),
        ("0 add 1; 1 read []; 1 read [1]", "pass"),
        ("0 add 1; 1 read [1]; 1 read []", {"lost": 1}),
        ("0 add 1; 1 invoke read; 2 invoke read; 1 ok read []; 2 ok read [1]", "inconclusive"),
        ("0 add 1; 1 invoke read; 2 invoke read; 1 ok read [1]; 2 ok read []", "inconclusive"),
        ("0 add 1; 0 add 2; 1 invoke read; 2 invoke read; 1 ok read []; 2 ok read [1]", {"lost": 1}),
        ("0 add 1; 0 add! 2; 1 read [1,2,9]", {"unexpected": 2}),
        ("0 add 1; 1 read [1,2]; 0 add 2; 1 read [1,2]", {"unexpected": 1}),
        ('0 add 1; 1 read ["1"]', {"lost": 1, "unexpected": 1}),
        ("0 add 1; 1 read [1]; 0 add 2", "inconclusive"),
        ("0 add 1; 1 read?", "inconclusive"),
        ("0 add? 1; 1 read []", "inconclusive"),
    ],
)
def test_set(text, expected):
    """A value is lost if it was acknowledged or read, and a later final read lacks it."""
    assert summarise(text, "set") == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("0 enqueue 1; 0 enqueue 2; 1 dequeue 1; 1 drain [2]", "pass"),
        ("0 enqueue 1; 0 enqueue 1; 1 drain [1,1]", "pass"),
        ("0 enqueue 1; 0 enqueue 2; 1 drain [2]", {"lost": 1}),
        ("0 enqueue 1; 1 dequeue null", {"lost": 1}),
        ("0 enqueue 1; 0 enqueue 1; 1 drain [1]", {"lost": 1}),
        ("0 enqueue 1; 0 enqueue? 2; 1 drain [1]", "pass"),
        ("0 enqueue 1; 1 dequeue?; 2 drain []", "inconclusive"),
        ("0 enqueue 1; 0 enqueue 2; 1 dequeue?; 2 drain []", {"lost": 1}),
        ("0 enqueue 1; 0 enqueue 2; 1 drain?; 2 drain []", "inconclusive"),
        ("0 enqueue 1; 0 enqueue 2; 1 dequeue 1", "inconclusive"),
        ("0 enqueue 1; 1 dequeue 1; 2 drain [1]", {"duplicated": 1}),
        ("0 enqueue 1; 0 enqueue! 2; 1 drain [1,2]", {"unexpected": 1}),
        ("1 dequeue 1; 0 enqueue 1", {"unexpected": 1}),
        ("0 enqueue 1; 0 enqueue 2; 1 drain [2,1]", {"reordered": 1}),
        ("0 enqueue 1; 0 enqueue 2; 1 dequeue 2; 2 dequeue 1", {"reordered": 1}),
        ("0 enqueue? 1; 1 enqueue 2; 2 drain [2,1]", "pass"),
        ("0 invoke enqueue 1; 1 enqueue 2; 0 ok enqueue 1; 2 drain [2,1]", "pass"),
        ("0 enqueue 1; 0 enqueue 2; 1 invoke dequeue; 2 dequeue 2; 1 ok dequeue 1", "pass"),
    ],
)
def test_queue(text, expected):
    """Concurrent and unknown operations have no order, and an unknown read may have taken a message."""
    assert summarise(text, "queue") == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("0 acquire 1; 0 release; 1 acquire 2; 1 release", "pass"),
        ("0 acquire; 1 acquire!; 0 release; 1 acquire", "pass"),
        ("0 acquire 1; 1 acquire 2", {"two-holders": 1}),
        ("0 acquire; 0 release!; 1 acquire", {"two-holders": 1}),
        ("0 acquire; 1 acquire; 1 release; 2 acquire; 0 release", {"two-holders": 2}),
        ("0 acquire; 1 acquire!; 1 release; 2 acquire", {"two-holders": 1}),
        ("0 acquire; 0 release?; 1 acquire", "pass"),
        ("0 acquire; 5 release; 1 acquire", "pass"),
        ("0 acquire; 5 release; 1 acquire; 0 release", {"two-holders": 1}),
        ("0 acquire; 5 release?; 1 acquire; 0 release", {"two-holders": 1}),
        ("0 acquire; 5 release; 1 acquire; 0 acquire", {"two-holders": 1}),
        ("0 acquire?; 1 acquire", "pass"),
        ("0 acquire; 0 invoke release; 1 acquire; 0 ok release", "pass"),
        ("0 acquire 1; 1 invoke acquire; 0 release; 1 ok acquire 2", "pass"),
        ("0 acquire 7; 0 acquire 7; 0 release", "pass"),
        ("0 acquire 7; 0 release; 1 acquire 7", {"token-not-increased": 1}),
        ("0 acquire 7; 0 release; 0 acquire 5; 0 release; 1 acquire 6", {"token-not-increased": 2}),
        ("0 acquire!", "inconclusive"),
        ("0 acquire 7; 0 release; 1 acquire", "inconclusive"),
        ("0 claim; 0 claim!; 1 claim 7", "inconclusive"),
        ("0 claim 1; 1 claim!; 0 claim 1; 0 claim!; 1 claim 2; 1 claim 2", "pass"),
        ("0 claim 1; 0 claim!; 1 claim 2; 0 claim 1", {"two-holders": 1}),
        ("0 claim; 1 claim; 0 claim", {"two-holders": 1}),
        ("0 claim; 0 claim!; 1 claim; 1 claim!; 0 claim", "pass"),
        ("0 claim 1; 0 invoke claim; 1 claim 2; 0 ok claim 1", "pass"),
        ("0 invoke claim; 1 claim 2; 0 ok claim 1", "pass"),
        ("0 claim 7; 1 claim 7", {"token-not-increased": 1}),
        ("0 claim 7; 1 claim 6", {"token-not-increased": 1}),
        ("0 claim 7; 0 claim 8; 0 claim 7", {"token-not-increased": 1}),
    ],
)
def test_lock(text, expected):
    """A client holds the lock from the end of its acquire to the start of its release."""
    assert summarise(text, "lock") == expected


@pytest.mark.parametrize(
    ("read", "anomalies"),
    [("[1,2,3]", []), ("[1,3]", []), ("[2,1,3]", ["reordered"]), ("[3,2]", ["reordered"]), ("[1,2,1]", ["duplicated"])],
)
def test_a_log_has_one_order_for_concurrent_messages(read, anomalies):
    """Any order is allowed, but every reader must see the same one."""
    sends = "; ".join(f"{number} {kind} enqueue {number}" for kind in ("invoke", "ok") for number in (1, 2, 3))
    assert [one.kind for one in check(f"{sends}; 4 read {read}; 5 drain [1,2,3]", "queue").anomalies] == anomalies
