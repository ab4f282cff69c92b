"""Tests for each action on pods: its requests, the evidence of its effect, and its handling of cluster failures."""

import asyncio
from decimal import Decimal
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.chaos_mesh import to_network_chaos_action
from meshkit_chaos.environments.kinds.kubernetes.actions.resource_limits import lower_resources
from meshkit_chaos.environments.kinds.kubernetes.client.resources import POD_CHAOS, dig
from meshkit_chaos.environments.kinds.kubernetes.driver import DRIVER
from meshkit_chaos.faults import (
    Impose,
    Kill,
    Lift,
    LinkPolicy,
    NamedLever,
    Start,
    Stop,
    Unshape,
)
from meshkit_chaos.slo import Duration, Ratio
from tests.support.environments.kubernetes.fake_cluster.chaos_mesh import parse_link_policy
from tests.support.environments.kubernetes.kube_test_cluster import (
    CUT,
    MINUTE,
    async_test,
    example_manifests,
    fake_cluster_in,
)

SLOW = structs.replace(CUT, policy=LinkPolicy(delay=Duration.parse("50ms")))
UNCUT = Unshape(member="etcd-0", layer="cut")


@async_test
async def test_new_container_is_distinguished_from_new_pod(tmp_path: Path) -> None:
    """A restart kills the container in the same pod, whereas a rolling restart creates a new pod without Chaos Mesh."""
    async with fake_cluster_in(tmp_path) as world:
        mesh, seen = world.open(), []
        for calls in ((), (Kill("etcd-0"), Start("etcd-0")), (Stop("etcd-0"), Start("etcd-0"))):
            await mesh.pull_together(calls, lasting=MINUTE)
            seen.append((await mesh.observe())["etcd-0"].identity.split(" container "))
        pods, containers = zip(*seen, strict=True)
        assert pods[0] == pods[1] != pods[2]
        assert len(set(containers)) == 3
        assert [spec["action"] for spec in world.specs("PodChaos")] == ["container-kill"]


@async_test
async def test_a_slot_of_a_deployment_outlives_its_pod(tmp_path: Path) -> None:
    """The new pod takes the free slot, the others keep theirs, and another process agrees."""
    async with fake_cluster_in(tmp_path, example_manifests("Deployment")) as world:
        mesh = world.open(members={"deployment": "etcd", "count": 3})
        before = await mesh.observe()
        await mesh.pull_together((Stop("etcd-0"), Start("etcd-0")), lasting=MINUTE)
        after = await mesh.observe()
        assert [name for name in before if before[name] != after[name]] == ["etcd-0"]
        watchdog = DRIVER.open(mesh.state, tmp_path / mesh.marker)
        assert await watchdog.observe() == after
        await watchdog.close()


@async_test
async def test_pod_with_matching_labels_but_no_owner_is_not_a_member(tmp_path: Path) -> None:
    """A pod that the workload does not own is never targeted."""
    async with fake_cluster_in(tmp_path) as world:
        world.pod("etcd-1")["metadata"]["ownerReferences"] = []
        mesh = world.open()
        await mesh.pull(Kill("etcd-1"))
        assert not (await mesh.observe())["etcd-1"].up
        assert not world.specs("PodChaos")


@pytest.mark.parametrize("replaced", ["etcd-0", "etcd-1"], ids=["sender", "receiver"])
@async_test
async def test_a_replaced_pod_is_no_longer_cut(tmp_path: Path, replaced: str) -> None:
    """Chaos Mesh still reports AllInjected, but the layer is reported as neither active nor removed."""
    async with fake_cluster_in(tmp_path) as world:
        mesh = world.open()
        await mesh.pull(CUT)
        assert [state.layers for state in (await mesh.observe()).values()] == [("cut",), (), ()]
        await mesh.pull_together((Stop(replaced), Start(replaced)), lasting=MINUTE)
        assert {"type": "AllInjected", "status": "True"} in world.cluster.objects.all("NetworkChaos")[0]["status"]["conditions"]
        (layer,) = (await mesh.observe())["etcd-0"].layers
        assert layer.endswith("not active")


@async_test
async def test_stuck_fault_is_reverted_by_replacing_its_pod(tmp_path: Path) -> None:
    """The pod is replaced, though not while another member is down, and no Chaos Mesh object is ever edited."""
    async with fake_cluster_in(tmp_path, chaos_mesh="no netem") as world:
        mesh, old = world.open(lever_timeout="1s"), world.pod("etcd-0")
        with pytest.raises(EnvironmentProblem, match=r"not injected within 1s: unable to set tcs.*sch_netem"):
            await mesh.pull(SLOW)
        await mesh.pull(Kill("etcd-2"))
        with pytest.raises(EnvironmentProblem, match="did not revert"):
            await mesh.pull(UNCUT)
        assert world.pod("etcd-0") is old
        await mesh.pull(Start("etcd-2"))
        await mesh.pull(UNCUT)
        assert world.pod("etcd-0") is not old
        await world.until_only("Lease")
        assert not {right.verb for right in world.cluster.server.asked if right.group == POD_CHAOS.group} & {"patch", "update"}


