"""The lifecycle of a Chaos Mesh object: create it, wait for injection, delete it, and wait until it is gone.

Its finalizer is never removed, because the fault would then stay in the pod with no object to record it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterable
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.actions.action_context import ActionContext, fail_after, read_metadata
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import ApiResource, KubeObject, dig, name_of
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Duration

_CHECK_HINT: Final = "check the pods chaos-controller-manager and chaos-daemon"
_NETEM_HINT: Final = "latency, loss, duplication, corruption and reordering need the kernel module sch_netem on every node"


def build_pod_selector(namespace: str, pods: Iterable[str]) -> KubeObject:
    """Return the Chaos Mesh spec fields that select these pods.

    Pods are selected by name, never by label, so that a fault affects exactly the pods that the blast radius counted.
    """
    names = sorted(pods)
    assert names, "an empty selector would mean every pod of the namespace"
    return {"mode": "all", "selector": {"namespaces": [namespace], "pods": {namespace: names}}}


def format_whole_seconds(duration: Duration) -> str:
    """Format a duration as whole seconds, rounded up, such as ``30s``."""
    return f"{math.ceil(duration.seconds)}s"


def has_condition(fault: KubeObject | None, name: str) -> bool:
    """Return whether the named status condition of a chaos object is true."""
    return any(condition["type"] == name and condition["status"] == "True" for condition in dig(fault, "status.conditions", ()))


def is_injected(fault: KubeObject | None) -> bool:
    """Return whether Chaos Mesh has injected a fault. Older versions report ``AllInjected`` even with no pod selected."""
    return has_condition(fault, "Selected") and has_condition(fault, "AllInjected")


def last_failure(fault: KubeObject | None) -> str:
    """Return Chaos Mesh's error message if its latest attempt on a fault failed, otherwise ""."""
    last = [record["events"][-1] for record in dig(fault, "status.experiment.containerRecords", ()) if record.get("events")]
    return next((str(event.get("message", "it failed")) for event in last if event["type"] == "Failed"), "")


def explain_not_injected(fault: KubeObject | None) -> str:
    if fault is None:
        return "it was deleted"
    if failure := last_failure(fault):
        return f"{failure} ({_NETEM_HINT})" if "tcs" in failure else failure
    if dig(fault, "status.conditions") and not has_condition(fault, "Selected"):
        return "Chaos Mesh selected no pod (does the namespace need the annotation chaos-mesh.org/inject=enabled?)"
    return f"Chaos Mesh did not process it ({_CHECK_HINT})"


class ChaosObjects:
    """Creates, lists and removes the Chaos Mesh objects of one kind."""

    def __init__(self, scope: ActionContext, resource: ApiResource) -> None:
        self._scope, self._resource = scope, resource
        self._path = resource.path(scope.namespace)
        self._replacing = asyncio.Lock()

    async def list_faults(self, member: str = "") -> list[KubeObject]:
        """List this environment's chaos objects for one member or, without a member, those of every run in the namespace."""
        if not self._scope.mesh.helper_image:
            return await self._scope.api.items(self._path, self._scope.fault_selector(member))
        return []  # its role may not list them, and those of another run go with that run's Lease

    async def inject(self, metadata: KubeObject, spec: KubeObject) -> None:
        """Create a chaos object, and wait until Chaos Mesh has injected it.

        On a timeout the object is deleted, so that it cannot take effect later. The revert waits until it is gone.
        """
        api, name = self._scope.api, metadata["name"]
        last: KubeObject | None = await api.create(self._path, self._resource.new(metadata, spec=spec))

        def check_injected(fault: KubeObject | None) -> bool:
            nonlocal last
            last = fault
            return is_injected(fault)

        failure = f"{self._resource.kind} {name} was not injected"
        try:
            async with fail_after(self._scope.action_timeout, failure, lambda: explain_not_injected(last)):
                await api.wait_for_object(self._path, name, check_injected)
        except EnvironmentProblem:
            await api.delete(f"{self._path}/{name}")
            raise

    async def remove(self, fault: KubeObject) -> None:
        """Delete a chaos object and wait until it is gone. If Chaos Mesh fails to revert the fault, replace the pod."""
        path = f"{self._path}/{name_of(fault)}"
        await self._scope.api.delete(path)
        try:
            await self._wait_until_gone(fault)
        except EnvironmentProblem:
            async with self._replacing:
                remaining = await self._scope.api.find(path)
                if remaining is not None and not (last_failure(remaining) and await self._replace_pod(remaining)):
                    raise
            await self._wait_until_gone(fault)

    async def _wait_until_gone(self, fault: KubeObject) -> None:
        failure = f"Chaos Mesh did not revert {self._resource.kind} {name_of(fault)}"
        async with fail_after(self._scope.action_timeout, failure, hint=f"{_CHECK_HINT}; do not remove the finalizer"):
            await self._scope.api.wait_for_object(self._path, name_of(fault), lambda found: found is None)

    async def _replace_pod(self, fault: KubeObject) -> bool:
        """Delete the pod that has the fault, wait for its replacement, and return whether the pod was replaced.

        Only the original pod is deleted, and only while all other members are ready, so that the revert is not worse than the
        fault.
        """
        scope, member = self._scope, read_metadata(fault, "member")
        pods = await scope.pods.fetch_pods()
        others_ready = all(other in pods and pods[other].ready for other in scope.pods.members if other != member)
        if (old := pods.get(member)) is None or old.uid != read_metadata(fault, "pod") or not others_ready:
            return False
        await scope.replace_pod(old, "Chaos Mesh could not revert its fault")
        async with fail_after(
            scope.stop_within + scope.ready_within,
            f"no new pod was created for {member}",
            lambda: scope.explain_not_ready(member),
        ):
            await scope.pods.until(member, lambda pod: pod is not None and pod.uid != old.uid and pod.ready)
        return True
