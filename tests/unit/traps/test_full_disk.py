"""Trap 27: the disk is full. No fault is injected without its intent on disk, and active faults are reverted."""

import errno
import json
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import JournalUnwritable
from meshkit_chaos.verdict.invocation_log import (
    LOG,
    InvocationEnded,
    InvocationLog,
    InvocationStarted,
    read_invocation_log,
)
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal import files
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.run.not_a_pass_checks import check_not_a_pass
from tests.support.run.virtual_runs import Staged, finish_invocation, invoke

EVENT_KINDS = (
    ev.DeployIntended,
    ev.DeployDone,
    ev.SteadyStateChecked,
    ev.FingerprintTaken,
    ev.TargetResolved,
    ev.FaultIntended,
    ev.FaultInjected,
    ev.EffectObserved,
    ev.HoldDone,
    ev.RevertIntended,
    ev.RevertDone,
    ev.EnvironmentVerified,
)


class FillingDisk:
    """A disk that becomes full, except for the reserved space, when an event of the given kind is written."""

    def __init__(self, kind: type, *, reserve: int) -> None:
        self.kind = kind
        self.full = False
        self.reserve = 0
        self._kept = reserve
        self.refused: list[ev.AnyEvent] = []

    def install(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """Patch the journal's writes to go through this disk."""
        write, append, release = (
            files.Journal._write_line,
            files.Journal.append,
            files.Journal.release_reserve,
        )

        def appending(journal: files.Journal, event: ev.AnyEvent, *, sync: bool = False) -> ev.Entry:
            self.full = self.full or isinstance(event, self.kind)
            try:
                return append(journal, event, sync=sync)
            except JournalUnwritable:
                self.refused.append(event)
                raise

        def writing(journal: files.Journal, line: bytes, *, sync: bool) -> None:
            if self.full and len(line) > self.reserve:
                raise OSError(errno.ENOSPC, "No space left on device")
            self.reserve -= len(line) if self.full else 0
            write(journal, line, sync=sync)

        def releasing(journal: files.Journal) -> None:
            self.reserve += self._kept
            self._kept = 0
            release(journal)

        monkeypatch.setattr(files.Journal, "append", appending)
        monkeypatch.setattr(files.Journal, "_write_line", writing)
        monkeypatch.setattr(files.Journal, "release_reserve", releasing)


@pytest.mark.parametrize("kind", EVENT_KINDS, ids=lambda kind: kind.__name__)
@pytest.mark.parametrize("reserve", [0, 100_000], ids=["nothing kept", "space kept"])
def test_trap_27_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: type, reserve: int) -> None:
    """Whenever the disk fills up, no fault lacks its intent, all faults are reverted, the run does not pass, and the cause is
    named.
    """
    disk = FillingDisk(kind, reserve=reserve)
    disk.install(monkeypatch)
    staged = Staged()
    invoked = invoke(tmp_path / "out", staged=staged)
    monkeypatch.undo()
    assert all(member.starts <= 2 for member in staged.mesh.mesh.members.values())
    record = read_record(invoked.out / "runs" / "leader-killed" / "001")
    on_disk = {event.node for _, event in record.of(ev.FaultIntended)}
    if any(isinstance(event, ev.FaultIntended) for event in disk.refused):
        assert not on_disk
        assert all(member.starts == 1 for member in staged.mesh.mesh.members.values()), "a fault came without its intent"
    assert disk.refused
    if reserve:
        verdict = check_not_a_pass(finish_invocation(invoked.out), code=2, verdict=_verdict(invoked.out))
        assert "the disk is full" in json.dumps(verdict)
        assert str(invoked.out) in json.dumps(verdict) or "free space" in json.dumps(verdict)
        assert isinstance(record.entries[-1].event, ev.RunFinished)
        assert record.entries[-1].event.outcome == "aborted"
    else:
        assert finish_invocation(invoked.out).code in {2, 3}


def _verdict(out: Path) -> str:
    (run,) = json.loads((out / "verdict.json").read_bytes())["runs"]
    return str(run["verdict"])


def test_trap_27_invocation_log_takes_no_half_lines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """A line that does not fit leaves no fragment in the invocation log, so later lines can still be read."""
    log = InvocationLog(tmp_path)
    started = InvocationStarted(
        invocation="i",
        tool="t",
        file="f",
        file_digest="d",
        environment="e",
        seed=1,
        subject={},
        selection=(),
        scenarios=(),
        wall_ns=0,
    )
    log.append(started)
    before = (tmp_path / LOG).read_bytes()
    space_left = [10]

    def nearly_full(descriptor: int, data: bytes) -> int:
        if not space_left:
            raise OSError(errno.ENOSPC, "No space left on device")
        return write(descriptor, data[: space_left.pop()])

    write = files.os.write
    monkeypatch.setattr("os.write", nearly_full)
    with pytest.raises(JournalUnwritable) as raised:
        log.append(InvocationEnded(reason="done"))
    assert str(raised.value) == golden
    assert raised.value.hint == golden
    monkeypatch.undo()
    assert (tmp_path / LOG).read_bytes() == before
    log.append(InvocationEnded(reason="done"))
    log.close()
    assert read_invocation_log(tmp_path) == (started, InvocationEnded(reason="done"))
