"""Tests of appending to the overrides file: concurrent writers, and files that cannot be appended to."""

from pathlib import Path

import pytest

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.gate.overrides.writer import append_entries
from meshkit_chaos.gate.policy.loader import load_overrides, parse_versions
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


ITEM = (
    "{id: %s, subject: {commit: c1}, scenario: s, objective: o, accept: {within: 9s}, reason: %s, ticket: t, author: ann, "
    'approver: bo, created: "2026-11-01", expires: "2026-11-08"}'
)
REVOKED = "revoked:\n- {id: a, by: c, reason: x}\n"
FIRST, SECOND = ITEM % ("a", "r"), ITEM % ("b", "r")


@pytest.mark.parametrize(
    "text",
    [
        f"# Ours\n---\nversion: 1\noverrides:\n  # old\n  - {FIRST}\n\n# new\n  - {SECOND}\n{REVOKED}",
        f"overrides:\r\n- {FIRST}\r\n- {SECOND}\r\nversion: 1\r\n",
        f"version: 1\noverrides: [\n  {FIRST},\n  {SECOND}]\n",
        f"{{version: 1,\noverrides: [{FIRST}, {SECOND}]}}\n",
        f"version: 1\noverrides:\n  - {ITEM % ('a', '&why slow')}\n  - {ITEM % ('b', '*why')}\n",
    ],
    ids=["comments", "CRLF", "flow list", "flow mapping", "anchor"],
)
def test_a_past_version_has_the_entries_of_the_whole_file(text):
    """Its items are parsed one by one where that is possible."""
    whole, (past,) = load_overrides(text.encode(), path="o.yaml", lints=False).value, parse_versions([text.encode()])
    assert (len(past.entries), past.entries, past.revoked) == (2, whole.entries, whole.revoked)


def test_past_versions_share_their_parsed_items():
    """Otherwise the gate's time would grow with the square of their number."""
    texts = (f"version: 1\noverrides:\n  - {FIRST}\n{more}".encode() for more in ("", f"  - {SECOND}\n"))
    older, newer = parse_versions(texts)
    assert older.entries[0] is newer.entries[0]
