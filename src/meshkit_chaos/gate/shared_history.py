"""Brings the project's shared history up to date before a decision (rule 1)."""

from __future__ import annotations

from pathlib import Path

from meshkit_chaos.errors import ChaosError
from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.commit_name_resolution import full_hash
from meshkit_chaos.gate.history_window import pass_window
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.git import git_output
from meshkit_chaos.history.partial_pull import PartialPull
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.logs import logger
from meshkit_chaos.project.settings import DEFAULT_REMOTE, ProjectSettings, is_remote
from meshkit_chaos.redaction.credentials import without_password


def find_shared_history(project: ProjectSettings) -> str:
    """Return the remote in which the project's CI jobs store results, or "" if it has none."""
    location = project.history or DEFAULT_REMOTE
    if not project.found or not is_remote(location):
        return ""
    has_no_origin = location.startswith("git:origin#") and not git_output(Path(), "config", "--get", "remote.origin.url")
    return "" if has_no_origin else project.resolve_location(location)


def pull_shared_history(remote: str, policy: Policy, subject: Subject, *, history: str, artifacts: str | None) -> str:
    """Pull what a decision about a build needs into the local ``history``. Return why that failed, or else ""."""
    from meshkit_chaos.history.remote_project_area import open_project_area  # noqa: PLC0415  # slow to import
    from meshkit_chaos.history.remote_pull import pull  # noqa: PLC0415  # slow to import

    shown, window = without_password(remote), pass_window(policy)
    logger.info(f"pulling {shown}")
    with open_history(history, artifacts=artifacts, make=True) as opened:
        if subject.commit:
            commits = tuple(filter(None, (subject.commit, full_hash(subject.commit, Path()))))
            partial = PartialPull(since=opened.clock.wall_ns() - window.ns if window else 0, commits=commits)
        else:
            partial = PartialPull(digests=subject.all_digests)
        try:
            with open_project_area(remote, opened, register=False) as area:
                for name, why in pull(opened, area, partial=partial, logs=False).refused:
                    logger.warning(f"{name}: rejected: {why}")
        except ChaosError as error:
            return f"the shared history {shown} cannot be read: {error.message}"
    return ""
