"""Tests that commands find the project file, take their defaults from it, and are granted nothing by it."""

from pathlib import Path

import pytest

from meshkit_chaos.scenario.project.editor import set_keys
from meshkit_chaos.scenario.project.lookup import current_project


@pytest.mark.parametrize("marker", [".git", "chaos-scenarios.yaml"])
def test_a_parents_file_does_not_apply_to_another_repository_or_an_example(monkeypatch, marker):
    """Commands there behave as they do without a project file."""
    Path("chaos-project.yaml").write_text("version: 1\n")
    Path("inner").mkdir()
    monkeypatch.chdir("inner")
    assert current_project().found
    Path(marker).touch()
    assert not current_project().found


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("version: 1", "version: 1\ntags: [b]\n"),
        ("tags: [a] # why\r\nversion: 1\r\n", "tags: [b] # why\r\nversion: 1\r\n"),
        ("tags:\n- a\n\n- c\n# next\nversion: 1\n", "tags: [b]\n# next\nversion: 1\n"),
        ("tags:\n  - b\n", "tags:\n  - b\n"),
    ],
)
def test_changing_a_key_keeps_the_rest_of_the_file(before, after):
    """Comments and line endings stay, and an unchanged value keeps its layout."""
    assert set_keys(before, {"tags": ["b"]}) == after
