"""Tests full runs on fake systems with known outages, scraped by one shared Prometheus from Debian.

All systems run at once and export the same metric names, as the systems of several teams would.
"""

import asyncio
import json
import os
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx2
import pytest

from meshkit_chaos.environments.network.loopback_server import Handler, HttpResponse, Request, serve_on_loopback
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import phase_spans
from tests.support.environments.sampling.fake_grafana import forward_to
from tests.support.environments.sampling.known_mesh import MEMBERS, KnownMesh, known_mesh
from tests.support.environments.sampling.metric_servers import (
    HOW_TO_INSTALL,
    is_installed,
    run_metric_server,
    wait_until_server_ready,
)

pytestmark = pytest.mark.timeout(300)

SECOND = 10**9
BY_ADDRESS = 'member_value: "${member.host}:${member.port.http}"'
BY_NAME = 'member_value: "${member.name}"'
SLOW_SERVER_DELAY_S = 1.2
SCENARIO = """version: 1
environment: mesh.yaml
indicators:
  one-leader: {promql: sum(known_leads), good: "== 1"}
  INDICATOR
scenarios:
  - id: leader-lost
    title: Somebody leads again after the leader was killed
    steady_state: {for: BASELINE, indicators: [WATCHED]}
    steps: [{fault: kill, target: {role: leader}, hold: HOLD}]
    objectives:
      - OBJECTIVES
"""
DEFAULT_OBJECTIVE = "{converge: one-leader, within: 9s}"


@dataclass(frozen=True, kw_only=True)
class MeshCase:
    """One test system. ``scraped`` is the real scrape interval, ``every`` the configured one, and ``leaderless`` the outage, in
    seconds.
    """

    leaderless: float
    scraped: int = 1
    every: int = 1
    member: str = BY_ADDRESS
    hidden: tuple[str, ...] = ()
    indicator: str = ""
    watched: str = "one-leader"
    objectives: str = DEFAULT_OBJECTIVE
    hold: str = "10s"
    baseline: str = "3s"

    @property
    def text(self) -> str:
        changes = {"INDICATOR": self.indicator, "WATCHED": self.watched, "HOLD": self.hold, "OBJECTIVES": self.objectives}
        text = SCENARIO.replace("BASELINE", self.baseline)
        for name, value in changes.items():
            text = text.replace(name, value)
        return text


MESH_CASES = {
    "lacking": MeshCase(
        leaderless=2,
        hidden=("known_synced",),
        indicator='synced: {promql: min(known_synced), good: "== 1"}',
        watched="one-leader, synced",
        objectives="{stay: synced, during: hold}",
        hold="3s",
    ),
    "often": MeshCase(leaderless=6, every=5, objectives="{stay: one-leader, during: hold, tolerate: 1s}"),
    "ruled": MeshCase(
        leaderless=5,
        scraped=2,
        every=2,
        indicator='told: {promql: "sum(job:known_leads:sum)", good: "== 1"}',
        objectives="{converge: told, within: 20s}",
    ),
    "late": MeshCase(leaderless=3, baseline="6s"),  # a busy Prometheus skips scrapes, and the baseline needs two
    "housed": MeshCase(leaderless=3, member=BY_NAME),
    "fronted": MeshCase(leaderless=3, member=BY_NAME + "\n    member_label: node"),
    "sparse": MeshCase(
        leaderless=1.5, scraped=4, every=4, objectives="{stay: one-leader, during: hold, tolerate: 3s}", hold="12s"
    ),
}


WHAT_IF_QUERIES = {
    "unrecorded": "sum(known_leads) - (count(known_errors_total) or 0 * sum(known_leads))",
    "future": "sum(known_leads offset -5s)",
}
"""Alternative queries for a finished run: one reads a metric that was not recorded, and one reads future samples."""


