"""Tests of appending to the overrides file: concurrent writers, and files that cannot be appended to."""

from pathlib import Path

import pytest

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.gate.overrides.writer import append_entries
from meshkit_chaos.gate.policy.loader import load_overrides
from tests.support.gate.override_drafts import make_entry


def test_missing_directory_is_reported(tmp_path: Path, golden) -> None:
    """A path in a missing directory gives an error that names the file, not a traceback."""
    with pytest.raises(ChaosError) as raised:
        append_entries(tmp_path / "nowhere" / "chaos-overrides.yaml", "overrides", make_entry(0))
    assert str(raised.value) == golden


def test_file_that_is_not_utf8_is_left_unchanged(tmp_path: Path, golden) -> None:
    """A file with an undecodable byte is not rewritten, and the error gives the position of that byte."""
    file = tmp_path / "chaos-overrides.yaml"
    append_entries(file, "overrides", make_entry(0))
    before = file.read_bytes().replace(b"slower lease", b"na\xefve lease")
    file.write_bytes(before)
    with pytest.raises(ChaosError) as raised:
        append_entries(file, "overrides", make_entry(1))
    assert str(raised.value) == golden
    assert file.read_bytes() == before


def test_file_with_an_anchor_is_left_unchanged_with_a_paste_hint(tmp_path: Path, golden) -> None:
    """If the list has a YAML anchor, nothing is written and the hint contains the entry, ready to paste."""
    file = tmp_path / "chaos-overrides.yaml"
    append_entries(file, "overrides", make_entry(0))
    before = file.read_bytes().replace(b"overrides:", b"overrides: &all")
    file.write_bytes(before)
    with pytest.raises(ChaosError) as raised:
        append_entries(file, "overrides", make_entry(1))
    assert str(raised.value) == golden
    assert file.read_bytes() == before
    pasted = before.decode() + "".join(f"  {line}\n" for line in raised.value.hint.splitlines()[1:])
    loaded = load_overrides(pasted.encode(), path="x").value
    assert loaded is not None
    assert [one.id for one in loaded.entries] == ["accepted-0", "accepted-1"]
