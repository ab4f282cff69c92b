"""Detection of a run that is labelled with one commit, but deploys the binaries or files of another."""

from __future__ import annotations

from pathlib import Path

from meshkit_chaos.execution.native_builds import read_build_report
from meshkit_chaos.gate.commit_name_resolution import full_hash, tree_hash
from meshkit_chaos.gate.system_inputs import named_files_digest
from meshkit_chaos.git import run_git
from meshkit_chaos.logs import logger
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription


def find_other_checkout(environment: EnvironmentDescription, commit: str, built: Path | None) -> str:
    """Return the commit that the system under test comes from, with a warning, if it is not ``commit``. Otherwise return ""."""
    if not (tree := tree_hash(commit, Path())):
        return ""
    head = full_hash("HEAD", Path())
    source = read_build_report(built).commit if built is not None else ""
    if tree_hash(source, Path()) in ("", tree):
        is_elsewhere = tree_hash(head, Path()) not in ("", tree)
        source = head if is_elsewhere and named_files_digest(environment, head) != named_files_digest(environment, tree) else ""
    if not source or (source == head and run_git(Path(), "diff", "--quiet", tree, "--").returncode == 0):
        return ""  # in the second case, the commit's files were restored by hand
    logger.warning(
        f"warning: this run is labelled commit={commit}, but uses binaries or files of commit {source[:12]}; "
        "to test the labelled commit, check it out first"
    )
    return source
