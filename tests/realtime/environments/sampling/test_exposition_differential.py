"""Differential test of the page parser against Debian's Prometheus: both accept the same pages, with the same values."""

import asyncio
import math
import random
from pathlib import Path
from typing import Any

import httpx2
import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request, serve_on_loopback
from meshkit_chaos.environments.sampling.scrape.parser import MetricFilter, parse_page
from tests.support.environments.sampling.metric_servers import (
    HOW_TO_INSTALL,
    is_installed,
    run_metric_server,
    wait_until_server_ready,
)

PAGES = 800
STRICTER_PROBLEM = "appears twice, with different values"
"""The only problem that this parser reports and Prometheus does not."""
SCRAPE_METRICS = {
    "up",
    "scrape_duration_seconds",
    "scrape_samples_scraped",
    "scrape_samples_post_metric_relabeling",
    "scrape_series_added",
}
CONTENT_TYPES = {False: "text/plain; version=0.0.4", True: "application/openmetrics-text; version=1.0.0; charset=utf-8"}
OTEL = """# TYPE mesh_peers_alive_peers gauge
# UNIT mesh_peers_alive_peers peers
# HELP mesh_peers_alive_peers How many are seen.
mesh_peers_alive_peers{otel_scope_name="Mesh.Peers",state="alive"} 5 NOW
# TYPE mesh_rtt_milliseconds histogram
mesh_rtt_milliseconds_bucket{otel_scope_name="Mesh.Peers",le="5"} 13 NOW
mesh_rtt_milliseconds_bucket{otel_scope_name="Mesh.Peers",le="+Inf"} 14 NOW
mesh_rtt_milliseconds_sum{otel_scope_name="Mesh.Peers"} 27.25 NOW
# EOF
"""
"""A page as the OpenTelemetry exporters for .NET write it."""


class PageGenerator:
    """A generator of mostly valid metrics pages, built from fragments that often trip up parsers."""

    def __init__(self, seed: int) -> None:
        self.dice = random.Random(seed)

    def pick(self, *choices: str) -> str:
        return self.dice.choice(choices)

    def label(self) -> str:
        value = self.pick("b", "", "x y", "a,b", "}", "{", "=", "#", "ü", r"\n", r"\\", r"\"", r"\x", "+Inf", "1", "\n", "\\")
        equals = self.pick(*["="] * 9, " = ", "==")
        return f'{self.pick(*"abc", "le", "_d", "1e", "a:b")}{equals}"{value}"'

    def labels(self) -> str:
        if self.dice.random() < 0.4:
            return self.pick("", "", "", "{}", "{ }", "{", "{,}")
        several = self.pick(*[","] * 9, ", ", "", ",,").join(self.label() for _ in range(self.dice.randrange(1, 4)))
        return "{" + self.pick(*[""] * 8, " ") + several + self.pick(*[""] * 8, ",", " ") + self.pick(*["}"] * 15, "", "}}")

    def value(self) -> str:
        odd = ["1_0", "0x1", "0x1p2", "1e999", "infinity", "-inf", "+nan", "nan", ".5", "5.", "1e", "x", "", "+1", "1\r", "--1"]
        return (
            self.pick(*odd) if self.dice.random() < 0.2 else self.pick("0", "1", "-2.5", "1e3", "NaN", "+Inf", "17", "1.5E-7")
        )

    def comment(self) -> str:
        kind, name = self.pick("TYPE", "HELP", "TYPE", "UNIT", "EOF", "x", "HELP\t"), self.pick("m", "m", "1m", "m_s", "")
        rest = self.pick("gauge", "counter", "untyped", "unknown", "info", "guage", "s", "any words", "", " gauge", "gauge ")
        return f"{self.pick('#', '#', '#', ' #')}{self.pick(*[' '] * 8, '', '  ')}{kind} {name} {rest}"

    def line(self, number: int) -> str:
        if self.dice.random() < 0.3:
            return self.comment()
        name = self.pick(*[f"m{number}"] * 12, f"m{number}_total", "a:b", "m-b", "1m", "", f" m{number}", "same")
        behind = self.pick(*[""] * 12, " ", " # {} 1", ' # {a="b"} 1 2', " x", " -x", "\t")
        return f"{name}{self.labels()}{self.pick(*[' '] * 12, '', '  ', chr(9))}{self.value()}{behind}"

    def page(self, *, openmetrics: bool) -> str:
        lines = [self.line(number) for number in range(self.dice.randrange(1, 4))]
        end = self.pick(*["# EOF\n"] * 9, "", "# EOF", "# EOF\nx 1\n") if openmetrics else self.pick("\n", "", "", "")
        return "\n".join(lines) + self.pick(*["\n"] * 9, "" if not openmetrics else "\n") + end


