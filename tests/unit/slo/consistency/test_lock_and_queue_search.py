"""Tests that the lock and queue checkers agree with a search through every order of a small history."""

import random
from itertools import groupby, pairwise, permutations

import pytest

from meshkit_chaos.slo.consistency.operations import Operation
from meshkit_chaos.slo.consistency.registry import check_history


def interleave(rng, steps):
    """Give (process, f, value) steps random starts and ends, with one operation at a time for each process."""
    pending, running, done, clock = list(steps), {}, [], 0
    while pending or running:
        clock += 1
        if pending and pending[0][0] not in running and (not running or rng.random() < 0.5):
            step = pending.pop(0)
            running[step[0]] = (*step, clock)
        else:
            process, f, value, start = running.pop(rng.choice(sorted(running)))
            done.append(Operation(process, f, value, start, clock, "ok"))
    return sorted(done, key=lambda one: one.start)


def possible_orders(operations):
    """Yield the orders in which no operation precedes one that had ended before it began."""
    for order in permutations(operations):
        if not any(later.end < one.start for number, one in enumerate(order) for later in order[number:]):
            yield order


def tokens_increase(order):
    """Return whether each change of the holder or the token raises the token."""
    holds = [token for (_, token), _ in groupby((one.process, one.value) for one in order)]
    return all(one < other for one, other in pairwise(holds))


def is_first_in_first_out(order):
    """Return whether each dequeue returns the oldest message."""
    queue = []
    for one in order:
        if one.f == "enqueue":
            queue.append(one.value)
        elif not queue or queue.pop(0) != one.value:
            return False
    return True


@pytest.mark.parametrize("seed", range(4))
def test_claims_pass_exactly_if_some_order_has_increasing_tokens(seed):
    """Overlapping claims must not hide a token that goes backwards."""
    rng = random.Random(seed)
    for _ in range(250):
        tokens = sorted(rng.choices(range(1, 6), k=rng.randint(2, 5)), key=lambda token: token + rng.random() * 3)
        history = interleave(rng, [(token % 3, "claim", token) for token in tokens])
        valid = any(map(tokens_increase, possible_orders(history)))
        assert check_history(history, "lock").verdict == ("pass" if valid else "fail"), history


@pytest.mark.parametrize("seed", range(4))
def test_a_queue_with_repeated_values_never_gets_a_wrong_verdict(seed):
    """The result may be inconclusive only if operations overlap."""
    rng = random.Random(seed)
    for _ in range(100):
        values, clients = rng.choices((1, 2), k=3), rng.choice((1, 3))
        steps = [*(("enqueue", one) for one in values), *(("dequeue", one) for one in rng.sample(values, 3))]
        history = interleave(rng, [(rng.randrange(clients), *step) for step in steps])
        valid = any(map(is_first_in_first_out, possible_orders(history)))
        allowed = {"pass" if valid else "fail"} | ({"inconclusive"} if clients > 1 else set())
        assert check_history(history, "queue").verdict in allowed, history


@pytest.mark.parametrize(
    ("answers", "verdict"),
    [
        ([("read", [1, 2]), ("read", [2, 1])], "fail"),
        ([("read", [2, 1]), ("dequeue", 1), ("dequeue", 2)], "fail"),
        ([("read", [2, 1]), ("drain", [1]), ("drain", [2])], "fail"),
        ([("read", [2, 1]), ("dequeue", 1), ("drain", [2])], "fail"),
        ([("read", [2, 1]), ("dequeue", 2), ("read", [1]), ("drain", [1])], "pass"),
    ],
)
def test_a_queue_has_one_order_for_overlapping_messages(answers, verdict):
    """Either order is allowed, but not both."""
    sends = [Operation(number, "enqueue", number, number, 2 + number, "ok") for number in (1, 2)]
    later = [Operation(0, f, value, 10 + 2 * number, 11 + 2 * number, "ok") for number, (f, value) in enumerate(answers)]
    assert check_history([*sends, *later], "queue").verdict == verdict
