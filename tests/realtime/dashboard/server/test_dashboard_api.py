"""Tests for the pagination of API responses."""

from typing import Any

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import UsageError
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
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.slo.json_codec import encode
from tests.support.gate.gate_builders import NOW, make_history, make_result

SCENARIOS = 250
PATH = f"{API_ROOT}/invocations/{{invocation}}"


def fetch_invocation(**parameters: str) -> WholeInvocation:
    """Query the API for an invocation with many scenarios, one of which failed."""
    held = make_history(
        *(
            make_result("fail" if number == 200 else "pass", scenario=f"s{number:03}", invocation="I1", hours=2)
            for number in reversed(range(SCENARIOS))
        )
    )
    sources = DataSources(reader=held, settings=DashboardSettings(project="m"), clock=ManualClock(wall_ns=NOW))
    endpoint = next(one for one in ENDPOINTS if one.path == PATH)
    response = call_endpoint(Api(sources), endpoint, {"invocation": "I1", **parameters})
    assert isinstance(response, WholeInvocation)
    return response


def test_large_invocation_is_paginated() -> None:
    """The default response has one page of results sorted by name, and a cursor for the next page."""
    response = fetch_invocation()
    assert [one.scenario for one in response.results] == [f"s{number:03}" for number in range(DEFAULT_ITEMS)]
    assert response.more_after == f"s{DEFAULT_ITEMS - 1:03}"
    assert len(encode(response)) < 100_000


@pytest.mark.parametrize("limit", [1, 49, 125, MAX_ITEMS])
def test_pages_contain_every_result_once(limit: int) -> None:
    """Following the cursor to the end returns each result exactly once."""
    found: list[str] = []
    response = fetch_invocation(limit=str(limit))
    while True:
        found += [one.scenario for one in response.results]
        if not response.more_after:
            break
        response = fetch_invocation(limit=str(limit), after=response.more_after)
    assert found == [f"s{number:03}" for number in range(SCENARIOS)]


def test_each_page_lists_all_announced_scenarios() -> None:
    """Each page names all scenarios, so that a client cannot mistake a page without the failure for the whole invocation."""
    response = fetch_invocation(limit="10")
    assert len(response.invocation.announced) == SCENARIOS
    assert response.more_after


def test_page_after_last_result_is_empty() -> None:
    """A cursor past the last result gives an empty page and no error, because the invocation exists."""
    response = fetch_invocation(after=f"s{SCENARIOS - 1:03}")
    assert (response.results, response.more_after) == ((), "")


@pytest.mark.parametrize(
    "wrong", [{"limit": "0"}, {"limit": str(MAX_ITEMS + 1)}, {"limit": "x"}, {"after": ""}, {"before": "1"}]
)
def test_invalid_parameters_are_rejected(wrong: dict[str, str]) -> None:
    """An invalid limit, an empty cursor and an unknown parameter are usage errors."""
    with pytest.raises(UsageError):
        fetch_invocation(**wrong)


def test_openapi_document_describes_pagination() -> None:
    """The OpenAPI document contains the parameters and the cursor that a generated client needs."""
    described: dict[str, Any] = build_openapi_document()
    names = [one["name"] for one in described["paths"][PATH]["get"]["parameters"]]
    assert names == ["invocation", "limit", "after"]
    assert "more_after" in described["components"]["schemas"]["WholeInvocation"]["properties"]
