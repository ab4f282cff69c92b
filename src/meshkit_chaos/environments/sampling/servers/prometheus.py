"""A client that fetches raw samples from the HTTP API of Prometheus and compatible servers.

Samples come from instant queries with a range selector, which have true timestamps, no lookback and no limit of 11,000 points.
Every query includes the parameters that the server's flavour needs to disable partial results. Any remaining sign of a partial
result (``warnings``, ``isPartial``) is passed on, and makes the rounds unknown.
"""

import re
from typing import Any, Final
from urllib.parse import quote

import msgspec
from msgspec import Struct

from meshkit_chaos.environments.sampling.servers.interface import (
    DECODE_ERRORS,
    FetchResult,
    RangeBoundaries,
    RequestFailure,
    ServerInfo,
    SourceWindow,
)
from meshkit_chaos.environments.sampling.servers.matrix import NotMatrixError, parse_matrix
from meshkit_chaos.environments.sampling.servers.requests import ServerSession
from meshkit_chaos.scenario.environment.settings import Flavour

_NS_PER_MS: Final = 10**6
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

    def __init__(self, session: ServerSession, *, flavour: Flavour, prefix: str = "/api/v1") -> None:
        self._session = session
        self._flavour: Flavour = flavour
        self._prefix = prefix

    @property
    def resolution(self) -> int:
        """The precision of the server's clock readings, in ns."""
        return _RESOLUTION.get(self._flavour, _NS_PER_MS)

    async def fetch_info(self) -> ServerInfo | RequestFailure:
        """Fetch the server's build information, and return its version and whether its range selectors include their start."""
        response = await self._session.request("GET", f"{self._prefix}/status/buildinfo")
        envelope = _decode_envelope(response, self._session)
        if isinstance(envelope, RequestFailure):
            if isinstance(response, RequestFailure) and (not response.final or "status 401" in response.cause):
                return response
            return _parse_build_info(
                {}, self._flavour
            )  # some compatible servers lack this endpoint, and some gateways block it
        try:
            found = msgspec.json.decode(envelope.data)
        except DECODE_ERRORS as error:
            return RequestFailure(cause=f"its build information cannot be read: {error}")
        return _parse_build_info(found if isinstance(found, dict) else {}, self._flavour)

    async def now(self) -> int | RequestFailure:
        """Query the server's Unix time, in ns."""
        envelope = await self._query("time()")
        if isinstance(envelope, RequestFailure):
            return envelope
        try:
            return _parse_server_time(msgspec.json.decode(envelope.data))
        except (*DECODE_ERRORS, KeyError, IndexError, TypeError) as error:
            return RequestFailure(cause=f"its time cannot be read: {error}")

    async def raw(self, selector: str, window: SourceWindow) -> FetchResult | RequestFailure:
        """Fetch the raw samples of a selector in a time window.

        The API uses whole milliseconds, so the window is rounded outwards and samples outside it are dropped.
        """
        start, end = window.start // _NS_PER_MS, -(-window.end // _NS_PER_MS)
        envelope = await self._query(f"{selector}[{end - start}ms]", time=f"{end // 1000}.{end % 1000:03d}")
        if isinstance(envelope, RequestFailure):
            return envelope
        try:
            series = parse_matrix(envelope.data, window)
        except NotMatrixError as error:
            return RequestFailure(cause=str(error))
        except DECODE_ERRORS as error:
            return RequestFailure(cause=f"its samples cannot be read: {error}")
        warnings = list(envelope.warnings or ())
        if envelope.isPartial:
            warnings.append("the response is partial (isPartial)")
        return FetchResult(
            series=series,
            warnings=self._session.sanitize_all(warnings),
            infos=self._session.sanitize_all(list(envelope.infos or ())),
        )

    async def fetch_metric_names(self) -> tuple[str, ...]:
        """Return all metric names on the server; empty if they cannot be fetched."""
        envelope = _decode_envelope(
            await self._session.request("GET", f"{self._prefix}/label/{quote('__name__')}/values"), self._session
        )
        if isinstance(envelope, RequestFailure):
            return ()
        try:
            return tuple(msgspec.json.decode(envelope.data, type=list[str]))
        except DECODE_ERRORS:
            return ()

    async def _query(self, text: str, **params: str) -> _Envelope | RequestFailure:
        """Send an instant query, and return the decoded response or the failure."""
        form = {"query": text, **params, **_PARAMETERS[self._flavour]}
        return _decode_envelope(await self._session.request("POST", f"{self._prefix}/query", form=form), self._session)


def _decode_envelope(response: bytes | RequestFailure, session: ServerSession) -> _Envelope | RequestFailure:
    """Decode a Prometheus API response. An invalid body or an error status becomes a ``RequestFailure``."""
    if isinstance(response, RequestFailure):
        return response
    try:
        envelope = msgspec.json.decode(response, type=_Envelope)
    except DECODE_ERRORS as error:
        return RequestFailure(cause=f"the response is truncated, or is not from the Prometheus API: {error}")
    if envelope.status != "success":
        return RequestFailure(cause=f"responded with an error: {session.sanitize(envelope.error or envelope.status)}")
    return envelope


def _parse_server_time(data: Any) -> int:
    """Convert the result of ``time()`` to ns. It is a scalar, or a one-element vector in VictoriaMetrics."""
    value = data["result"][1] if data["resultType"] == "scalar" else data["result"][0]["value"][1]
    return round(float(value) * 1000) * _NS_PER_MS


def _parse_build_info(build_info: dict[str, Any], flavour: Flavour) -> ServerInfo:
    """Derive a Prometheus server's version, range selector boundaries and configuration warnings from its build info."""
    version = str(build_info.get("version") or "")
    application = str(build_info.get("application") or "")
    notes = []
    if "mimir" in application.lower() and flavour != "mimir":
        notes.append(f"it identifies itself as {application}: set `flavour: mimir`")
    boundaries = detect_range_boundaries(version, flavour)
    if boundaries is None:
        notes.append(f"the range boundaries of version {version!r} are unknown; assuming those of Prometheus 3")
    name = f"{application} {version}".strip()
    return ServerInfo(version=name or "unknown", range_boundaries=boundaries or "left-open", notes=tuple(notes))


def detect_range_boundaries(version: str, flavour: Flavour) -> RangeBoundaries | None:
    """Return whether a server's ranges include their start time, or None if that is unknown.

    They do in Prometheus 2, but not in Prometheus 3 or VictoriaMetrics.
    """
    if flavour == "victoriametrics":
        return "left-open"
    major = re.match(r"v?(\d+)\.", version)
    if flavour != "prometheus" or major is None:
        return None
    return "closed" if int(major[1]) < 3 else "left-open"
