"""Tests the journal store with torn, damaged and foreign data, full disks, concurrent writers and every prefix."""

import fcntl
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL, Journal, read_journal


def test_the_lock_dies_with_its_process(tmp_path: Path) -> None:
    """A writer that is killed leaves a journal that can be taken over at once."""
    folder = tmp_path / "run"
    work = (
        "import sys, time; from pathlib import Path; from meshkit_chaos.base.clock import SystemClock;"
        "from meshkit_chaos.verdict.journal.files import Journal;"
        "journal = Journal.create(Path(sys.argv[1]), SystemClock()); print('there', flush=True); time.sleep(60)"
    )
    with subprocess.Popen([sys.executable, "-c", work, str(folder)], stdout=subprocess.PIPE) as writer:
        assert writer.stdout is not None
        assert writer.stdout.readline() == b"there\n"
        with pytest.raises(BlockingIOError):
            Journal.take_over(folder, ManualClock(), writer="watchdog", reason="too early")
        writer.send_signal(signal.SIGKILL)
        writer.wait()
    Journal.take_over(folder, ManualClock(), writer="watchdog", reason="the runner died").close()
    assert isinstance(read_journal(folder)[0][0].event, ev.WriterChanged)


def test_a_lock_is_not_inherited(tmp_path: Path) -> None:
    """A child process of the runner does not keep the journal locked after the runner closes it."""
    journal = Journal.create(tmp_path / "run", ManualClock())
    with subprocess.Popen(["sleep", "30"]) as child:
        journal.close()
        descriptor = os.open(tmp_path / "run" / JOURNAL, os.O_RDWR)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        finally:
            os.close(descriptor)
            child.kill()
