"""An empty working directory for `init`, and the files that it should write."""

from pathlib import Path

import pytest

FILES = [
    "README.md",
    "chaos-gate.yaml",
    "chaos-project.yaml",
    "chaos-scenarios.test.yaml",
    "chaos-scenarios.yaml",
    "simulated-mesh.yaml",
]


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Give each test its own working directory and state directory."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    return tmp_path


def list_file_names(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir() if path.name != ".chaos-schemas")
