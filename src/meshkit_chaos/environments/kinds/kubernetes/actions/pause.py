"""Freezes a member with a helper pod on its node, which runs ``pause.sh``. This serves files without ``helper_image``.

A container's first process cannot be stopped from inside that container. The helper sees the node's processes, reports their
states, and resumes them when it is deleted or expires.
"""

import asyncio
import math
import re
from collections.abc import Mapping
from importlib.resources import files
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import (
    ActionContext,
    fail_after,
    gather_all,
    read_metadata,
)
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS, KubeObject, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.injector.limit_ranges import create_within_limits
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.slo import Duration

FROZEN: Final = "frozen"
THAWED: Final = "thawed"
PAUSE_SCRIPT: Final = files(__package__).joinpath("pause.sh").read_text(encoding="utf-8")
_CONTAINER: Final = "helper"
_CONTAINER_ID: Final = re.compile(r"[0-9a-f]{32,}")
_POLL_INTERVAL_S: Final = 0.05


def build_pause_pod(metadata: KubeObject, *, image: str, node: str, container_id: str, seconds: int) -> KubeObject:
    """Return the manifest of a helper pod that freezes a container for ``seconds``.

    The pod has only the KILL capability, and no service account token.
    """
    if not _CONTAINER_ID.fullmatch(container_id):  # a shorter id could match other containers' cgroups
        raise EnvironmentProblem(f"{container_id!r} is not the id of a container; expected 32 or more hexadecimal digits")
    container = {
        "name": _CONTAINER,
        "image": image,
        "command": ["sh", "-c", PAUSE_SCRIPT, "pause.sh", container_id, str(seconds)],
    }
    return build_node_pod(metadata, container, node=node, user=0, capability="KILL", hostPID=True)


def build_node_pod(
    metadata: KubeObject, container: KubeObject, *, node: str, user: int, capability: str = "", **spec_fields: object
) -> KubeObject:
    """Return the manifest of a small helper pod on the given node, with at most one Linux capability.

    Extra keyword arguments are added to the pod's spec.
    """
    confined = {
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"cpu": "500m", "memory": "64Mi"}},
        "securityContext": {
            "runAsUser": user,
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"], **({"add": [capability]} if capability else {})},
        },
    }
    spec = {
        "nodeName": node,
        "restartPolicy": "Never",
        "automountServiceAccountToken": False,
        "tolerations": [{"operator": "Exists"}],
        "containers": [container | confined],
        **spec_fields,
    }
    no_sidecar = {"sidecar.istio.io/inject": "false", "linkerd.io/inject": "disabled"}
    return PODS.new({**metadata, "annotations": {**metadata.get("annotations", {}), **no_sidecar}}, spec=spec)


def _terminated_state(helper: KubeObject) -> KubeObject:
    """Return the ``terminated`` state of a helper pod's container. Empty if it has not exited."""
    return dict(dig(MemberPod(helper, _CONTAINER).status, "state.terminated", {}))


def _left_frozen(helper: KubeObject) -> bool:
    """Return whether a helper pod that paused a container exited without resuming it, because it was killed or failed."""
    ended = _terminated_state(helper)
    return bool(ended.get("startedAt")) and (ended["exitCode"] > 128 or FROZEN in ended.get("message", ""))


