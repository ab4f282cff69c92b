"""Tests for telling a release job's version stamps from a developer's edits."""

from __future__ import annotations

import pytest

from meshkit_chaos.commit_builds.version_stamps import is_only_stamped


@pytest.mark.parametrize(
    ("path", "before", "after"),
    [
        ("app.py", '__version__ = "dev"', '__version__ = "1.5.0rc1"'),
        ("app.py", "__version_info__ = (0, 0)", "__version_info__ = (1, 5)"),
        ("app.py", 'VERSION = "1.5.0"', 'VERSION = "1.5"\r\nGIT_SHA = "0a1b2c3"'),
        ("app.py", "BUILD_NUMBER = 0", "BUILD_NUMBER = 812"),
        ("app.py", "", 'BUILT_AT = "2026-01-15T10:00:00Z"'),
        ("package.json", '  "version": "0.0.0",', '  "version": "1.5.0",'),
        ("Node.csproj", "<Version>0.0.0</Version>", "<Version>1.5.0</Version>"),
        ("Info.cs", '[assembly: AssemblyVersion("0.0")]', '[assembly: AssemblyVersion("1.5")]'),
        ("main.go", 'var version string = "dev"', 'var version string = "v1.5.0"'),
        ("main.c", '#define VERSION "@VERSION@"', '#define VERSION "1.5"'),
        ("_version.py", "# A placeholder\nversion = None", "# Generated\nimport os\nversion = '1.5'"),
    ],
)
def test_stamps_are_recognised(path, before, after):
    """A stamp has both the name and the value of one, in any language."""
    assert is_only_stamped(path, f"start\n{before}\nend\n", f"start\n{after}\nend\n")


@pytest.mark.parametrize(
    ("path", "before", "after"),
    [
        ("raft.py", "self.commit_index = index", "self.commit_index = min(index, last)"),
        ("raft.py", "COMMIT_TIMEOUT = 5.0", "COMMIT_TIMEOUT = 0.5"),
        ("raft.py", "self.commit = 0", "self.commit = 1"),
        ("raft.py", "SHARDS = 1", "SHARDS = 3"),
        ("raft.py", "lock.release()", ""),
        ("raft.py", "", "lock.release()"),
        ("raft.py", "sync()\nreply()", "reply()\nsync()"),
        ("raft.py", "sync()", 'VERSION = "1.5"'),
        ("raft.py", "if version >= 1.4:", "if version >= 1.5:"),
        ("raft.py", 'serve(version="1.5", timeout=9)', 'serve(version="1.5", timeout=1)'),
        ("wire.py", "PROTOCOL_VERSION = 2", "PROTOCOL_VERSION = 1"),
        ("wire.py", 'WIRE_VERSION = "2.0"', 'WIRE_VERSION = "1.0"'),
        ("version.py", 'VERSION = "1.5"\nPROTOCOL = 2', 'VERSION = "1.5"\nPROTOCOL = 1'),
        ("version.py", 'VERSION = "1.4"\nPROTOCOL = 2', 'VERSION = "1.5"\nPROTOCOL = 1'),
        ("commit.py", "pass", "os.fsync(log)"),
    ],
)
def test_edits_are_no_stamps_although_they_have_similar_words(path, before, after):
    """These change what the program does."""
    assert not is_only_stamped(path, f"start\n{before}\nend\n", f"start\n{after}\nend\n")


@pytest.mark.parametrize(("path", "is_stamp"), [("VERSION", True), ("src/commit.txt", True), ("timeout.txt", False)])
def test_a_bare_value_is_a_stamp_if_its_file_is_named_like_one(path, is_stamp):
    """The file's name takes the place of the setting's."""
    assert is_only_stamped(path, "dev\n", "1.5\n") == is_stamp
