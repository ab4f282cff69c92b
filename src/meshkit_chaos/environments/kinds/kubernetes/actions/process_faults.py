"""Freezes and kills members with the built-in injector.

The first helper that works is used: an ephemeral container with ``SYS_PTRACE``, one with the member's own security context, or
a pod on the member's node.
"""

import asyncio
import contextlib
import math
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext, gather_all
from meshkit_chaos.environments.kinds.kubernetes.client.resources import PODS
from meshkit_chaos.environments.kinds.kubernetes.injector.image_check import lacks_python
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import (
    HelperLauncher,
    container_state,
    explain_not_admitted,
)
from meshkit_chaos.environments.kinds.kubernetes.injector.manifests import (
    NODE_HELPER,
    as_member,
    as_root_with,
    build_node_helper,
    build_process_helper,
)
from meshkit_chaos.environments.kinds.kubernetes.injector.session import HelperGone, HelperSession
from meshkit_chaos.environments.kinds.kubernetes.lease import decode_notes
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.slo import Duration

_NOTE_PREFIX: Final = "frozen-"
_FROZEN: Final = "frozen"
_UNTRACED_KILL_WITHIN_S: Final = 5
_EXIT_REPORTED_WITHIN_S: Final = 10


class _FreezeRecord(Struct, frozen=True, kw_only=True):
    """The undo record of a frozen container, with the namespace, pod and container of its ``helper``."""

    member: str
    pod: str
    container: str
    container_id: str
    helper: tuple[str, str, str]


@dataclass(frozen=True, slots=True)
class _Helper:
    """The helper of one container. If it can only kill the container, ``cannot_freeze`` says why."""

    session: HelperSession
    cannot_freeze: EnvironmentProblem | None = None


