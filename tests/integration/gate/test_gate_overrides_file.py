"""Tests of appending to the overrides file: concurrent writers, and files that cannot be appended to."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier

from meshkit_chaos.gate.overrides.writer import append_entries
from meshkit_chaos.gate.policy.loader import load_overrides
from tests.support.gate.override_drafts import make_entry

WRITERS = 8


def test_concurrent_writers_lose_no_entry(tmp_path: Path) -> None:
    """After eight concurrent appends, the file has all eight entries and no temporary file is left."""
    file, together = tmp_path / "chaos-overrides.yaml", Barrier(WRITERS)

    def write(number: int) -> None:
        together.wait()
        append_entries(file, "overrides", make_entry(number))

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(WRITERS)))
    loaded = load_overrides(file.read_bytes(), path=str(file))
    assert loaded.value is not None
    assert {one.id for one in loaded.value.entries} == {f"accepted-{number}" for number in range(WRITERS)}
    assert [one.name for one in tmp_path.iterdir()] == [file.name]
