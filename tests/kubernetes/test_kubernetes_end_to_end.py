"""End-to-end tests of the command against the fake cluster, whose pods are real etcd members in isolated networks."""

from __future__ import annotations

import asyncio
import os
import random
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from kube_test_cluster import (
    ACCOUNT,
    DEPLOYED,
    EXAMPLE,
    PACK,
    ROOT,
    STEPS,
    ClusterHarness,
    assert_faults_took_effect_and_reverted,
    async_test,
    copy_pack_file,
    fake_cluster_in,
    plan_of,
    run_cli,
    scenarios_of_pack,
    start_cli,
    write_environment_file,
    write_scenario_file,
)

from command_stopping import stop_command
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import KubeObject
from meshkit_chaos.environments.kinds.kubernetes.fake.admission import check_schema
from meshkit_chaos.environments.kinds.kubernetes.namespace_lock_lease import LEASE_DURATION_S
from meshkit_chaos.errors import EnvironmentBusy
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.append_only_file_io import JOURNAL, parse_lines

pytestmark = [pytest.mark.slow, pytest.mark.lab]
WHOLE_PACK = os.environ.get("MESHKIT_CHAOS_PACKS") == "all"
KILLS = int(os.environ.get("MESHKIT_CHAOS_KUBERNETES_KILLS", "12"))
ETCD = PACK / "etcd-network.yaml"


@pytest.mark.parametrize(
    ("file", "quickest"), [("chaos-scenarios.yaml", "leader-killed"), ("chaos-scenarios-network.yaml", "leader-isolated")]
)
@async_test
async def test_the_etcd_pack_runs_with_the_printed_roles(tmp_path: Path, file: str, quickest: str) -> None:
    """With only the printed roles, each fault takes effect and is reverted, and nothing is left."""
    copy_pack_file(tmp_path, file)
    chosen = scenarios_of_pack(file) if WHOLE_PACK else [quickest]
    argv = (*chosen, "--file", file, "--env", EXAMPLE / "running.yaml")
    async with fake_cluster_in(tmp_path, processes=ETCD) as world:
        await world.cluster.apply(yaml.safe_load_all((await run_cli(tmp_path, "env", "rbac", *argv))[1]), "mesh")
        _, output = await run_cli(tmp_path, "run", *argv, "--out", "out", KUBECONFIG=world.cluster.write_kubeconfig(ACCOUNT))
        assert not await world.cluster.find_leftovers(), output
    assert_faults_took_effect_and_reverted(tmp_path / "out", runs=len(chosen))


@async_test
async def test_a_deployed_mesh_leaves_only_its_logs(tmp_path: Path) -> None:
    """A run that deploys its mesh with the printed roles leaves nothing in the cluster, and collects the logs."""
    write_environment_file(tmp_path, **DEPLOYED)
    write_scenario_file(tmp_path, trial=[STEPS["rolling-restart"]])
    async with fake_cluster_in(tmp_path, [], processes=ETCD) as world:
        _, roles = await run_cli(tmp_path, "env", "rbac", "--account", "mesh:meshkit-chaos")
        await world.cluster.apply(yaml.safe_load_all(roles), "mesh")
        code, output = await run_cli(tmp_path, "run", "--out", "out", KUBECONFIG=world.cluster.write_kubeconfig(ACCOUNT))
        assert (code, await world.cluster.find_leftovers()) == (0, []), output
    assert sorted(os.listdir(tmp_path / "out/runs/trial/001/logs/etcd-2")) == ["container.log", "events.log"]  # noqa: PTH208  # only names