def generate_pages(now_ms: int) -> list[tuple[bytes, bool]]:
    """Return the test pages, each with whether it is served as OpenMetrics."""
    author = PageGenerator(7)
    kinds = [number % 3 == 2 for number in range(PAGES)]
    generated = [(author.page(openmetrics=openmetrics).encode(), openmetrics) for openmetrics in kinds]
    return [(OTEL.replace("NOW", str(now_ms)).encode(), False), *generated]


async def scrape_with_prometheus(pages: list[tuple[bytes, bool]], folder: Path) -> list[tuple[bool, dict[Any, float], str]]:
    """Return, for each page, whether Prometheus accepted it, the resulting series and the scrape error."""

    async def handle(request: Request) -> HttpResponse:
        body, openmetrics = pages[int(request.path[1:])]
        return HttpResponse(body=body, headers={"Content-Type": CONTENT_TYPES[openmetrics]})

    async with serve_on_loopback(handle) as url, httpx2.AsyncClient(trust_env=False) as client:
        target = url.removeprefix("http://")
        each = [
            {"targets": [target], "labels": {"__metrics_path__": f"/{number}", "page": str(number)}}
            for number in range(len(pages))
        ]
        with run_metric_server(
            "prometheus", folder, [], every="3s", scrape_configs=[{"job_name": "pages", "static_configs": each}]
        ) as server:
            await wait_until_server_ready("prometheus", server)

            async def ask(query: str) -> list[Any]:
                answer = await client.get(f"{server}/api/v1/query", params={"query": query}, timeout=300)
                return list(answer.json()["data"]["result"])

            while len(ups := await ask("up")) < len(pages):  # noqa: ASYNC110  # polls another process
                await asyncio.sleep(0.3)
            found: list[tuple[bool, dict[Any, float], str]] = [(False, {}, "")] * len(pages)
            listed = (await client.get(f"{server}/api/v1/targets", timeout=300)).json()["data"]["activeTargets"]
            said = {int(one["labels"]["page"]): one["lastError"] for one in listed}
            for one in ups:
                number = int(one["metric"]["page"])
                found[number] = (one["value"][1] == "1", {}, said[number])
            for one in await ask('last_over_time({page!=""}[1m])'):
                labels = {name: value for name, value in one["metric"].items() if name not in {"page", "job", "instance"}}
                if labels["__name__"] not in SCRAPE_METRICS:
                    found[int(one["metric"]["page"])][1][tuple(sorted(labels.items()))] = float(one["value"][1])
            return found


def same_series(mine: dict[Any, float], theirs: dict[Any, float]) -> bool:
    return mine.keys() == theirs.keys() and all(
        value == theirs[labels] or (math.isnan(value) and math.isnan(theirs[labels])) for labels, value in mine.items()
    )


def test_parser_agrees_with_prometheus(tmp_path: Path) -> None:
    """For generated pages in both formats and one realistic page, both parsers reject the same pages and read
    the same values.
    """
    if not is_installed("prometheus"):
        pytest.skip(f"prometheus is not installed: {HOW_TO_INSTALL}")
    pages = generate_pages(SystemClock().wall_ns() // 10**6)
    found = asyncio.run(asyncio.wait_for(scrape_with_prometheus(pages, tmp_path), 60))
    differing = []
    for (body, openmetrics), (is_up, series, error) in zip(pages, found, strict=True):
        parsed = parse_page(body, MetricFilter(None), openmetrics=openmetrics, complete=True)
        if any(STRICTER_PROBLEM in problem for problem in parsed.problems):
            continue
        mine = dict(parsed.samples)
        if is_up == bool(parsed.problems) or (is_up and not same_series(mine, series)):
            differing.append(f"{body!r}\n   ours   {parsed.problems or mine}\n   theirs {error or series}")
    assert not differing, f"{len(differing)} of {len(pages)} differ:\n" + "\n".join(differing[:20])
    assert found[0][0]
    assert len(found[0][1]) == 4
    assert PAGES // 9 < sum(is_up for is_up, _, _ in found) < PAGES * 4 // 5, "most pages are alike"
