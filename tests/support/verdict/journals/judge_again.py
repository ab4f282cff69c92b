"""Rewrites every ``expected-verdict.json``. Review the resulting diff line by line."""

from tests.support.verdict.journals.archived_records import EXPECTED, archived_record_folders, encoded_verdict

if __name__ == "__main__":
    for folder in archived_record_folders():
        (folder / EXPECTED).write_bytes(encoded_verdict(folder))