@async_test
async def test_hung_chaos_mesh_keeps_the_pod_and_the_lease(tmp_path: Path) -> None:
    """The revert fails with a clear error, and the Lease stays for the next process to take over."""
    async with fake_cluster_in(tmp_path) as world:
        mesh, old = world.open(lever_timeout="1s"), world.pod("etcd-0")
        await mesh.pull(CUT)
        world.cluster.behaviour.chaos_mesh = "hung"
        with pytest.raises(EnvironmentProblem, match="did not revert NetworkChaos"):
            await mesh.pull(UNCUT)
        await mesh.close()
        assert world.pod("etcd-0") is old
        assert world.cluster.objects.all("Lease")


@pytest.mark.parametrize(
    ("trouble", "said"), [("hung", "did not process it"), ("webhook down", r"\(500\): failed calling webhook")]
)
@async_test
async def test_injection_that_times_out_is_withdrawn(tmp_path: Path, trouble: str, said: str) -> None:
    """The fault object is deleted so that it cannot take effect when Chaos Mesh recovers."""
    async with fake_cluster_in(tmp_path, chaos_mesh=trouble) as world:
        with pytest.raises(EnvironmentProblem, match=said):
            await world.open(lever_timeout="100ms").pull(Kill("etcd-0"))
        assert not world.cluster.objects.all("PodChaos")


@async_test
async def test_a_late_injection_is_seen_through_broken_watches(tmp_path: Path) -> None:
    """After a 410 and a 504 inside a watch, objects are listed again."""
    async with fake_cluster_in(tmp_path, chaos_mesh="hung", watch_errors=[410, 504]) as world:
        mesh, behaviour = world.open(), world.cluster.behaviour
        cutting = asyncio.create_task(mesh.pull(CUT))
        await world.cluster.objects.until(lambda: not behaviour.watch_errors)
        behaviour.chaos_mesh = "works"
        await cutting
        assert (await world.cluster.node.backing.observe())["node-0"].layers


@pytest.mark.parametrize(("before", "after"), [("1000m", "0.1"), ("500m", "0.099"), ("10m", "0.010")])
def test_a_lower_limit_keeps_the_qos_class(before: str, after: str) -> None:
    """A request equals its limit afterwards only if it did before."""
    assert lower_resources({"requests": {"cpu": before}, "limits": {"cpu": "1"}}, {"cpu": Decimal("0.1")})["requests"] == {
        "cpu": after
    }


@pytest.mark.parametrize(
    ("policy", "path", "text"),
    [
        (LinkPolicy(rate=256_000), "bandwidth.rate", "256000bit"),
        (LinkPolicy(loss=Ratio.parse("0.01%")), "loss.loss", "0.01"),
        (LinkPolicy(corrupt=Ratio.parse("7%")), "corrupt.corrupt", "7"),
        (LinkPolicy(delay=MINUTE, reorder=Ratio.parse("30%")), "delay.latency", "60000000us"),
        (LinkPolicy(delay=MINUTE, duplicate=Ratio.parse("100%")), "action", "netem"),
    ],
)
def test_link_policy_converts_to_chaos_mesh_units(policy: LinkPolicy, path: str, text: str) -> None:
    """Rates are in bits and shares become bare percentages, and the conversion round-trips."""
    assert dig(to_network_chaos_action(policy), path) == text
    assert parse_link_policy(to_network_chaos_action(policy)) == policy


@async_test
async def test_custom_action_receives_the_pod_name(tmp_path: Path) -> None:
    """The action's command runs locally, with the current name of the member's pod."""
    async with fake_cluster_in(tmp_path, example_manifests("Deployment")) as world:
        file = "${member.namespace}.${member.pod}"
        lever = {"do": ["touch", file], "undo": ["rm", file], "check": {"command": ["test", "-e", file]}}
        mesh = world.open(members={"deployment": "etcd", "count": 3}, named_levers={"marked": lever})
        await mesh.pull(Impose(member="etcd-0", condition=NamedLever(name="marked"), layer="a", lasting=MINUTE))
        assert (tmp_path / f"mesh.{mesh.scope.pods.last['etcd-0'].name}").exists()
        await mesh.pull(Lift(member="etcd-0", condition="named-lever", layer="a"))
        assert not (await mesh.observe())["etcd-0"].conditions


@async_test
async def test_chaos_mesh_gets_only_one_queue_for_a_link(tmp_path: Path) -> None:
    """It would silently apply only one of two. A partition, another link and a ramp's next step are possible."""
    async with fake_cluster_in(tmp_path) as world:
        mesh = world.open()
        for call in (SLOW, SLOW, structs.replace(CUT, layer="b"), structs.replace(SLOW, layer="c", towards=("etcd-2",))):
            await mesh.pull(call)
        for policy in (SLOW.policy, LinkPolicy(rate=8000), LinkPolicy(loss=Ratio(0.1))):
            with pytest.raises(EnvironmentProblem, match="only one fault other than a partition"):
                await mesh.pull(structs.replace(CUT, layer="d", policy=policy))
