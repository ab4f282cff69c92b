"""The JSON API: its endpoints, their handlers, and its OpenAPI description.

A handler raises UsageError for an invalid parameter, and returns None for something that does not exist. Every response is
bounded: lists have a limit, and runs are re-evaluated one at a time. The names and docstrings of the response types are part of
the OpenAPI document.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, get_args

import msgspec
from msgspec import Struct

from meshkit_chaos import __version__
from meshkit_chaos.dashboard.monitoring.feeds import Feeds
from meshkit_chaos.dashboard.monitoring.latest_results import Latest
from meshkit_chaos.dashboard.run.what_if import MAX_LIMIT, WhatIfAnswer, what_if
from meshkit_chaos.dashboard.sources import OpenEvidence
from meshkit_chaos.errors import UsageError
from meshkit_chaos.history.model import Ask, OverviewReader, PastInvocation, PastScenario
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.slo import Duration

OPENAPI_PATH: Final = "/api/openapi.json"

ROOT: Final = "/api/v1"
MAX_ITEMS: Final = 200
DEFAULT_ITEMS: Final = 50
"""The maximum and the default length of a list."""
_LONGEST_TEXT: Final = 200
_LARGEST: Final = 2**63 - 1

Asked = Mapping[str, str]


class WholeInvocation(Struct, frozen=True, kw_only=True):
    """One invocation with a page of its results, sorted by scenario id.

    Pass ``more_after`` as the ``after`` parameter to get the next page. It is empty on the last page.
    """

    invocation: PastInvocation
    results: tuple[PastScenario, ...]
    more_after: str


class ApiParameter(Struct, frozen=True, kw_only=True):
    """A parameter of an API endpoint. ``schema`` is its JSON Schema, and ``place`` is ``path`` or ``query``."""

    name: str
    about: str
    schema: dict[str, Any]
    place: str = "query"
    required: bool = False


class Endpoint(Struct, frozen=True, kw_only=True):
    """An endpoint of the JSON API, with its parameters and its handler.

    The handler ``make`` returns a value of the type ``answers``, or None if the requested item does not exist.
    """

    path: str
    summary: str
    parameters: tuple[ApiParameter, ...]
    answers: Any
    make: Callable[[Api, Asked], object | None]


class Api:
    """The handlers of all JSON API endpoints."""

    def __init__(self, reader: OverviewReader, feeds: Feeds, evidence: OpenEvidence) -> None:
        self._reader, self._feeds, self._evidence = reader, feeds, evidence

    def standings(self, asked: Asked) -> tuple[Latest, ...]:
        """Return the current status of every scenario."""
        del asked
        return self._feeds.standings()

    def invocations(self, asked: Asked) -> Sequence[PastInvocation]:
        """Return the newest invocations, subject to the ``limit`` and ``before`` parameters."""
        return self._reader.newest(_limit(asked), before=_instant(asked, "before"))

    def invocation(self, asked: Asked) -> WholeInvocation | None:
        """Return one invocation with a page of its results, or None if it does not exist."""
        found = self._reader.invocation(_text(asked, "invocation"))
        limit, after = _limit(asked), _text(asked, "after", missing="")
        if found is None:
            return None
        left = sorted((one for one in found[1] if one.scenario > after), key=lambda one: one.scenario)
        shown = tuple(left[:limit])
        return WholeInvocation(invocation=found[0], results=shown, more_after=shown[-1].scenario if len(left) > limit else "")

    def results(self, asked: Asked) -> Sequence[PastScenario]:
        """Return the results of one scenario that match the request's filters, newest first."""
        ask = Ask(
            scenarios=(_text(asked, "scenario"),),
            environment_class=_text(asked, "environment_class", missing=""),
            verdicts=_verdicts(asked),
            since=_instant(asked, "since"),
            before=_instant(asked, "before"),
            newest=_limit(asked),
            invalidated=_choice(asked, "invalidated", ("false", "true")) == "true",
        )
        return self._reader.results(ask)

    def what_if(self, asked: Asked) -> WhatIfAnswer | None:
        """Re-evaluate a run with a different limit, or return None if the run or its evidence does not exist."""
        run, objective, within = _text(asked, "run"), _text(asked, "objective"), _within(asked)
        invocation = self._reader.invocation_of_run(run)
        if invocation is None:
            return None
        with self._evidence(invocation) as results:
            return None if results is None else what_if(results, run, objective=objective, within=within)


