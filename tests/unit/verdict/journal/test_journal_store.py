"""Tests the journal store with torn, damaged and foreign data, full disks, concurrent writers and every prefix."""

import json
import os
import resource
import signal
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import JournalDamaged, JournalUnwritable
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import DAMAGED_TAIL, JOURNAL, SAMPLES, Journal, parse_lines, read_journal
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.thoroughness import examples

EVENTS = (
    ev.PhaseEntered(phase="baseline"),
    ev.MemberDied(member="node-1", detail="it ended"),
    ev.ProblemNoted(where="somewhere", message="ünï\ncode"),
    ev.RunFinished(outcome="completed"),
)
KEEP_FOLDER = (HealthCheck.function_scoped_fixture,)


def write_test_journal(folder: Path, events: tuple[ev.AnyEvent, ...] = EVENTS) -> bytes:
    with Journal.create(folder, ManualClock()) as journal:
        for event in events:
            journal.append(event)
    return (folder / JOURNAL).read_bytes()


def test_what_is_written_is_read(tmp_path: Path) -> None:
    """Entries are read back in order, numbered from 0 without gaps, and no damage is reported."""
    write_test_journal(tmp_path / "run")
    entries, damage, _ = read_journal(tmp_path / "run")
    assert [entry.event for entry in entries] == list(EVENTS)
    assert [entry.seq for entry in entries] == [0, 1, 2, 3]
    assert damage == ()


def test_every_prefix_is_readable(tmp_path: Path) -> None:
    """Wherever a journal is cut, all complete lines before the cut are read, and a torn line is reported."""
    data = write_test_journal(tmp_path / "run")
    ends = [0, *(place + 1 for place, byte in enumerate(data) if byte == ord("\n"))]
    for cut in range(len(data) + 1):
        entries, good, damage = parse_lines(data[:cut])
        assert good == max(end for end in ends if end <= cut)
        assert len(entries) == ends.index(good)
        assert bool(damage) is (cut != good)


@settings(max_examples=examples(200), deadline=None)
@given(st.binary(max_size=200))
def test_any_bytes_are_survived(data: bytes) -> None:
    """Reading arbitrary bytes raises nothing, and anything that is not a journal is reported as damage."""
    entries, good, damage = parse_lines(data)
    assert 0 <= good <= len(data)
    assert damage or (not data and not entries)


@pytest.mark.parametrize(
    ("line", "said"),
    [
        (b"garbage\n", "is not JSON"),
        (b"\xff\xfe\n", "is not JSON"),
        (b"[" * 5000 + b"\n", "is not JSON"),
        (b"{}\n", "is not a journal entry"),
        (b"[1]\n", "is not a journal entry"),
        (b'{"seq":9,"t":1,"event":{"kind":"phase.entered","phase":"hold"}}\n', "has seq 9 where 4 was expected"),
        (b'{"seq":4,"t":"x","event":{"kind":"phase.entered","phase":"hold"}}\n', "has seq 4"),
        (b'{"seq":4,"t":1,"event":{"kind":"phase.entered","phase":"lunch"}}\n', "is not a valid phase.entered"),
        (b'{"seq":4,"t":1,"event":{"kind":"phase.entered"}}\n', "is not a valid phase.entered"),
        (b"\n", "is not JSON"),
    ],
)
def test_garbage_ends_the_record_there(tmp_path: Path, line: bytes, said: str) -> None:
    """An unreadable line ends the record. The damage report gives its number and how many lines follow it."""
    data = write_test_journal(tmp_path / "run")
    entries, good, (damage,) = parse_lines(data + line + b'{"seq":5,"t":1,"event":{"kind":"x"}}\n')
    assert (len(entries), good) == (4, len(data))
    assert damage.startswith("line 5 ")
    assert said in damage
    assert "the line after it is ignored" in damage


def test_a_line_that_is_missing_is_seen(tmp_path: Path, golden) -> None:
    """If a line was removed, the record ends before the gap."""
    lines = write_test_journal(tmp_path / "run").splitlines(keepends=True)
    entries, _, (damage,) = parse_lines(b"".join((*lines[:1], *lines[2:])))
    assert len(entries) == 1
    assert damage == golden


def test_an_unknown_kind_is_kept(tmp_path: Path) -> None:
    """An event from a newer version is kept unchanged, and the following entries are read too."""
    data = write_test_journal(tmp_path / "run")
    newer = b'{"seq":4,"t":9,"event":{"kind":"quantum.leap","far":[1,{"a":null}]}}\n'
    entries, _, damage = parse_lines(data + newer + b'{"seq":5,"t":9,"event":{"kind":"phase.entered","phase":"hold"}}\n')
    assert damage == ()
    assert entries[4].event == ev.Unknown(kind="quantum.leap", data={"kind": "quantum.leap", "far": [1, {"a": None}]})
    assert entries[5].event == ev.PhaseEntered(phase="hold")


