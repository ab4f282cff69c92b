"""Runs actionlint, zizmor and the platforms' schemas on pipeline files."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import SUPPORT

_ZIZMOR = ("--offline", "--no-progress", "--quiet", f"--config={(SUPPORT / 'ci/pipelines/zizmor.yml')}")
CHECKERS: dict[str, tuple[str, tuple[str, ...], str]] = {
    # GitHub's key `queue` is newer than actionlint 1.7.12. The GitHub schema checks it.
    "actionlint": ("actionlint", ("-ignore", 'unexpected key "queue" for "concurrency"'), ".github/workflows"),
    "zizmor": ("zizmor", (*_ZIZMOR, "--persona=regular"), ".github/workflows"),
    "GitHub schema": ("check-jsonschema", ("--builtin-schema", "vendor.github-workflows"), ".github/workflows"),
    "zizmor of actions": ("zizmor", _ZIZMOR, "action.yml"),
    "GitHub schema of actions": ("check-jsonschema", ("--builtin-schema", "vendor.github-actions"), "action.yml"),
    "GitLab schema": (
        "check-jsonschema",
        ("--builtin-schema", "vendor.gitlab-ci", "--data-transform", "gitlab-ci", "--regex-variant", "nonunicode"),
        ".gitlab",
    ),
    "Azure schema": (
        "check-jsonschema",
        ("--builtin-schema", "vendor.azure-pipelines", "--data-transform", "azure-pipelines", "--regex-variant", "nonunicode"),
        "azure-pipelines",
    ),
}


def run_linter(name: str, files: dict[str, str], folder: Path) -> subprocess.CompletedProcess[str]:
    """Run a linter on the files that it applies to."""
    program, words, place = CHECKERS[name]
    path = Path(sys.executable).parent / program
    if not path.is_file():
        pytest.skip(f"needs {program}: .ci/install")
    written = []
    for file in sorted(file for file in files if file.startswith(place) or file.endswith(f"/{place}")):
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        (folder / file).write_text(files[file], encoding="utf-8")
        written.append(file)
    assert written
    return subprocess.run([str(path), *words, *written], cwd=folder, capture_output=True, text=True, timeout=300, check=False)
