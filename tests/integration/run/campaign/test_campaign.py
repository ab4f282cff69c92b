"""Tests one invocation: scenario selection, repeats, and the results of announced runs."""

from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command
from tests.support.run.virtual_runs import (
    Staged,
    invoke,
    scenario_file_text,
    scenario_text,
)

SECOND_SCENARIO = scenario_text(more="tags: [slow]").replace("id: leader-killed", "id: leader-killed-again")
TWO = scenario_file_text(scenario_text(more="tags: [smoke]"), SECOND_SCENARIO)


@pytest.mark.parametrize("deployed", [True, False], ids=["torn down", "standing"])
def test_dirty_run_stops_the_invocation_only_if_persistent(tmp_path: Path, deployed: bool, golden) -> None:
    """After a teardown, the next scenario deploys afresh. On a dirty persistent environment, no further scenario runs."""
    invoked = invoke(tmp_path / "out", TWO, staged=Staged(misbehaviour={"start": "raises"}, deployed=deployed))
    assert invoked.code == 3
    assert (invoked.out / "runs" / "leader-killed-again").exists() is deployed
    recovery = command("recover", invoked.out)
    if deployed:
        assert recovery.code == 0
        assert recovery.out.count("nothing to roll back, because the environment") == 2
        assert recovery.out == golden
