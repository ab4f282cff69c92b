"""`calibrate` on real processes that it did not deploy."""

import asyncio
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.environments.attached_mesh import Mesh
from tests.support.environments.sampling.metric_servers import (
    HOW_TO_INSTALL,
    free_port,
    is_installed,
    run_metric_server,
    wait_until_server_ready,
)
from tests.support.run.in_process_cli import command


@pytest.fixture
def mesh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Mesh]:
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    running = Mesh(tmp_path / "mesh", "ours")
    yield running
    running.end()


@pytest.fixture
def other(tmp_path: Path) -> Iterator[Mesh]:
    running = Mesh(tmp_path / "other", "theirs")
    yield running
    running.end()


def run_calibration(mesh: Mesh, indicators: str, *options: str) -> list[dict[str, str]]:
    mesh.write_scenario("pause", "1s", lambda text: text.replace("indicators:\n", f"indicators:\n{indicators}", 1))
    ended = command(
        "calibrate",
        "--file",
        mesh.file,
        "--out",
        mesh.folder / "out",
        "--allow-commands",
        "--allow-outage",
        "--format=json",
        *options,
    )
    assert ended.code == 1, ended
    assert set(mesh.states.values()) == {"up"}
    return [{one["indicator"]: one["result"] for one in outage["reactions"]} for outage in ended.data["outages"]]


def test_an_existing_environment_needs_the_flag(mesh: Mesh) -> None:
    """Without ``--allow-outage``, no action is run."""
    ended = command("calibrate", "--file", mesh.file, "--out", mesh.folder / "out", "--allow-commands")
    assert (ended.code, mesh.acts) == (4, [])
    assert "--allow-outage" in ended.err


def test_blind_probes_are_found(mesh: Mesh, other: Mesh) -> None:
    """One probe queries another cluster. Another only connects, so it fails only once the accept queue of five is full."""
    connects = '  connects: {probe: {tcp: {address: "${member.host}:${member.port.http}"}, every: 500ms}}\n'
    wrong = f'  wrong: {{probe: {{http: {{url: "http://127.0.0.1:{other.ports["node-1"]}/"}}, every: 500ms}}}}\n'
    freeze, kill = run_calibration(mesh, wrong + connects, "--hold", "4s")
    assert freeze == {"wrong": "stayed-good", "connects": "stayed-good", "all-alive": "noticed"}
    assert kill == {"wrong": "stayed-good", "connects": "noticed", "all-alive": "noticed"}


def test_series_of_another_cluster_in_a_shared_prometheus_are_blind(mesh: Mesh, other: Mesh, tmp_path: Path) -> None:
    """A query that selects the other cluster's members fails; the query for our own members passes."""
    if not is_installed("prometheus"):
        pytest.skip(f"prometheus is not installed: {HOW_TO_INSTALL}")
    targets = [f"127.0.0.1:{port}" for one in (mesh, other) for port in one.ports.values()]
    with run_metric_server("prometheus", tmp_path, targets, every="1s", port=free_port()) as url:
        asyncio.run(wait_until_server_ready("prometheus", url))
        source = f'metrics: {{prometheus: {{url: "{url}", every: 1s, member_value: "127.0.0.1:${{member.port.http}}"}}}}'
        mesh.write_environment(lambda text: re.sub(r"metrics: .*", source, text))
        wrong = f'  wrong: {{promql: \'min(mesh_alive{{instance="{targets[-1]}"}})\', good: "== 1"}}\n'
        for outage in run_calibration(mesh, wrong):
            assert outage["all-alive"] == "noticed"
            assert outage["wrong"] in {"stayed-good", "no-data"}