def build_scrape_configs(meshes: dict[str, KnownMesh], hosts: str) -> list[dict[str, object]]:
    """Return the scrape configuration of each system. The hosts of one system also have another exporter, which is down."""
    found: list[dict[str, object]] = []
    for name, mesh in meshes.items():
        scraped = f"{MESH_CASES[name].scraped}s"
        targets: list[dict[str, object]] = [{"targets": list(mesh.addresses.values())}]
        if name == "fronted":
            targets = [{"targets": [mesh.together]}]
        if name == "housed":
            targets = [{"targets": [address], "labels": {"instance": member}} for member, address in mesh.addresses.items()]
            down = [{"targets": [hosts], "labels": {"instance": member}} for member in MEMBERS]
            found.append({"job_name": "hosts", "static_configs": down})
        found.append({"job_name": name, "scrape_interval": scraped, "scrape_timeout": scraped, "static_configs": targets})
    return found


def with_delay(handler: Handler) -> Handler:
    """Return a handler that responds late, like an overloaded server."""

    async def handle(request: Request) -> HttpResponse:
        await asyncio.sleep(SLOW_SERVER_DELAY_S)
        return await handler(request)

    return handle


async def respond_with_500(request: Request) -> HttpResponse:
    del request
    return HttpResponse(status=500)


@dataclass(frozen=True, kw_only=True)
class CliResult:
    """The exit code, output and verdict JSON of a command. ``folder`` is the directory of the system."""

    folder: Path
    code: int
    printed: str
    verdict: dict[str, Any]

    def finding(self, about: str) -> dict[str, Any]:
        (run,) = self.verdict["runs"]
        return next(one for one in run["findings"] if one["id"] == about)


def true_bad_time(result: CliResult, story: MeshCase) -> int:
    """Return the true time without a leader during the hold phase, in ns."""
    (folder,) = (result.folder / "out" / "runs" / "leader-lost").iterdir()
    record = read_record(folder)
    assert record.started is not None
    held = next(span for span in phase_spans(record) if span.phase == "hold")
    killed = (result.folder / "n1.killed").stat().st_mtime_ns - record.started.wall_ns + record.entries[0].t
    return max(0, min(held.end, killed + round(story.leaderless * SECOND)) - max(held.start, killed))


async def run_cli(folder: Path, *words: str) -> CliResult:
    """Run the CLI as a subprocess."""
    home = {"HOME": str(folder), "XDG_STATE_HOME": str(folder / "state"), "PATH": os.environ["PATH"], "COLUMNS": "300"}
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "meshkit_chaos", *words, cwd=folder, env=home,
        stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT,
    )  # fmt: skip
    printed, _ = await process.communicate()
    verdict = folder / "out" / "verdict.json"
    assert process.returncode is not None
    found = json.loads(verdict.read_bytes()) if verdict.exists() else {}
    return CliResult(folder=folder, code=process.returncode, printed=printed.decode(), verdict=found)


@asynccontextmanager
async def serve_all_meshes(folder: Path) -> AsyncIterator[None]:
    """Serve all systems, and the Prometheus that scrapes them."""
    async with AsyncExitStack() as stack:
        meshes = {
            name: await stack.enter_async_context(known_mesh(folder / name, leaderless=story.leaderless, hidden=story.hidden))
            for name, story in MESH_CASES.items()
        }
        hosts = (await stack.enter_async_context(serve_on_loopback(respond_with_500))).removeprefix("http://")
        rule = {"record": "job:known_leads:sum", "expr": "sum by (job) (known_leads)"}
        rules = folder / "rules.yml"
        rules.write_text(json.dumps({"groups": [{"name": "leaders", "interval": "2s", "rules": [rule]}]}), encoding="ascii")
        more = {"scrape_configs": build_scrape_configs(meshes, hosts), "rule_files": [str(rules)]}
        url = stack.enter_context(run_metric_server("prometheus", folder, [], every="1s", **more))
        await wait_until_server_ready("prometheus", url)
        client = await stack.enter_async_context(httpx2.AsyncClient(trust_env=False))
        slow = await stack.enter_async_context(serve_on_loopback(with_delay(forward_to(url, client))))
        for name, mesh in meshes.items():
            story = MESH_CASES[name]
            keys = f"\n    url: {slow if name == 'late' else url}\n    every: {story.every}s\n    lag: 1s\n    {story.member}"
            mesh.describe(keys)
            (mesh.folder / "scenarios.yaml").write_text(story.text, encoding="utf-8")
        yield


