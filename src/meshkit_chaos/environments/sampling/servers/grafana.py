"""Query Prometheus through Grafana, and decode Grafana's data frames.

``UnusableResponse`` is raised for anything other than the samples as they were scraped: the result of a different expression,
samples aligned to steps, padded gaps, or data that is not a time series. The format is documented at
https://grafana.com/developers/dataplane and under ``ds/query`` in the HTTP API.
"""

import math
import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Final
from urllib.parse import quote

import msgspec
from msgspec import Struct

from meshkit_chaos.environments.sampling.servers.interface import (
    DECODE_ERRORS,
    FetchResult,
    RawSeries,
    RequestFailure,
    ServerInfo,
    SourceApi,
    SourceWindow,
)
from meshkit_chaos.environments.sampling.servers.prometheus import PrometheusApi, detect_range_boundaries
from meshkit_chaos.environments.sampling.servers.requests import ServerSession
from meshkit_chaos.scenario.environment.settings import ExternalMetrics, GrafanaSettings

REF_ID: Final = "A"
NS_PER_MS: Final = 10**6
_MIN_SAMPLES: Final = 2
_STEP: Final = re.compile(r"^Step:\s*(.+)$", re.MULTILINE)
_EXPRESSION: Final = re.compile(r"^Expr:\s*(.*)$", re.MULTILINE)
_DURATION_PART: Final = re.compile(r"(\d+(?:\.\d+)?)(ms|us|µs|ns|h|m|s)")
_NS_PER_UNIT: Final = {"ns": 1, "us": 10**3, "µs": 10**3, "ms": NS_PER_MS, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9}


class UnusableResponse(Exception):
    """Grafana's response does not contain usable raw samples. The message gives the reason."""


class _Notice(Struct):
    """A warning or informational message that Grafana attaches to a data frame."""

    severity: str = ""
    text: str = ""


class _Meta(Struct):
    """The metadata of a Grafana data frame."""

    executedQueryString: str = ""  # noqa: N815  # the API's own name
    custom: dict[str, Any] | None = None
    notices: list[_Notice] | None = None


class _Field(Struct):
    """The description of one column of a Grafana data frame."""

    name: str = ""
    type: str = ""
    labels: dict[str, str] | None = None


class _Schema(Struct):
    """The columns and metadata of a Grafana data frame."""

    fields: list[_Field] = []
    meta: _Meta | None = None


class _Entities(Struct):
    """The indexes of the NaN and infinite values in a column, which JSON cannot represent."""

    NaN: list[int] = []
    Inf: list[int] = []
    NegInf: list[int] = []


class _Data(Struct):
    """The values of a Grafana data frame, by column."""

    values: list[list[float | None]] = []
    entities: list[_Entities | None] | None = None
    nanos: list[list[int] | None] | None = None


class _Frame(Struct):
    """One Grafana data frame."""

    schema: _Schema
    data: _Data = msgspec.field(default_factory=_Data)


class _Result(Struct):
    """Grafana's result for one query."""

    status: int = 200
    error: str = ""
    frames: list[_Frame] = []


class _QueryResponse(Struct):
    """The body of a response from ``/api/ds/query``."""

    results: dict[str, _Result]


def parse_frames(body: bytes, *, expression: str, window: SourceWindow) -> FetchResult:
    """Parse a response from ``/api/ds/query`` into the raw samples inside ``window``. Raises UnusableResponse."""
    try:
        response = msgspec.json.decode(body, type=_QueryResponse, strict=False)
    except DECODE_ERRORS as error:
        raise UnusableResponse(f"the response is truncated, or is not from the query API: {error}") from error
    result = response.results.get(REF_ID)
    if result is None:
        raise UnusableResponse(f"the response has no result {REF_ID!r}")
    if result.error or result.status >= 400:
        raise UnusableResponse(f"responded with an error: {result.error or result.status}")
    series: list[RawSeries] = []
    warnings: list[str] = []
    infos: list[str] = []
    executed = ""
    for frame in result.frames:
        meta = frame.schema.meta or _Meta()
        _check_executed_query(meta, expression)
        series += _frame_to_series(frame, window)
        executed = executed or meta.executedQueryString
        for notice in meta.notices or ():
            (infos if notice.severity == "info" else warnings).append(notice.text or "(a notice without text)")
    _reject_aligned_samples(executed, series, window)
    return FetchResult(
        series=tuple(one for one in series if one.times),
        warnings=tuple(dict.fromkeys(warnings)),
        infos=tuple(dict.fromkeys(infos)),
    )


