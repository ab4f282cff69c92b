"""Tests that publishing results with a leaked secret withholds the secret and does not succeed."""

from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.leaked_secrets import SECRET_VALUE, find_files_with_secret, plant_leaked_secret
from tests.support.history.history_builder import evidence_of, write_results_dir


@pytest.fixture
def out(own_state: Path) -> Path:
    """The results directory of a run that passed."""
    return write_results_dir(evidence_of(), own_state / "chaos-results")


def test_a_log_with_a_secret_is_withheld_and_the_rest_is_published(
    out: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """The log is replaced by an explanation, the run is invalid, and publishing again changes nothing."""
    place = plant_leaked_secret(out, "logs/etcd-1.log")
    for _ in range(2):
        assert run(["pipelines", "publish", str(out), "--to", "github"]) == 2
        captured = capsys.readouterr()
        assert captured.err == golden
        assert "::error" in captured.out
        assert find_files_with_secret(out) == []
    assert place.read_text() == golden
    assert read_results(out).verdict.scenarios[0].verdict == "invalid"


@pytest.mark.parametrize("file", ["samples/one.blk", "../../../../elsewhere.log"])
def test_record_with_secret_is_moved_aside(out: Path, file: str, capsys: pytest.CaptureFixture[str], golden) -> None:
    """The whole results directory is moved away from the upload path, and no file outside it is touched."""
    plant_leaked_secret(out, file)
    assert run(["pipelines", "publish", str(out), "--to", "azure"]) == 2
    captured = capsys.readouterr()
    assert not out.exists()
    assert (out.parent / "chaos-results.leaked").is_dir()
    assert captured.err == golden
    assert SECRET_VALUE not in captured.out + captured.err
    if file.startswith(".."):
        assert (out.parent / "elsewhere.log").read_text() == SECRET_VALUE


def test_missing_leaked_file_is_not_assumed_harmless(out: Path) -> None:
    """A file that cannot be found cannot be withheld, and its name may contain the secret, so the results are moved aside."""
    plant_leaked_secret(out, "logs/etcd-1.log").unlink()
    assert run(["pipelines", "publish", str(out), "--to", "github"]) == 2
    assert not out.exists()
