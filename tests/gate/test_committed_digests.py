"""Tests that the digest of source in a commit equals the one that a run records for its checkout."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.execution.deployment_origin import read_digest
from meshkit_chaos.gate.binary_sources import committed_digest

FILES = ["src/a.py", "src/a/b.py", "src/a-b", "src/é\t[x]*.py", "src/__pycache__/a.pyc", "src2/run", "linked/x", "empty/file"]


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    """Commit names that git and Python sort differently, an executable, an empty file and a link."""
    monkeypatch.chdir(tmp_path)
    for file in map(Path, FILES):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(b"" if file.name == "file" else f"{file}\r\n\0\n".encode())
    Path("src2/run").chmod(0o755)
    Path("linked/y").symlink_to("x")
    for command in ("init --quiet", "add --force .", "-c user.name=a -c user.email=a@example.com commit --quiet -m first"):
        subprocess.run(["git", *command.split()], check=True)


@pytest.mark.parametrize("path", ["src", "src/a", "src/a.py", "src2", "src2/run", "empty"])
def test_a_commit_has_the_digest_of_its_checkout(path, monkeypatch):
    """The path starts at the repository's root, wherever the gate runs."""
    expected = read_digest(Path(path))
    monkeypatch.chdir("src2")
    assert committed_digest("HEAD", path) == expected != ""


def test_the_whole_repository_can_be_the_source():
    """Its path is a dot."""
    subprocess.run(["git", "rm", "--quiet", "-r", "linked"], check=True)
    tree = subprocess.run(["git", "write-tree"], check=True, capture_output=True, text=True).stdout.strip()
    assert committed_digest(tree, ".") == read_digest(Path()) != ""


@pytest.mark.parametrize(("revision", "path"), [("HEAD", "linked"), ("HEAD", "missing"), ("HEAD", "sr"), ("0" * 40, "src")])
def test_an_unknown_digest_is_empty(revision, path):
    """The gate then makes no claim about the source."""
    assert committed_digest(revision, path) == ""
