"""Stress test with seeded disruptions of the runner, watchdog, a member or the disk: no leftovers, no false pass.

``MESHKIT_CHAOS_STORM=300 python -m pytest tests/realtime/lab/test_lab_storm.py -n 2`` disrupts 300 runs instead of 30.
"""

import os
from collections.abc import Callable
from contextlib import ExitStack

import pytest

from tests.support.lab.disruptions import DISK_SIZE, DisruptedRun, Disruption, DisruptionResult
from tests.support.lab.lab_disk import small_disk
from tests.support.lab.lab_runs import Sandbox
from tests.support.lab.lab_yaml_files import shorten_deadlines

_SEEDS = "MESHKIT_CHAOS_STORM"


@pytest.mark.sample("0", "4", "6", "8", "10", "12", "13")
@pytest.mark.parametrize("seed", range(int(os.environ.get(_SEEDS, "30"))))
def test_disrupted_run_leaves_nothing_and_never_falsely_passes(
    lab: Sandbox, note_blow: Callable[[DisruptionResult], None], seed: int
) -> None:
    """The watchdog cleans up, or ``recover`` does if it died too, and the record never evaluates to a false pass."""
    blow = Disruption.drawn(seed)
    if blow.kind == "SIGSTOP runner":
        shorten_deadlines(lab.folder)
    with ExitStack() as after:
        disk = None
        if blow.kind == "full disk":
            disk = small_disk(lab.folder / "disk", size=DISK_SIZE)
            after.callback(disk.close)
            after.callback(lab.sweep)
        try:
            note_blow(DisruptedRun(blow, lab, disk).weather())
        except BaseException as error:
            error.add_note(f"{blow}\nin {lab.folder}\nreplay: {replay_command(seed)}")
            raise


def replay_command(seed: int) -> str:
    """Return the command that repeats the disruption for ``seed``."""
    name = test_disrupted_run_leaves_nothing_and_never_falsely_passes.__name__
    return f"{_SEEDS}={seed + 1} python -m pytest 'tests/realtime/lab/test_lab_storm.py::{name}[{seed}]'"
