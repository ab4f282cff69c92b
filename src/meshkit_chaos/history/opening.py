"""Open the current project's history, given its location."""

from __future__ import annotations

import os
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import UsageError
from meshkit_chaos.history.current_project import this_project
from meshkit_chaos.history.projects import NO_PROJECT, Project, current
from meshkit_chaos.logs import logger
from meshkit_chaos.slo import Duration

if TYPE_CHECKING:
    from meshkit_chaos.history.index import History
    from meshkit_chaos.history.outage import Retry
    from meshkit_chaos.history.plain_reading import PlainHistory

PLACE: Final = "chaos-history"
HISTORY_VARIABLE: Final = "MESHKIT_CHAOS_HISTORY"


def open_history(
    location: str = PLACE,
    *,
    artifacts: str | None = None,
    make: bool = False,
    rebuilding: bool = False,
    project: Project | None = None,
) -> History:
    """Open a project's history, by default this project's; with ``make``, begin one where there is none. Close it when done.

    Raises HistoryProblem (exit 2) where there is none or it cannot be used, UsageError (exit 4) for what is no location.
    """
    from meshkit_chaos.history.lost_index import refuse_lost_index  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.places import open_place  # noqa: PLC0415  # start-up time

    if not rebuilding:
        refuse_lost_index(Path(location))
    return open_place(
        location, SystemClock(), artifacts=artifacts, make=make, retry=_retry(), project=project or this_project()
    )


def open_project(location: str, *, artifacts: str | None, name: str) -> History:
    """The history of the project with this name. If there is none, the name is only a title, and this project's is opened."""
    from meshkit_chaos.history.project_areas import in_index  # noqa: PLC0415  # start-up time

    with open_history(location, artifacts=artifacts, project=NO_PROJECT) as main, main.database.reading() as connection:
        known = any(one.name.casefold() == name.casefold() for one in current(in_index(connection)))
    return open_history(location, artifacts=artifacts, project=Project(name=name) if known and name else None)


def read_history(location: str, *, artifacts: str | None) -> AbstractContextManager[History | PlainHistory]:
    """The same for one short look that writes nothing: it starts sooner."""
    from meshkit_chaos.history.lost_index import refuse_lost_index  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.places import read_place  # noqa: PLC0415  # start-up time

    refuse_lost_index(Path(location))
    return read_place(location, SystemClock(), artifacts=artifacts, retry=_retry(), project=this_project())


def _retry() -> Retry:
    from meshkit_chaos.history.outage import WAIT_VARIABLE, Retry  # noqa: PLC0415  # start-up time

    wait = os.environ.get(WAIT_VARIABLE)
    try:
        return Retry(wait_s=Duration.parse(wait).seconds if wait else 0, say=logger.warning)
    except ValueError as error:
        raise UsageError(f"{WAIT_VARIABLE}: {error}") from error
