"""Tests that the gate treats an edit of a base file as an edit of the environments that extend it."""

from pathlib import Path

import pytest

from tests.support.gate.sample_project import FAST, MESH, SLOW


def write_chain(*bases: str, text: str) -> None:
    """Make mesh.yaml extend each of the files in turn. The last one has the text."""
    for file, base in zip(("mesh.yaml", *bases), bases, strict=False):
        Path(file).write_text(f"version: 1\nname: mesh\nextends: {base}\n")
    Path(bases[-1]).parent.mkdir(exist_ok=True)
    Path(bases[-1]).write_text(text)


@pytest.mark.parametrize("bases", [("base.yaml",), ("shared/base.yaml",), ("middle.yaml", "base.yaml")])
def test_pass_with_a_later_base_file_does_not_count(repo, bases):
    """A slow build that passed with main's base file is blocked, and the suggested run shows its failure."""
    repo.start()
    write_chain(*bases, text=MESH % SLOW)
    build = repo.commit()
    write_chain(*bases, text=MESH % FAST)
    repo.commit()
    repo.run(commit=build)
    assert repo.blocking_codes(build) == {"a": "other-subject"}
    repo.follow_advice(build)
    assert repo.blocking_codes(build) == {"a": "failed"}


@pytest.mark.parametrize("later_bases", [("base.yaml",), ("new.yaml",), ("new.yaml", "base.yaml")])
def test_the_suggested_run_uses_the_base_files(repo, later_bases):
    """If main's base file has more members, an earlier pass no longer counts, and the suggested command opens the gate."""
    repo.start()
    write_chain("base.yaml", text=MESH % FAST)
    build = repo.commit()
    repo.run()
    assert repo.blocking_codes(build) == {}
    write_chain(*later_bases, text=(MESH % FAST).replace("count: 3", "count: 5"))
    repo.commit()
    assert list(repo.blocking_codes(build)) == ["a"]
    repo.follow_advice(build)
    assert repo.blocking_codes(build) == {}


def test_pass_with_only_the_base_file_of_a_later_commit_does_not_count(repo):
    """No commit has this combination of files."""
    repo.start()
    write_chain("base.yaml", text=MESH % SLOW)
    own = Path("mesh.yaml").read_text()
    build = repo.commit()
    Path("base.yaml").write_text(MESH % FAST)
    Path("mesh.yaml").write_text(own + "simulated: {rejoin: 300ms}\n")
    repo.commit()
    Path("mesh.yaml").write_text(own)
    repo.run(commit=build)
    assert repo.blocking_codes(build) == {"a": "other-subject"}
