"""Changes the members' image, by a Deployment's rollout or pod by pod.

For the latter, a StatefulSet gets the update strategy ``OnDelete``. A Deployment is paused, and its ReplicaSet's template is
changed. The undo record is an annotation on the workload, because an irreversible upgrade outlasts the run's Lease.
"""

import asyncio
import contextlib
import json
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any, Final

import msgspec
from msgspec import Struct, structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem, FailedStart
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.binaries.version_overrides import images_at_version
from meshkit_chaos.environments.kinds.kubernetes.actions.context import LABEL_PREFIX, ActionContext, fail_after
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    PODS,
    REPLICA_SETS,
    WORKLOADS,
    KubeObject,
    dig,
    name_of,
)
from meshkit_chaos.environments.kinds.kubernetes.pods.logs import fetch_log_tail
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod, default_container
from meshkit_chaos.faults.actions import Version
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import MemberGroup
from meshkit_chaos.verdict.journal.events import MemberUp

# Has a Deployment's controller replace its pods, as ``kubectl set image`` and ``kubectl rollout restart`` do.
#
# The undo record of a restart is a note on the run's Lease, and lasts until that rollout is complete.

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


_ANNOTATION: Final = f"{LABEL_PREFIX}upgrade"
_CONTAINER_LISTS: Final = ("containers", "initContainers")
_POLL_INTERVAL_S: Final = 0.1
_NO_ROLLOUT: Final[dict[str, KubeObject]] = {
    "statefulset": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}},
    "deployment": {"paused": True},
}


class _Upgrade(Struct, frozen=True, kw_only=True):
    """One workload's images in both versions, the containers that use them, and its settings before the upgrade.

    ``old_in_pods`` differs from ``old`` if an admission webhook rewrites images.
    """

    old: str
    new: str
    containers: dict[str, list[str]]
    rollout: dict[str, Any] = {}
    old_in_pods: str = ""
    replica_set: str = ""

    @property
    def is_rollout(self) -> bool:
        """Whether a Deployment's controller replaces the pods, so that no rollout was suspended."""
        return not self.rollout

    def template(self, version: Version) -> KubeObject:
        """Return the patch of a ``spec`` that sets a version's image."""
        image = self.old if version == "old" else self.new
        pod = {key: [{"name": name, "image": image} for name in names] for key, names in self.containers.items() if names}
        return {"template": {"spec": pod}}


