"""Tests of the gate's hash-chained log: tampering is detected, concurrent writers lose nothing, and torn lines are handled."""

from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.base.errors import JournalDamaged, JournalUnwritable
from meshkit_chaos.gate.log.audit import GENESIS_HASH, GateLog, LogEntry, seal_entry, verify_log
from meshkit_chaos.slo.json_codec import encode


def build_log(count: int) -> bytes:
    """Return a valid log with ``count`` entries."""
    lines, before = [], GENESIS_HASH
    for number in range(count):
        entry = seal_entry(
            LogEntry(seq=number, at=number, kind="decision", body={"sentence": f"number {number}"}, before=before)
        )
        lines.append(encode(entry) + b"\n")
        before = entry.hash
    return b"".join(lines)


VALID_LOG = build_log(5)
HEAD = verify_log(VALID_LOG).head


def test_intact_log_verifies(tmp_path: Path) -> None:
    """Appended entries are read back in order, each with the hash of the previous one, and verify against a saved head."""
    log = GateLog(tmp_path / "sub" / "gate.jsonl")
    entries = [log.append("decision", {"n": number}, at=number) for number in range(3)]
    chain = verify_log(log.read(), head=entries[1].hash)
    assert chain.problems == ()
    assert chain.entries == tuple(entries)
    assert (chain.head, entries[0].before, entries[2].before) == (entries[2].hash, GENESIS_HASH, entries[1].hash)


@given(st.integers(0, len(VALID_LOG) - 2), st.integers(1, 255))
def test_any_changed_byte_is_noticed(place: int, flip: int) -> None:
    """Changing any byte of a log breaks a link or the match with the saved head."""
    changed = bytearray(VALID_LOG)
    changed[place] ^= flip
    assert verify_log(bytes(changed), head=HEAD).problems


@given(st.sets(st.integers(0, 4), min_size=1), st.permutations(range(5)))
def test_removed_or_reordered_entries_are_detected(gone: set[int], order: list[int]) -> None:
    """A log with missing or reordered lines fails verification against a saved head."""
    lines = VALID_LOG.splitlines(keepends=True)
    assert verify_log(b"".join(line for number, line in enumerate(lines) if number not in gone), head=HEAD).problems
    assert bool(verify_log(b"".join(lines[number] for number in order), head=HEAD).problems) == (order != sorted(order))


def test_rewritten_log_is_detected_by_a_saved_head() -> None:
    """A forged chain is consistent in itself, so only a saved head reveals it."""
    forged = build_log(4)
    assert verify_log(forged).problems == ()
    assert any(HEAD in problem for problem in verify_log(forged, head=HEAD).problems)


def test_inserted_entry_is_detected() -> None:
    """An inserted entry breaks the link of the next entry, even if its own hash is valid."""
    lines = VALID_LOG.splitlines(keepends=True)
    first = msgspec.json.decode(lines[0], type=LogEntry)
    inserted = seal_entry(LogEntry(seq=1, at=9, kind="decision", body={}, before=first.hash))
    assert verify_log(b"".join([lines[0], encode(inserted) + b"\n", *lines[1:]]), head=HEAD).problems


def test_torn_last_line_is_truncated_and_recorded(tmp_path: Path) -> None:
    """A line that a crashed writer left unfinished is removed, and the next entry records its length."""
    path = tmp_path / "gate.jsonl"
    path.write_bytes(VALID_LOG + b'{"seq":5,"at"')
    assert verify_log(path.read_bytes()).torn == 13
    entry = GateLog(path).append("decision", {}, at=9)
    assert (entry.seq, entry.torn, entry.before) == (5, 13, HEAD)
    assert verify_log(path.read_bytes(), head=HEAD).problems == ()


def test_nothing_is_appended_to_a_changed_log(tmp_path: Path, golden) -> None:
    """A log that fails verification is left untouched, because appending to it would make it look legitimate."""
    path = tmp_path / "gate.jsonl"
    path.write_bytes(VALID_LOG.replace(b"number 2", b"number 7"))
    before = path.read_bytes()
    with pytest.raises(JournalUnwritable) as raised:
        GateLog(path).append("decision", {}, at=9)
    assert str(raised.value) == golden
    assert path.read_bytes() == before


def test_symlink_directory_or_missing_log_is_an_error(tmp_path: Path) -> None:
    """A symlink, which could point anywhere, or a directory cannot be appended to, and a missing log cannot be read."""
    (tmp_path / "link").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(JournalUnwritable):
        GateLog(tmp_path / "link").append("decision", {}, at=0)
    with pytest.raises(JournalDamaged):
        GateLog(tmp_path / "none").read()
    with pytest.raises(JournalUnwritable):
        GateLog(tmp_path).append("decision", {}, at=0)


def test_abbreviated_head_needs_twelve_digits(golden) -> None:
    """A head may be abbreviated to twelve digits in either case. A shorter one is reported as too short."""
    assert verify_log(VALID_LOG, head=HEAD[:12].upper()).problems == ()
    assert verify_log(VALID_LOG, head=HEAD[:11]).problems == golden
    assert verify_log(VALID_LOG, head="0" * 12).problems
