"""Tests that the background gate decision yields to page rendering but is never blocked by it for good."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

from gate_builders import make_history, make_result

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.cache.background_gate_evaluation import (
    SCENARIOS_PER_QUERY,
    BackgroundGate,
    RenderTracker,
    YieldingReader,
)
from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.history.data_model import ResultQuery

TIMEOUT_S = 60.0
NAMES = tuple(f"scenario-{number}" for number in range(2 * SCENARIOS_PER_QUERY + 1))
HISTORY = make_history(*(make_result("pass", scenario=name, hours=hours) for name in NAMES for hours in (2, 9, 4)))


def test_background_work_waits_for_last_page() -> None:
    """Background work keeps waiting as long as any page is still rendering."""
    traffic, went_on = RenderTracker(), threading.Event()
    first, second = threading.Event(), threading.Event()
    both = threading.Barrier(3)

    def page(until: threading.Event) -> None:
        with traffic.page():
            both.wait(TIMEOUT_S)
            assert until.wait(TIMEOUT_S)

    def work() -> None:
        while traffic.wait_until_idle(TIMEOUT_S) is False:
            pass
        went_on.set()

    with ThreadPoolExecutor(3) as pool:
        pages = [pool.submit(page, until) for until in (first, second)]
        both.wait(TIMEOUT_S)
        pool.submit(work)
        first.set()
        pages[0].result(TIMEOUT_S)
        assert not went_on.is_set()
        second.set()
        assert went_on.wait(TIMEOUT_S)


def test_stuck_page_does_not_block_background_work() -> None:
    """The wait for a page times out, so background work continues while the page renders."""
    traffic = RenderTracker()
    with traffic.page():
        assert not traffic.wait_until_idle(0.001)
    assert traffic.wait_until_idle(0.001)


def test_page_waiting_for_decision_does_not_delay_it() -> None:
    """A page that waits for the decision does not count as rendering until the wait is over."""
    traffic = RenderTracker()
    beside = BackgroundGate(lambda: "", ManualClock(), wait_s=TIMEOUT_S, traffic=traffic)

    def decide() -> Decision | None:
        assert traffic.wait_until_idle(TIMEOUT_S)
        return None

    with traffic.page():
        assert beside.answer("", decide).current
        assert traffic.active_count == 1
    with traffic.aside():  # this thread is not rendering a page
        assert traffic.active_count == 0
    assert traffic.active_count == 0


def test_batched_query_equals_single_query() -> None:
    """A query for many scenarios runs in batches, yields before each batch, and returns the same results."""
    gave_way: list[int] = []
    polite = YieldingReader(HISTORY, lambda: gave_way.append(1))
    for ask in (
        ResultQuery(scenarios=NAMES),
        ResultQuery(scenarios=NAMES, newest=2),
        ResultQuery(scenarios=NAMES[:2]),
        ResultQuery(newest=1),
    ):
        key = {(one.scenario, one.at): one for one in HISTORY.results(ask)}
        found = polite.results(ask)
        assert {(one.scenario, one.at): one for one in found} == key
        assert [one.at for one in found] == sorted((one.at for one in found), reverse=True)
    assert len(gave_way) == 3 + 3 + 1 + 1
    assert polite.known() == HISTORY.known()
    assert polite.invocations(since=1) == HISTORY.invocations(since=1)


def test_pages_do_not_wait_after_a_slow_decision() -> None:
    """After a decision that took seconds, pages skip the wait, because the next decision would not be ready in time either."""
    state, clock, may = ["one"], ManualClock(), threading.Event()
    beside = BackgroundGate(lambda: state[0], clock, wait_s=0.05)

    def slow() -> Decision | None:
        clock.advance_to(clock.monotonic_ns() + 10 * 10**9)
        return None

    while not beside.answer("", slow).current:
        pass
    state[0] = "two"

    def waits() -> Decision | None:
        assert may.wait(TIMEOUT_S)
        return None

    beside._wait_s = TIMEOUT_S  # makes any wait by the page noticeable
    assert not beside.answer("", waits).current
    may.set()
