"""The environment whose members are Kubernetes pods. Injecting faults requires the namespace's Lease; observing does not."""

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncIterator, Collection
from functools import partial
from pathlib import Path
from typing import Final

import httpx2
from msgspec import UNSET, structs

from meshkit_chaos.base.clock import SystemClock, boot_id
from meshkit_chaos.base.errors import BlockedStart, CannotRun, EnvironmentProblem, ExitedAtStartUp, FailedStart
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.actions.dispatch import MemberActions
from meshkit_chaos.environments.binaries.version_overrides import settings_of
from meshkit_chaos.environments.commands import allowlist
from meshkit_chaos.environments.commands.subprocess import kill_orphaned_commands
from meshkit_chaos.environments.kinds.kubernetes.actions.context import (
    ActionContext,
    explain_missing_pod,
    fail_after,
    gather_all,
)
from meshkit_chaos.environments.kinds.kubernetes.actions.dispatch import PodLevers
from meshkit_chaos.environments.kinds.kubernetes.actions.node_drain import fetch_zones
from meshkit_chaos.environments.kinds.kubernetes.actions.restart_backoff import restore_resources
from meshkit_chaos.environments.kinds.kubernetes.actions.upgrade import PodVersions, Rollouts
from meshkit_chaos.environments.kinds.kubernetes.checks.needs import ClusterNeed, find_cluster_needs
from meshkit_chaos.environments.kinds.kubernetes.checks.preflight import (
    find_cluster_problems,
    find_running_workload_problems,
    warn_about_metering,
)
from meshkit_chaos.environments.kinds.kubernetes.checks.problems import find_plan_problems
from meshkit_chaos.environments.kinds.kubernetes.checks.warnings import find_partly_probed_services, find_pod_warnings
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import dig
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import HelperLauncher
from meshkit_chaos.environments.kinds.kubernetes.injector.memory_headroom import require_memory_for_helpers
from meshkit_chaos.environments.kinds.kubernetes.lease import NamespaceLease
from meshkit_chaos.environments.kinds.kubernetes.manifests import learn_objects, load_validated_manifests
from meshkit_chaos.environments.kinds.kubernetes.namespace import (
    create_namespace,
    delete_abandoned_namespaces,
    delete_namespace,
    fetch_latest_warning,
)
from meshkit_chaos.environments.kinds.kubernetes.pods.checks import PodChecker
from meshkit_chaos.environments.kinds.kubernetes.pods.incidents import PodIncidents
from meshkit_chaos.environments.kinds.kubernetes.pods.logs import fetch_log_tail
from meshkit_chaos.environments.kinds.kubernetes.pods.members import (
    MemberPod,
    WorkloadPods,
    last_exit_was_a_crash,
    redirect_requests,
)
from meshkit_chaos.environments.kinds.kubernetes.pods.timing import PodStartTimes, wait_for_failing_probes
from meshkit_chaos.environments.kinds.kubernetes.state import (
    load_pinned_context,
    require_chosen_cluster,
    resolve_settings,
)
from meshkit_chaos.environments.members.checks import role_holders
from meshkit_chaos.environments.members.membership import drain
from meshkit_chaos.environments.members.requests import network_checks
from meshkit_chaos.environments.protocol import WorkloadClient
from meshkit_chaos.environments.risks import require_accepted
from meshkit_chaos.environments.secrets.resolution import Secrets, save_credentials
from meshkit_chaos.environments.state import EnvironmentState, ports_of, save_state
from meshkit_chaos.faults import (
    Impose,
    Kill,
    LeverCall,
    Lift,
    MemberState,
    NamedLever,
    NodeDrain,
    Resume,
    Shape,
    Start,
    Stop,
    Unshape,
    lever_name,
)
from meshkit_chaos.faults.actions import UNLISTED_LEVERS, EndRollout, RollOut, SelectVersion, Version
from meshkit_chaos.plan import Capabilities, Placement, Plan, candidates_of, capabilities_of
from meshkit_chaos.plan.compiler import fault_steps
from meshkit_chaos.plan.targets import matches_placement
from meshkit_chaos.plan.upgrades import has_upgrade
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import MemberGroup
from meshkit_chaos.scenario.model import FaultStep
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration
from meshkit_chaos.slo.workload import Workload
from meshkit_chaos.verdict.journal.events import MemberExit, MemberUp, ProblemNoted
from meshkit_chaos.verdict.journal.samples import OverlappingPod
lazy from meshkit_chaos.environments.workload_clients.clients import open_client  # not in watchdogs