def test_a_record_is_never_begun_twice(tmp_path: Path, golden) -> None:
    """Creating a journal in a directory that already has one is rejected, and leaves that one untouched."""
    before = write_test_journal(tmp_path / "run")
    with pytest.raises(JournalUnwritable) as raised:
        Journal.create(tmp_path / "run", ManualClock())
    assert str(raised.value) == golden
    assert (tmp_path / "run" / JOURNAL).read_bytes() == before


def test_takeover_removes_the_torn_line_and_records_that(tmp_path: Path) -> None:
    """A second writer removes the torn line, records its identity and the bytes removed, and continues the numbering."""
    data = write_test_journal(tmp_path / "run")
    torn = b'{"seq":4,"t":12,"ev'
    (tmp_path / "run" / JOURNAL).write_bytes(data + torn)
    with Journal.take_over(tmp_path / "run", ManualClock(), writer="recover", reason="asked") as journal:
        journal.append(ev.TeardownDone(left=()))
    entries, damage, after = read_journal(tmp_path / "run")
    assert after.startswith(data)
    assert damage == ()
    assert entries[4].event == ev.WriterChanged(writer="recover", pid=os.getpid(), cut=len(torn), reason="asked")
    assert [entry.seq for entry in entries] == list(range(6))
    assert not (tmp_path / "run" / DAMAGED_TAIL).exists()


def test_a_takeover_keeps_what_it_cuts_from_a_damaged_record(tmp_path: Path) -> None:
    """If more than a torn line is unreadable, the removed data is saved next to the journal, because it may be evidence."""
    lines = write_test_journal(tmp_path / "run").splitlines(keepends=True)
    rest = b"gar\xffbage\n" + lines[2] + lines[3]
    (tmp_path / "run" / JOURNAL).write_bytes(lines[0] + lines[1] + rest)
    Journal.take_over(tmp_path / "run", ManualClock(), writer="watchdog", reason="the runner died").close()
    assert (tmp_path / "run" / DAMAGED_TAIL).read_bytes() == rest
    assert len(read_journal(tmp_path / "run")[0]) == 3


def test_takeover_fails_cleanly_if_it_cannot_save_the_tail(tmp_path: Path) -> None:
    """The takeover raises ``JournalUnwritable``, because an unexpected error would keep its caller from rolling back."""
    data = write_test_journal(tmp_path / "run") + b"garbage\n"
    (tmp_path / "run" / JOURNAL).write_bytes(data)
    (tmp_path / "run" / DAMAGED_TAIL).mkdir()
    with pytest.raises(JournalUnwritable):
        Journal.take_over(tmp_path / "run", ManualClock(), writer="watchdog", reason="the runner died")
    assert (tmp_path / "run" / JOURNAL).read_bytes() == data
    (tmp_path / "run" / DAMAGED_TAIL).rmdir()
    Journal.take_over(tmp_path / "run", ManualClock(), writer="recover", reason="asked").close()


def test_one_writer_at_a_time(tmp_path: Path) -> None:
    """A journal cannot be taken over while its writer lives, and the attempt leaves it untouched."""
    with Journal.create(tmp_path / "run", ManualClock()) as journal:
        journal.append(EVENTS[0])
        before = (tmp_path / "run" / JOURNAL).read_bytes()
        with pytest.raises(BlockingIOError):
            Journal.take_over(tmp_path / "run", ManualClock(), writer="recover", reason="asked")
        assert (tmp_path / "run" / JOURNAL).read_bytes() == before
    Journal.take_over(tmp_path / "run", ManualClock(), writer="recover", reason="asked").close()


def test_a_link_is_never_followed(tmp_path: Path) -> None:
    """A journal that is a symbolic link is neither read nor taken over."""
    write_test_journal(tmp_path / "real")
    (tmp_path / "run").mkdir()
    (tmp_path / "run" / JOURNAL).symlink_to(tmp_path / "real" / JOURNAL)
    with pytest.raises(JournalDamaged):
        read_journal(tmp_path / "run")
    with pytest.raises(JournalUnwritable):
        Journal.take_over(tmp_path / "run", ManualClock(), writer="recover", reason="asked")


