"""Chooses the lasting change that explains a failure, so that the dashboard and ``bisect`` name the same one."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.timeline import branch_of
from meshkit_chaos.trends.lasting_change_summaries import (
    LastingChange,
)

SCENARIO_RESULTS: Final = 90
"""The number of newest results per scenario that pages read.

All pages share it, so that they name the same suspects.
"""


def find_explaining_change(changes: Sequence[LastingChange], failed: PastScenario) -> LastingChange | None:
    """Return the lasting change for the worse that explains a failure, or None.

    A change in the failure rate takes precedence over a change in the time of a failed objective.
    """
    on_branch = [one for one in changes if one.branch == branch_of(failed)]
    missed = {objective.name for run in failed.runs for objective in run.objectives if objective.verdict == "fail"}
    for objective in ("", *sorted(missed)):
        newest = next((one for one in on_branch if one.objective == objective), None)
        if newest is not None and newest.up:
            return newest
    return None
