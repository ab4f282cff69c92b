"""The JSON API: its endpoints, their handlers, and its OpenAPI description.

A handler raises UsageError for an invalid parameter, and returns None for something that does not exist. Every response is
bounded: lists have a limit, and runs are re-evaluated one at a time. The names and docstrings of the response types are part of
the OpenAPI document.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, get_args

import msgspec
from msgspec import Struct

from meshkit_chaos import __version__
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.dashboard.latest import Latest
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.server.what_if import MAX_LIMIT, WhatIfAnswer, evaluate_what_if
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.history.model import PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.model import VerdictName

OPENAPI_PATH: Final = "/api/openapi.json"

API_ROOT: Final = "/api/v1"
MAX_ITEMS: Final = 200
DEFAULT_ITEMS: Final = 50
"""The maximum and the default length of a list."""
_MAX_TEXT_LENGTH: Final = 200
_MAX_INTEGER: Final = 2**63 - 1

RequestParams = Mapping[str, str]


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
    make: Callable[[Api, RequestParams], object | None]


class Api:
    """The handlers of all JSON API endpoints."""

    def __init__(self, sources: DataSources) -> None:
        self._reader, self._feeds, self._evidence = sources.reader, StatusFeeds(sources), sources.evidence

    def standings(self, params: RequestParams) -> tuple[Latest, ...]:
        """Return the current status of every scenario."""
        del params
        return self._feeds.latest_results()

    def invocations(self, params: RequestParams) -> Sequence[PastInvocation]:
        """Return the newest invocations, subject to the ``limit`` and ``before`` parameters."""
        return self._reader.newest(_parse_limit(params), before=_parse_timestamp(params, "before"))

    def invocation(self, params: RequestParams) -> WholeInvocation | None:
        """Return one invocation with a page of its results, or None if it does not exist."""
        found = self._reader.invocation(_parse_text(params, "invocation"))
        limit, after = _parse_limit(params), _parse_text(params, "after", default="")
        if found is None:
            return None
        remaining = sorted((one for one in found[1] if one.scenario > after), key=lambda one: one.scenario)
        shown = tuple(remaining[:limit])
        return WholeInvocation(
            invocation=found[0], results=shown, more_after=shown[-1].scenario if len(remaining) > limit else ""
        )

    def results(self, params: RequestParams) -> Sequence[PastScenario]:
        """Return the results of one scenario that match the request's filters, newest first."""
        query = ResultQuery(
            scenarios=(_parse_text(params, "scenario"),),
            environment_class=_parse_text(params, "environment_class", default=""),
            verdicts=_parse_verdict_filter(params),
            since=_parse_timestamp(params, "since"),
            before=_parse_timestamp(params, "before"),
            newest=_parse_limit(params),
            invalidated=_parse_choice(params, "invalidated", ("false", "true")) == "true",
        )
        return self._reader.results(query)

    def what_if(self, params: RequestParams) -> WhatIfAnswer | None:
        """Re-evaluate a run with a different limit, or return None if the run or its evidence does not exist."""
        run, objective, within = _parse_text(params, "run"), _parse_text(params, "objective"), _parse_within(params)
        invocation = self._reader.invocation_of_run(run)
        if invocation is None:
            return None
        with self._evidence(invocation) as results:
            return None if results is None else evaluate_what_if(results, run, objective=objective, within=within)


_TIMESTAMP_SCHEMA: Final[dict[str, Any]] = {"type": "integer", "minimum": 0, "maximum": _MAX_INTEGER}
_NAME_SCHEMA: Final[dict[str, Any]] = {"type": "string", "minLength": 1, "maxLength": _MAX_TEXT_LENGTH}
_LIMIT_PARAMETER: Final = ApiParameter(
    name="limit",
    about="The maximum number of items.",
    schema={"type": "integer", "minimum": 1, "maximum": MAX_ITEMS, "default": DEFAULT_ITEMS},
)
_BEFORE_PARAMETER: Final = ApiParameter(
    name="before", about="Only items that started before this time, in nanoseconds since the epoch.", schema=_TIMESTAMP_SCHEMA
)

