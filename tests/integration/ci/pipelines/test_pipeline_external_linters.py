"""Runs actionlint, zizmor and the platforms' schemas on our own pipeline files and on those generated for users."""

from pathlib import Path

import pytest

from meshkit_chaos.ci.pipelines.generator import PINS
from tests.support.ci.pipelines.external_linters import CHECKERS, run_linter
from tests.support.ci.pipelines.shipped_pipelines import (
    CLUSTER_SETTINGS,
    PRIVILEGED_SETTINGS,
    read_own_pipelines,
    render_pipelines,
    render_user_pipelines,
    with_changes,
)


@pytest.mark.parametrize("name", [name for name in CHECKERS if name != "GitLab schema"])
def test_our_own_definitions_pass(name: str, tmp_path: Path) -> None:
    """This repository's pipeline files pass every linter, without inline suppressions."""
    done = run_linter(name, read_own_pipelines(), tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("name", CHECKERS)
def test_generated_pipelines_pass(name: str, tmp_path: Path) -> None:
    """Pipelines with several environments, shards, native builds and all optional jobs pass every linter."""
    settings = with_changes(PRIVILEGED_SETTINGS, bisect="1h", compare="etcd-lab.yaml", lfs=True, submodules=True)
    done = run_linter(name, render_user_pipelines(settings), tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("name", [name for name in CHECKERS if not name.endswith("of actions")])
def test_a_matrix_of_clusters_passes(name: str, tmp_path: Path) -> None:
    """Pipelines for clusters with their own runners, secrets and secret files pass every linter."""
    done = run_linter(name, render_user_pipelines(CLUSTER_SETTINGS), tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr


BREAKING_EDITS = {
    "actionlint": ("needs: chaos\n", "needs: nobody\n"),
    "zizmor": (f"@{PINS['checkout'].commit} # {PINS['checkout'].version}", "@v7"),
    "GitHub schema": ("runs-on: ubuntu-24.04", "runs-upon: ubuntu-24.04"),
    "zizmor of actions": ('publish "$OUT"', 'publish "${{ inputs.out }}"'),
    "GitHub schema of actions": ("using: composite", "using: composition"),
    "GitLab schema": ("allow_failure:", "allow_failures:"),
    "Azure schema": ("testResultsFormat: JUnit", "testResultFormat: JUnit"),
}


@pytest.mark.parametrize("name", CHECKERS)
def test_each_checker_sees_a_mistake(name: str, tmp_path: Path) -> None:
    """Each linter fails on a broken file, because one that finds nothing would prove nothing."""
    old, new = BREAKING_EDITS[name]
    files = read_own_pipelines() | render_pipelines("gitlab")
    assert any(old in text for text in files.values())
    assert run_linter(name, {file: text.replace(old, new) for file, text in files.items()}, tmp_path).returncode != 0