_INSTANT: Final[dict[str, Any]] = {"type": "integer", "minimum": 0, "maximum": _LARGEST}
_NAME: Final[dict[str, Any]] = {"type": "string", "minLength": 1, "maxLength": _LONGEST_TEXT}
_LIMIT: Final = ApiParameter(
    name="limit",
    about="The maximum number of items.",
    schema={"type": "integer", "minimum": 1, "maximum": MAX_ITEMS, "default": DEFAULT_ITEMS},
)
_BEFORE: Final = ApiParameter(
    name="before", about="Only items that started before this time, in nanoseconds since the epoch.", schema=_INSTANT
)

ENDPOINTS: Final = (
    Endpoint(
        path=f"{ROOT}/scenarios",
        summary="The current status of every scenario.",
        parameters=(),
        answers=tuple[Latest, ...],
        make=Api.standings,
    ),
    Endpoint(
        path=f"{ROOT}/invocations",
        summary="The newest invocations, newest first.",
        parameters=(_LIMIT, _BEFORE),
        answers=tuple[PastInvocation, ...],
        make=Api.invocations,
    ),
    Endpoint(
        path=f"{ROOT}/invocations/{{invocation}}",
        summary="One invocation with its results, sorted by scenario id.",
        parameters=(
            ApiParameter(name="invocation", about="The ULID of the invocation.", schema=_NAME, place="path", required=True),
            _LIMIT,
            ApiParameter(
                name="after", about="Only scenarios after this id. Pass `more_after` from the previous response.", schema=_NAME
            ),
        ),
        answers=WholeInvocation,
        make=Api.invocation,
    ),
    Endpoint(
        path=f"{ROOT}/results",
        summary="Results of a scenario, newest first, each with its runs and their objectives.",
        parameters=(
            ApiParameter(name="scenario", about="The id of the scenario.", schema=_NAME, required=True),
            ApiParameter(
                name="verdict",
                about="Only results with this verdict.",
                schema={"type": "string", "enum": list(get_args(VerdictName))},
            ),
            ApiParameter(name="environment_class", about="Only results from this environment class.", schema=_NAME),
            ApiParameter(
                name="since",
                about="Only results that started at or after this time, in nanoseconds since the epoch.",
                schema=_INSTANT,
            ),
            _BEFORE,
            _LIMIT,
            ApiParameter(
                name="invalidated",
                about="Also return results that users marked invalid.",
                schema={"type": "string", "enum": ["false", "true"], "default": "false"},
            ),
        ),
        answers=tuple[PastScenario, ...],
        make=Api.results,
    ),
    Endpoint(
        path=f"{ROOT}/runs/{{run}}/what-if",
        summary="Evaluate a run again with a different limit. The result is not stored, and does not affect the gate.",
        parameters=(
            ApiParameter(name="run", about="The ULID of the run.", schema=_NAME, place="path", required=True),
            ApiParameter(
                name="objective", about="The name of one of the run's objectives that has a limit.", schema=_NAME, required=True
            ),
            ApiParameter(
                name="within",
                about="The limit to try, in seconds.",
                schema={"type": "number", "exclusiveMinimum": 0, "maximum": MAX_LIMIT // 10**9},
                required=True,
            ),
        ),
        answers=WhatIfAnswer,
        make=Api.what_if,
    ),
)


def answer(api: Api, endpoint: Endpoint, asked: Asked) -> object | None:
    """Call an endpoint's handler. Raise UsageError for an unknown parameter or an invalid value."""
    known = [one.name for one in endpoint.parameters]
    unknown = next((name for name in asked if name not in known), None)
    if unknown is not None:
        raise UsageError("unknown parameter in the request URL", hint=f"this endpoint accepts: {', '.join(known) or 'none'}")
    return endpoint.make(api, asked)


def _text(asked: Asked, name: str, *, missing: str | None = None) -> str:
    """Return a text parameter. Raise UsageError if it is empty, too long, or absent without a default."""
    value = asked.get(name, missing)
    if value is None or (not value and name in asked) or len(value) > _LONGEST_TEXT or "\0" in value:
        raise UsageError(f"{name} is required, and must be 1 to {_LONGEST_TEXT} characters long")
    return value


def _integer(asked: Asked, name: str, *, least: int, most: int) -> int | None:
    """Return an integer parameter, or None if it is absent. Raise UsageError if it is malformed or out of range."""
    value = asked.get(name)
    if value is None:
        return None
    if not (value.isascii() and value.isdigit()) or len(value) > len(str(_LARGEST)) or not least <= int(value) <= most:
        raise UsageError(f"{name} must be an integer from {least} to {most}")
    return int(value)


def _limit(asked: Asked) -> int:
    """Return the ``limit`` parameter, the maximum length of a list, or its default."""
    return _integer(asked, "limit", least=1, most=MAX_ITEMS) or DEFAULT_ITEMS


def _instant(asked: Asked, name: str) -> int | None:
    """Return a parameter as nanoseconds since the epoch, or None if it is absent."""
    return _integer(asked, name, least=0, most=_LARGEST)


def _choice(asked: Asked, name: str, allowed: Sequence[str]) -> str | None:
    """Return a parameter, or None if it is absent. Raise UsageError if it is not one of the allowed values."""
    value = asked.get(name)
    if value is not None and value not in allowed:
        raise UsageError(f"{name} must be one of {', '.join(allowed)}")
    return value


def _verdicts(asked: Asked) -> tuple[VerdictName, ...]:
    """Return the ``verdict`` parameter as a tuple of one verdict, or an empty tuple if it is absent."""
    chosen = _choice(asked, "verdict", get_args(VerdictName))
    return tuple(name for name in get_args(VerdictName) if name == chosen)


def _within(asked: Asked) -> Duration:
    """Parse the ``within`` parameter as seconds. Raise UsageError unless it is positive and at most a year."""
    text = asked.get("within", "")
    try:
        ns = round(float(text) * 10**9)
    except (ValueError, OverflowError):
        ns = 0
    if not 0 < ns <= MAX_LIMIT:
        raise UsageError("within must be a number of seconds, more than 0 and at most a year")
    return Duration(ns)


class Refusal(Struct, frozen=True, kw_only=True):
    """An error response, with the reason and a hint on how to fix the problem."""

    error: str
    hint: str


def openapi_description() -> dict[str, Any]:
    """Build the OpenAPI 3.1 document from the endpoints and their response types."""
    kinds = [*(one.answers for one in ENDPOINTS), Refusal]
    schemas, components = msgspec.json.schema_components(kinds, ref_template="#/components/schemas/{name}")
    answers, refusal = schemas[:-1], schemas[-1]
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "meshkit-chaos",
            "version": __version__,
            "description": "Read-only access to the history of chaos runs. Times are nanoseconds since the epoch, and "
            "durations are "
            "nanoseconds.",
        },
        "paths": {one.path: {"get": _operation(one, schema, refusal)} for one, schema in zip(ENDPOINTS, answers, strict=True)},
        "components": {"schemas": components},
    }


def _operation(endpoint: Endpoint, answer: dict[str, Any], refusal: dict[str, Any]) -> dict[str, Any]:
    """Build the OpenAPI operation object for an endpoint."""
    refused = {"application/json": {"schema": refusal}}
    return {
        "operationId": endpoint.make.__name__,
        "summary": endpoint.summary,
        "parameters": [_parameter(one) for one in endpoint.parameters],
        "responses": {
            "200": {"description": "Success.", "content": {"application/json": {"schema": answer}}},
            "400": {"description": "A parameter is invalid.", "content": refused},
            "404": {"description": "Not found.", "content": refused},
            "503": {"description": "The history is currently unavailable.", "content": refused},
        },
    }


def _parameter(one: ApiParameter) -> dict[str, Any]:
    """Build the OpenAPI parameter object for an API parameter."""
    return {"name": one.name, "in": one.place, "required": one.required, "description": one.about, "schema": one.schema}
