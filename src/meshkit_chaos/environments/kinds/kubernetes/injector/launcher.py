"""Starts helpers, as ephemeral containers or as pods, and reuses those that still run.

An ephemeral container cannot be removed from its pod's spec, so as few as possible are added.
"""

import asyncio
import contextlib
import secrets
import sys
from collections.abc import Mapping
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import (
    LABEL_PREFIX,
    ActionContext,
    fail_after,
    gather_all,
)
from meshkit_chaos.environments.kinds.kubernetes.client.api import DRY_RUN, ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS, KubeObject, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.injector.limit_ranges import create_within_limits
from meshkit_chaos.environments.kinds.kubernetes.injector.manifests import (
    HELPER_PREFIX,
    IDLE_S,
)
from meshkit_chaos.environments.kinds.kubernetes.injector.session import HelperGone, HelperSession
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import IMAGE_PULL_TIMEOUT

JOB_LABEL: Final = f"{LABEL_PREFIX}job"
_STARTING: Final = frozenset({"", "ContainerCreating", "PodInitializing"})
_EXIT_REPORTED_WITHIN_S: Final = 4
_SILENT_AFTER_S: Final = 2


def container_state(pod: KubeObject | None, name: str) -> KubeObject:
    """Return the state of a pod's ordinary or ephemeral container. Empty if the kubelet has not reported it yet."""
    statuses = (*dig(pod, "status.containerStatuses", ()), *dig(pod, "status.ephemeralContainerStatuses", ()))
    return next((dict(one.get("state", {})) for one in statuses if one["name"] == name), {})


def describe_state(state: KubeObject) -> str:
    cause = state.get("waiting") or state.get("terminated") or {}
    return ": ".join(filter(None, (cause.get("reason"), cause.get("message")))) or "its pod has ended"


def find_helpers(pod: MemberPod, like: KubeObject) -> list[str]:
    """Return the names of a pod's ephemeral containers that have the image, command and arguments of ``like``, in any order."""
    added = dig(pod.raw, "spec.ephemeralContainers", [])
    return [one["name"] for one in added if all(one.get(key) == like[key] for key in ("image", "command", "args"))]


def running_helper_ids(pod: MemberPod | None) -> list[str]:
    """Return the container ids of the helpers that run in a pod."""
    statuses = dig(pod.raw, "status.ephemeralContainerStatuses", ()) if pod else ()
    running = (one for one in statuses if one["name"].startswith(HELPER_PREFIX) and "running" in one["state"])
    return [one["containerID"].rpartition("//")[2] for one in running]


async def wait_for_container(api: KubeApi, namespace: str, pod: str, name: str, *, until: str = "running") -> KubeObject:
    """Return a container's state once it is ``until``, or has ended, or cannot start."""
    state: KubeObject = {}

    def has_settled(found: KubeObject | None) -> bool:
        nonlocal state
        state = container_state(found, name)
        gone = found is None or dig(found, "metadata.deletionTimestamp") or dig(found, "status.phase") == "Failed"
        return bool(gone) or until in state or "terminated" in state or dig(state, "waiting.reason", "") not in _STARTING

    async with fail_after(IMAGE_PULL_TIMEOUT, f"the helper {name} in pod {pod} did not start", hint="check the node's kubelet"):
        await api.wait_for_object(PODS.path(namespace), pod, has_settled)
    return state


async def explain_not_admitted(api: KubeApi, pod: MemberPod, container: KubeObject) -> str:
    """Return why the cluster would reject an ephemeral container, or "" if it admits it."""
    try:
        await _add_container(api, pod, container, DRY_RUN)
    except ApiRefusal as error:
        return error.said
    return ""


async def _add_container(api: KubeApi, pod: MemberPod, container: KubeObject, query: Mapping[str, str] | None = None) -> str:
    name = f"{container['name']}-{secrets.token_hex(3)}"
    patch = {"metadata": {"uid": pod.uid}, "spec": {"ephemeralContainers": [container | {"name": name}]}}
    await api.patch(f"{pod.path}/ephemeralcontainers", patch, query)
    return name


