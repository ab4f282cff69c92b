"""Tests that ``--wait`` ends the retries, even if every attempt is so slow that the next one is already due."""

import threading
from types import SimpleNamespace

import pytest

from meshkit_chaos.notify.outbox.workers import _run_worker


@pytest.mark.parametrize(
    ("keys", "state", "deadline", "attempts"),
    [("abababab", "pending", 3, 3), ("abababab", "pending", 45, 5), ("abcd", "delivered", 0, 4)],
)
def test_retries_end_after_the_deadline(keys, state, deadline, attempts):
    """Each attempt takes 10 ns. Messages that can be delivered are still sent."""
    left = [SimpleNamespace(state=state, action=SimpleNamespace(key=key)) for key in keys]
    clock = SimpleNamespace(monotonic_ns=lambda: 10 * (len(keys) - len(left)))
    _run_worker(lambda: left.pop(0) if left else None, deadline=deadline, clock=clock, stop=threading.Event())
    assert len(keys) - len(left) == attempts
