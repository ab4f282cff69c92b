"""Plants a leaked secret in a run's results, and searches files for it."""

import json
from pathlib import Path

SECRET_VALUE = "plain-but-secret"


def plant_leaked_secret(out: Path, file: str, *, text: str = SECRET_VALUE) -> Path:
    """Write the secret into a file of the run, and add the journal event that a run writes when it finds a leak."""
    (folder,) = (out / "runs").glob("*/*")
    place = folder / file
    place.parent.mkdir(exist_ok=True)
    place.write_text(text)
    journal = folder / "journal.jsonl"
    lines = journal.read_text().splitlines()
    entry = {"seq": len(lines), "t": 9, "event": {"kind": "secret.leaked", "secret": "TOKEN", "file": file}}
    journal.write_text("\n".join([*lines, json.dumps(entry, separators=(",", ":"))]) + "\n")
    return place


def find_files_with_secret(folder: Path) -> list[str]:
    return [str(path) for path in folder.rglob("*") if path.is_file() and SECRET_VALUE.encode() in path.read_bytes()]