class PodProcesses:
    """Freezes, resumes and kills the processes of members. Every method raises EnvironmentProblem."""

    def __init__(self, scope: ActionContext, launcher: HelperLauncher) -> None:
        self._scope, self._launcher = scope, launcher
        self._helpers: dict[str, _Helper] = {}
        self._locks: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._killed: set[str] = set()
        """The containers whose helpers have died with them, even if the status of their pods does not show that yet."""
        self._users: dict[str, tuple[int, int]] = {}
        """The user and group of the processes of each image."""
        self._paused: set[str] = set()
        """The containers that this process has frozen, and that a liveness probe may kill."""
        self._doubted: set[str] = set()
        """Those that were found no longer frozen. A revert can begin before the reason is known."""

    async def prepare(self, member: str, pod: MemberPod, *, freezes: bool) -> _Helper:
        """Return the helper of a running member, and start one if there is none."""
        async with self._locks[member]:
            helper = self._helpers.get(pod.container_id)
            if helper is None or not helper.session.connected:
                helper = self._helpers[pod.container_id] = await self._start_helper(member, pod)
        if freezes and helper.cannot_freeze is not None:
            raise helper.cannot_freeze
        return helper

    async def _start_helper(self, member: str, pod: MemberPod) -> _Helper:
        reason, killer = "a helper in its pod may not trace its processes", None
        try:
            session, ability = await self._start_in_pod(pod)
            if ability == "freeze":
                return _Helper(session)
            killer = session if ability == "kill" else None
        except EnvironmentProblem as error:
            reason = error.message
        try:
            return _Helper(await self._start_on_node(member, pod))
        except EnvironmentProblem as error:
            hint = "add `pause_helper: {namespace: NAME}` with a namespace that admits hostPID, and apply `env rbac` again"
            problem = EnvironmentProblem(f"no helper can signal {member}: {reason}, and {error.message}", hint=hint)
        if killer is None:
            raise problem
        return _Helper(killer, problem)

    async def _start_in_pod(self, pod: MemberPod) -> tuple[HelperSession, str]:
        """Find or add an ephemeral container beside a member, and return it with what it can do: freeze, kill or nothing."""
        image = self._scope.mesh.helper_image
        if lacks_python(image):
            raise EnvironmentProblem(f"the image {image} has no python3")
        container = build_process_helper(image, pod, as_root_with("SYS_PTRACE"))
        if (session := await self._launcher.reuse(pod, container)) is not None:
            container = next(one for one in pod.raw["spec"]["ephemeralContainers"] if one["name"] == session.address[2])
        else:
            if await explain_not_admitted(self._scope.api, pod, container):
                container = build_process_helper(image, pod, as_member(pod, self._users.get(pod.image)))
            session = await self._launcher.add(pod, container)
        ability, *ids = (await session.request("check")).split()
        if ability == "nothing" and ids:
            if as_root_with("SYS_PTRACE").items() <= container["securityContext"].items():
                return session, "freeze"  # the check cannot open the files of another user, but ptrace does not need to
            await session.close()
            user = self._users[pod.image] = (int(ids[0]), int(ids[1]))
            session = await self._launcher.add(pod, build_process_helper(image, pod, as_member(pod, user)))
            ability = (await session.request("check")).split()[0]
        return session, ability

    async def _start_on_node(self, member: str, pod: MemberPod) -> HelperSession:
        mesh = self._scope.mesh
        manifest = build_node_helper(self._scope.helper_metadata(NODE_HELPER, member), mesh.node_helper_image, pod)
        name = await self._launcher.create_pod(mesh.helper_namespace, manifest)
        session = self._launcher.attach(mesh.helper_namespace, name, NODE_HELPER)
        if await session.request("check") != "freeze":
            raise EnvironmentProblem(f"{session.label} cannot signal any process of its container")
        return session

    async def pause(self, member: str, *, max_duration: Duration) -> None:
        """Freeze a member. Its helper resumes it after ``max_duration``."""
        pod = await self._scope.pods.require_pod(member)
        if pod.running:
            session = (await self.prepare(member, pod, freezes=True)).session
            await self._freeze(member, pod, session, max_duration)
            if "livenessProbe" in pod.spec:
                self._paused.add(pod.container_id)
            if session.address[2] == NODE_HELPER or pod.raw["spec"].get("hostPID"):
                self._scope.incidents.note_frozen_probes(pod)

    async def _freeze(self, member: str, pod: MemberPod, session: HelperSession, max_duration: Duration) -> None:
        record = _FreezeRecord(
            member=member, pod=pod.name, container=pod.container, container_id=pod.container_id, helper=session.address
        )
        await self._scope.lease.renew({_note_key(record): msgspec.json.encode(record).decode()})
        session.keep_for(max_duration.seconds + 1)
        if await session.request(f"freeze {math.ceil(max_duration.seconds)}") != _FROZEN:
            raise EnvironmentProblem(f"{session.label} could not stop all processes of {member}")

    async def kill(self, member: str, pod: MemberPod, hold: Callable[[], Awaitable[None]], *, stays_down: bool) -> None:
        """Kill a member's processes. ``hold`` makes the kubelet stop the member gracefully and keep it down.

        The member is frozen first, so that it neither sees the kubelet's SIGTERM nor restarts before the hold.
        """
        helper = await self.prepare(member, pod, freezes=False)
        if helper.cannot_freeze is None:
            await self._freeze(member, pod, helper.session, self._scope.action_timeout)
            if stays_down:
                await hold()
        with contextlib.suppress(HelperGone):  # it dies with the member
            await helper.session.request("kill")
        if helper.cannot_freeze is not None:
            shared = bool(pod.raw["spec"].get("shareProcessNamespace"))  # then the member is not process 1, and SIGKILL works
            await helper.session.wait_until_closed(0 if shared else _UNTRACED_KILL_WITHIN_S)
            survived = helper.session.connected and not shared
            if stays_down or survived:  # a survivor has a CPU time limit of zero, and would die at some later time
                await hold()
            if survived:
                raise EnvironmentProblem(f"{member} is too idle to be killed without ptrace", hint=helper.cannot_freeze.hint)
        self._killed.add(pod.container_id)
        await helper.session.close()

    async def find_paused_members(self, pods: Mapping[str, MemberPod], notes: Mapping[str, str]) -> frozenset[str]:
        """Return the members whose helpers see their processes stopped."""
        running = {pod.container_id: pod for pod in pods.values() if pod.running}
        records = [record for record in _read_records(notes) if record.container_id in running]
        states = await gather_all(self._is_frozen(record, running[record.container_id]) for record in records)
        return frozenset(record.member for record, is_frozen in zip(records, states, strict=True) if is_frozen)

    async def _is_frozen(self, record: _FreezeRecord, pod: MemberPod) -> bool:
        """Return whether a container is frozen, or was killed while frozen, which its pod's status shows only later."""
        if await self._request(record, pod, "state") == _FROZEN:
            return True
        if record.container_id not in self._paused:
            return False
        self._doubted.add(record.container_id)
        try:
            async with asyncio.timeout(_EXIT_REPORTED_WITHIN_S):
                await self._scope.pods.until(
                    record.member, lambda now: now is None or not now.running or now.container_id != record.container_id
                )
        except TimeoutError:
            return False
        return True

    async def resume(self, member: str = "") -> None:
        """Resume one member, or all members of every run in the namespace."""
        records = _read_records(await self._scope.lease.notes())
        await gather_all(self._thaw(record) for record in records if member in {"", record.member})

    async def _thaw(self, record: _FreezeRecord) -> None:
        pod = MemberPod(await self._scope.api.find(PODS.path(self._scope.namespace, record.pod)) or {}, record.container)
        if record.container_id in self._doubted and not await self._is_frozen(record, pod):
            self._scope.incidents.rule_out_pass(pod, "its pause ended before the revert")
        self._paused.discard(record.container_id)
        self._doubted.discard(record.container_id)
        if pod.running and pod.container_id == record.container_id and await self._request(record, pod, "thaw") == _FROZEN:
            raise EnvironmentProblem(f"{record.member} is still frozen")
        await self._scope.lease.renew({_note_key(record): ""})

    async def _request(self, record: _FreezeRecord, pod: MemberPod, command: str) -> str:
        """Send a command to the helper that froze a container, and return the container's state.

        The kernel resumes a container when its tracer exits, but only a new helper can resume it after a signal from the node.
        """
        namespace, name, container = record.helper
        exited = container != NODE_HELPER and "running" not in container_state(pod.raw, container)
        if exited or record.container_id in self._killed:
            return ""
        session = self._launcher.attach(namespace, name, container)
        if command == "thaw":
            session.keep_for(0)
        try:
            if command == "thaw" and container == NODE_HELPER:
                await session.request(command)  # `su` stops itself again if it is resumed before its child
            return await session.request(command)
        except HelperGone:
            await self._launcher.confirm_exit(session)
        if container != NODE_HELPER:
            return ""
        return await (await self._start_on_node(record.member, pod)).request(command) if command == "thaw" else ""


def _note_key(record: _FreezeRecord) -> str:
    return _NOTE_PREFIX + record.container_id[:32]


def _read_records(notes: Mapping[str, str]) -> list[_FreezeRecord]:
    return decode_notes(notes, _NOTE_PREFIX, _FreezeRecord)
