"""A starter project, and test files for its scenarios."""

from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command, sample_sparsely


@pytest.fixture(autouse=True)
def first_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Every test begins with what ``init`` writes."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    assert command("init", "--simulated").code == 0
    sample_sparsely()
    return tmp_path


def write_test_file(text: str, *, expected: str = "fail") -> None:
    Path("chaos-scenarios.test.yaml").write_text(text.replace("EXPECTED", expected), encoding="utf-8")