async def judge_with_query(folder: Path, query: str) -> CliResult:
    """Evaluate a finished run again with a different query for its indicator."""
    text = MESH_CASES["often"].text.replace("sum(known_leads)", query)
    file = folder / f"{len(query)}.yaml"
    file.write_text(text, encoding="utf-8")
    return await run_cli(folder, "judge", "out", "--file", file.name)


@pytest.fixture(scope="module")
def told(tmp_path_factory: pytest.TempPathFactory) -> dict[str, CliResult]:
    """The CLI result for each system and for each what-if query."""
    if not is_installed("prometheus"):
        pytest.skip(f"prometheus is not installed: {HOW_TO_INSTALL}")
    folder = tmp_path_factory.mktemp("shared")

    async def run_all() -> dict[str, CliResult]:
        async with serve_all_meshes(folder):
            words = ("run", "-f", "scenarios.yaml", "--allow-commands", "--out", "out")
            said = await asyncio.gather(*(run_cli(folder / name, *words) for name in MESH_CASES))
            afterwards = await asyncio.gather(
                *(judge_with_query(folder / "often", query) for query in WHAT_IF_QUERIES.values())
            )
        return dict(zip((*MESH_CASES, *WHAT_IF_QUERIES), (*said, *afterwards), strict=True))

    return asyncio.run(run_all())


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("name", "objective"),
    [("ruled", "converge-told"), *((name, "converge-one-leader") for name in ("late", "housed", "fronted"))],
)
def test_measured_interval_contains_the_true_outage(told: dict[str, CliResult], name: str, objective: str) -> None:
    """The outage is timed correctly through a recording rule, through a slow server, next to another exporter and behind a
    shared target.
    """
    result = told[name]
    measured = result.finding(objective)["measured"]
    assert measured is not None, result.printed
    assert measured["lo"] <= MESH_CASES[name].leaderless * SECOND <= measured["hi"], result.printed
    assert result.code == 0, result.printed


def test_metric_of_another_system_is_not_used(told: dict[str, CliResult]) -> None:
    """A metric that only other systems export is unknown, and the output explains how to select it."""
    result = told["lacking"]
    assert result.code == 2, result.printed
    assert "known_synced" in result.printed
    assert "select" in result.printed, result.printed


def test_all_scrapes_count_if_faster_than_configured(told: dict[str, CliResult]) -> None:
    """An outage is measured with the real 1 s scrapes, although the environment file says 5 s."""
    result = told["often"]
    share = result.finding("stay-one-leader")["share"]
    assert share["least"] <= true_bad_time(result, MESH_CASES["often"]) <= share["most"], result.printed
    assert share["most"] - share["least"] < 5 * SECOND, result.printed
    assert result.code != 0, result.printed


def test_an_outage_between_two_scrapes_is_no_failure(told: dict[str, CliResult]) -> None:
    """An outage that one scrape saw may have lasted until the next scrape, and one that no scrape saw cannot be detected."""
    result = told["sparse"]
    share = result.finding("stay-one-leader")["share"]
    assert share["least"] <= true_bad_time(result, MESH_CASES["sparse"]) <= share["most"] or share["most"] == 0, result.printed
    assert result.code in {0, 2}, result.printed


def test_what_if_with_an_unrecorded_metric_is_inconclusive(told: dict[str, CliResult]) -> None:
    """Evaluating an old run again can use only the metrics that it recorded."""
    assert told["unrecorded"].code == 2, told["unrecorded"].printed
    assert "known_errors_total was not recorded" in " ".join(told["unrecorded"].printed.split())


def test_query_of_future_samples_is_rejected(told: dict[str, CliResult]) -> None:
    """A query that reads later samples would report a recovery before it happened."""
    assert told["future"].code == 4, told["future"].printed
    assert "it would read future" in told["future"].printed


def test_slow_server_is_reported_once(told: dict[str, CliResult]) -> None:
    """The progress lines explain the delay once, and not on every request. The summary repeats it as a note."""
    lines = [line for line in told["late"].printed.splitlines() if "to respond, so samples arrive that" in line]
    assert ["note:" in line for line in lines] == [False, True], told["late"].printed
