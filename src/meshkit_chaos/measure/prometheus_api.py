"""A client that fetches raw samples from the HTTP API of Prometheus and compatible servers.

Samples come from instant queries with a range selector, which have true timestamps, no lookback and no limit of 11,000 points.
Every query includes the parameters that the server's flavour needs to disable partial results. Any remaining sign of a partial
result (``warnings``, ``isPartial``) is passed on, and makes the rounds unknown.
"""

from __future__ import annotations

import re
from typing import Any, Final
from urllib.parse import quote

import msgspec
from msgspec import Struct

from meshkit_chaos.measure.exchange import Exchange
from meshkit_chaos.measure.matrix import NotRawError, read_matrix
from meshkit_chaos.measure.source import UNREADABLE, Fetched, Introduction, NoAnswer, RangeBoundaries, SourceWindow
from meshkit_chaos.scenario.metric_sources import Flavour

_MS: Final = 10**6
_PARAMETERS: Final[dict[Flavour, dict[str, str]]] = {
    "prometheus": {},
    # By default, Thanos returns partial results, and five-minute averages for old data.
    "thanos": {"partial_response": "false", "max_source_resolution": "0s", "dedup": "true"},
    "mimir": {},
    # VictoriaMetrics moves "now" back by 30 s unless its cache is bypassed, and its cluster returns partial results.
    "victoriametrics": {"nocache": "1", "deny_partial_response": "1"},
}
_RESOLUTION: Final[dict[Flavour, int]] = {"victoriametrics": 10**9}
"""The clock precision in ns, by flavour. VictoriaMetrics truncates a query's default time to whole seconds."""


class _Envelope(Struct):
    """The wrapper of every Prometheus API response, with its ``data`` still undecoded."""

    status: str
    data: msgspec.Raw = msgspec.Raw(b"null")
    error: str = ""
    warnings: list[str] | None = None
    infos: list[str] | None = None
    isPartial: bool = False  # noqa: N815  # the API's own name


class PrometheusApi:
    """A client for the Prometheus HTTP API. ``prefix`` is the path of the API below the server's URL."""

    def __init__(self, exchange: Exchange, *, flavour: Flavour, prefix: str = "/api/v1") -> None:
        self._exchange = exchange
        self._flavour: Flavour = flavour
        self._prefix = prefix

    @property
    def resolution(self) -> int:
        """The precision of the server's clock readings, in ns."""
        return _RESOLUTION.get(self._flavour, _MS)

    async def introduce(self) -> Introduction | NoAnswer:
        """Fetch the server's build information, and return its version and range semantics."""
        answer = await self._exchange.ask("GET", f"{self._prefix}/status/buildinfo")
        envelope = _envelope(answer)
        if isinstance(envelope, NoAnswer):
            if isinstance(answer, NoAnswer) and (not answer.final or "status 401" in answer.cause):
                return answer
            return _introduction({}, self._flavour)  # some compatible servers lack this endpoint, and some gateways block it
        try:
            found = msgspec.json.decode(envelope.data)
        except UNREADABLE as wrong:
            return NoAnswer(cause=f"its build information cannot be read: {wrong}")
        return _introduction(found if isinstance(found, dict) else {}, self._flavour)

    async def now(self) -> int | NoAnswer:
        """Query the server's Unix time, in ns."""
        envelope = await self._query("time()")
        if isinstance(envelope, NoAnswer):
            return envelope
        try:
            return _instant(msgspec.json.decode(envelope.data))
        except (*UNREADABLE, KeyError, IndexError, TypeError) as wrong:
            return NoAnswer(cause=f"its time cannot be read: {wrong}")

    async def raw(self, selector: str, window: SourceWindow) -> Fetched | NoAnswer:
        """Fetch the raw samples of a selector in a time window.

        The API uses whole milliseconds, so the window is rounded outwards and samples outside it are dropped.
        """
        start, end = window.start // _MS, -(-window.end // _MS)
        envelope = await self._query(f"{selector}[{end - start}ms]", time=f"{end // 1000}.{end % 1000:03d}")
        if isinstance(envelope, NoAnswer):
            return envelope
        try:
            series = read_matrix(envelope.data, window)
        except NotRawError as wrong:
            return NoAnswer(cause=str(wrong))
        except UNREADABLE as wrong:
            return NoAnswer(cause=f"its samples cannot be read: {wrong}")
        warnings = list(envelope.warnings or ())
        if envelope.isPartial:
            warnings.append("the response is partial (isPartial)")
        return Fetched(
            series=series,
            warnings=self._exchange.quoted(warnings),
            infos=self._exchange.quoted(list(envelope.infos or ())),
        )

    async def metric_names(self) -> tuple[str, ...]:
        """Return all metric names on the server; empty if they cannot be fetched."""
        envelope = _envelope(await self._exchange.ask("GET", f"{self._prefix}/label/{quote('__name__')}/values"))
        if isinstance(envelope, NoAnswer):
            return ()
        try:
            return tuple(msgspec.json.decode(envelope.data, type=list[str]))
        except UNREADABLE:
            return ()

    async def _query(self, text: str, **more: str) -> _Envelope | NoAnswer:
        """Send an instant query, and return the decoded response or the failure."""
        form = {"query": text, **more, **_PARAMETERS[self._flavour]}
        return _envelope(await self._exchange.ask("POST", f"{self._prefix}/query", form=form))


def _envelope(answer: bytes | NoAnswer) -> _Envelope | NoAnswer:
    """Decode a Prometheus API response. An invalid body or an error status becomes a ``RequestFailure``."""
    if isinstance(answer, NoAnswer):
        return answer
    try:
        envelope = msgspec.json.decode(answer, type=_Envelope)
    except UNREADABLE as wrong:
        return NoAnswer(cause=f"the response is truncated, or is not from the Prometheus API: {wrong}")
    if envelope.status != "success":
        return NoAnswer(cause=f"responded with an error: {envelope.error or envelope.status}")
    return envelope


def _instant(data: Any) -> int:
    """Convert the result of ``time()`` to ns. It is a scalar, or a one-element vector in VictoriaMetrics."""
    value = data["result"][1] if data["resultType"] == "scalar" else data["result"][0]["value"][1]
    return round(float(value) * 1000) * _MS


def _introduction(found: dict[str, Any], flavour: Flavour) -> Introduction:
    """Derive the server's version, range semantics and configuration warnings from its build information."""
    version = str(found.get("version") or "")
    application = str(found.get("application") or "")
    notes = []
    if "mimir" in application.lower() and flavour != "mimir":
        notes.append(f"it identifies itself as {application}: set `flavour: mimir`")
    boundaries = boundaries_of(version, flavour)
    if boundaries is None:
        notes.append(f"the range boundaries of version {version!r} are unknown; assuming those of Prometheus 3")
    name = f"{application} {version}".strip()
    return Introduction(version=name or "unknown", range_boundaries=boundaries or "left-open", notes=tuple(notes))


def boundaries_of(version: str, flavour: Flavour) -> RangeBoundaries | None:
    """Return whether a server's ranges include their start time, or None if that is unknown.

    They do in Prometheus 2, but not in Prometheus 3 or VictoriaMetrics.
    """
    if flavour == "victoriametrics":
        return "left-open"
    major = re.match(r"v?(\d+)\.", version)
    if flavour != "prometheus" or major is None:
        return None
    return "closed" if int(major[1]) < 3 else "left-open"
