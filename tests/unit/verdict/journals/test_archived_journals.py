"""Tests that archived records keep their verdicts, and that every prefix of one is readable and does not pass."""

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.run.rollback.watchdog import earliest_deadline
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL, parse_lines
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record, fault_windows, outstanding_faults, phase_spans
from tests.support.golden_files import check_golden
from tests.support.verdict.journals.archived_records import EXPECTED, archived_record_folders, encoded_verdict

each_kept = pytest.mark.parametrize("folder", archived_record_folders(), ids=lambda folder: folder.name)


@each_kept
def test_archived_record_gives_the_same_verdict(folder: Path) -> None:
    """The verdict has exactly the expected bytes."""
    check_golden(folder / EXPECTED, encoded_verdict(folder).decode())


@each_kept
def test_archived_record_has_a_readme_and_is_small(folder: Path) -> None:
    """Each record has a README, is small, and contains no home directory path."""
    assert len((folder / "README").read_text(encoding="utf-8")) > 40
    assert sum(path.stat().st_size for path in folder.rglob("*") if path.is_file()) < 60_000
    assert b"/home/" not in (folder / JOURNAL).read_bytes()


def _cuts(data: bytes) -> Iterator[int]:
    """Yield cut positions in the middle of every line, and just before and after its newline."""
    end = 0
    for line in data.splitlines(keepends=True):
        yield end + len(line) // 2
        end += len(line)
        yield end - 1
        yield end


def _truncated_record(folder: Path, cut: int, whole: Record) -> Record:
    """Return the record of a run whose machine stopped after ``cut`` bytes were on disk."""
    data = (folder / JOURNAL).read_bytes()[:cut]
    entries, _, damage = parse_lines(data)
    digest = hashlib.sha256(data).hexdigest()
    return Record(entries=tuple(entries), samples=whole.samples, damage=damage, digest=digest)


# Each cut evaluates the whole record, so all cuts take fifteen times as long.
@pytest.mark.parametrize(
    "every", [pytest.param(15, id="some cuts"), pytest.param(1, id="every cut", marks=pytest.mark.nightly)]
)
@each_kept
def test_no_prefix_of_a_journal_passes(folder: Path, every: int) -> None:
    """A journal that is cut before its last line can be read and processed, and does not pass, whatever was sampled."""
    whole = read_record(folder)
    data = (folder / JOURNAL).read_bytes()
    for cut in list(_cuts(data))[::-every]:
        record = _truncated_record(folder, cut, whole)
        if cut < len(data) - 1:
            assert len(record.entries) <= data[:cut].count(b"\n")
        verdict = judge(record)
        assert not any("the evaluation of" in found.sentence and " crashed: " in found.sentence for found in verdict.findings)
        if not isinstance(record.entries[-1].event if record.entries else None, ev.RunFinished):
            assert verdict.verdict != "pass"
            assert verdict.outcome == "crashed"
        phase_spans(record)
        earliest_deadline(record)


@each_kept
def test_every_prefix_gives_the_outstanding_faults(folder: Path) -> None:
    """At every line, the outstanding faults are those intended and not reverted, newest first, each with its own undo."""
    lines = (folder / JOURNAL).read_bytes().splitlines(keepends=True)
    in_force: dict[str, list[object]] = {}
    for count, line in enumerate(lines, start=1):
        entries, _, _ = parse_lines(b"".join(lines[:count]))
        if len(entries) < count:
            return  # torn or altered from here on: what came before counts
        event = json.loads(line)["event"]
        if event["kind"] == "fault.intended":
            in_force[event["node"]] = event["undo"]
        if event["kind"] == "revert.done":
            in_force.pop(event["node"], None)
        folded = outstanding_faults(Record(entries=tuple(entries)))
        assert [window.node for window in folded] == list(reversed(in_force))
        for window in folded:
            undo_calls = [{"lever": type(call).__name__.lower(), "member": call.member} for call in window.undo]
            assert undo_calls == in_force[window.node]
        assert {window.node for window in folded} <= {window.node for window in fault_windows(Record(entries=tuple(entries)))}


def test_archive_covers_every_verdict_and_outcome() -> None:
    """The archived records cover every verdict and outcome, and clean, dirty and untouched environments."""
    verdicts = [judge(read_record(folder)) for folder in archived_record_folders()]
    assert {"pass", "fail", "inconclusive", "invalid", "not-run"} <= {verdict.verdict for verdict in verdicts}
    assert {"completed", "aborted", "crashed"} <= {verdict.outcome for verdict in verdicts}
    assert {"clean", "dirty", "untouched"} <= {verdict.environment for verdict in verdicts}
