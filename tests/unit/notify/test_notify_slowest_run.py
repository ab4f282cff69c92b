"""Of several failed runs, notifications and the gate quote the slowest, so that an override sized from them is large enough."""

import pytest

from meshkit_chaos.notify.decisions.recurrence import causes_of
from meshkit_chaos.notify.messages.parts import describe_failure
from tests.support.gate.gate_builders import SECOND, make_decision, make_history, make_result, make_run


@pytest.mark.parametrize("seconds", [(9, 6), (6, 9), (6, 9, 7)])
def test_the_slowest_failed_run_is_quoted(seconds):
    """The notification and the gate quote the slowest failed run, whatever its position among the runs."""
    runs = tuple(make_run("fail", number, time=((took - 1) * SECOND, took * SECOND)) for number, took in enumerate(seconds, 1))
    failed = make_result("fail", runs=runs)
    assert str(9 * SECOND) in describe_failure(failed, causes_of(failed)[0])
    assert str(9 * SECOND) in make_decision(make_history(failed)).items[0].sentence
