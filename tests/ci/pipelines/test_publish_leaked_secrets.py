"""Tests that publishing results with a leaked secret withholds the secret and does not succeed."""

import json
from pathlib import Path

import pytest
from history_builder import evidence_of, write_results_dir

from meshkit_chaos.cli.app import run
from meshkit_chaos.verdict.results import read_results

SECRET_VALUE = "plain-but-secret"


@pytest.fixture
def out(own_state: Path) -> Path:
    """The results directory of a run that passed."""
    return write_results_dir(evidence_of(), own_state / "chaos-results")


def plant_leaked_secret(out: Path, file: str, *, text: str = SECRET_VALUE) -> Path:
    """Write the secret into a file of the run, and add the journal event that a run writes when it finds a leak."""
    (folder,) = (out / "runs").glob("*/*")
    place = folder / file
    place.parent.mkdir(exist_ok=True)
    place.write_text(text)
    journal = folder / "journal.jsonl"
    lines = journal.read_text().splitlines()
    entry = {"seq": len(lines), "t": 9, "event": {"kind": "secret.leaked", "secret": "TOKEN", "file": file}}
    journal.write_text("\n".join([*lines, json.dumps(entry, separators=(",", ":"))]) + "\n")
    return place


def find_files_with_secret(folder: Path) -> list[str]:
    return [str(path) for path in folder.rglob("*") if path.is_file() and SECRET_VALUE.encode() in path.read_bytes()]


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
