"""Tests of the linearizability checker, mostly against a search that tries every order."""

from collections import Counter
from random import Random

import pytest
from msgspec import structs

from meshkit_chaos.slo.consistency.linearizability import SearchBudget, is_linearizable
from meshkit_chaos.slo.consistency.operations import NEVER, Operation
from meshkit_chaos.slo.consistency.registry import check_history
from tests.support.slo.consistency.history_builders import check, correct_register_events, parse, random_register_events
from tests.support.thoroughness import examples


def brute_force(operations, value=None):
    """Return whether some order of all acknowledged operations, and of any unknown ones, explains the results."""
    if all(one.outcome != "ok" for one in operations):
        return True
    for one in operations:
        rest = [other for other in operations if other is not one]
        if one.outcome == "fail" or any(other.outcome == "ok" and other.end < one.start for other in rest):
            continue
        old, new = {"read": (one.value, value), "write": (value, one.value)}.get(one.f) or one.value
        if old == value and brute_force(rest, new):
            return True
    return False


@pytest.mark.parametrize("batch", range(examples(10)))
def test_the_checker_agrees_with_brute_force(batch):
    """The two agree on batches of 1,000 histories of up to 8 operations, and each witness is a violation by itself."""
    answers = Counter()
    for seed in range(batch * 1000, batch * 1000 + 1000):
        rng = Random(seed)
        operations = parse(random_register_events(rng, rng.choice([2, 4, 6, 7, 8, 8])), "register")
        expected = brute_force(operations)
        assert is_linearizable(operations, SearchBudget()) is expected, seed
        answers[expected] += 1
        for anomaly in check_history(operations, "register").anomalies:
            others = [
                one if one in anomaly.witness or one.outcome == "fail" else structs.replace(one, outcome="unknown", end=NEVER)
                for one in operations
            ]
            assert not brute_force(others), seed
    assert min(answers[True], answers[False]) > 250


def crowded_history(rng):
    """Return a linearizable history with few values and many unknown outcomes, and change one result in half of the cases."""
    operations, value = [], None
    for number in range(rng.randint(4, 8)):
        f, new = rng.choice(["write", "write", "cas", "cas", "read"]), rng.choice([1, 1, 2, 10 + number])
        start, end = (10 * number + side * rng.choice([1, 4, 12, 25]) + number / 10 for side in (-1, 1))
        one = Operation(number, f, {"write": new, "cas": [value, new], "read": value}[f], start, end, "ok")
        unknown = f != "read" and rng.random() < 0.3
        operations.append(structs.replace(one, start=start - 60, end=NEVER, outcome="unknown") if unknown else one)
        value = value if f == "read" else new
    last = Operation(9, "read", rng.choice([value, rng.randint(1, 2)]), 200, 201, "ok")
    return sorted([*operations, last], key=lambda one: one.start)


@pytest.mark.parametrize("batch", range(4))
def test_the_checker_agrees_with_brute_force_if_unknown_writes_repeat_values(batch):
    """An unknown write can restore the current value, after a write that nobody observed."""
    for seed in range(batch * 2000, batch * 2000 + 2000):
        operations = crowded_history(Random(seed))
        assert is_linearizable(operations, SearchBudget()) is brute_force(operations), seed


@pytest.mark.parametrize("clients", [2, 5, 20])
def test_one_stale_read_is_found_in_a_long_history(clients):
    """A correct history passes, and after one read is made stale, the proof has that read and few other operations."""
    events = correct_register_events(Random(clients), 3000, clients=clients)
    assert check_history(parse(events, "register"), "register").verdict == "pass"
    reads = [event for event in events if (event["type"], event["f"]) == ("ok", "read")]
    reads[600]["value"] = reads[500]["value"]
    (anomaly,) = check_history(parse(events, "register"), "register").anomalies
    assert events[anomaly.affected[0].end - 1] is reads[600]
    assert len(anomaly.witness) <= 4


@pytest.mark.parametrize(
    ("text", "verdict"),
    [
        ("0 write 1; 0 write 2; 1 read 1", "fail"),
        ("0 write? 1; 1 write 2; 1 read 2; 1 read 1", "pass"),
        ("0 write? 1; 1 write 2; 1 read 1; 1 read 2", "fail"),
        ("0 write! 1; 1 write 2; 1 read 1", "fail"),
        ("0 write 1; 1 read true", "fail"),
        ("0 write 1; 1 read 1.0", "pass"),
        ('0 write {"a":[1]}; 1 read {"a":[1]}', "pass"),
        ("0 write 1; 0 cas? [1,2]; 1 cas? [2,3]; 2 read 3", "pass"),
        ("0 write 1; 0 cas [1,2]; 1 cas [1,3]", "fail"),
        ("0 write 1; 0 write null; 1 read null", "pass"),
        ("0 read 1", "fail"),
        ("0 read null", "inconclusive"),
        ("0 read null; 0 write 1", "inconclusive"),
        ("", "inconclusive"),
    ],
)
def test_verdicts(text, verdict):
    """An unknown write may take effect late, a failed one never, and a pass needs a write that was read."""
    assert check(text, "register").verdict == verdict


def test_an_exhausted_budget_is_inconclusive():
    """Without enough states, a history neither passes nor fails."""
    assert check("0 write 1; 0 read 1; 0 write 2; 0 read 2", "register", budget=1).verdict == "inconclusive"


def test_a_value_that_nobody_wrote_needs_no_search():
    """The budget does not reach the last read."""
    assert check("0 write 1; 0 read 1; 0 write 2; 0 read 2; 0 write 1; 0 read 3", "register", budget=1).verdict == "fail"