@pytest.fixture
def small_files() -> Callable[[int], None]:
    """A function that limits the size of files that this process writes, until the test ends."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    old = signal.signal(signal.SIGXFSZ, signal.SIG_IGN)

    def limit(size: int) -> None:
        resource.setrlimit(resource.RLIMIT_FSIZE, (size, before[1]))

    yield limit  # type: ignore[misc]  # a generator fixture
    resource.setrlimit(resource.RLIMIT_FSIZE, before)
    signal.signal(signal.SIGXFSZ, old)


def test_a_write_that_fails_leaves_the_file_as_it_was(tmp_path: Path, small_files: Callable[[int], None]) -> None:
    """A line that does not fit leaves no fragment, the error names the directory, and later lines can still be written."""
    folder = tmp_path / "run"
    with Journal.create(folder, ManualClock()) as journal:
        journal.append(EVENTS[0])
        before = (folder / JOURNAL).read_bytes()
        small_files(len(before) + 100)
        with pytest.raises(JournalUnwritable, match=str(folder)):
            journal.append(ev.ProblemNoted(where="x", message="y" * 4000))
        assert (folder / JOURNAL).read_bytes() == before
        small_files(10**6)
        journal.append(EVENTS[3])
    assert [entry.event for entry in read_journal(folder)[0]] == [EVENTS[0], EVENTS[3]]


def test_a_record_that_cannot_be_begun_leaves_no_journal(tmp_path: Path, small_files: Callable[[int], None]) -> None:
    """An empty journal would look like a damaged one, and hide the reason why there is none."""
    small_files(100)
    with pytest.raises(JournalUnwritable):
        Journal.create(tmp_path / "run", ManualClock())
    small_files(10**6)
    assert not (tmp_path / "run" / JOURNAL).exists()


def test_a_block_that_cannot_be_written_leaves_nothing(tmp_path: Path, small_files: Callable[[int], None]) -> None:
    """A failed block write leaves no partial file, which would be worse than none."""
    with Journal.create(tmp_path / "run", ManualClock()) as journal:
        small_files(100)
        with pytest.raises(JournalUnwritable):
            journal.write_block(b"x" * 1000)
        small_files(10**6)
    assert list((tmp_path / "run" / SAMPLES).iterdir()) == []


def test_space_for_the_rollback_is_kept(tmp_path: Path) -> None:
    """Disk space is reserved during a run, and released on request or at the end."""
    with Journal.create(tmp_path / "run", ManualClock()) as journal:
        (reserve,) = [path for path in (tmp_path / "run").iterdir() if path.name.endswith("reserve")]
        assert reserve.stat().st_blocks * 512 >= 128 * 1024
        journal.release_reserve()
        assert not reserve.exists()
    assert sorted(path.name for path in (tmp_path / "run").iterdir()) == [JOURNAL, SAMPLES]


def test_directory_that_cannot_be_created_is_reported(tmp_path: Path, golden) -> None:
    """The error message gives the path and the cause."""
    (tmp_path / "file").touch()
    with pytest.raises(JournalUnwritable) as raised:
        Journal.create(tmp_path / "file" / "run", ManualClock())
    assert str(raised.value) == golden


@pytest.mark.parametrize("name", ["../../etc/passwd", "x" * 32, "", "0" * 31, "a/b"])
def test_a_block_outside_the_record_is_never_read(tmp_path: Path, name: str) -> None:
    """A block name that could point outside the record is treated as damage, not as a path."""
    write_test_journal(tmp_path / "run", (ev.SamplesFlushed(block=name, bytes=1, rounds=1, samples=1),))
    (damage,) = read_record(tmp_path / "run").damage
    assert "sample block" in damage


@settings(max_examples=examples(50), deadline=None, suppress_health_check=KEEP_FOLDER)
@given(st.data())
def test_one_changed_byte_never_goes_unnoticed_and_never_raises(tmp_path: Path, data: st.DataObject) -> None:
    """A journal with one byte changed is read without an error, and its digest differs."""
    folder = tmp_path / "run"
    whole = write_test_journal(folder) if not folder.exists() else (folder / "whole").read_bytes()
    (folder / "whole").write_bytes(whole)
    place = data.draw(st.integers(0, len(whole) - 1))
    (folder / JOURNAL).write_bytes(whole)
    digest = read_record(folder).digest
    changed = bytearray(whole)
    changed[place] ^= data.draw(st.integers(1, 255))
    (folder / JOURNAL).write_bytes(changed)
    assert read_record(folder).digest != digest


def test_readers_see_entries_once_they_are_written(tmp_path: Path) -> None:
    """A follower receives each entry only after it is in the file."""
    seen: list[int] = []

    def reader(entry: ev.Entry) -> None:
        lines = (tmp_path / "run" / JOURNAL).read_bytes().splitlines()
        assert json.loads(lines[-1])["seq"] == entry.seq
        seen.append(entry.seq)

    with Journal.create(tmp_path / "run", ManualClock()) as journal:
        journal.follow(reader)
        for event in EVENTS:
            journal.append(event)
    assert seen == [0, 1, 2, 3]


def test_the_journal_belongs_to_its_owner_alone(tmp_path: Path) -> None:
    """Only the owner can write a journal, whatever the umask, because the rollback reads its undo calls from it."""
    old = os.umask(0)
    try:
        write_test_journal(tmp_path / "run")
    finally:
        os.umask(old)
    assert (tmp_path / "run" / JOURNAL).stat().st_mode & 0o777 == 0o600