class HelperLauncher:
    """The helpers that this process uses. Every method raises EnvironmentProblem."""

    def __init__(self, scope: ActionContext) -> None:
        self._scope = scope
        self._sessions: dict[tuple[str, str], HelperSession] = {}

    def attach(self, namespace: str, pod: str, container: str) -> HelperSession:
        """Return the session with a running helper, and connect again if its connection broke."""
        known = self._sessions.get((pod, container))
        if known is None or not known.connected:
            known = self._sessions[pod, container] = HelperSession(
                self._scope, namespace=namespace, pod=pod, container=container
            )
        return known

    def find(self, pod: MemberPod, like: KubeObject) -> HelperSession | None:
        """Return the session with a pod's running ephemeral container of this kind, if there is one."""
        running = (name for name in find_helpers(pod, like) if "running" in container_state(pod.raw, name))
        return next((self.attach(self._scope.namespace, pod.name, name) for name in running), None)

    async def reuse(self, pod: MemberPod, like: KubeObject) -> HelperSession | None:
        """Like ``find``, but skip a helper that has just exited, which the pod's status shows only later."""
        if (session := self.find(pod, like)) is not None and not session.has_responded:
            try:
                await session.request(":")
            except HelperGone:
                await self.confirm_exit(session)
                return None
        return session

    async def confirm_exit(self, session: HelperSession) -> None:
        """Wait until the kubelet reports that a helper has exited, because a lost connection alone does not prove that."""
        namespace, pod, container = session.address
        try:
            async with asyncio.timeout(_EXIT_REPORTED_WITHIN_S):
                await self._scope.api.wait_for_object(
                    PODS.path(namespace), pod, lambda found: "running" not in container_state(found, container)
                )
        except TimeoutError:
            raise EnvironmentProblem(session.problem) from None

    async def add(self, pod: MemberPod, container: KubeObject) -> HelperSession:
        """Add an ephemeral container to a pod, and wait until it responds."""
        name = await _add_container(self._scope.api, pod, container)
        await self._require_running(self._scope.namespace, pod.name, name)
        session = HelperSession(self._scope, namespace=self._scope.namespace, pod=pod.name, container=name)
        try:
            await session.request(":")  # a slow start is no stall, so `require_responsive` must not see it
        finally:
            self._sessions[pod.name, name] = session
        return session

    async def create_pod(self, namespace: str, manifest: KubeObject) -> str:
        """Create a helper pod, wait until it runs, and return its name."""
        container = manifest["spec"]["containers"][0]["name"]
        manifest["metadata"]["labels"][JOB_LABEL] = container
        name = name_of(await create_within_limits(self._scope.api, PODS.path(namespace), manifest))
        await self._require_running(namespace, name, container)
        return name

    async def _require_running(self, namespace: str, pod: str, name: str) -> None:
        if "running" not in (state := await wait_for_container(self._scope.api, namespace, pod, name)):
            raise EnvironmentProblem(f"the helper {name} in pod {pod} did not start: {describe_state(state)}")

    async def delete_pods(self) -> None:
        """Delete the helper pods of every run in the namespace, and wait until they are gone."""
        scope = self._scope
        selector = f"{scope.fault_selector()},{JOB_LABEL}"
        for path in {PODS.path(scope.namespace), PODS.path(scope.mesh.helper_namespace)}:
            if found := await scope.api.items(path, selector):
                await gather_all(scope.api.delete(f"{path}/{name_of(pod)}") for pod in found)
                async with fail_after(scope.action_timeout, "the helper pods were not deleted"):
                    await scope.api.until(path, {"labelSelector": selector}, lambda pods: not pods)

    async def wait_for_idle_helpers(self) -> None:
        """Wait until the helpers of earlier runs have exited, because a later exit would free memory under a pod's limit."""
        pods = self._scope.pods
        if any(map(running_helper_ids, pods.last.values())):
            await self.close()
            sys.stderr.write(f"waiting up to {IDLE_S} s for the helpers of an earlier run to exit …\n")
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(IDLE_S + _EXIT_REPORTED_WITHIN_S):
                    for member in pods.members:
                        await pods.until(member, lambda pod: not running_helper_ids(pod))

    def require_responsive(self) -> None:
        """Raise EnvironmentProblem if a helper responds late, because it may start or end a fault at the wrong time."""
        for session in self._sessions.values():
            if session.silent_for_s > _SILENT_AFTER_S:
                raise EnvironmentProblem(
                    f"{session.label} did not respond for {_SILENT_AFTER_S} s, so its kubelet or the API server may be stalled"
                )

    async def close(self) -> None:
        await gather_all(session.close() for session in self._sessions.values())
