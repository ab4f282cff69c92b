"""A run reports the lasting effects that its faults had on a persistent system."""

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import Staged, run_virtual


@pytest.mark.parametrize("deployed", [False, True])
def test_a_role_that_moved_in_a_persistent_environment_is_reported(tmp_path, deployed):
    """The run still passes and ends clean."""
    ran = run_virtual(tmp_path, staged=Staged(deployed=deployed))
    assert (ran.verdict.verdict, ran.verdict.environment) == ("pass", "clean")
    assert [event.where for _, event in ran.record.of(ev.ProblemNoted)] == ([] if deployed else ["role leader"])
