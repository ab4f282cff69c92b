"""Rewrites every ``expected-verdict.json``. Review the resulting diff line by line."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))

from archived_records import EXPECTED, archived_record_folders, encoded_verdict

if __name__ == "__main__":
    for folder in archived_record_folders():
        (folder / EXPECTED).write_bytes(encoded_verdict(folder))