def _check_executed_query(meta: _Meta, expression: str) -> None:
    """Raise UnusableResponse unless Grafana ran ``expression`` and returned a matrix."""
    executed = _EXPRESSION.search(meta.executedQueryString)
    if executed is not None and executed[1].strip() != expression:
        raise UnusableResponse(f"it ran a different query: {executed[1].strip()[:200]!r} instead of {expression[:200]!r}")
    kind = (meta.custom or {}).get("resultType", "matrix")
    if kind != "matrix":
        raise UnusableResponse(f"responded with a {kind} instead of raw samples")


def _frame_to_series(frame: _Frame, window: SourceWindow) -> list[RawSeries]:
    """Convert each value column of a frame to a series. Raises UnusableResponse."""
    fields, data = frame.schema.fields, frame.data
    if not fields:
        return []
    if len(fields) != len(data.values) or fields[0].type != "time" or any(field.type != "number" for field in fields[1:]):
        raise UnusableResponse("a frame is not a time series: expected one field of times and fields of numbers")
    nanos = (data.nanos or [None])[0]
    times = [_timestamp_ns(value, nanos[place] if nanos else 0) for place, value in enumerate(data.values[0])]
    if any(later <= earlier for earlier, later in pairwise(times)):
        raise UnusableResponse("the timestamps of a frame do not increase")
    return [_column_to_series(frame, number, times, window) for number in range(1, len(fields))]


def _timestamp_ns(ms: float | None, nanos: int) -> int:
    """Combine a frame's milliseconds and extra nanoseconds. Raises UnusableResponse if the time is missing."""
    if ms is None:
        raise UnusableResponse("a frame has a sample without a time")
    return round(ms) * NS_PER_MS + nanos


def _column_to_series(frame: _Frame, column: int, times: Sequence[int], window: SourceWindow) -> RawSeries:
    """Convert one value column of a frame to a series of the samples inside ``window``."""
    field, raw = frame.schema.fields[column], frame.data.values[column]
    if len(raw) != len(times):
        raise UnusableResponse(f"a frame has {len(raw)} values for {len(times)} timestamps")
    values = _restore_special_values(raw, (frame.data.entities or [])[column : column + 1])
    inside = [place for place, time in enumerate(times) if window.start < time <= window.end]
    labels = tuple(sorted((name, value) for name, value in (field.labels or {}).items() if value))
    if labels and not any(name == "__name__" for name, _ in labels):
        labels = tuple(sorted([*labels, ("__name__", field.name)]))
    return RawSeries(labels, tuple(times[place] for place in inside), tuple(values[place] for place in inside))


def _restore_special_values(raw: Sequence[float | None], entities: Sequence[_Entities | None]) -> list[float]:
    """Fill in the NaN and infinite values that a frame lists separately. Raises UnusableResponse if gaps remain."""
    values: list[float | None] = list(raw)
    for found in entities:
        if found is not None:
            for indexes, value in ((found.NaN, math.nan), (found.Inf, math.inf), (found.NegInf, -math.inf)):
                for index in indexes:
                    if not 0 <= index < len(values):
                        raise UnusableResponse("a frame marks a value that it does not have")
                    values[index] = value
    whole = [value for value in values if value is not None]
    if len(whole) != len(values):
        raise UnusableResponse("a frame has gaps, because its samples were aligned to steps")
    return whole


