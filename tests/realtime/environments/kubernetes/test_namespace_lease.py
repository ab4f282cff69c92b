"""Tests for rollback state that is kept in the cluster: fault durations, the Lease, and takeover by a later run."""

import asyncio
import json
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentBusy, EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.client.resources import NAMESPACES
from meshkit_chaos.environments.kinds.kubernetes.driver import DRIVER
from meshkit_chaos.environments.kinds.kubernetes.namespace import delete_abandoned_namespaces
from meshkit_chaos.faults import (
    Kill,
    Start,
    Stop,
    Unshape,
)
from meshkit_chaos.slo import Duration
from tests.support.environments.kubernetes.kube_test_cluster import (
    CUT,
    DEPLOYED,
    MINUTE,
    async_test,
    fake_cluster_in,
    plan_of,
    write_json,
)

ALL_ACTIONS = (
    CUT,
    Kill("etcd-1"),
    Stop("etcd-2"),
)


@pytest.mark.parametrize("ahead_s", [0, -3600, 3600])
@async_test
async def test_only_one_of_two_concurrent_runs_gets_the_namespace(tmp_path: Path, ahead_s: int) -> None:
    """The other run gets an error that names the holder, and gets the namespace later, regardless of clock skew."""
    async with fake_cluster_in(tmp_path, ahead_s=ahead_s) as world:
        both = world.open(), world.open()
        results = await asyncio.gather(*(one.quiesce() for one in both), return_exceptions=True)
        assert sorted(type(result).__name__ for result in results) == ["EnvironmentBusy", "tuple"]
        first, second = both if results[0] == () else reversed(both)
        with pytest.raises(EnvironmentBusy, match=f"namespace mesh is held by staging on .*{first.marker}"):
            await second.pull(Kill("etcd-0"))
        await first.close()
        assert await second.quiesce() == ()


@async_test
async def test_faults_end_by_themselves(tmp_path: Path) -> None:
    """Unattended, a kill, stop and partition all end after their hold plus a margin. The Lease owns their objects."""
    async with fake_cluster_in(tmp_path) as world:
        await world.open().pull_together(ALL_ACTIONS, lasting=Duration.parse("6s"))
        assert {spec.get("duration") for spec in world.specs("PodChaos") + world.specs("NetworkChaos")} == {None, "26s", "66s"}
        world.cluster.behaviour.ahead_s = 66
        await world.until_only("Lease", "NetworkChaos", "PodChaos", "PodChaos", "PodChaos")
        world.cluster.objects.delete(world.cluster.objects.all("Lease")[0])
        await world.until_only()


@async_test
async def test_successor_reverts_everything_and_old_holder_is_fenced(tmp_path: Path, golden) -> None:
    """A run that was only suspended can neither inject another fault nor revert those of its successor."""
    async with fake_cluster_in(tmp_path) as world:
        sleeper, successor = world.open(), world.open()
        await sleeper.pull_together(ALL_ACTIONS, lasting=MINUTE)
        world.outlive(sleeper)
        await successor.claim(plan_of(successor.state.description, "partition"))
        assert await world.cluster.find_leftovers() == ["Lease meshkit-chaos"]
        assert len(world.cluster.objects.all("Pod")) == 3
        await successor.pull(CUT)
        with pytest.raises(EnvironmentProblem) as raised:
            await sleeper.pull(Kill("etcd-0"))
        assert str(raised.value) == golden
        await sleeper.pull(Unshape(member="etcd-0", layer="cut"))
        await sleeper.close()
        assert (await successor.observe())["etcd-0"].layers == ("cut",)


@async_test
async def test_a_watchdog_need_not_wait_for_its_runners_lease(tmp_path: Path) -> None:
    """The watchdog takes over the Lease immediately and leaves nothing behind."""
    async with fake_cluster_in(tmp_path) as world:
        runner = world.open()
        await runner.pull_together(ALL_ACTIONS, lasting=MINUTE)
        watchdog = DRIVER.open(runner.state, tmp_path / runner.marker)
        assert await watchdog.quiesce() == ()
        await watchdog.close()
        await world.until_only()


@async_test
async def test_an_undo_never_goes_to_another_cluster(tmp_path: Path) -> None:
    """Changing the current context has no effect, and the same context with another server is rejected."""
    async with fake_cluster_in(tmp_path) as world:
        first, second, path = world.open(), world.open(), world.cluster.write_kubeconfig()
        config = json.loads(path.read_bytes()) | {"current-context": "production"}
        write_json(path, config)
        assert (await first.observe())["etcd-0"].up
        config["clusters"][0]["cluster"]["server"] += "/other"
        write_json(path, config)
        with pytest.raises(EnvironmentProblem, match=r"now points to .*/other"):
            await second.pull(Start("etcd-0"))
        assert config["users"][0]["user"]["token"] not in (tmp_path / first.marker / "environment.json").read_text()


@async_test
async def test_the_namespace_of_a_dead_run_is_deleted_by_the_next(tmp_path: Path) -> None:
    """A dead run's namespace is deleted, but not one that merely has the label or whose Lease is still live."""
    stranger = NAMESPACES.new({"name": "stranger", "labels": {"meshkit-chaos/lifetime": "run"}})
    async with fake_cluster_in(tmp_path, [stranger]) as world:
        dead, following = world.open(**DEPLOYED), world.open(**DEPLOYED)
        await dead.deploy()
        world.outlive(dead)
        await dead.pull(CUT)
        await delete_abandoned_namespaces(following.scope.api)
        assert all(map(world.cluster.objects.is_live, world.cluster.objects.all("Namespace")))
        world.outlive(dead)
        assert len(await following.deploy()) == 3
        assert await following.teardown() == ()
        await world.until_only()
        assert [one["metadata"]["name"] for one in world.cluster.objects.all()] == ["stranger"]
