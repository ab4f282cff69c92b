"""Builders, fixtures and sample values for ``test_lab_crashes.py`` and the tests that build on it."""

import os
import signal

from tests.support.lab.lab_runs import LabRun


def kill_both(run: LabRun) -> None:
    """Kill the watchdog and then the runner, before the runner can roll anything back."""
    watchdog = run.watchdog
    run.strike(signal.SIGSTOP)
    os.kill(watchdog, signal.SIGKILL)
    run.strike()
    assert run.ended() == -signal.SIGKILL