def _reject_aligned_samples(executed: str, series: Sequence[RawSeries], window: SourceWindow) -> None:
    """Raise UnusableResponse if all timestamps lie on the query's step grid.

    Real scrapes have their own offsets, so such timestamps were generated by Grafana.
    """
    step_match = _STEP.search(executed)
    step = _parse_go_duration(step_match[1]) if step_match is not None else 0
    times = [time for one in series for time in one.times]
    if step <= 0 or len(times) < _MIN_SAMPLES:
        return
    # A range query begins at its start time, or at the preceding multiple of the step.
    for origin in (0, window.start, window.end):
        if all((time - origin) // NS_PER_MS % (step // NS_PER_MS or 1) == 0 for time in times):
            raise UnusableResponse(
                f"it aligned the samples to steps of {step_match[1].strip() if step_match else ''}, so they are not the raw "
                "samples"
            )


def _parse_go_duration(text: str) -> int:
    """Parse a Go duration into ns; 0 if the text is not a duration."""
    return sum(round(float(part[1]) * _NS_PER_UNIT[part[2]]) for part in _DURATION_PART.finditer(text))


# Access to a Prometheus-compatible data source through Grafana, by its proxy or by its query API.
#
# ``via: proxy`` uses the Prometheus API with Grafana's URL and credentials, which is simple and exact. ``via: query`` uses
# ``POST /api/ds/query``, for installations that forbid the proxy. It sends an instant query with a range selector, and checks
# that Grafana did not align the samples to steps. Grafana sets the time of every such query, so the data source's clock cannot
# be read. Grafana's own clock is used instead, in whole seconds.

_MAX_DATA_POINTS: Final = 11_000


class _Datasource(Struct):
    """A data source, as Grafana's API describes it."""

    uid: str
    type: str = ""
    jsonData: dict[str, object] | None = None  # noqa: N815  # the API's own name


def create_grafana_api(session: ServerSession, external: ExternalMetrics) -> SourceApi:
    """Return the proxy or query client that the configuration selects. Raises ValueError if it names no Grafana."""
    if external.grafana is None:
        raise ValueError("the metrics source is not a Grafana")
    kind = GrafanaProxy if external.grafana.via == "proxy" else GrafanaQuery
    return kind(session, external)


async def find_datasource(session: ServerSession, details: GrafanaSettings) -> _Datasource | RequestFailure:
    """Look up a Grafana data source by uid or name. A data source that is not a Prometheus is a failure."""
    by = f"uid/{quote(details.uid, safe='')}" if details.uid else f"name/{quote(details.name, safe='')}"
    response = await session.request("GET", f"/api/datasources/{by}")
    if isinstance(response, RequestFailure):
        return RequestFailure(
            cause=f"the data source {details.uid or details.name!r}: {response.cause}", wait=response.wait, final=response.final
        )
    try:
        found = msgspec.json.decode(response, type=_Datasource)
    except DECODE_ERRORS as error:
        return RequestFailure(cause=f"the data source {details.uid or details.name!r} cannot be read: {error}")
    if "prometheus" not in found.type:
        return RequestFailure(cause=f"the data source {found.uid} is of type {found.type!r}; expected Prometheus", final=True)
    return found


class GrafanaProxy:
    """A client for the Prometheus API behind Grafana's data source proxy. ``fetch_info`` looks up the data source."""

    def __init__(self, session: ServerSession, external: ExternalMetrics) -> None:
        assert external.grafana is not None
        self._session, self._details, self._flavour = session, external.grafana, external.flavour
        self._api = self._create_proxied_api(external.grafana.uid)

    def _create_proxied_api(self, uid: str) -> PrometheusApi:
        """Return a Prometheus client that goes through Grafana's proxy for the data source ``uid``."""
        prefix = f"/api/datasources/proxy/uid/{quote(uid, safe='')}/api/v1"
        return PrometheusApi(self._session, flavour=self._flavour, prefix=prefix)

    @property
    def resolution(self) -> int:
        """The precision of the server's clock readings, in ns."""
        return self._api.resolution

    async def fetch_info(self) -> ServerInfo | RequestFailure:
        """Look up the Grafana data source, and return its version and whether its range selectors include their start."""
        found = await find_datasource(self._session, self._details)
        if isinstance(found, RequestFailure):
            return found
        self._api = self._create_proxied_api(found.uid)
        return await self._api.fetch_info()

    async def now(self) -> int | RequestFailure:
        """Return the data source's Unix time in ns."""
        return await self._api.now()

    async def raw(self, selector: str, window: SourceWindow) -> FetchResult | RequestFailure:
        return await self._api.raw(selector, window)

    async def fetch_metric_names(self) -> tuple[str, ...]:
        """Return all metric names of the data source; empty if they cannot be fetched."""
        return await self._api.fetch_metric_names()


class GrafanaQuery:
    """A client that fetches raw samples through Grafana's query API, ``/api/ds/query``."""

    def __init__(self, session: ServerSession, external: ExternalMetrics) -> None:
        assert external.grafana is not None
        self._session, self._external, self._details = session, external, external.grafana
        self._uid = external.grafana.uid

    @property
    def resolution(self) -> int:
        """The precision of the server's clock readings, in ns."""
        return 10**9

    async def fetch_info(self) -> ServerInfo | RequestFailure:
        """Look up the data source in Grafana, and return its version and whether its range selectors include their start."""
        found = await find_datasource(self._session, self._details)
        if isinstance(found, RequestFailure):
            return found
        self._uid = found.uid
        version = str((found.jsonData or {}).get("prometheusVersion") or "")
        notes: tuple[str, ...] = ("its clock cannot be read through Grafana, so Grafana's own clock is used",)
        boundaries = detect_range_boundaries(version, self._external.flavour)
        if boundaries is None:
            notes = (*notes, "the data source does not report its version; assuming the range boundaries of Prometheus 3")
        return ServerInfo(version=version or "unknown", range_boundaries=boundaries or "left-open", notes=notes)

    async def now(self) -> int | RequestFailure:
        """Return Grafana's own Unix time in ns, truncated to seconds."""
        return await self._session.fetch_date("/api/health")

    async def raw(self, selector: str, window: SourceWindow) -> FetchResult | RequestFailure:
        start, end = window.start // NS_PER_MS, -(-window.end // NS_PER_MS)
        expression = f"{selector}[{end - start}ms]"
        body = await self._session.request("POST", "/api/ds/query", document=self._build_request_body(expression, start, end))
        if isinstance(body, RequestFailure):
            return body
        try:
            found = parse_frames(body, expression=expression, window=window)
        except UnusableResponse as error:
            return RequestFailure(cause=self._session.sanitize(str(error)), final=True)
        return FetchResult(
            series=found.series,
            warnings=self._session.sanitize_all(list(found.warnings)),
            infos=self._session.sanitize_all(list(found.infos)),
        )

    def _build_request_body(self, expression: str, start_ms: int, end_ms: int) -> dict[str, object]:
        query = {
            "refId": REF_ID,
            "datasource": {"type": "prometheus", "uid": self._uid},
            "expr": expression,
            "instant": True,
            "range": False,
            "format": "time_series",
            "intervalMs": max(1, self._external.every.ns // NS_PER_MS),
            "maxDataPoints": _MAX_DATA_POINTS,
        }
        return {"queries": [query], "from": str(start_ms), "to": str(end_ms)}

    async def fetch_metric_names(self) -> tuple[str, ...]:
        """Return all metric names of the data source; empty if they cannot be fetched."""
        path = f"/api/datasources/uid/{quote(self._uid, safe='')}/resources"
        return await PrometheusApi(self._session, flavour=self._external.flavour, prefix=f"{path}/api/v1").fetch_metric_names()
