"""Tests that a failed notification fails only its own job, and blocks neither the gate nor a release."""

from __future__ import annotations

import pytest
from shipped_pipelines import FULL_SETTINGS, render_user_pipelines

from meshkit_chaos.pipelines.parsed_workflow_model import PipelineDefinition, scalar_text
from meshkit_chaos.pipelines.workflow_file_parser import read_definition

NOTIFY_JOBS = {"tell", "chaos_tell", "chaos-tell"}
DASHBOARD_JOBS = {"dashboard", "pages"}
"""The jobs that show the sent notifications. They always run after the notify job, and no other job depends on them."""
USERS_FILES = {place: text for place, text in render_user_pipelines().items() if place.endswith((".yml", ".yaml"))}


def find_dependencies(definition: PipelineDefinition, job: str) -> set[str]:
    """Return the jobs that a job depends on, directly or indirectly."""
    needs = {one.id: set(one.needs) for one in definition.jobs}
    found: set[str] = set()
    left = set(needs.get(job, ()))
    while left:
        one = left.pop()
        found.add(one)
        left |= needs.get(one, set()) - found
    return found


@pytest.mark.parametrize("place", sorted(USERS_FILES))
def test_no_job_depends_on_notify_job(place: str) -> None:
    """If a chat, mail server or tracker is down, only the notify job fails and all other jobs continue."""
    definition = read_definition(USERS_FILES[place].encode(), path=place)
    for job in definition.jobs:
        if job.id in DASHBOARD_JOBS:
            assert scalar_text(job.condition).startswith("always()"), job.id
            continue
        assert not find_dependencies(definition, job.id) & (NOTIFY_JOBS | DASHBOARD_JOBS), job.id


def test_nightly_workflow_has_a_notify_job() -> None:
    """GitHub's nightly workflow has a notify job. Without one, the previous test would pass trivially."""
    nightly = next(text for place, text in USERS_FILES.items() if place.endswith("nightly.yml") and ".github" in place)
    jobs = {job.id: job for job in read_definition(nightly.encode(), path="nightly.yml").jobs}
    assert "tell" in jobs
    assert find_dependencies(read_definition(nightly.encode(), path="nightly.yml"), "tell") >= {"chaos", "history", "gate"}
    assert FULL_SETTINGS.routes
