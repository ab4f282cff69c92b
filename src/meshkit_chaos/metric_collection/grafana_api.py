"""Access to a Prometheus-compatible data source through Grafana, by its proxy or by its query API.

``via: proxy`` uses the Prometheus API with Grafana's URL and credentials, which is simple and exact. ``via: query`` uses ``POST
/api/ds/query``, for installations that forbid the proxy. It sends an instant query with a range selector, and checks that
Grafana did not align the samples to steps. Grafana sets the time of every such query, so the data source's clock cannot be
read. Grafana's own clock is used instead, in whole seconds.
"""

from __future__ import annotations

from typing import Final
from urllib.parse import quote

import msgspec
from msgspec import Struct

from meshkit_chaos.metric_collection.grafana_frames import NS_PER_MS, REF_ID, UnusableResponse, parse_frames
from meshkit_chaos.metric_collection.metrics_server_interface import (
    DECODE_ERRORS,
    FetchResult,
    RequestFailure,
    ServerInfo,
    SourceApi,
    SourceWindow,
)
from meshkit_chaos.metric_collection.metrics_server_requests import ServerSession
from meshkit_chaos.metric_collection.prometheus_api import PrometheusApi, detect_range_boundaries
from meshkit_chaos.scenario.metrics_server_settings import ExternalMetrics, GrafanaSettings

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
