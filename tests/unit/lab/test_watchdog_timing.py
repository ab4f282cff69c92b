"""Tests when the watchdog considers a runner hung: the deadlines in the journal, and the heartbeat."""

import os
from collections.abc import Iterator

import pytest

from meshkit_chaos.faults import Resume
from meshkit_chaos.run.rollback.watchdog import HeartbeatMonitor, earliest_deadline
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record


def record_of(*events: ev.AnyEvent) -> Record:
    return Record(entries=tuple(ev.Entry(seq=seq, t=seq, event=event) for seq, event in enumerate(events)))


S = 10**9
DEPLOY = ev.DeployIntended(marker="m", data="", deadline=100 * S)
FAULT = ev.FaultIntended(node="a", fault="pause", members=("x",), calls=(), undo=(Resume("x"),), deadline=60 * S)
REVERT = ev.RevertIntended(node="a", members=("x",), calls=(Resume("x"),), deadline=20 * S)


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ((), None),
        ((DEPLOY,), 100 * S),
        ((DEPLOY, FAULT), 60 * S),
        ((DEPLOY, FAULT, REVERT), 22 * S),
        ((DEPLOY, FAULT, REVERT, ev.RevertDone(node="a")), 100 * S),
        ((DEPLOY, FAULT, REVERT, ev.RevertFailed(node="a", reason="no")), 60 * S),
        ((DEPLOY, ev.TeardownIntended(marker="m", deadline=30 * S)), 32 * S),
        ((DEPLOY, ev.TeardownIntended(marker="m", deadline=30 * S), ev.TeardownDone(left=())), None),
    ],
)
def test_earliest_pending_deadline_applies(events: tuple[ev.AnyEvent, ...], expected: int | None) -> None:
    """Every unfinished intent has a deadline. Reverts and teardowns get a little longer to report their failure."""
    assert earliest_deadline(record_of(*events)) == expected


def test_retried_revert_has_a_new_deadline() -> None:
    """A second revert intent after a failure has its own deadline."""
    failed = ev.RevertFailed(node="a", reason="no")
    again = ev.RevertIntended(node="a", members=("x",), calls=(), deadline=40 * S)
    assert earliest_deadline(record_of(FAULT, REVERT, failed, again)) == 42 * S


class HeartbeatPipe:
    """A runner's heartbeat pipe and its monitor, polled at times that the test chooses."""

    def __init__(self) -> None:
        self.reading, self.writing = os.pipe()
        self.signs = HeartbeatMonitor(self.reading, os.getpid())
        self.now = 0

    def missing(self, *, looks: int, every: int = S // 10) -> bool:
        """Poll ``looks`` times, ``every`` nanoseconds apart, and return whether the last poll found the heartbeat missing."""
        for _ in range(looks):
            self.now += every
            missing = self.signs.is_overdue(self.now)
        return missing

    def show_life(self) -> None:
        """Send one heartbeat."""
        os.write(self.writing, b".")

    def close(self) -> None:
        os.close(self.reading)
        os.close(self.writing)


@pytest.fixture
def pulse() -> Iterator[HeartbeatPipe]:
    made = HeartbeatPipe()
    try:
        yield made
    finally:
        made.close()


def test_heartbeat_is_missing_after_thirty_seconds(pulse: HeartbeatPipe) -> None:
    """The heartbeat counts as missing after 300 silent polls, a tenth of a second apart."""
    assert not pulse.missing(looks=300)
    assert pulse.missing(looks=2)


def test_one_heartbeat_resets_the_timer(pulse: HeartbeatPipe) -> None:
    """Each heartbeat restarts the count, however rare heartbeats are on a busy machine."""
    for _ in range(20):
        assert not pulse.missing(looks=290)
        pulse.show_life()


def test_machine_suspend_does_not_count_as_silence(pulse: HeartbeatPipe) -> None:
    """Hours between two polls, in which neither process ran, count no more than one slow poll."""
    pulse.show_life()
    assert not pulse.missing(looks=10)
    assert not pulse.missing(looks=5, every=3600 * S)
    assert not pulse.missing(looks=250)


def test_starved_watchdog_waits_longer(pulse: HeartbeatPipe) -> None:
    """If the watchdog itself runs only every five seconds, the runner may be silent for ten minutes."""
    assert not pulse.missing(looks=120, every=5 * S)


def test_closed_heartbeat_pipe_is_not_a_missing_heartbeat(pulse: HeartbeatPipe) -> None:
    """The runner closes the pipe when its loop ends and it writes the report. Only deadlines apply after that."""
    os.close(pulse.writing)
    assert not pulse.missing(looks=1000)
    pulse.writing = os.open(os.devnull, os.O_WRONLY)
