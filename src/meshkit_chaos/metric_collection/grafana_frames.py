"""Conversion of Grafana's data frames, as returned by ``/api/ds/query``, to raw series.

``UnusableResponse`` is raised for anything other than the samples as they were scraped: the result of a different expression,
samples aligned to steps, padded gaps, or data that is not a time series. The format is documented at
https://grafana.com/developers/dataplane and under ``ds/query`` in the HTTP API.
"""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Final

import msgspec
from msgspec import Struct

from meshkit_chaos.metric_collection.metrics_server_interface import DECODE_ERRORS, FetchResult, RawSeries, SourceWindow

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
