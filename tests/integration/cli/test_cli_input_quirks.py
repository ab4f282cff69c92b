"""Tests for files as people save, paste and type them: they work, or the error names the real cause and a working fix."""

from pathlib import Path

import pytest

from tests.support.cli.saved_encodings import ENCODINGS, NEW_COMMAND, project
from tests.support.run.in_process_cli import command

__all__ = ["project"]  # fixtures


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_every_encoding_gives_the_same_plan(encoding):
    """Every encoding works with Windows line endings and no final newline, and `new` can add to such files."""
    before = command("plan", "--seed", "1").out
    for file in Path().glob("*.yaml"):
        file.write_bytes(file.read_text().rstrip().replace("\n", "\r\n").encode(encoding))
    assert command("plan", "--seed", "1").out == before
    assert (command(*NEW_COMMAND).code, command("lint").code) == (0, 0)
