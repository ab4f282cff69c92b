"""A fake of Grafana's HTTP API for metrics and annotations, in front of a real or fake Prometheus.

It serves data sources by uid and name, the data source proxy, ``/api/ds/query`` and annotations. ``forward_to`` creates the
upstream handler for a real Prometheus. Each request is checked against the documented API. An invalid one gets Grafana's error
response and is listed in ``invalid_requests``. The fake can align samples to steps, as Grafana does because of
``maxDataPoints`` or the data source's minimum step. It follows the documentation, and has not been compared with a live
Grafana.
"""

import json
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from email.utils import formatdate
from typing import Any, Final
from urllib.parse import unquote, urlencode

import httpx2

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.network.loopback_server import Handler, HttpResponse, Request

_ALLOWED_POST_PATHS: Final = frozenset(
    {"api/v1/query", "api/v1/query_range", "api/v1/series", "api/v1/labels", "api/v1/query_exemplars"}
)
"""The Prometheus paths for which Grafana's proxy allows POST requests."""
_FORWARDED_HEADERS: Final = ("content-type", "accept")


@dataclass(frozen=True, slots=True, kw_only=True)
class Datasource:
    """A data source that is configured in the fake Grafana."""

    uid: str
    name: str
    type: str = "prometheus"
    version: str = "2.42.0"


@dataclass(slots=True, kw_only=True)
class Annotation:
    """An annotation stored in the fake Grafana. ``end`` is None if it was never closed."""

    id: int
    time: int
    text: str
    tags: tuple[str, ...]
    end: int | None = None


def forward_to(url: str, client: httpx2.AsyncClient) -> Handler:
    """Return a handler that forwards requests to the real server at ``url``."""

    async def handle(request: Request) -> HttpResponse:
        """Forward one request to the real server, and return its response."""
        headers = {name: request.headers[name] for name in _FORWARDED_HEADERS if name in request.headers}
        target = f"{url}{request.path}" + (f"?{urlencode(request.query)}" if request.query else "")
        response = await client.request(request.method, target, content=request.body, headers=headers)
        return HttpResponse(status=response.status_code, body=response.content, headers={"Content-Type": "application/json"})

    return handle


