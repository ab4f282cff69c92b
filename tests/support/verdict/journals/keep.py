"""Archives a run's record as a regression test: ``python tests/support/verdict/journals/keep.py RUN_FOLDER NAME "what it
shows"``.

The script copies the journal and its sample blocks into ``tests/verdict/journals/NAME``, evaluates the record, and writes the
verdict that every later version must reproduce byte for byte. Review that verdict before you commit it, because it becomes the
reference.
"""

import shutil
import sys
from pathlib import Path

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL, SAMPLES, read_journal
from tests.support.paths import ROOT
from tests.support.verdict.journals.archived_records import EXPECTED, encoded_verdict

HERE = Path(__file__).parent
MAX_BYTES = 60_000


def keep(run: Path, name: str, why: str) -> Path:
    """Copy and evaluate a record, and write its README. Reject one that is too large or contains a local path."""
    folder = HERE / name
    folder.mkdir()
    (folder / SAMPLES).mkdir()
    shutil.copyfile(run / JOURNAL, folder / JOURNAL)
    for entry in read_journal(run)[0]:
        if isinstance(entry.event, ev.SamplesFlushed) and (run / SAMPLES / entry.event.block).is_file():
            shutil.copyfile(run / SAMPLES / entry.event.block, folder / SAMPLES / entry.event.block)
    (folder / "README").write_text(why.strip() + "\n", encoding="utf-8")
    size = sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())
    places = (b"/home/", b"/root/", b"/Users/", str(ROOT).encode())
    private = [text for text in places if text in (folder / JOURNAL).read_bytes()]
    if size > MAX_BYTES or private:
        shutil.rmtree(folder)
        reason = f"it names {private}" if private else f"{size} bytes, at most {MAX_BYTES} are kept: make a shorter run"
        raise SystemExit(f"{name} was not kept: {reason}")
    (folder / EXPECTED).write_bytes(encoded_verdict(folder))
    return folder


if __name__ == "__main__":
    if len(sys.argv) != 4:
        raise SystemExit(__doc__)
    kept = keep(Path(sys.argv[1]), sys.argv[2], sys.argv[3])
    sys.stdout.write((kept / EXPECTED).read_text(encoding="utf-8"))