@async_test
async def test_job_waits_for_the_lease_and_exports_results_in_its_log(tmp_path: Path) -> None:
    """The script in the Job manifest runs unchanged, and the manual's command imports the results from its log."""
    job = yaml.safe_load((EXAMPLE / "job" / "job.yaml").read_bytes())
    check_schema(job)
    write_environment_file(tmp_path).rename(tmp_path / "running.yaml")
    write_scenario_file(tmp_path, trial=[STEPS["restart"]])
    env = os.environ | {"CLUSTER": "eu-1", "DOCUMENTS": str(tmp_path), "PATH": f"{Path(sys.executable).parent}:{os.defpath}"}
    env.pop("MESHKIT_CHAOS_HISTORY", None)
    async with fake_cluster_in(tmp_path, processes=ETCD) as world:
        other = world.open()
        await other.quiesce()
        command = job["spec"]["template"]["spec"]["containers"][0]["command"]
        pod = await asyncio.create_subprocess_exec(
            *command, cwd=tmp_path, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        assert pod.stdout is not None
        await pod.stdout.readuntil(b"namespace mesh is held by")
        await other.close()
        log, _ = await pod.communicate()
        assert pod.returncode == 0, log.decode()
    (home := tmp_path / "home").mkdir()
    (line,) = re.findall(r"logs job/meshkit-chaos \| (.*)", (ROOT / "docs" / "kubernetes.md").read_text())
    await asyncio.to_thread(subprocess.run, ["sh", "-c", line], input=log, cwd=home, env=env, check=True)
    assert "eu-1" in (await run_cli(home, "history", "list", "--format", "json"))[1]


def events_in(out: Path) -> list[ev.AnyEvent]:
    journal = out / "runs" / "trial" / "001" / JOURNAL
    return [entry.event for entry in parse_lines(journal.read_bytes())[0]] if journal.exists() else []


async def kill_a_runner(world: ClusterHarness, out: Path, *, seed: int, with_watchdog: bool) -> None:
    """Start a run and kill it at a seeded time after its fault intent, during the injection, hold or revert."""
    runner = await start_cli(world.folder, "run", "--out", out, MESHKIT_CHAOS_STATE=out.with_suffix(".state"))
    while not any(isinstance(event, ev.FaultIntended) for event in events_in(out)):
        assert runner.returncode is None, (world.folder / "said.txt").read_text()
        await asyncio.sleep(0.02)
    await asyncio.sleep(3 * random.Random(seed).random() ** 2)
    stop_command(runner.pid)  # or it would roll back when it sees its watchdog die
    if with_watchdog:
        os.kill(next(event.pid for event in events_in(out) if isinstance(event, ev.WatchdogStarted)), signal.SIGKILL)
    runner.kill()
    await runner.wait()


@async_test
async def test_next_run_cleans_up_after_dead_runner_and_watchdog(tmp_path: Path) -> None:
    """An unrelated run is locked out until the Lease expires, and then finds the mesh in its original state."""
    faults = ("kill", "partition", "pause", "cpu-pressure", "stop", "latency", "rolling-restart")
    async with fake_cluster_in(tmp_path, processes=ETCD) as world:
        resources = world.pod("etcd-2")["spec"]["containers"][0]["resources"]
        for seed in range(KILLS):
            successor = world.open(stop_by="scaling" if seed % 2 else "eviction")
            plan = plan_of(successor.state.description, faults[seed % len(faults)])
            await kill_a_runner(world, tmp_path / f"out-{seed}", seed=seed, with_watchdog=True)
            with pytest.raises(EnvironmentBusy):
                await successor.claim(plan)
            world.cluster.behaviour.ahead_s += LEASE_DURATION_S + 2
            await successor.claim(plan)
            await successor.close()
            await world.until_only()
            assert world.pod("etcd-2")["spec"]["containers"][0]["resources"] == resources


@pytest.mark.parametrize("keys", [{}, DEPLOYED], ids=["running", "deployed"])
@async_test
async def test_the_watchdog_of_a_killed_runner_leaves_nothing(tmp_path: Path, keys: KubeObject) -> None:
    """The watchdog cleans up immediately, long before the fault's own duration expires."""
    write_environment_file(tmp_path, **keys)
    write_scenario_file(tmp_path, trial=[STEPS["kill"] | {"hold": "5m"}])
    async with fake_cluster_in(tmp_path, [] if keys else None, processes=ETCD) as world:
        await kill_a_runner(world, tmp_path / "out", seed=0, with_watchdog=False)
        await world.until_only()
        ends = (ev.TeardownDone(left=()), ev.EnvironmentVerified(clean=True, differences=()))
        async with asyncio.timeout(60):
            await world.cluster.objects.until(lambda: any(end in events_in(tmp_path / "out") for end in ends))


def test_other_kinds_do_not_import_kubernetes_code() -> None:
    """Neither ``plan`` nor ``env status`` imports Kubernetes modules for other kinds of environment."""
    for words in (["plan"], ["env", "status"]):
        argv = [sys.executable, "-v", "-m", "meshkit_chaos", *words]
        imported = subprocess.run(argv, cwd=PACK, capture_output=True, text=True, check=True).stderr
        assert "import 'meshkit_chaos.environments.kinds.driver'" in imported
        assert not re.findall(r"import '\S*(?:kubernetes|wsproto)", imported)