ENDPOINTS: Final = (
    Endpoint(
        path=f"{API_ROOT}/scenarios",
        summary="The current status of every scenario.",
        parameters=(),
        answers=tuple[Latest, ...],
        make=Api.standings,
    ),
    Endpoint(
        path=f"{API_ROOT}/invocations",
        summary="The newest invocations, newest first.",
        parameters=(_LIMIT_PARAMETER, _BEFORE_PARAMETER),
        answers=tuple[PastInvocation, ...],
        make=Api.invocations,
    ),
    Endpoint(
        path=f"{API_ROOT}/invocations/{{invocation}}",
        summary="One invocation with its results, sorted by scenario id.",
        parameters=(
            ApiParameter(
                name="invocation", about="The ULID of the invocation.", schema=_NAME_SCHEMA, place="path", required=True
            ),
            _LIMIT_PARAMETER,
            ApiParameter(
                name="after",
                about="Only scenarios after this id. Pass `more_after` from the previous response.",
                schema=_NAME_SCHEMA,
            ),
        ),
        answers=WholeInvocation,
        make=Api.invocation,
    ),
    Endpoint(
        path=f"{API_ROOT}/results",
        summary="Results of a scenario, newest first, each with its runs and their objectives.",
        parameters=(
            ApiParameter(name="scenario", about="The id of the scenario.", schema=_NAME_SCHEMA, required=True),
            ApiParameter(
                name="verdict",
                about="Only results with this verdict.",
                schema={"type": "string", "enum": list(get_args(VerdictName))},
            ),
            ApiParameter(name="environment_class", about="Only results from this environment class.", schema=_NAME_SCHEMA),
            ApiParameter(
                name="since",
                about="Only results that started at or after this time, in nanoseconds since the epoch.",
                schema=_TIMESTAMP_SCHEMA,
            ),
            _BEFORE_PARAMETER,
            _LIMIT_PARAMETER,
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
        path=f"{API_ROOT}/runs/{{run}}/what-if",
        summary="Evaluate a run again with a different limit. The result is not stored, and does not affect the gate.",
        parameters=(
            ApiParameter(name="run", about="The ULID of the run.", schema=_NAME_SCHEMA, place="path", required=True),
            ApiParameter(
                name="objective",
                about="The name of one of the run's objectives that has a limit.",
                schema=_NAME_SCHEMA,
                required=True,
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


def call_endpoint(api: Api, endpoint: Endpoint, params: RequestParams) -> object | None:
    """Call an endpoint's handler. Raise UsageError for an unknown parameter or an invalid value."""
    known = [one.name for one in endpoint.parameters]
    unknown = next((name for name in params if name not in known), None)
    if unknown is not None:
        raise UsageError("unknown parameter in the request URL", hint=f"this endpoint accepts: {', '.join(known) or 'none'}")
    return endpoint.make(api, params)


def _parse_text(params: RequestParams, name: str, *, default: str | None = None) -> str:
    """Return a text parameter. Raise UsageError if it is empty, too long, or absent without a default."""
    value = params.get(name, default)
    if value is None or (not value and name in params) or len(value) > _MAX_TEXT_LENGTH or "\0" in value:
        raise UsageError(f"{name} is required, and must be 1 to {_MAX_TEXT_LENGTH} characters long")
    return value


def _parse_integer(params: RequestParams, name: str, *, minimum: int, maximum: int) -> int | None:
    """Return an integer parameter, or None if it is absent. Raise UsageError if it is malformed or out of range."""
    value = params.get(name)
    if value is None:
        return None
    if not (value.isascii() and value.isdigit()) or len(value) > len(str(_MAX_INTEGER)) or not minimum <= int(value) <= maximum:
        raise UsageError(f"{name} must be an integer from {minimum} to {maximum}")
    return int(value)


def _parse_limit(params: RequestParams) -> int:
    """Return the ``limit`` parameter, the maximum length of a list, or its default."""
    return _parse_integer(params, "limit", minimum=1, maximum=MAX_ITEMS) or DEFAULT_ITEMS


def _parse_timestamp(params: RequestParams, name: str) -> int | None:
    """Return a parameter as nanoseconds since the epoch, or None if it is absent."""
    return _parse_integer(params, name, minimum=0, maximum=_MAX_INTEGER)


def _parse_choice(params: RequestParams, name: str, allowed: Sequence[str]) -> str | None:
    """Return a parameter, or None if it is absent. Raise UsageError if it is not one of the allowed values."""
    value = params.get(name)
    if value is not None and value not in allowed:
        raise UsageError(f"{name} must be one of {', '.join(allowed)}")
    return value


def _parse_verdict_filter(params: RequestParams) -> tuple[VerdictName, ...]:
    """Return the ``verdict`` parameter as a tuple of one verdict, or an empty tuple if it is absent."""
    chosen = _parse_choice(params, "verdict", get_args(VerdictName))
    return tuple(name for name in get_args(VerdictName) if name == chosen)


def _parse_within(params: RequestParams) -> Duration:
    """Parse the request's ``within`` parameter, a recovery time limit in seconds.

    Raise UsageError unless it is positive and at most a year.
    """
    text = params.get("within", "")
    try:
        ns = round(float(text) * 10**9)
    except ValueError, OverflowError:
        ns = 0
    if not 0 < ns <= MAX_LIMIT:
        raise UsageError("within must be a number of seconds, more than 0 and at most a year")
    return Duration(ns)


class Refusal(Struct, frozen=True, kw_only=True):
    """An error response, with the reason and a hint on how to fix the problem."""

    error: str
    hint: str


def build_openapi_document() -> dict[str, Any]:
    """Build the OpenAPI 3.1 document from the endpoints and their response types."""
    kinds = [*(one.answers for one in ENDPOINTS), Refusal]
    schemas, components = msgspec.json.schema_components(kinds, ref_template="#/components/schemas/{name}")
    response_schemas, error_schema = schemas[:-1], schemas[-1]
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "meshkit-chaos",
            "version": __version__,
            "description": "Read-only access to the history of chaos runs. Times are nanoseconds since the epoch, and "
            "durations are "
            "nanoseconds.",
        },
        "paths": {
            one.path: {"get": _build_operation(one, schema, error_schema)}
            for one, schema in zip(ENDPOINTS, response_schemas, strict=True)
        },
        "components": {"schemas": components},
    }


def _build_operation(endpoint: Endpoint, response_schema: dict[str, Any], error_schema: dict[str, Any]) -> dict[str, Any]:
    """Build the OpenAPI operation object for an endpoint."""
    error_content = {"application/json": {"schema": error_schema}}
    return {
        "operationId": endpoint.make.__name__,
        "summary": endpoint.summary,
        "parameters": [_build_parameter(one) for one in endpoint.parameters],
        "responses": {
            "200": {"description": "Success.", "content": {"application/json": {"schema": response_schema}}},
            "400": {"description": "A parameter is invalid.", "content": error_content},
            "404": {"description": "Not found.", "content": error_content},
            "503": {"description": "The history is currently unavailable.", "content": error_content},
        },
    }


def _build_parameter(parameter: ApiParameter) -> dict[str, Any]:
    """Build the OpenAPI parameter object for an API parameter."""
    return {
        "name": parameter.name,
        "in": parameter.place,
        "required": parameter.required,
        "description": parameter.about,
        "schema": parameter.schema,
    }
