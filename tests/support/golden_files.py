"""Golden files hold the expected wording. ``make golden`` rewrites them; review the difference before you commit it."""

import os
from pathlib import Path


def check_golden(path: Path, actual: bytes | str) -> None:
    """Compare with the golden file, or write it if ``UPDATE_GOLDEN=1`` is set."""
    data = actual.encode() if isinstance(actual, str) else actual
    if os.environ.get("UPDATE_GOLDEN") == "1":
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    expected = path.read_bytes() if path.exists() else b""
    assert data.decode() == expected.decode(), f"{path} is out of date; run `make golden` and review the difference"
