"""Tests that a failed notification fails only its own job, and blocks neither the gate nor a release."""

from __future__ import annotations

import pytest
from shipped import USERS, users_files

from meshkit_chaos.pipelines.definition import PipelineDefinition, scalar_text
from meshkit_chaos.pipelines.parser import read_definition

TELLING = {"tell", "chaos_tell", "chaos-tell"}
SHOWING = {"dashboard", "pages"}
"""The jobs that show the sent notifications. They always run after the notify job, and no other job depends on them."""
USERS_FILES = {place: text for place, text in users_files().items() if place.endswith((".yml", ".yaml"))}


def waits_for(definition: PipelineDefinition, job: str) -> set[str]:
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
def test_no_job_waits_for_one_that_tells(place: str) -> None:
    """If a chat, mail server or tracker is down, only the notify job fails and all other jobs continue."""
    definition = read_definition(USERS_FILES[place].encode(), path=place)
    for job in definition.jobs:
        if job.id in SHOWING:
            assert scalar_text(job.condition).startswith("always()"), job.id
            continue
        assert not waits_for(definition, job.id) & (TELLING | SHOWING), job.id


def test_there_are_jobs_that_tell() -> None:
    """GitHub's nightly workflow has a notify job. Without one, the previous test would pass trivially."""
    nightly = next(text for place, text in USERS_FILES.items() if place.endswith("nightly.yml") and ".github" in place)
    jobs = {job.id: job for job in read_definition(nightly.encode(), path="nightly.yml").jobs}
    assert "tell" in jobs
    assert waits_for(read_definition(nightly.encode(), path="nightly.yml"), "tell") >= {"chaos", "history", "gate"}
    assert USERS.routes