class PodVersions:
    """Selects the version of the members' next pods, and finds the pods that were upgraded."""

    def __init__(self, scope: ActionContext, description: EnvironmentDescription, rollouts: Rollouts) -> None:
        self._scope, self._description, self._rollouts = scope, description, rollouts
        self._groups = [one for one in scope.mesh.groups if one.members[0] not in description.dependency_names]
        self._planned: dict[MemberGroup, _Upgrade] = {}
        self._new_digests: dict[str, str] = {}
        self._selected: set[str] = set()

    def use_old_version(self, manifests: Iterable[KubeObject]) -> None:
        """Put the old version's image into the manifests that are about to be created."""
        by_name = {(one["kind"], name_of(one)): one for one in manifests}
        workloads = {group: by_name[WORKLOADS[group.kind].kind, group.workload] for group in self._groups}
        self._plan(workloads)
        for group, upgrade in self._planned.items():
            for key, names in upgrade.containers.items():
                for container in (one for one in _containers(workloads[group], key) if one["name"] in names):
                    container["image"] = upgrade.old

    def _plan(self, workloads: Mapping[MemberGroup, KubeObject]) -> None:
        images = {group.label: _image_of(workload, group) for group, workload in workloads.items()}
        old, new = images_at_version(self._description, "old", images), images_at_version(self._description, "new", images)
        for group, workload in workloads.items():
            containers = {
                key: [one["name"] for one in _containers(workload, key) if one.get("image") == images[group.label]]
                for key in _CONTAINER_LISTS
            }
            self._planned[group] = _Upgrade(old=old[group.label], new=new[group.label], containers=containers)

    async def prepare(self) -> None:
        """Note the workloads' current settings. Raises EnvironmentProblem if their pods could not be restored from them."""
        workloads = {group: await self._scope.api.get(self._path(group)) for group in self._groups}
        if not self._planned:
            self._plan(workloads)
        for group, workload in workloads.items():
            pods = [await self._scope.pods.require_pod(member) for member in group.members]
            if self._scope.mesh.deploy is None and dig(workload, "status.updatedReplicas", 0) < len(pods):
                raise EnvironmentProblem(f"{group.label} has pods of an earlier revision", hint="finish its rollout first")
            self._planned[group] = structs.replace(
                self._planned[group],
                rollout={key: workload["spec"].get(key) for key in _NO_ROLLOUT[group.kind]},
                old_in_pods=pods[0].image,
                replica_set=pods[0].raw["metadata"]["ownerReferences"][0]["name"] if group.kind == "deployment" else "",
            )

    async def select(self, member: str, version: Version) -> None:
        """Suspend the rollouts of a member's workload, and set the image of its next pod."""
        group = self._scope.mesh.group_of(member)
        upgrade = (await self._read_records()).get(group) or self._planned.get(group)
        if upgrade is None:  # another process has finished the upgrade
            return
        if await self._was_changed_outside(group, upgrade):
            raise EnvironmentProblem(f"the image of {group.label} was changed from outside the run")
        record = {"annotations": {_ANNOTATION: msgspec.json.encode(upgrade).decode()}}
        await self._patch(self._path(group), {"metadata": record, "spec": _NO_ROLLOUT[group.kind]})
        await self._patch(self._template_path(group, upgrade), {"spec": upgrade.template(version)})
        self._selected.add(member)

    async def roll_out(self, group: MemberGroup, version: Version) -> None:
        """Record a Deployment's images, and have its controller move all pods to a version."""
        upgrade = (await self._read_records()).get(group) or structs.replace(self._planned[group], rollout={}, replica_set="")
        if await self._was_changed_outside(group, upgrade):
            raise EnvironmentProblem(f"the image of {group.label} was changed from outside the run")
        record = {"annotations": {_ANNOTATION: msgspec.json.encode(upgrade).decode()}}
        await self._rollouts.apply(group, {"metadata": record, "spec": upgrade.template(version)})

    async def was_rolled_out(self, group: MemberGroup) -> bool:
        upgrade = (await self._read_records()).get(group)
        return upgrade is not None and upgrade.is_rollout

    def is_changing(self, member: str) -> bool:
        """Return whether a version was selected for a member whose pod has not been stopped since."""
        return member in self._selected

    async def delete_if_broken(self, member: str) -> bool:
        """Delete the pod of a member that changes versions and is not ready, which a stop would leave in place."""
        scope, selected = self._scope, member in self._selected
        self._selected.discard(member)
        if not selected or (pod := (await scope.pods.fetch_pods()).get(member)) is None or pod.ready:
            return False
        scope.incidents.expect_deletion(pod)
        await scope.api.delete(pod.path, uid=pod.uid)
        async with fail_after(scope.stop_within, f"pod {pod.name} was not deleted"):
            await scope.api.wait_for_object(
                PODS.path(scope.namespace), pod.name, lambda now: dig(now, "metadata.uid") != pod.uid
            )
        return True

    async def describe_new_version(self, old: MemberUp) -> MemberUp:
        """Return a member with its new image, whose digest is known once a node has started a container from it."""
        upgrade = self._planned.get(self._scope.mesh.group_of(old.name))
        if upgrade is None or upgrade.old == upgrade.new:
            return old
        for member, pod in self._scope.pods.last.items():
            own = self._planned.get(self._scope.mesh.group_of(member))
            if own is not None and pod.image != own.old_in_pods and pod.image_digest:
                self._new_digests.setdefault(own.new, pod.image_digest)
        return structs.replace(old, binary=upgrade.new, binary_digest=self._new_digests.get(upgrade.new, ""))

    async def find_upgraded_members(self) -> tuple[str, ...]:
        """Return the members whose pod has the new image, or is being replaced and may get it."""
        records = await self._read_records()
        pods = await self._scope.pods.fetch_pods() if records else {}
        rolled_out = [
            group
            for group, upgrade in records.items()
            if upgrade.is_rollout and _image_of(await self._scope.api.get(self._path(group)), group) == upgrade.new
        ]
        return tuple(
            member
            for group, upgrade in records.items()
            for member in group.members
            if group in rolled_out or (pod := pods.get(member)) is None or pod.terminating or pod.image != upgrade.old_in_pods
        )

    async def require_finished(self) -> None:
        """Raise EnvironmentProblem if an earlier run has left an upgrade."""
        for group in await self._read_records():
            raise EnvironmentProblem(
                f"an earlier run left {group.label} in the middle of an upgrade",
                hint=f"run `meshkit-chaos recover {self._description.path}`, with --accept to keep the new version",
            )

    async def finish(self) -> None:
        """Resume the rollouts of each workload, with the image that all its pods have. Raises EnvironmentProblem."""
        upgraded, no_record = set(await self.find_upgraded_members()), {"metadata": {"annotations": {_ANNOTATION: None}}}
        for group, upgrade in (await self._read_records()).items():
            template = upgrade.template("old" if upgraded.isdisjoint(group.members) else "new")
            spec = upgrade.rollout | ({} if await self._was_changed_outside(group, upgrade) else template)
            template_path = self._template_path(group, upgrade)
            if "template" in spec and 0 < len(upgraded.intersection(group.members)) < len(group.members):
                image = _image_of(await self._scope.api.get(template_path), group)
                raise EnvironmentProblem(
                    f"{group.label} runs both versions, so resuming its rollouts would replace pods",
                    hint=f"recover without --accept, or first delete the pods that do not run {image}, one at a time",
                )
            has_replica_set = upgrade.replica_set and await self._scope.api.find(template_path)
            if has_replica_set:
                await self._patch(template_path, {"spec": upgrade.template("old")})
            await self._patch(self._path(group), no_record | {"spec": spec})
            if has_replica_set:  # Kubernetes copies a Deployment's annotations there
                await self._patch(template_path, no_record)
            for copy in await self._scope.api.items(REPLICA_SETS.path(self._scope.namespace)) if upgrade.is_rollout else ():
                is_own = any(owner["name"] == group.workload for owner in dig(copy, "metadata.ownerReferences", ()))
                if is_own and _ANNOTATION in dig(copy, "metadata.annotations", {}):
                    await self._scope.api.patch(REPLICA_SETS.path(self._scope.namespace, name_of(copy)), no_record)

    async def _was_changed_outside(self, group: MemberGroup, upgrade: _Upgrade) -> bool:
        expected = {upgrade.old} if upgrade.replica_set else {upgrade.old, upgrade.new}
        return _image_of(await self._scope.api.get(self._path(group)), group) not in expected

    async def _read_records(self) -> dict[MemberGroup, _Upgrade]:
        records = {}
        for group in self._groups:
            if text := dig(await self._scope.api.find(self._path(group)), "metadata.annotations", {}).get(_ANNOTATION):
                try:
                    records[group] = msgspec.json.decode(text, type=_Upgrade)
                except msgspec.MsgspecError as error:
                    message = f"the annotation {_ANNOTATION} of {group.label} cannot be read: {error}"
                    raise EnvironmentProblem(message, hint="apply your manifests again, then delete the annotation") from None
        return records

    async def _patch(self, path: str, body: KubeObject) -> None:
        """Change a workload, and wait for its controller, which could otherwise create a pod from the earlier template."""
        found = await self._scope.api.patch(path, body)
        async with fail_after(self._scope.action_timeout, f"Kubernetes did not process the change of {name_of(found)}"):
            while dig(found, "status.observedGeneration", 0) < found["metadata"]["generation"]:
                await asyncio.sleep(_POLL_INTERVAL_S)
                found = await self._scope.api.get(path)

    def _path(self, group: MemberGroup) -> str:
        return WORKLOADS[group.kind].path(self._scope.namespace, group.workload)

    def _template_path(self, group: MemberGroup, upgrade: _Upgrade) -> str:
        return REPLICA_SETS.path(self._scope.namespace, upgrade.replica_set) if upgrade.replica_set else self._path(group)


def _containers(workload: KubeObject, key: str) -> list[KubeObject]:
    return list(dig(workload, f"spec.template.spec.{key}", ()))


def _image_of(workload: KubeObject, group: MemberGroup) -> str:
    name = group.container or default_container(workload)
    return next((str(one.get("image", "")) for one in _containers(workload, "containers") if one["name"] == name), "")
