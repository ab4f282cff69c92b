"""Tests for the unchanged etcd pack on the containers of ``examples/etcd``.

``MESHKIT_CHAOS_COMPOSE=all`` runs every scenario that does not need netem.
"""

import asyncio
import os
import re
from pathlib import Path

import pytest

from meshkit_chaos.environments.fingerprints import diff_fingerprints
from meshkit_chaos.faults import Join, Leave
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import deployed, running_project, write_project
from tests.support.lab.lab_runs import Sandbox
from tests.support.lab.start_during_fault import STEPS, assert_passes
from tests.support.paths import ROOT

pytestmark = pytest.mark.usefixtures("engine")

PACK, EXAMPLE = ROOT / "src/meshkit_chaos/packs/etcd", ROOT / "examples/etcd"
MESH, COMPOSE = ((EXAMPLE / name).read_text("utf-8") for name in ("etcd-compose.yaml", "compose.yaml"))
FILES = {
    text.split()[0]: file
    for file in (PACK / "chaos-scenarios.yaml", PACK / "chaos-scenarios-network.yaml")
    for text in file.read_text("utf-8").split("\n  - id: ")[1:]
    if not re.search("fault: (latency|corruption|duplication|reordering)", text)
}
ALL = os.environ.get("MESHKIT_CHAOS_COMPOSE") == "all"
PROMETHEUS = """
services:
  prometheus:
    image: local/prometheus
    command: [prometheus, --config.file=/scraping.yml, --storage.tsdb.path=/data]
    volumes: [./scraping.yml:/scraping.yml]
    # This Engine cannot reach a DNS server, so each lookup of a stopped member would delay its scrapes for 10 s.
    dns_opt: ["timeout:1", "attempts:1"]
"""
SCRAPE_CONFIG = """
global: {scrape_interval: 500ms}
scrape_configs: [{job_name: etcd, static_configs: [{targets: ["etcd-1:2379", "etcd-2:2379", "etcd-3:2379"]}]}]
"""
PROMETHEUS_SETTINGS = """
dependencies:
  - name: prometheus
    ports: {web: 9090}
    ready: {http: {url: "http://prometheus:9090/api/v1/query?query=sum(up)", path: data.result.0.value.1, equals: "3"}}
metrics:
  prometheus: {url: "http://prometheus:9090", every: 500ms, member_value: "${member.host}:${member.port.client}"}
"""


def assert_documented_verdict(corner: Sandbox, scenario: str, environment: Path) -> None:
    fails = re.search(rf"^\| `{scenario}` \| \**fail", (PACK / "README.md").read_text("utf-8"), re.MULTILINE)
    words = ("run", scenario, f"--file={FILES[scenario]}", f"--env={environment}", "--out=out", "--seed=7")
    code, printed, stderr = corner.command(*words, within=300)
    assert code == (1 if fails else 0), stderr + printed


@pytest.mark.sample(1)
@pytest.mark.parametrize("scenario", FILES if ALL else ["leader-isolated"])
def test_pack_gets_its_documented_verdicts(corner: Sandbox, scenario: str) -> None:
    """The scenarios get the verdicts in the pack's README, even in an image without a shell."""
    assert_documented_verdict(corner, scenario, EXAMPLE / "etcd-compose.yaml")


@pytest.mark.sample(1)
@pytest.mark.parametrize("steps", STEPS)
def test_a_container_starts_during_another_fault(corner: Sandbox, steps: tuple[str, str]) -> None:
    """A wait for the member's readiness would time out and abort the run."""
    assert_passes(corner, EXAMPLE / "etcd-compose.yaml", steps)


def test_metrics_come_from_the_projects_own_prometheus(corner: Sandbox, engine: PrivateEngine) -> None:
    """Prometheus is added by a second Compose file and is addressed by its service name."""
    engine.image_of("prometheus")
    mesh = MESH.partition("\nmetrics:")[0].replace("[compose.yaml]", "[compose.yaml, compose.chaos.yaml]") + PROMETHEUS_SETTINGS
    write_project(corner.folder, mesh, COMPOSE)
    (corner.folder / "compose.chaos.yaml").write_text(PROMETHEUS)
    (corner.folder / "scraping.yml").write_text(SCRAPE_CONFIG)
    assert_documented_verdict(corner, "leader-killed", corner.folder / "mesh.yaml")


def test_member_leaves_and_rejoins_with_a_new_container(tmp_path: Path, engine: PrivateEngine) -> None:
    """The member's container and volume are recreated, but not the team's. Leaving and joining are idempotent."""

    async def work() -> None:
        async with deployed(tmp_path, MESH, COMPOSE) as mesh:
            before = await mesh.observe()
            for _ in range(2):
                await mesh.pull(Leave("etcd-2"))
            assert diff_fingerprints(before, await mesh.observe()) == ("etcd-2 is down", "etcd-2 is not a member")
            assert engine.docker("volume", "ls", "--quiet").count("chaos-") == 2
            for _ in range(2):
                await mesh.pull(Join("etcd-2"))
            assert diff_fingerprints(before, await mesh.observe()) == ()

    with running_project(tmp_path, MESH, COMPOSE):
        team = engine.things(), engine.inspect("staging-etcd-2-1")["State"]
        asyncio.run(work())
        assert (engine.things(), engine.inspect("staging-etcd-2-1")["State"]) == team
