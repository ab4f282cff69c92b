"""Tests that messages about a failure count and name all failing clusters, without one message per cluster."""

from collections.abc import Iterable
from pathlib import Path

from meshkit_chaos.notify.outbox.enqueue import enqueue_for_stored
from meshkit_chaos.notify.outbox.table import Outbox
from meshkit_chaos.notify.triggers import build_results_trigger
from tests.support.history.history_builder import START, add_invocation, evidence_of, open_test_history
from tests.support.notify.notification_simulator import DAY, SECOND, make_routing
from tests.support.run.virtual_runs import scenario_file_text, scenario_text


def names(numbers: Iterable[int]) -> tuple[str, ...]:
    return tuple(f"site-{number:03}" for number in numbers)


def test_one_command_leaves_one_row_per_message(tmp_path: Path) -> None:
    """Many results leave one summary per night and one message per cause, and sending them again adds nothing."""
    failing = evidence_of(scenario_file_text(scenario_text(objectives="[{converge: one-leader, within: 500ms}]")))
    trigger = build_results_trigger(make_routing(routes="[{id: all, to: [chat]}]"))
    with open_test_history(tmp_path / "h") as history:
        stored = [
            add_invocation(history, failing, at=START + number * SECOND, cluster=name, branch="main", commit="c0ffee")
            for number, name in enumerate(names(range(8)))
        ]
        for _ in range(2):
            enqueue_for_stored(history, stored, trigger, now=lambda _: START + DAY // 24)
            failure, summary = (one.delivery.action for one in Outbox(history.database).entries())
        assert failure.clusters == names(range(8))
        assert sum(point.count for point in summary.message.sections[-1].points) == 8
