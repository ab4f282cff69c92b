"""Detect that a renamed repository has become a second project in a history, hiding its failures from the gate."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.current_project import detect_project
from meshkit_chaos.history.project_identity_and_namespaces import NO_PROJECT, PROJECT_VARIABLE, active_entries
from meshkit_chaos.history.project_store_opener import open_history

_RECENT_INVOCATIONS: Final = 50
"""How many of another project's newest invocations have their commits looked up in this repository."""


def reject_renamed_repository(location: str, *, artifacts: str | None) -> None:
    """Raise HistoryProblem if an earlier project tested this repository's commits and neither project has a name."""
    from meshkit_chaos.gate.commit_name_resolution import full_hash  # noqa: PLC0415  # starts git
    from meshkit_chaos.history.project_registry import projects_in_index  # noqa: PLC0415  # start-up time

    if (project := detect_project()).name or not project.repository:
        return
    with open_history(location, artifacts=artifacts, project=NO_PROJECT) as main, main.database.reading() as connection:
        entries = active_entries(projects_in_index(connection))
    named = {one.area for one in entries if one.name}
    unnamed = [one for one in reversed(entries) if one.area not in named]
    position = next((number for number, one in enumerate(unnamed) if one.repository == project.repository), 0)
    for other in (one for one in unnamed[:position] if one.area != unnamed[position].area):
        with open_history(location, artifacts=artifacts, project=other) as history:
            commits = {one.subject.get("commit", "").lower() for one in history.invocations()[:_RECENT_INVOCATIONS]}
        if any(commit and full_hash(commit, Path()).startswith(commit) for commit in commits):
            raise HistoryProblem(
                f"the history already has results for this repository's commits, but under another project, {other}",
                hint=f"if the repository was renamed, set {PROJECT_VARIABLE} to {other} in all jobs, and import the results "
                "again; if it is a fork, give it a name with `project` in chaos-notify.yaml",
            )
