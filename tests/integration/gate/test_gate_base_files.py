"""Tests that the gate treats an edit of a base file as an edit of the environments that extend it."""

from pathlib import Path

import pytest

from tests.support.gate.life_model import FAST, MESH, SLOW
from tests.support.gate.real_repository import blocking_codes, commit_and_push, follow_advice, imported_run, start_repository


def write_chain(*bases: str, text: str) -> None:
    """Make mesh.yaml extend each of the files in turn. The last one has the text."""
    for file, base in zip(("mesh.yaml", *bases), bases, strict=False):
        Path(file).write_text(f"version: 1\nname: mesh\nextends: {base}\n")
    Path(bases[-1]).parent.mkdir(exist_ok=True)
    Path(bases[-1]).write_text(text)


@pytest.mark.parametrize("bases", [("base.yaml",), ("shared/base.yaml",), ("middle.yaml", "base.yaml")])
def test_pass_with_a_later_base_file_does_not_count(tmp_path, monkeypatch, bases):
    """A slow build that passed with main's base file is blocked, and the suggested run shows its failure."""
    start_repository(tmp_path, monkeypatch)
    write_chain(*bases, text=MESH % SLOW)
    build = commit_and_push()
    write_chain(*bases, text=MESH % FAST)
    commit_and_push()
    imported_run(commit=build)
    assert blocking_codes(build) == {"a": "other-subject"}
    follow_advice(build)
    assert blocking_codes(build) == {"a": "failed"}


@pytest.mark.parametrize("later_bases", [("base.yaml",), ("new.yaml",), ("new.yaml", "base.yaml")])
def test_the_suggested_run_uses_the_base_files(tmp_path, monkeypatch, later_bases):
    """If main's base file has more members, an earlier pass no longer counts, and the suggested command opens the gate."""
    start_repository(tmp_path, monkeypatch)
    write_chain("base.yaml", text=MESH % FAST)
    build = commit_and_push()
    imported_run()
    assert blocking_codes(build) == {}
    write_chain(*later_bases, text=(MESH % FAST).replace("count: 3", "count: 5"))
    commit_and_push()
    assert list(blocking_codes(build)) == ["a"]
    follow_advice(build)
    assert blocking_codes(build) == {}


def test_pass_with_only_the_base_file_of_a_later_commit_does_not_count(tmp_path, monkeypatch):
    """No commit has this combination of files."""
    start_repository(tmp_path, monkeypatch)
    write_chain("base.yaml", text=MESH % SLOW)
    own = Path("mesh.yaml").read_text()
    build = commit_and_push()
    Path("base.yaml").write_text(MESH % FAST)
    Path("mesh.yaml").write_text(own + "simulated: {rejoin: 300ms}\n")
    commit_and_push()
    Path("mesh.yaml").write_text(own)
    imported_run(commit=build)
    assert blocking_codes(build) == {"a": "other-subject"}
