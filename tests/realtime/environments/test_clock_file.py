"""Tests for the file that holds a member's clock offset: shifts add up, and a reset works on a full disk."""

import contextlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.process.clocks.libfaketime import ClockFile, ClockShift
from meshkit_chaos.faults import MovedClock
from tests.support.lab.lab_disk import small_disk

SECOND = 10**9


def test_accumulated_drift_stays_until_all_shifts_are_removed() -> None:
    """A clock that ran fast stays ahead by what it gained, whereas a jump is removed together with its fault."""
    fast = ClockShift().with_conditions([MovedClock(gains=0.5)], 10 * SECOND)
    assert fast.at(14 * SECOND) == 2 * SECOND
    both = fast.with_conditions([MovedClock(gains=0.5), MovedClock(ahead=-60)], 14 * SECOND)
    assert both.at(16 * SECOND) == -57 * SECOND
    assert both.with_conditions([MovedClock(gains=0.5), MovedClock(ahead=-60)], 15 * SECOND) is both
    slower = both.with_conditions([MovedClock(ahead=-60)], 16 * SECOND)
    assert slower.at(99 * SECOND) == -57 * SECOND
    assert slower.with_conditions([], 99 * SECOND) == ClockShift()


@pytest.mark.parametrize("fill", ["fill", "fill_with_files"])
def test_clock_is_reset_on_a_full_disk(tmp_path: Path, fill: str) -> None:
    """Resetting the clock needs neither a free block nor a free inode."""
    disk = small_disk(tmp_path / "disk")
    try:
        file = ClockFile(disk.seen / "notes")
        file.create()
        file.move(ClockShift(since=1, ahead=3600 * SECOND), now=SECOND)
        assert file.path.read_text(encoding="ascii").endswith("\n+3600000000000e-9\n")
        getattr(disk, fill)()
        for _ in range(2):
            file.reset()
            assert file.path.read_text(encoding="ascii") == "+0\n"
    finally:
        disk.close()


def test_reset_works_after_a_race_with_the_drift_process(tmp_path: Path) -> None:
    """The drift process may write a step during a reset, which must not spoil the next reset."""
    file = ClockFile(tmp_path)
    file.create()

    def drift() -> None:
        for _ in range(500):
            with contextlib.suppress(OSError):
                file.move(ClockShift(since=1, gains=SECOND // 5), now=SECOND)

    with ThreadPoolExecutor() as pool:
        drifting = pool.submit(drift)
        while not drifting.done():
            file.reset()
    file.reset()
    assert file.read_shift() == ClockShift()