_REQUEST_TIMEOUT: Final = Duration(2 * 10**9)
_POLL_INTERVAL_S: Final = 0.1
_LATE_LOG_TIMEOUT_S: Final = 1.0
_DEFAULT_HOLD: Final = Duration(300 * 10**9)
"""The maximum duration of a fault whose action is run outside a run."""


class KubernetesEnvironment:
    """An environment whose members are the pods of a Kubernetes workload.

    ``plan`` is the single run that it is deployed for, if any. Other runs may then delete its namespace once the Lease has
    expired.
    """

    data_folder = ""
    same_boot = True
    cleaned_up_after = ""
    gateway = "the API server"

    def __init__(self, state: EnvironmentState, folder: Path, *, plan: Plan | None = None) -> None:
        self.state, self.marker = state, state.marker
        self.cluster_address, self._has_named_cluster = state.members[0].values["cluster.server"], False
        self._description = description = state.description
        self._folder, self._plan = folder, plan
        self._specs = {spec.name: spec for spec in state.members}
        self._starts = PodStartTimes(SystemClock())
        self._clock = SystemClock()
        self._were_ready: dict[str, set[str]] = {}
        self._lease_lock = asyncio.Lock()
        self.secrets = Secrets.from_description(description)
        api, mesh = KubeApi(lambda: load_pinned_context(state), self._clock), resolve_settings(description, state.marker)
        # The holder includes the machine, because a state directory can be copied to a machine where its lock has no effect.
        holder = f"{state.id} on {os.uname().nodename} ({state.marker}/{boot_id()[:8]})"
        pods = WorkloadPods(api, mesh, folder=folder)
        self.scope = ActionContext(
            api=api,
            mesh=mesh,
            pods=pods,
            starts=self._starts,
            incidents=PodIncidents(api, mesh.namespace, pods),
            lease=NamespaceLease(api, mesh.namespace, holder=holder),
            marker=state.marker,
            action_timeout=description.lever_timeout,
            stop_within=description.stop_within,
            ready_within=description.ready.within if description.ready else description.stop_within,
            wait_until_ready=self._wait_until_ready,
        )
        self._rollouts = Rollouts(self.scope, self.secrets.redactor)
        self.member_versions = PodVersions(self.scope, description, self._rollouts)
        self.old_version = settings_of(description, "old")
        self._launcher = HelperLauncher(self.scope)
        self._levers = PodLevers(
            self.scope, self._launcher, {name: ports_of(spec) for name, spec in self._specs.items()}, self._rollouts
        )
        self._checker = PodChecker(state, self.scope, self._launcher, secrets=self.secrets, folder=folder)
        self._actions = MemberActions(folder, description, dict, self._checker)

    def capabilities(self) -> Capabilities:
        return capabilities_of(self._description)

    def allow(self, commands: allowlist.Allowlist) -> None:
        self._checker.may_run |= commands

    async def claim(self, plan: Plan) -> None:
        """Lock the Kubernetes namespace by taking its Lease, and check that the cluster can run the plan.

        Raises CannotRun otherwise. The workload is checked last, because a crashed run may have left it scaled down.
        """
        api, mesh, pods = self.scope.api, self.scope.mesh, self.scope.pods
        require_chosen_cluster(self.state)
        try:
            self._name_cluster()
            needs = self._needs_of(plan)
            await self.scope.lease.require_free()
            reasons = await find_cluster_problems(api, mesh, needs)
            if not reasons and await pods.fetch_workload() is not None:
                await self.scope.lease.take(self._clean_up_earlier_run)
                await self.member_versions.require_finished()
            reasons = reasons or await find_running_workload_problems(api, mesh, pods, needs)
            if not reasons:
                await self._prepare_run(plan)
        except EnvironmentProblem as error:
            raise CannotRun(error.message, hint=error.hint) from None
        if reasons:
            raise CannotRun("; ".join(reasons))

    def _name_cluster(self) -> None:
        """Show which cluster is about to be changed. Raises EnvironmentProblem."""
        if not self._has_named_cluster:
            logger.info(f"using namespace {self.scope.mesh.namespace} with {self.scope.api.connection.context}")
            self._has_named_cluster = True

    def _needs_of(self, plan: Plan) -> list[ClusterNeed]:
        mesh = self.scope.mesh.with_reach_resolved(inside=self.scope.api.connection.context.in_cluster)
        return find_cluster_needs(self._description, mesh, [plan.scenario])

    async def _prepare_run(self, plan: Plan) -> None:
        """Check the running pods against a plan, and start its helpers before anything is measured."""
        api, mesh, needs = self.scope.api, self.scope.mesh, self._needs_of(plan)
        pods = await self.scope.pods.fetch_pods()
        learn_objects(self.secrets.redactor, [pod.raw for pod in pods.values()])
        if reasons := await find_plan_problems(api, mesh, pods, plan, needs):
            raise EnvironmentProblem("; ".join(reasons))
        concerns = [*await warn_about_metering(api, mesh, needs), *await find_pod_warnings(api, mesh, pods, [plan])]
        require_accepted(concerns, self._description)
        for where, message in (await find_partly_probed_services(api, mesh, [plan])).items():
            self.scope.incidents.note(where, message)
        self._were_ready = {member: pod.ready_containers for member, pod in pods.items()}
        self._checker.forwarded_ports.forget()
        for note in await self._checker.choose_routes(network_checks(self._description, [plan.scenario])):
            logger.warning(note)
            self.scope.incidents.note("connections", note)
        if ClusterNeed.UPGRADE in needs:
            await self.member_versions.prepare()
        if ClusterNeed.MEMORY in needs:
            await self._launcher.wait_for_idle_helpers()
        if mesh.helper_image and mesh.deploy is None:
            await require_memory_for_helpers(self.scope, plan)
        try:
            for step in fault_steps(plan.scenario.steps):
                await self.prepare_fault(step)
        finally:
            for member, now in (await self.scope.pods.fetch_pods()).items():
                if member in pods and pods[member].running and (not now.running or now.identity != pods[member].identity):
                    sys.stderr.write(f"warning: {member} exited while the helpers started; check it for an OOM kill\n")
        if ClusterNeed.SERVICE in needs:
            await self._checker.reach.services.start()

    async def prepare_fault(self, step: FaultStep) -> None:
        """Start the helpers for a step's likely targets. If a role moves meanwhile, the injection starts the missing helper."""
        target = step.target
        if self.scope.mesh.helper_image:
            placements = await self.placements(zones=bool(target.zone))
            roles = {role: await self.holders(role) for role in (target.role, target.not_role) if role}
            members = tuple(name for name, placement in placements.items() if matches_placement(target, placement))
            await self._levers.prepare(step, candidates_of(target, members=members, roles=roles))

    async def _clean_up_earlier_run(self) -> None:
        """Revert the faults that an earlier run left in the namespace, and give the members time to become ready."""
        await self._levers.undo_all()
        await self._wait_for_all_members()

    async def _wait_for_all_members(self) -> None:
        with contextlib.suppress(EnvironmentProblem):  # the next check of the members will report it
            await gather_all(self._wait_until_ready(member, self.scope.ready_within) for member in self._specs)

    async def _acquire_or_renew_lease(self) -> None:
        async with self._lease_lock:
            lease = self.scope.lease
            await (lease.renew() if lease.acquired else lease.take(self._levers.undo_all))

    async def quiesce(self) -> tuple[str, ...]:
        """Kill the commands that a crashed runner left, take the namespace's Lease, and describe anything that failed.

        With a new Kubernetes Lease, any object that the crashed runner is still creating has no owner, so the cluster deletes
        it. Raises EnvironmentBusy if a later run holds the Lease.
        """
        leftovers = await kill_orphaned_commands(self._folder)
        try:
            self._name_cluster()
            await self._acquire_or_renew_lease()
            self.cleaned_up_after = self.scope.lease.taken_from
            if self.cleaned_up_after:
                await self._wait_for_all_members()
        except EnvironmentProblem as error:
            return (*leftovers, error.message)
        return leftovers

    async def deploy(self) -> tuple[MemberUp, ...]:
        """Create the run's namespace and the objects of its manifests, and wait until all members are ready."""
        api, mesh = self.scope.api, self.scope.mesh
        if mesh.deploy is None:
            raise EnvironmentProblem(
                f"environment {self.state.id} is already running in {mesh.namespace}, so it cannot be deployed"
            )
        self._name_cluster()
        manifests = await load_validated_manifests(api, mesh, ())
        if self._plan is not None and has_upgrade(self._plan.scenario):
            self.member_versions.use_old_version(manifest.body for _, manifest in manifests)
        learn_objects(self.secrets.redactor, [manifest.body for _, manifest in manifests])
        save_state(self._folder, self.state)
        save_credentials(self._folder, self.secrets.redactor)
        await delete_abandoned_namespaces(api)
        await create_namespace(api, self.marker, for_one_run=self._plan is not None)
        await self._acquire_or_renew_lease()
        for resource, manifest in manifests:
            await api.create(resource.path(mesh.namespace), manifest.body)
        try:
            await gather_all(self._wait_until_ready(member, mesh.deploy.within) for member in self._specs)
        except EnvironmentProblem as error:
            raise EnvironmentProblem(
                error.message, hint=error.hint or await fetch_latest_warning(api, mesh.namespace)
            ) from None
        if self._plan is not None:
            await self._prepare_run(self._plan)
        return await self.members()

    async def teardown(self) -> tuple[str, ...]:
        """Revert all faults, delete the namespace if this tool deployed it, and describe what remains.

        Faults are reverted first, while Chaos Mesh can still reach their pods.
        """
        leftovers = await kill_orphaned_commands(self._folder)
        try:
            if self.scope.mesh.deploy is None:
                await self.scope.lease.release(self._levers.undo_all)
                return leftovers
            with contextlib.suppress(EnvironmentProblem):  # a leftover fault blocks the deletion, which reports it
                await self._levers.undo_all()
            await delete_namespace(self.scope.api, self.marker)
        except EnvironmentProblem as error:
            return (*leftovers, error.message)
        return leftovers

    async def close(self) -> None:
        with contextlib.suppress(EnvironmentProblem):  # the Lease then expires, and the next run cleans up
            await self.scope.lease.release(self._levers.undo_all)
        await self._levers.close()
        await self._checker.close()
        await self.scope.api.close()

    async def members(self) -> tuple[MemberUp, ...]:
        return tuple(
            MemberUp(
                name=member,
                pid=0,
                binary=pod.image,
                binary_digest=pod.state.binary_digest,
                configuration_digest=pod.state.configuration_digest,
                metrics=self._specs[member].metrics,
                dependency=self._specs[member].dependency,
            )
            for member, pod in (await self.scope.pods.fetch_pods()).items()
        )

    async def pull(self, call: LeverCall) -> None:
        """Run one action, such as kill, pause or start, on a member's pod."""
        replaces = isinstance(call, Stop) and self.member_versions.is_changing(call.member)  # a stop alone would keep the pod
        await self.pull_together((call, Start(call.member)) if replaces else (call,), lasting=_DEFAULT_HOLD)

    async def pull_together(self, calls: tuple[LeverCall, ...], *, lasting: Duration) -> None:
        """Run several actions, such as kill and start, in order for each member and concurrently across members.

        ``lasting`` is the planned duration of the fault. A fault that can expire does so soon after that time.
        """
        for call in calls:
            if call.member not in self._specs:
                raise EnvironmentProblem(f"there is no member {call.member!r} in environment {self._description.name}")
            if lever_name(call) not in self.capabilities().all_levers | UNLISTED_LEVERS:
                raise EnvironmentProblem(f"environment {self._description.name} has no action {lever_name(call)}")
        if not all(isinstance(call, Start | Resume | Unshape | Lift | EndRollout) for call in calls):
            await self._acquire_or_renew_lease()
        # The expiry counts from the request, but a fault's hold from its effect.
        max_duration = lasting + self.scope.action_timeout * 2
        if (shapes := tuple(call for call in calls if isinstance(call, Shape))) == calls:
            await self._levers.shape(shapes, max_duration=max_duration)
            return
        if isinstance(first := calls[0], Impose) and isinstance(first.condition, NodeDrain):
            await self._levers.drains.drain([call.member for call in calls], first.condition.scope, first.layer)
            return

        if any(isinstance(call, RollOut) for call in calls):
            await self._roll_out(
                self.scope.mesh.group_of(first.member), first.version if isinstance(first, SelectVersion) else None
            )
            calls = tuple(call for call in calls if isinstance(call, Start))

        async def run_member_actions(member: str) -> None:
            for call in calls:
                if call.member == member:
                    await self._run_action(call, max_duration=max_duration, restarts=Start(member) in calls)

        await gather_all(map(run_member_actions, dict.fromkeys(call.member for call in calls)))

    async def _roll_out(self, group: MemberGroup, version: Version | None) -> None:
        """Have a Deployment's controller replace its pods, with another version if one is given."""
        await self._rollouts.require_unpaused(group)
        pods = await self.scope.pods.fetch_pods()
        for member in group.members:
            self._starts.record_stopping(member, pods.get(member))
        await (self.member_versions.roll_out(group, version) if version else self._rollouts.restart(group))
        if (replicas := dig(await self.scope.pods.fetch_workload(group), "spec.replicas")) != len(group.members):
            raise EnvironmentProblem(
                f"{group.label} was scaled from {len(group.members)} to {replicas} replicas during the rollout",
                hint="suspend its autoscaler for the run",
            )

    async def roll_to(self, member: str, version: Version) -> bool:
        if was_rolled_out := await self.member_versions.was_rolled_out(group := self.scope.mesh.group_of(member)):
            await self._acquire_or_renew_lease()
            await self.member_versions.roll_out(group, version)
        return was_rolled_out

    async def _run_action(self, call: LeverCall, *, max_duration: Duration, restarts: bool) -> None:
        """Run one action on a member, with a drain before a stop and a wait for readiness after a start."""
        match call:
            case Impose(condition=NamedLever()) | Lift(condition="named-lever"):
                await self._actions.change(call, self._specs[call.member])
                return
            case Start():
                await self.start_without_waiting(call.member)
                await self._wait_until_ready(call.member, self.scope.ready_within)
                return
            case SelectVersion():
                await self.member_versions.select(call.member, call.version)
                return
            case Stop(drain=True) if (await self.observe())[call.member].up:
                await drain(call.member, self._description.drain, self.check)
        if isinstance(call, Kill | Stop):
            self._starts.record_stopping(call.member, (await self.scope.pods.fetch_pods()).get(call.member))
        if not (isinstance(call, Stop) and await self.member_versions.delete_if_broken(call.member)):
            await self._levers.pull(call, max_duration=max_duration, restarts=restarts)

    async def start_without_waiting(self, member: str) -> None:
        self._starts.expect_start(member, self.scope.pods.last.get(member))
        await self._levers.pull(Start(member), max_duration=_DEFAULT_HOLD, restarts=True)
        async with (
            self._explaining_failed_start(member),
            fail_after(
                self.scope.ready_within, f"member {member} did not start", partial(self.scope.explain_not_ready, member)
            ),
        ):
            await self.scope.pods.until(
                member, partial(self._starts.check_started, member, seen_running=self.scope.pods.seen_running)
            )
            await self.scope.pods.until(member, lambda pod: pod is not None and pod.running)
        await restore_resources(self.scope, member)

    @contextlib.asynccontextmanager
    async def _explaining_failed_start(self, member: str) -> AsyncIterator[None]:
        """Turn the block's error into FailedStart if the member's program ran, as opposed to a pod that is pending."""
        try:
            yield
        except asyncio.CancelledError as cancellation:
            raise cancellation from await self._find_crash_loop(member)
        except EnvironmentProblem as error:
            pod = self.scope.pods.last.get(member)
            if pod is None:
                raise BlockedStart(error.message, hint=error.hint or await explain_missing_pod(self.scope, member)) from error
            migration = pod.failed_migration_status.get("name")
            if not ((crashed := migration or self.scope.incidents.restart_failed(pod)) or pod.running):
                raise
            output = await fetch_log_tail(self.scope, MemberPod(pod.raw, migration or pod.container), self.secrets.redactor)
            if not output:  # the API server may be the cause
                raise
            raise (ExitedAtStartUp if crashed else FailedStart)(error.message, hint=output, member=member) from error

    async def _find_crash_loop(self, member: str) -> FailedStart | None:
        """Return a failed start if a member has crashed since its restart and is down."""
        pod, output = self.scope.pods.last.get(member), ""
        if pod is None or pod.running or not self.scope.incidents.restart_failed(pod):
            return None
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LATE_LOG_TIMEOUT_S):
                output = await self.read_crash_output(member)
        return FailedStart(f"{member} exited before it was ready", hint=output, member=member) if output else None

    async def _wait_until_ready(self, member: str, within: Duration) -> None:
        """Wait until a member's pod is ready, and then until the environment's own readiness check passes."""
        ready, last = self._description.readiness_check_of(member), CheckResult(False)
        async with (
            self._explaining_failed_start(member),
            fail_after(within, f"member {member} was not ready", lambda: last.detail or self.scope.explain_not_ready(member)),
        ):
            await self.scope.pods.until(member, lambda pod: pod is not None and pod.ready)
            while ready is not None and not last.ok:
                last = await self.check(member, ready.check, self._timeout_for_check(ready.check))
                if not last.ok and not self._were_ready:  # no run has chosen the routes, as during a deployment
                    await self._checker.choose_routes([ready.check])
                await asyncio.sleep(0 if last.ok else _POLL_INTERVAL_S)

    async def wait_for_health_checks(self) -> None:
        """Wait until the kubelet's readiness probes have passed again, which can take a whole period after a fault."""

        def is_ready(member: str, pod: MemberPod | None) -> bool:
            return pod is not None and self._were_ready[member] <= pod.ready_containers

        with contextlib.suppress(EnvironmentProblem, TimeoutError):
            async with asyncio.timeout(self.scope.ready_within.seconds):
                for member in self._were_ready:
                    await self.scope.pods.until(member, partial(is_ready, member))
            await wait_for_failing_probes(self.scope.api, self.scope.mesh.namespace, self.scope.pods)

    async def read_readiness(self) -> dict[str, CheckResult]:
        pods = await self.scope.pods.fetch_pods()
        return {member: CheckResult(pod.all_ready, pod.not_ready_reason) for member, pod in pods.items()}

    async def last_exit(self, member: str) -> MemberExit | None:
        pod = self.scope.pods.last.get(member)
        if pod is None or pod.terminating or not (end := self.scope.incidents.find_unexpected_exit(pod)):
            return None
        output = await fetch_log_tail(self.scope, pod, self.secrets.redactor, previous=pod.running)
        return MemberExit(code=end["exitCode"], output=output, over_limit=end.get("reason") == "OOMKilled")

    async def read_crash_output(self, member: str) -> str:
        pod = self.scope.pods.last.get(member)
        if pod is None or pod.terminating or not last_exit_was_a_crash(pod.status):
            return ""
        return await fetch_log_tail(self.scope, pod, self.secrets.redactor, previous=pod.running)

    def running_since(self, member: str) -> int | None:
        return self._starts.latest.get(member)

    def started_after(self, member: str) -> int | None:
        return self._starts.earliest.get(member)

    async def observe(self) -> dict[str, MemberState]:
        return {
            member: structs.replace(
                state,
                conditions=state.conditions | await self._actions.seen(self._specs[member], frozen=state.paused),
                settings=state.settings if self._plan is None else UNSET,  # a run's own namespace is about to be deleted
            )
            for member, state in (await self._levers.observe()).items()
        }

    async def observe_each(self) -> dict[str, MemberState | EnvironmentProblem]:
        try:
            return {**await self._levers.observe()}
        except EnvironmentProblem as error:
            return dict.fromkeys(self._specs, error)

    async def holders(self, role: str) -> frozenset[str]:
        """Return the members that currently have a role, such as leader."""
        return await role_holders(role, self._description, check_member=self.check, timeout_of=self._timeout_for_check)

    async def placements(self, *, zones: bool) -> dict[str, Placement]:
        zone_of = await fetch_zones(self.scope.api) if zones else {}
        return {
            member: Placement(node=pod.node, zone=zone_of.get(pod.node, ""), labels=dig(pod.raw, "metadata.labels", {}))
            for member, pod in (await self.scope.pods.fetch_pods()).items()
            if not self._specs[member].dependency
        }

    def _timeout_for_check(self, check: Check) -> Duration:
        return self.scope.action_timeout if isinstance(check, CommandCheck) else _REQUEST_TIMEOUT

    async def ping_gateway(self) -> None:
        """Check that the helpers respond, and the API server too unless pods are reached directly."""
        self._launcher.require_responsive()
        if not self._checker.reach.direct:
            await self.scope.pods.fetch_workload()

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        return await self._checker.check(member, check, timeout)

    def open_workload_client(self, workload: Workload) -> WorkloadClient:
        return open_client(workload, self._checker.workload_access())

    async def read_restarts(self, names: Collection[str], *, restarted: Collection[str] = ()) -> dict[str, tuple[int, bool]]:
        """Return the restart counts and states of the named containers, and of those that crashed during the run."""
        incidents = self.scope.incidents
        pods = await self.scope.pods.fetch_pods() if names or restarted else self.scope.pods.last
        members = {(pod.uid, pod.container): member for member, pod in pods.items()}
        found = {}
        for pod in pods.values():
            for status in pod.long_running_statuses:
                name = members.get((pod.uid, status["name"]), f"{pod.name}/{status['name']}")
                crashed = incidents.has_crashed(pod, status) or (name in restarted and last_exit_was_a_crash(status))
                if status.get("restartCount") and (name in names or crashed):
                    found[name] = (status["restartCount"], "running" in status["state"])
        return found

    async def watch_incidents(self) -> None:
        await self.scope.incidents.watch()

    def take_incidents(self) -> list[ProblemNoted]:
        return self.scope.incidents.take()

    def overlapping_pods(self) -> tuple[OverlappingPod, ...]:
        return self.scope.pods.overlapping

    def redirect_to(self, pod: OverlappingPod) -> contextlib.AbstractContextManager[None]:
        return redirect_requests(pod)

    def scrape_targets(self) -> dict[str, str]:
        return {member: spec.metrics for member, spec in self._specs.items() if spec.metrics}

    def client(self) -> httpx2.AsyncClient:
        return self._checker.client
