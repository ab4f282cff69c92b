"""Tests of `ci report`, `ci gate` and `ci notify`, with the history in a branch of a real git repository."""

from functools import partial

from meshkit_chaos.base.files import scratch_directory


def test_a_scratch_directory_stays_while_it_is_needed(tmp_path, monkeypatch):
    """A rollback may need the scripts in a worktree. Neither its own job nor the next one removes it until then."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    scratch = partial(scratch_directory, "build", is_needed=lambda folder: (folder / "needed").exists())
    with scratch() as first:
        (first / "needed").touch()
    with scratch():
        (first / "needed").unlink()
    with scratch():
        assert not first.exists()
