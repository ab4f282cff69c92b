"""Lists and evaluates the archived run records, one per directory."""

from pathlib import Path

from meshkit_chaos.slo.json_codec import encode_pretty
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal.files import JOURNAL
from meshkit_chaos.verdict.journal.reader import read_record

EXPECTED = "expected-verdict.json"
HERE = Path(__file__).parent


def archived_record_folders() -> list[Path]:
    """Return the directory of every archived record."""
    return sorted(path.parent for path in HERE.glob(f"*/{JOURNAL}"))


def encoded_verdict(folder: Path) -> bytes:
    """Evaluate the record in ``folder``, and return the encoded verdict."""
    return encode_pretty(judge(read_record(folder)))
