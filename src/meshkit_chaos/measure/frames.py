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

from meshkit_chaos.measure.source import UNREADABLE, Fetched, RawSeries, SourceWindow

REF_ID: Final = "A"
_MS: Final = 10**6
_FEWEST: Final = 2
_STEP: Final = re.compile(r"^Step:\s*(.+)$", re.MULTILINE)
_EXPRESSION: Final = re.compile(r"^Expr:\s*(.*)$", re.MULTILINE)
_PART: Final = re.compile(r"(\d+(?:\.\d+)?)(ms|us|µs|ns|h|m|s)")
_UNIT: Final = {"ns": 1, "us": 10**3, "µs": 10**3, "ms": _MS, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9}


class UnusableAnswer(Exception):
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


class _Answer(Struct):
    """The body of a response from ``/api/ds/query``."""

    results: dict[str, _Result]


def fetched(body: bytes, *, expression: str, window: SourceWindow) -> Fetched:
    """Parse a response from ``/api/ds/query`` into the raw samples inside ``window``. Raises UnusableResponse."""
    try:
        answer = msgspec.json.decode(body, type=_Answer, strict=False)
    except UNREADABLE as wrong:
        raise UnusableAnswer(f"the response is truncated, or is not from the query API: {wrong}") from wrong
    result = answer.results.get(REF_ID)
    if result is None:
        raise UnusableAnswer(f"the response has no result {REF_ID!r}")
    if result.error or result.status >= 400:
        raise UnusableAnswer(f"responded with an error: {result.error or result.status}")
    series: list[RawSeries] = []
    warnings: list[str] = []
    infos: list[str] = []
    ran = ""
    for frame in result.frames:
        meta = frame.schema.meta or _Meta()
        _check(meta, expression)
        series += _series(frame, window)
        ran = ran or meta.executedQueryString
        for notice in meta.notices or ():
            (infos if notice.severity == "info" else warnings).append(notice.text or "(a notice without text)")
    _refuse_steps(ran, series, window)
    return Fetched(
        series=tuple(one for one in series if one.times),
        warnings=tuple(dict.fromkeys(warnings)),
        infos=tuple(dict.fromkeys(infos)),
    )


def _check(meta: _Meta, expression: str) -> None:
    """Raise UnusableResponse unless Grafana ran ``expression`` and returned a matrix."""
    ran = _EXPRESSION.search(meta.executedQueryString)
    if ran is not None and ran[1].strip() != expression:
        raise UnusableAnswer(f"it ran a different query: {ran[1].strip()[:200]!r} instead of {expression[:200]!r}")
    kind = (meta.custom or {}).get("resultType", "matrix")
    if kind != "matrix":
        raise UnusableAnswer(f"responded with a {kind} instead of raw samples")


def _series(frame: _Frame, window: SourceWindow) -> list[RawSeries]:
    """Convert each value column of a frame to a series. Raises UnusableResponse."""
    fields, data = frame.schema.fields, frame.data
    if not fields:
        return []
    if len(fields) != len(data.values) or fields[0].type != "time" or any(field.type != "number" for field in fields[1:]):
        raise UnusableAnswer("a frame is not a time series: expected one field of times and fields of numbers")
    nanos = (data.nanos or [None])[0]
    times = [_time(value, nanos[place] if nanos else 0) for place, value in enumerate(data.values[0])]
    if any(later <= earlier for earlier, later in pairwise(times)):
        raise UnusableAnswer("the timestamps of a frame do not increase")
    return [_column(frame, number, times, window) for number in range(1, len(fields))]


def _time(value: float | None, nanos: int) -> int:
    """Combine a frame's milliseconds and extra nanoseconds. Raises UnusableResponse if the time is missing."""
    if value is None:
        raise UnusableAnswer("a frame has a sample without a time")
    return round(value) * _MS + nanos


def _column(frame: _Frame, number: int, times: Sequence[int], window: SourceWindow) -> RawSeries:
    """Convert one value column of a frame to a series of the samples inside ``window``."""
    field, raw = frame.schema.fields[number], frame.data.values[number]
    if len(raw) != len(times):
        raise UnusableAnswer(f"a frame has {len(raw)} values for {len(times)} timestamps")
    values = _with_entities(raw, (frame.data.entities or [])[number : number + 1])
    inside = [place for place, time in enumerate(times) if window.start < time <= window.end]
    labels = tuple(sorted((name, value) for name, value in (field.labels or {}).items() if value))
    if labels and not any(name == "__name__" for name, _ in labels):
        labels = tuple(sorted([*labels, ("__name__", field.name)]))
    return RawSeries(labels, tuple(times[place] for place in inside), tuple(values[place] for place in inside))


def _with_entities(raw: Sequence[float | None], entities: Sequence[_Entities | None]) -> list[float]:
    """Fill in the NaN and infinite values that a frame lists separately. Raises UnusableResponse if gaps remain."""
    values: list[float | None] = list(raw)
    for found in entities:
        if found is not None:
            for places, value in ((found.NaN, math.nan), (found.Inf, math.inf), (found.NegInf, -math.inf)):
                for place in places:
                    if not 0 <= place < len(values):
                        raise UnusableAnswer("a frame marks a value that it does not have")
                    values[place] = value
    whole = [value for value in values if value is not None]
    if len(whole) != len(values):
        raise UnusableAnswer("a frame has gaps, because its samples were aligned to steps")
    return whole


def _refuse_steps(ran: str, series: Sequence[RawSeries], window: SourceWindow) -> None:
    """Raise UnusableResponse if all timestamps lie on the query's step grid.

    Real scrapes have their own offsets, so such timestamps were generated by Grafana.
    """
    told = _STEP.search(ran)
    step = _span(told[1]) if told is not None else 0
    times = [time for one in series for time in one.times]
    if step <= 0 or len(times) < _FEWEST:
        return
    # A range query begins at its start time, or at the preceding multiple of the step.
    for origin in (0, window.start, window.end):
        if all((time - origin) // _MS % (step // _MS or 1) == 0 for time in times):
            raise UnusableAnswer(
                f"it aligned the samples to steps of {told[1].strip() if told else ''}, so they are not the raw samples"
            )


def _span(text: str) -> int:
    """Parse a Go duration into ns; 0 if the text is not a duration."""
    return sum(round(float(part[1]) * _UNIT[part[2]]) for part in _PART.finditer(text))
