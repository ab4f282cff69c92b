"""Tests for the pagination of API responses."""

from __future__ import annotations

from typing import Any

import pytest
from gate_worlds import NOW, history, result

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources, no_evidence
from meshkit_chaos.dashboard.monitoring.status_feeds import StatusFeeds
from meshkit_chaos.dashboard.server.api import (
    API_ROOT,
    DEFAULT_ITEMS,
    ENDPOINTS,
    MAX_ITEMS,
    Api,
    WholeInvocation,
    build_openapi_document,
    call_endpoint,
)
from meshkit_chaos.errors import UsageError
from meshkit_chaos.json_codec import encode

SCENARIOS = 250
PATH = f"{API_ROOT}/invocations/{{invocation}}"


def asked(**parameters: str) -> WholeInvocation:
    """Query the API for an invocation with many scenarios, one of which failed."""
    held = history(
        *(
            result("fail" if number == 200 else "pass", scenario=f"s{number:03}", invocation="I1", hours=2)
            for number in reversed(range(SCENARIOS))
        )
    )
    sources = DataSources(reader=held, settings=DashboardSettings(project="m"), clock=ManualClock(wall_ns=NOW))
    endpoint = next(one for one in ENDPOINTS if one.path == PATH)
    told = call_endpoint(Api(held, StatusFeeds(sources), no_evidence), endpoint, {"invocation": "I1", **parameters})
    assert isinstance(told, WholeInvocation)
    return told


def test_an_invocation_of_many_scenarios_is_answered_in_parts() -> None:
    """The default response has one page of results sorted by name, and a cursor for the next page."""
    told = asked()
    assert [one.scenario for one in told.results] == [f"s{number:03}" for number in range(DEFAULT_ITEMS)]
    assert told.more_after == f"s{DEFAULT_ITEMS - 1:03}"
    assert len(encode(told)) < 100_000


@pytest.mark.parametrize("limit", [1, 49, 125, MAX_ITEMS])
def test_parts_hold_every_result_once(limit: int) -> None:
    """Following the cursor to the end returns each result exactly once."""
    found: list[str] = []
    told = asked(limit=str(limit))
    while True:
        found += [one.scenario for one in told.results]
        if not told.more_after:
            break
        told = asked(limit=str(limit), after=told.more_after)
    assert found == [f"s{number:03}" for number in range(SCENARIOS)]


def test_a_part_says_what_the_whole_invocation_came_to() -> None:
    """Each page names all scenarios, so that a client cannot mistake a page without the failure for the whole invocation."""
    told = asked(limit="10")
    assert len(told.invocation.announced) == SCENARIOS
    assert told.more_after


def test_after_the_last_there_is_nothing() -> None:
    """A cursor past the last result gives an empty page and no error, because the invocation exists."""
    told = asked(after=f"s{SCENARIOS - 1:03}")
    assert (told.results, told.more_after) == ((), "")


@pytest.mark.parametrize(
    "wrong", [{"limit": "0"}, {"limit": str(MAX_ITEMS + 1)}, {"limit": "x"}, {"after": ""}, {"before": "1"}]
)
def test_what_is_no_question_is_refused(wrong: dict[str, str]) -> None:
    """An invalid limit, an empty cursor and an unknown parameter are usage errors."""
    with pytest.raises(UsageError):
        asked(**wrong)


def test_the_description_tells_of_the_parts() -> None:
    """The OpenAPI document contains the parameters and the cursor that a generated client needs."""
    described: dict[str, Any] = build_openapi_document()
    names = [one["name"] for one in described["paths"][PATH]["get"]["parameters"]]
    assert names == ["invocation", "limit", "after"]
    assert "more_after" in described["components"]["schemas"]["WholeInvocation"]["properties"]
