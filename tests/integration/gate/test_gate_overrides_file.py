"""Tests of appending to the overrides file: concurrent writers, and files that cannot be appended to."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier
from typing import Any

import pytest

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.gate.overrides.writer import append_overrides
from meshkit_chaos.gate.policy.loader import load_overrides

WRITERS = 8


def make_entry(number: int) -> dict[str, Any]:
    return {
        "id": f"accepted-{number}",
        "subject": {"commit": "9fceb02d"},
        "scenario": f"scenario-{number}",
        "objective": "converge-one-leader",
        "accept": {"within": "9s"},
        "reason": "slower lease, fixed in 1.4.3",
        "ticket": "MESH-123",
        "author": "ann",
        "approver": "bo",
        "created": "2026-11-20T10:00:00Z",
        "expires": "2026-11-27T10:00:00Z",
        "proof": {"review": f"https://forge.example/{number}"},
    }


def test_concurrent_writers_lose_no_entry(tmp_path: Path) -> None:
    """After eight concurrent appends, the file has all eight entries and no temporary file is left."""
    file, together = tmp_path / "chaos-overrides.yaml", Barrier(WRITERS)

    def write(number: int) -> None:
        together.wait()
        append_overrides(file, make_entry(number))

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(WRITERS)))
    loaded = load_overrides(file.read_bytes(), path=str(file))
    assert loaded.value is not None
    assert {one.id for one in loaded.value.entries} == {f"accepted-{number}" for number in range(WRITERS)}
    assert [one.name for one in tmp_path.iterdir()] == [file.name]


def test_missing_directory_is_reported(tmp_path: Path, golden) -> None:
    """A path in a missing directory gives an error that names the file, not a traceback."""
    with pytest.raises(ChaosError) as raised:
        append_overrides(tmp_path / "nowhere" / "chaos-overrides.yaml", make_entry(0))
    assert str(raised.value) == golden


def test_file_that_is_not_utf8_is_left_unchanged(tmp_path: Path, golden) -> None:
    """A file with an undecodable byte is not rewritten, and the error gives the position of that byte."""
    file = tmp_path / "chaos-overrides.yaml"
    append_overrides(file, make_entry(0))
    before = file.read_bytes().replace(b"slower lease", b"na\xefve lease")
    file.write_bytes(before)
    with pytest.raises(ChaosError) as raised:
        append_overrides(file, make_entry(1))
    assert str(raised.value) == golden
    assert file.read_bytes() == before


def test_file_with_an_anchor_is_left_unchanged_with_a_paste_hint(tmp_path: Path, golden) -> None:
    """If the list has a YAML anchor, nothing is written and the hint contains the entry, ready to paste."""
    file = tmp_path / "chaos-overrides.yaml"
    append_overrides(file, make_entry(0))
    before = file.read_bytes().replace(b"overrides:", b"overrides: &all")
    file.write_bytes(before)
    with pytest.raises(ChaosError) as raised:
        append_overrides(file, make_entry(1))
    assert str(raised.value) == golden
    assert file.read_bytes() == before
    pasted = before.decode() + "".join(f"  {line}\n" for line in raised.value.hint.splitlines()[1:])
    loaded = load_overrides(pasted.encode(), path="x").value
    assert loaded is not None
    assert [one.id for one in loaded.entries] == ["accepted-0", "accepted-1"]
