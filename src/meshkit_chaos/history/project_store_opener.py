"""Open the current project's history, given its location."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import UsageError
from meshkit_chaos.history.current_project import detect_project
from meshkit_chaos.history.lost_database_check import check_index_not_lost
from meshkit_chaos.history.outage_retry import WAIT_VARIABLE, Retry
from meshkit_chaos.history.project_identity_and_namespaces import NO_PROJECT, Project, active_entries
from meshkit_chaos.history.project_registry import projects_in_index
from meshkit_chaos.history.result_import_and_storage import History
from meshkit_chaos.history.storage_url_opener import open_history_at
from meshkit_chaos.logs import logger
from meshkit_chaos.slo import Duration

DEFAULT_HISTORY: Final = "chaos-history"
HISTORY_VARIABLE: Final = "MESHKIT_CHAOS_HISTORY"


def open_history(
    location: str = DEFAULT_HISTORY,
    *,
    artifacts: str | None = None,
    make: bool = False,
    rebuilding: bool = False,
    project: Project | None = None,
) -> History:
    """Open a project's history, by default the current project's. The caller must close it.

    With ``make``, a missing history is created. Raises HistoryProblem (exit code 2) if the history is missing or unusable, and
    UsageError (exit code 4) if the location is invalid.
    """
    if not rebuilding:
        check_index_not_lost(Path(location))
    return open_history_at(
        location,
        SystemClock(),
        artifacts=artifacts,
        create=make,
        retry=_retry_from_environment(),
        project=project or detect_project(),
    )


def open_project_history(location: str, *, artifacts: str | None, name: str) -> History:
    """Open the history of the project with this name.

    If no project has that name, it is treated as a display title, and the current project's history is opened.
    """
    with open_history(location, artifacts=artifacts, project=NO_PROJECT) as main, main.database.reading() as connection:
        known = any(project.name.casefold() == name.casefold() for project in active_entries(projects_in_index(connection)))
    return open_history(location, artifacts=artifacts, project=Project(name=name) if known and name else None)


def _retry_from_environment() -> Retry:
    """Return the retry policy for history outages, with the waiting time from its environment variable.

    Raises UsageError if the variable is not a valid duration.
    """
    wait = os.environ.get(WAIT_VARIABLE)
    try:
        return Retry(wait_s=Duration.parse(wait).seconds if wait else 0, warn=logger.warning)
    except ValueError as error:
        raise UsageError(f"{WAIT_VARIABLE}: {error}") from error
