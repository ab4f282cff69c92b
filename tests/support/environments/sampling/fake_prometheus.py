"""A fake of the Prometheus HTTP API for raw samples, for tests and for authors of metric sources.

It holds series in memory, and serves instant queries with a range selector, ``time()``, build information and metric names.
Tests can configure misbehaviour: warnings, partial results, truncation, rate limits and cut-off bodies. Each request is checked
against the documented API, and violations are remembered. It is not a PromQL engine, and evaluates only selectors.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request
from meshkit_chaos.slo.promql import Selector, parse
from meshkit_chaos.slo.promql.selection import Selection
from meshkit_chaos.slo.promql.storage import Labels, Series, is_stale, label

_NS_PER_MS: Final = 10**6
_RANGE_QUERY: Final = re.compile(r"(?P<selector>.+)\[(?P<ms>\d+)ms\]", re.DOTALL)


@dataclass(slots=True)
class _Store:
    """The in-memory series of the fake Prometheus."""

    series: dict[Labels, list[tuple[int, float]]] = field(default_factory=dict)

    def named(self, name: str) -> Sequence[Series]:
        return tuple(
            Series(labels, tuple(time for time, _ in samples), tuple(value for _, value in samples))
            for labels, samples in self.series.items()
            if not name or label(labels, "__name__") == name
        )


class FakePrometheus:
    """An in-memory fake of the Prometheus HTTP API for tests.

    ``ahead`` is how many ns its clock is ahead of the wall time of ``clock``. With ``closed``, a range includes its start.

    ``say`` holds extra fields for every query response (``warnings``, ``isPartial``). ``refuse`` holds responses that are
    returned first, one per query, instead of data. ``asked`` lists every query, and ``wrong`` lists the violations of the API.
    """

    def __init__(
        self,
        clock: Clock,
        *,
        ahead: int = 0,
        build: Mapping[str, str] | None = None,
        closed: bool = True,
        prefix: str = "/api/v1",
    ) -> None:
        self._clock, self._ahead, self._closed, self._prefix = clock, ahead, closed, prefix
        self._build = {"version": "2.42.0"} if build is None else dict(build)
        self._store = _Store()
        self.say: dict[str, object] = {}
        self.refuse: list[HttpResponse] = []
        self.asked: list[dict[str, str]] = []
        self.headers: list[Mapping[str, str]] = []
        self.wrong: list[str] = []
        self.cut: int | None = None

    def now(self) -> int:
        """Return the fake server's Unix time in ns."""
        return self._clock.wall_ns() + self._ahead

    def add(self, labels: Labels, at: int, value: float) -> None:
        """Store a sample. ``at`` is in ns on the fake server's clock."""
        self._store.series.setdefault(labels, []).append((at // _NS_PER_MS * _NS_PER_MS, value))

    async def handle(self, request: Request) -> HttpResponse:
        """Respond to one HTTP request."""
        self.headers.append(request.headers)
        path = request.path.removeprefix(self._prefix)
        if request.path == path:
            return HttpResponse.from_json({"status": "error", "errorType": "not_found", "error": request.path}, status=404)
        match request.method, path:
            case "GET", "/status/buildinfo":
                return HttpResponse.from_json({"status": "success", "data": self._build})
            case "GET", "/label/__name__/values":
                names = sorted({label(labels, "__name__") for labels in self._store.series})
                return HttpResponse.from_json({"status": "success", "data": names})
            case "POST", "/query":
                return self._handle_query(request)
            case _:
                self.wrong.append(f"{request.method} {request.path}")
                return HttpResponse.from_json({"status": "error", "errorType": "bad_data", "error": "no such call"}, status=405)

    def _handle_query(self, request: Request) -> HttpResponse:
        """Respond to an instant query, which must be ``time()`` or a range selector."""
        if request.headers.get("content-type") != "application/x-www-form-urlencoded":
            self.wrong.append(f"content-type {request.headers.get('content-type')!r}")
        form = request.form
        self.asked.append(form)
        if self.refuse:
            return self.refuse.pop(0)
        query = form.get("query", "")
        if query == "time()":
            seconds = self.now() // _NS_PER_MS / 1000
            return self._success_response({"resultType": "scalar", "result": [seconds, f"{seconds:.3f}"]})
        raw = _RANGE_QUERY.fullmatch(query)
        at = form.get("time", "")
        if raw is None or not re.fullmatch(r"\d+\.\d{3}", at):
            self.wrong.append(f"query {query!r} at {at!r}")
            return HttpResponse.from_json(
                {"status": "error", "errorType": "bad_data", "error": f"cannot parse {query!r}"}, status=400
            )
        end = round(float(at) * 1000) * _NS_PER_MS
        return self._success_response(
            {"resultType": "matrix", "result": self._select_samples(raw["selector"], end - int(raw["ms"]) * _NS_PER_MS, end)}
        )

    def _select_samples(self, selector: str, start: int, end: int) -> list[dict[str, object]]:
        """Return the samples of a selector between two times in ns, as a Prometheus matrix result."""
        found: list[dict[str, object]] = []
        for labels, series in Selection(parse_selector(selector)).matching_series(self._store):
            pairs = zip(series.times, series.values, strict=True)
            inside = [
                [time / 10**9, _format_value(value)]
                for time, value in pairs
                if start - self._closed < time <= end and not is_stale(value)
            ]
            if inside:
                found.append({"metric": dict(labels), "values": inside})
        return found

    def _success_response(self, data: object) -> HttpResponse:
        """Wrap data in a Prometheus success response, with the configured extra fields and truncation."""
        return replace(HttpResponse.from_json({"status": "success", "data": data, **self.say}), cut=self.cut)


def parse_selector(text: str) -> Selector:
    """Parse PromQL that contains exactly one selector, and return that selector."""
    (selector,) = parse(text).selectors
    return selector


def _format_value(value: float) -> str:
    """Format a sample value as Prometheus does."""
    special = {"nan": "NaN", "inf": "+Inf", "-inf": "-Inf"}
    return special.get(str(value), str(value))