@dataclass(slots=True, kw_only=True)
class FakeGrafana:
    """An in-memory fake of Grafana's HTTP API for tests.

    A non-zero ``align_step_ms`` aligns query results to steps of that length. ``notices`` are added to every frame.
    ``queued_responses`` are returned first, one per request, instead of the real response.
    """

    upstream: Handler
    clock: Clock
    token: str
    datasources: tuple[Datasource, ...]
    align_step_ms: int = 0
    notices: tuple[Mapping[str, str], ...] = ()
    queued_responses: list[HttpResponse] = field(default_factory=list)
    annotations: dict[int, Annotation] = field(default_factory=dict)
    wrong: list[str] = field(default_factory=list)

    async def handle(self, request: Request) -> HttpResponse:
        """Respond to one HTTP request, and remember it if it is invalid."""
        response = await self._route(request)
        if response.status in {400, 405}:
            self.wrong.append(f"{request.method} {request.path}: {response.body.decode()}")
        date = formatdate(self.clock.wall_ns() / 10**9 - 0.5, usegmt=True)  # servers truncate, but formatdate rounds
        return HttpResponse(
            status=response.status, body=response.body, headers={**response.headers, "Date": date}, cut=response.cut
        )

    async def _route(self, request: Request) -> HttpResponse:
        """Authenticate a request, and dispatch it to the handler for its path."""
        if request.path == "/api/health":
            return HttpResponse.from_json({"database": "ok", "version": "11.4.0"})
        if request.headers.get("authorization") != f"Bearer {self.token}":
            return HttpResponse.from_json({"message": "Unauthorized"}, status=401)
        if self.queued_responses:
            return self.queued_responses.pop(0)
        match request.path.removeprefix("/api/").split("/", 1):
            case ["datasources", rest]:
                return await self._handle_datasource(request, rest)
            case ["ds", "query"] if request.method == "POST":
                return await self._handle_query(request)
            case ["annotations", *rest]:
                return self._handle_annotation(request, rest[0] if rest else "")
            case _:
                return HttpResponse.from_json({"message": "Not found"}, status=404)

    async def _handle_datasource(self, request: Request, subpath: str) -> HttpResponse:
        """Handle a request under ``/api/datasources/``: a lookup, a resource call or a proxy call."""
        kind, _, below = subpath.partition("/")
        if kind == "proxy":
            return await self._handle_proxy(request, below.removeprefix("uid/"))
        key, _, path = below.partition("/")
        found = next((one for one in self.datasources if getattr(one, kind, None) == unquote(key)), None)
        if kind not in {"uid", "name"} or found is None:
            return HttpResponse.from_json({"message": "Data source not found"}, status=404)
        if path.startswith("resources/") and request.method == "GET":
            return await self._forward_upstream(request, path.removeprefix("resources/"))
        if path or request.method != "GET":
            return HttpResponse.from_json({"message": "Bad request"}, status=400)
        fields = {"uid": found.uid, "name": found.name, "type": found.type, "access": "proxy"}
        return HttpResponse.from_json({**fields, "jsonData": {"httpMethod": "POST", "prometheusVersion": found.version}})

    async def _handle_proxy(self, request: Request, subpath: str) -> HttpResponse:
        """Forward a data source proxy request to Prometheus, if Grafana would allow it."""
        uid, _, path = subpath.partition("/")
        if unquote(uid) not in {one.uid for one in self.datasources}:
            return HttpResponse.from_json({"message": "Unable to find datasource"}, status=404)
        if request.method == "POST" and path not in _ALLOWED_POST_PATHS:
            return HttpResponse.from_json(
                {"message": "non allow-listed POSTs not allowed on proxied Prometheus datasource"}, status=403
            )
        return await self._forward_upstream(request, path)

    async def _forward_upstream(self, request: Request, path: str) -> HttpResponse:
        passed = {name: request.headers[name] for name in _FORWARDED_HEADERS if name in request.headers}
        return await self.upstream(
            Request(method=request.method, path=f"/{path}", query=request.query, headers=passed, body=request.body)
        )

    async def _handle_query(self, request: Request) -> HttpResponse:
        """Handle ``POST /api/ds/query``."""
        try:
            body = json.loads(request.body)
            problem = self._validate_query(body)
        except ValueError:
            problem = "bad request data"
        if problem or not request.headers.get("content-type", "").startswith("application/json"):
            return HttpResponse.from_json({"message": problem or "expected JSON"}, status=400)
        results = {}
        for query in body["queries"]:
            results[query["refId"]] = await self._run_query(query, int(body["from"]), int(body["to"]))
        return HttpResponse.from_json({"results": results})

    def _validate_query(self, body: Any) -> str:
        """Return why the body of a query request is invalid, or an empty string."""
        if not isinstance(body, dict) or not isinstance(queries := body.get("queries"), list) or not queries:
            return "no queries found"
        if not all(isinstance(body.get(name), str) and body[name].isdecimal() for name in ("from", "to")):
            return "from and to must be instants in ms, as texts"
        for query in queries:
            uid = query.get("datasource", {}).get("uid")
            if uid not in {one.uid for one in self.datasources}:
                return f"invalid data source: {uid!r}"
            if not all(isinstance(query.get(name), str) for name in ("refId", "expr", "format")):
                return "a query needs refId, expr and format"
            if not all(isinstance(query.get(name), int) for name in ("intervalMs", "maxDataPoints")):
                return "a query needs intervalMs and maxDataPoints"
            if bool(query.get("instant")) == bool(query.get("range")):
                return "this fake answers either instant queries or range queries"
        return ""

    async def _run_query(self, query: dict[str, Any], start: int, end: int) -> dict[str, Any]:
        """Run one query against the upstream Prometheus, and return the result as Grafana data frames."""
        form = urlencode({"query": query["expr"], "time": f"{end // 1000}.{end % 1000:03d}"}).encode()
        request = Request(
            method="POST",
            path="/api/v1/query",
            query={},
            headers={"content-type": "application/x-www-form-urlencoded", "content-length": str(len(form))},
            body=form,
        )
        answer = await self.upstream(request)
        payload = json.loads(answer.body)
        if payload.get("status") != "success":
            return {"status": answer.status, "error": payload.get("error", "")}
        step_ms = self.align_step_ms or query["intervalMs"]
        meta = {
            "type": "timeseries-multi",
            "typeVersion": [0, 1],
            "custom": {"resultType": payload["data"]["resultType"]},
            "executedQueryString": f"Expr: {query['expr']}\nStep: {_format_go_duration(step_ms)}",
            "notices": [*self.notices, *({"severity": "warning", "text": text} for text in payload.get("warnings") or ())],
        }
        frames = [self._build_frame(one, meta, start, end) for one in payload["data"]["result"]]
        return {"status": 200, "frames": frames}

    def _build_frame(self, series: dict[str, Any], meta: dict[str, Any], start: int, end: int) -> dict[str, Any]:
        """Convert one Prometheus series to a Grafana data frame."""
        samples = [(round(float(time) * 1000), float(value)) for time, value in series["values"]]
        if self.align_step_ms:
            samples = _align_to_steps(samples, start, end, self.align_step_ms)
        values = [value for _, value in samples]
        places: dict[str, list[int]] = {"NaN": [], "Inf": [], "NegInf": []}
        for index, value in enumerate(values):
            if not math.isfinite(value):
                places["NaN" if math.isnan(value) else "Inf" if value > 0 else "NegInf"].append(index)
        plain = [value if math.isfinite(value) else None for value in values]
        name = series["metric"].get("__name__", "Value")
        fields = [
            {"name": "Time", "type": "time", "typeInfo": {"frame": "time.Time"}},
            {"name": name, "type": "number", "typeInfo": {"frame": "float64"}, "labels": series["metric"]},
        ]
        data: dict[str, Any] = {"values": [[time for time, _ in samples], plain]}
        if any(places.values()):
            data["entities"] = [None, places]
        return {"schema": {"refId": "A", "meta": meta, "fields": fields}, "data": data}

    def _handle_annotation(self, request: Request, subpath: str) -> HttpResponse:
        """Handle a request that lists, creates or updates annotations."""
        if request.method == "GET" and not subpath:
            return HttpResponse.from_json([_annotation_to_json(one) for one in self.annotations.values()])
        try:
            body = json.loads(request.body)
        except ValueError:
            return HttpResponse.from_json({"message": "bad request data"}, status=400)
        if request.method == "POST" and not subpath:
            return self._create_annotation(body)
        if request.method == "PATCH" and re.fullmatch(r"\d+", subpath):
            return self._patch_annotation(int(subpath), body)
        return HttpResponse.from_json({"message": "Bad request"}, status=400)

    def _create_annotation(self, body: Any) -> HttpResponse:
        if not isinstance(body, dict) or not body.get("text"):
            return HttpResponse.from_json({"message": "Failed to save annotation: text field should not be empty"}, status=400)
        if not isinstance(body.get("time"), int) or not all(isinstance(tag, str) for tag in body.get("tags", ())):
            return HttpResponse.from_json({"message": "bad request data"}, status=400)
        number = len(self.annotations) + 1
        self.annotations[number] = Annotation(
            id=number, time=body["time"], end=body.get("timeEnd"), text=body["text"], tags=tuple(body.get("tags", ()))
        )
        return HttpResponse.from_json({"message": "Annotation added", "id": number})

    def _patch_annotation(self, annotation_id: int, body: Any) -> HttpResponse:
        annotation = self.annotations.get(annotation_id)
        if annotation is None:
            return HttpResponse.from_json({"message": "Annotation not found"}, status=404)
        if not isinstance(body, dict) or not set(body) <= {"time", "timeEnd", "text", "tags"}:
            return HttpResponse.from_json({"message": "bad request data"}, status=400)
        annotation.time, annotation.end = body.get("time", annotation.time), body.get("timeEnd", annotation.end)
        annotation.text, annotation.tags = body.get("text", annotation.text), tuple(body.get("tags", annotation.tags))
        return HttpResponse.from_json({"message": "Annotation patched"})


def _annotation_to_json(annotation: Annotation) -> dict[str, object]:
    return {
        "id": annotation.id,
        "time": annotation.time,
        "timeEnd": annotation.end or annotation.time,
        "text": annotation.text,
        "tags": list(annotation.tags),
    }


def _format_go_duration(ms: int) -> str:
    return f"{ms // 1000}s" if ms % 1000 == 0 else f"{ms}ms"


def _align_to_steps(samples: list[tuple[int, float]], start: int, end: int, step: int) -> list[tuple[int, float]]:
    """Return the newest sample at each step, as a range query does."""
    grid = range(-(-start // step) * step, end + 1, step)
    found = []
    for at in grid:
        before = [value for time, value in samples if time <= at]
        if before:
            found.append((at, before[-1]))
    return found