class PodPauser:
    """Pauses and resumes member pods.

    Pausing needs a helper image in the environment file. Helper pods that other runs left are removed even without one.
    """

    def __init__(self, scope: ActionContext) -> None:
        self._scope = scope
        self._image = scope.mesh.node_helper_image
        self._path = PODS.path(scope.mesh.helper_namespace)

    async def pause(self, member: str, *, max_duration: Duration) -> None:
        """Freeze a member's processes for at most ``max_duration``, and wait until they are frozen."""
        scope, pod = self._scope, await self._scope.pods.require_pod(member)
        if not pod.running or await self.find_paused_members({member: pod}):
            return
        scope.incidents.note_frozen_probes(pod)
        metadata = scope.helper_metadata("pause", member, container=pod.container_id)
        node, seconds = pod.raw["spec"]["nodeName"], math.ceil(max_duration.seconds)
        manifest = build_pause_pod(metadata, image=self._image, node=node, container_id=pod.container_id, seconds=seconds)
        helper = await create_within_limits(scope.api, self._path, manifest)
        try:
            await self._wait_until_frozen(member, helper)
        except EnvironmentProblem:
            await scope.api.delete(f"{self._path}/{name_of(helper)}")
            raise

    async def _wait_until_frozen(self, member: str, helper: KubeObject) -> None:
        async with fail_after(
            self._scope.action_timeout, f"{member} was not frozen", lambda: MemberPod(helper, _CONTAINER).not_ready_reason
        ):
            while not await self._is_freezing(helper := await self._scope.api.get(f"{self._path}/{name_of(helper)}")):
                if _terminated_state(helper):
                    reason = (
                        "; ".join(dict.fromkeys(await self._read_log(helper))) or MemberPod(helper, _CONTAINER).not_ready_reason
                    )
                    raise EnvironmentProblem(f"the helper could not freeze {member}: {reason}")
                await asyncio.sleep(_POLL_INTERVAL_S)

    async def find_paused_members(self, pods: Mapping[str, MemberPod]) -> frozenset[str]:
        helpers = await self._list_helpers() if self._image else []
        frozen = {
            read_metadata(helper, "container") for helper in helpers if _left_frozen(helper) or await self._is_freezing(helper)
        }
        return frozenset(member for member, pod in pods.items() if pod.running and pod.container_id in frozen)

    async def _is_freezing(self, helper: KubeObject) -> bool:
        """Return whether a pause helper pod is running and reports that its target container is frozen."""
        return MemberPod(helper, _CONTAINER).running and (await self._read_log(helper))[-1:] == [FROZEN]

    async def _read_log(self, helper: KubeObject) -> list[str]:
        return (await self._scope.api.log(f"{self._path}/{name_of(helper)}", {"container": _CONTAINER})).decode().splitlines()

    async def resume(self, member: str = "") -> None:
        """Resume one member, or all members if none is given, by removing their helper pods."""
        await gather_all(map(self._remove_helper, await self._list_helpers(member)))

    async def _list_helpers(self, member: str = "") -> list[KubeObject]:
        """List the pause helper pods of one member or, without a member, of every run in the namespace."""
        pods = await self._scope.api.items(self._path, self._scope.fault_selector(member))
        return [pod for pod in pods if MemberPod(pod, _CONTAINER).spec]

    async def _remove_helper(self, helper: KubeObject) -> None:
        """Delete a pause helper pod and wait until it is gone, first resuming its target if the helper failed to."""
        if _left_frozen(helper):
            await self._resume_with_new_helper(helper)
        await self._scope.api.delete(f"{self._path}/{name_of(helper)}")
        async with fail_after(self._scope.action_timeout, f"the helper pod {name_of(helper)} did not exit"):
            await self._scope.api.wait_for_object(self._path, name_of(helper), lambda found: found is None)

    async def _resume_with_new_helper(self, failed: KubeObject) -> None:
        """Run a new helper pod that resumes the container which a failed helper left frozen."""
        api, spec = self._scope.api, failed["spec"]
        metadata = {"generateName": "thaw-", "labels": failed["metadata"]["labels"]}
        image = self._image or spec["containers"][0]["image"]
        manifest = build_pause_pod(
            metadata, image=image, node=spec["nodeName"], container_id=read_metadata(failed, "container"), seconds=0
        )
        name = name_of(await create_within_limits(api, self._path, manifest))
        try:
            async with fail_after(self._scope.action_timeout, f"{read_metadata(failed, 'member')} was not resumed"):
                await api.wait_for_object(
                    self._path, name, lambda found: THAWED in _terminated_state(found or {}).get("message", "")
                )
        finally:
            await api.delete(f"{self._path}/{name}")
