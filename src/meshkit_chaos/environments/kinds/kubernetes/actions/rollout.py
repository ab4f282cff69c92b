"""Has a Deployment's controller replace its pods, as ``kubectl set image`` and ``kubectl rollout restart`` do.

The undo record of a restart is a note on the run's Lease, and lasts until that rollout is complete.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from datetime import UTC, datetime
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.kubernetes.actions.action_context import ActionContext
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import WORKLOADS, KubeObject, dig
from meshkit_chaos.environments.kinds.kubernetes.logs import fetch_log_tail
from meshkit_chaos.environments.kinds.kubernetes.member_pods import MemberPod
from meshkit_chaos.errors import EnvironmentProblem, FailedStart
from meshkit_chaos.redaction.redactor import Redactor
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import MemberGroup

_RESTARTED_AT: Final = "kubectl.kubernetes.io/restartedAt"
_NOTE_PREFIX: Final = "rollout."
_ROLLOUT_POLL_S: Final = 0.1


class Rollouts:
    """Changes the pod templates of the members' Deployments."""

    def __init__(self, scope: ActionContext, redactor: Redactor) -> None:
        self._scope, self._redactor = scope, redactor

    async def restart(self, group: MemberGroup) -> None:
        """Replace all pods with new ones of the same version. Raises FailedStart if the rollout makes no progress."""
        workload = await self._scope.api.get(self._path(group))
        earlier = dig(workload, "spec.template.metadata.annotations", {}).get(_RESTARTED_AT)
        await self._scope.lease.renew({self._note(group): json.dumps(earlier)})
        await self.apply(group, _restart_patch(datetime.fromtimestamp(SystemClock().wall_ns() / 1e9, UTC).isoformat()))
        await self._scope.lease.renew({self._note(group): ""})

    async def undo_restarts(self, member: str = "") -> None:
        """Restore the template of a member's Deployment, or of all Deployments, if its restart is not complete."""
        notes = await self._scope.lease.notes()
        for group in (self._scope.mesh.group_of(member),) if member else self._scope.mesh.groups:
            if earlier := notes.pop(self._note(group), ""):
                await self.apply(group, _restart_patch(json.loads(earlier)))
                await self._scope.lease.renew({self._note(group): ""})

    async def apply(self, group: MemberGroup, patch: KubeObject) -> None:
        """Patch a Deployment, and wait until its rollout is complete. Raises FailedStart if it makes no progress."""
        scope = self._scope
        scope.pods.rolling_out.add(group.label)
        scope.incidents.expect_moves(group.members)
        for pod in await scope.pods.list_workload_pods(group):
            scope.incidents.expect_deletion(pod)
        await scope.api.patch(self._path(group), patch)
        await self._wait_for_controller(group)
        with contextlib.suppress(TimeoutError):  # an old pod can still drop requests while it exits
            async with asyncio.timeout(scope.stop_within.seconds):
                while any(pod.terminating for pod in await scope.pods.list_workload_pods(group)):  # noqa: ASYNC110  # the pods are polled
                    await asyncio.sleep(_ROLLOUT_POLL_S)
        scope.pods.rolling_out.discard(group.label)

    async def _wait_for_controller(self, group: MemberGroup) -> None:
        scope, now = self._scope, asyncio.get_running_loop().time
        reached: set[tuple[str, str]] = set()
        progressed = now()
        while not is_rolled_out(workload := await scope.api.get(self._path(group))):
            pods = await scope.pods.list_workload_pods(group)
            # Each state counts once for each pod, so a pod that keeps crashing is no progress.
            states = {(pod.uid, "leaving" if pod.terminating else "ready" if pod.all_ready else "created") for pod in pods}
            if states - reached or any(pod.terminating and pod.running for pod in pods):
                reached, progressed = reached | states, now()
            if now() - progressed > scope.ready_within.seconds + dig(workload, "spec.minReadySeconds", 0):
                raise await self._explain_stall(group, workload, pods)
            await asyncio.sleep(_ROLLOUT_POLL_S)

    async def _explain_stall(self, group: MemberGroup, workload: KubeObject, pods: list[MemberPod]) -> FailedStart:
        """Return the cluster's reason: the state of a pod that is not ready, or why no pod can be created."""
        pod = next((pod for pod in pods if not pod.all_ready and not pod.terminating), None)
        conditions = {one["type"]: one.get("message", "") for one in dig(workload, "status.conditions", ())}
        reason = pod.not_ready_reason if pod else conditions.get("ReplicaFailure") or conditions.get("Progressing")
        output = await fetch_log_tail(self._scope, pod, self._redactor) if pod and pod.container_id else ""
        message = f"the rollout of {group.label} made no progress within {self._scope.ready_within}: {reason}"
        return FailedStart(message, hint=output, member=group.members[0])

    async def require_unpaused(self, group: MemberGroup) -> None:
        """Raise EnvironmentProblem if a change of the Deployment's template would not start a rollout."""
        if dig(await self._scope.api.get(self._path(group)), "spec.paused"):
            raise EnvironmentProblem(f"{group.label} is paused, so it cannot roll out", hint="resume it, or finish its upgrade")

    def _path(self, group: MemberGroup) -> str:
        return WORKLOADS[group.kind].path(self._scope.namespace, group.workload)

    def _note(self, group: MemberGroup) -> str:
        return _NOTE_PREFIX + group.members[0]


def is_rolled_out(deployment: KubeObject) -> bool:
    """Return whether a Deployment's rollout is complete, by the conditions of ``kubectl rollout status``."""
    counts = {dig(deployment, f"status.{name}", 0) for name in ("replicas", "updatedReplicas", "availableReplicas")}
    is_observed = dig(deployment, "status.observedGeneration", 0) >= deployment["metadata"]["generation"]
    return is_observed and counts == {dig(deployment, "spec.replicas", 1)}


def _restart_patch(restarted_at: str | None) -> KubeObject:
    return {"spec": {"template": {"metadata": {"annotations": {_RESTARTED_AT: restarted_at}}}}}
