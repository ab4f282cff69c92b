"""The driver of the `kubernetes` kind: it checks the cluster, and registers, creates and opens environments."""

import asyncio
import os
from collections.abc import AsyncIterator, Hashable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem, UsageError
from meshkit_chaos.environments.commands import allowlist
from meshkit_chaos.environments.kinds.driver import DeploymentReview, Driver, EnvironmentRequest, StandingEnvironment
from meshkit_chaos.environments.kinds.kubernetes.checks.needs import find_cluster_needs
from meshkit_chaos.environments.kinds.kubernetes.checks.preflight import (
    find_cluster_problems,
    find_running_workload_problems,
    warn_about_metering,
)
from meshkit_chaos.environments.kinds.kubernetes.checks.problems import (
    Strategy,
    fetch_strategies,
    find_plan_problems,
    find_rolled_out_groups,
    find_strategy_problems,
)
from meshkit_chaos.environments.kinds.kubernetes.checks.warnings import describe_lasting_faults, find_pod_warnings
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import choose_context
from meshkit_chaos.environments.kinds.kubernetes.client.resources import LEASES, WORKLOADS, KubeObject, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.environment import KubernetesEnvironment
from meshkit_chaos.environments.kinds.kubernetes.injector.memory_headroom import find_memory_risks
from meshkit_chaos.environments.kinds.kubernetes.lease import LEASE_NAME, seconds_until_expiry
from meshkit_chaos.environments.kinds.kubernetes.manifests import list_images, load_validated_manifests, read_manifests
from meshkit_chaos.environments.kinds.kubernetes.namespace import delete_namespace, recover_abandoned_namespaces
from meshkit_chaos.environments.kinds.kubernetes.pods.logs import collect_pod_logs
from meshkit_chaos.environments.kinds.kubernetes.pods.members import WorkloadPods
from meshkit_chaos.environments.kinds.kubernetes.rbac import build_rbac_manifests, right_to_create
from meshkit_chaos.environments.kinds.kubernetes.state import build_state, resolve_settings
from meshkit_chaos.environments.risks import Concern, weigh_concerns
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState, save_state
from meshkit_chaos.environments.templates import with_variables
from meshkit_chaos.plan import Plan
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import (
    CONTEXT_VARIABLE,
    KubernetesSettings,
    MemberGroup,
    invalid_namespace_reason,
    kubernetes_settings_of,
    with_member_count,
)
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.schema.environment import MAX_MEMBERS
from meshkit_chaos.verdict.journal.events import LogCollected, ProblemNoted


class KubernetesDriver(Driver):
    """The driver for Kubernetes environments.

    An environment file with ``deploy`` is deployed by this tool. A file with ``namespace`` describes an existing system, which
    is only registered.
    """

    def prepare_deployment(self, request: EnvironmentRequest) -> KubernetesEnvironment:
        environment = KubernetesEnvironment(build_state(request), request.folder, plan=request.plan)
        environment.allow(request.may_run)
        return environment

    def register(self, request: EnvironmentRequest) -> EnvironmentState:
        """Save the state of an environment that already runs in a cluster, after checking its commands and secrets."""
        allowlist.reject_commands(
            use for use in allowlist.environment_commands(request.description) if use.argv not in request.may_run
        )
        Secrets.from_description(request.description).require_all()
        state = build_state(request)
        save_state(request.folder, state)
        return state

    def with_current_members(self, description: EnvironmentDescription, variables: Mapping[str, str]) -> EnvironmentDescription:
        if not kubernetes_settings_of(description).counts_in_cluster:
            return description
        try:
            count = asyncio.run(_fetch_replicas(resolve_settings(with_variables(description, variables))))
        except EnvironmentProblem as error:
            raise CannotRun(f"the number of members cannot be read: {error.message}", hint=error.hint) from None
        if not 1 <= count <= MAX_MEMBERS:
            raise CannotRun(f"the workload in {description.path} has {count} replicas; expected 1 to {MAX_MEMBERS}")
        return with_member_count(description, count)

    def identify_system(self, description: EnvironmentDescription) -> str:
        return f"namespace {resolve_settings(description).namespace} of {self.locate_cluster(description)}"

    def locate_cluster(self, description: EnvironmentDescription) -> str:
        return choose_context(resolve_settings(description).context, os.environ).cluster.server

    def identify_registered_system(self, state: EnvironmentState) -> str:
        pinned = state.members[0].values
        return f"namespace {pinned['member.namespace']} of {pinned['cluster.server']}"

    def identify_members(self, state: EnvironmentState) -> frozenset[Hashable]:
        groups = (
            one
            for one in resolve_settings(state.description).groups
            if one.members[0] not in state.description.dependency_names
        )
        return frozenset((self.identify_registered_system(state), group.kind, group.workload) for group in groups)

    def open(self, state: EnvironmentState, folder: Path) -> KubernetesEnvironment:
        """Open a saved environment, and allow its commands, which the user approved before the state was written."""
        environment = KubernetesEnvironment(state, folder)
        environment.allow(allowlist.build_allowlist(allowlist.environment_commands(state.description)))
        return environment

    async def sweep(self, description: EnvironmentDescription, *, marker: str, data: str) -> tuple[str, ...]:
        """Delete the Kubernetes namespace of the environment whose unique id is ``marker``.

        Returns the error message if that fails.
        """
        try:
            async with _open_cluster(resolve_settings(description)) as api:
                await delete_namespace(api, marker)
        except (CannotRun, EnvironmentProblem) as error:
            return (error.message,)
        return ()

    async def recover_lost_runs(self, description: EnvironmentDescription) -> dict[str, tuple[str, ...]]:
        try:
            async with _open_cluster(resolve_settings(description)) as api:
                return await recover_abandoned_namespaces(api)
        except (CannotRun, EnvironmentProblem) as error:
            return {description.name: (error.message,)}

    async def collect_logs(self, environment: StandingEnvironment, into: Path) -> list[LogCollected | ProblemNoted]:
        assert isinstance(environment, KubernetesEnvironment)
        return await collect_pod_logs(environment.scope, into, environment.secrets.redactor)

    def find_unsupported_faults(self, plan: Plan) -> list[str]:
        """Return the reasons why the cluster cannot run the plan."""
        try:
            return asyncio.run(_find_unmet_requirements(plan))
        except (CannotRun, EnvironmentProblem) as error:
            return [f"{error.message} ({error.hint})" if error.hint else error.message]

    def find_plan_warnings(self, plans: Sequence[Plan]) -> list[str]:
        """Return warnings about anything in the cluster that may distort the planned runs."""
        try:
            return asyncio.run(_find_warnings(plans))
        except CannotRun, EnvironmentProblem:
            return []  # an unreachable cluster is reported as an unmet requirement

    def review_deployment(self, plans: Sequence[Plan]) -> DeploymentReview:
        notes = list(describe_lasting_faults(kubernetes_settings_of(plans[0].environment), plans))
        with suppress(CannotRun):  # reported as an unmet requirement
            notes.insert(0, f"runs use {choose_context(resolve_settings(plans[0].environment).context, os.environ)}")
        with suppress(CannotRun, EnvironmentProblem):
            strategies = asyncio.run(_read_strategies(plans))
            notes += (f"{group.label} rolls out by {strategy}" for group, strategy in strategies.items())
        return DeploymentReview(notes=notes)

    def find_prebuilt_images(self, description: EnvironmentDescription) -> dict[str, str]:
        """Return every image in the manifests. The cluster does not show an image's labels."""
        manifests = asyncio.run(read_manifests(resolve_settings(description)))
        return dict.fromkeys(list_images([manifest.body for manifest in manifests]), "")

    def describe_ci_requirements(self, description: EnvironmentDescription) -> Iterator[str]:
        """Yield sentences that describe what a CI job needs to reach the Kubernetes cluster."""
        yield "the job needs a kubeconfig in KUBECONFIG and network access to the API server; --matrix can configure both"
        context = kubernetes_settings_of(description).context
        needed = f"the context {context}" if context else "exactly one context"
        yield f"that kubeconfig must have {needed}, unless the job sets {CONTEXT_VARIABLE}"

    def build_permission_manifests(
        self, description: EnvironmentDescription, scenarios: Sequence[Scenario], *, account: str
    ) -> list[KubeObject]:
        """Return the RBAC manifests that let a service account run these scenarios."""
        mesh = resolve_settings(description)
        namespace, _, name = account.rpartition(":")
        namespace = namespace or mesh.namespace or "default"
        if invalid_namespace_reason(namespace) or invalid_namespace_reason(name):
            raise UsageError(
                f"--account {account!r} is not a valid service account name",
                hint="write NAME or NAMESPACE:NAME, as in ci:chaos",
            )
        create_rights = [right_to_create(manifest.body) for manifest in asyncio.run(read_manifests(mesh))]
        return build_rbac_manifests(
            mesh, find_cluster_needs(description, mesh, scenarios), account=(namespace, name), more=create_rights
        )


@asynccontextmanager
async def _open_cluster(mesh: KubernetesSettings) -> AsyncIterator[KubeApi]:
    """Yield an API client for the cluster that the settings name, and close it afterwards."""
    context = choose_context(mesh.context, os.environ)
    api = KubeApi(lambda: context, SystemClock())
    try:
        yield api
    finally:
        await api.close()


async def _find_unmet_requirements(plan: Plan) -> list[str]:
    """Query the cluster, and return the reasons why it cannot run the plan."""
    mesh = resolve_settings(plan.environment)
    async with _open_cluster(mesh) as api:
        needs = find_cluster_needs(
            plan.environment, mesh.with_reach_resolved(inside=api.connection.context.in_cluster), [plan.scenario]
        )
        reasons = await find_cluster_problems(api, mesh, needs)
        if mesh.deploy is not None:
            await load_validated_manifests(api, mesh, needs)
            return [*reasons, *find_strategy_problems(await _read_strategies([plan]), plan)]
        if reasons or await _describe_other_run(api, mesh):  # that run may have changed the workload
            return reasons
        pods = WorkloadPods(api, mesh, folder=None)
        reasons = await find_running_workload_problems(api, mesh, pods, needs)
        reasons = reasons or await find_plan_problems(api, mesh, await pods.fetch_pods(), plan, needs, starting=False)
        rejected, _ = weigh_concerns(() if reasons else await _find_concerns(api, mesh, [plan]), plan.environment)
        return [*reasons, *(one.with_hint for one in rejected)]


async def _fetch_replicas(mesh: KubernetesSettings) -> int:
    async with _open_cluster(mesh) as api:
        return int(dig(await api.get(WORKLOADS[mesh.workload_kind].path(mesh.namespace, mesh.workload)), "spec.replicas", 1))


async def _read_strategies(plans: Sequence[Plan]) -> dict[MemberGroup, Strategy]:
    """Return the strategy of each Deployment that the plans roll out, from the cluster or from the manifests to deploy."""
    mesh = resolve_settings(plans[0].environment)
    if not (groups := list(find_rolled_out_groups(mesh, plans))):
        return {}
    if mesh.deploy is None:
        async with _open_cluster(mesh) as api:
            return await fetch_strategies(api, mesh, plans)
    bodies = {name_of(one.body): one.body for one in await read_manifests(mesh) if one.body["kind"] == "Deployment"}
    return {group: Strategy.of(bodies[group.workload]) for group in groups if group.workload in bodies}


async def _find_concerns(api: KubeApi, mesh: KubernetesSettings, plans: Sequence[Plan]) -> list[Concern]:
    pods = await WorkloadPods(api, mesh, folder=None).fetch_pods()
    return [*await find_pod_warnings(api, mesh, pods, plans), *await find_memory_risks(api, mesh, pods, plans)]


async def _describe_other_run(api: KubeApi, mesh: KubernetesSettings) -> str:
    """Describe the run that holds the namespace's Lease or died with it, or return "" if there is none."""
    if (lease := await api.find(LEASES.path(mesh.namespace, LEASE_NAME))) is None:
        return ""
    holder = dig(lease, "spec.holderIdentity")
    if seconds_until_expiry(lease, api.now()):
        return f"the pods were not checked, because namespace {mesh.namespace} is held by {holder}"
    return (
        f"the pods were not checked, because the run {holder} died and may have left faults; the next run or "
        "`meshkit-chaos recover --env FILE` reverts them"
    )


async def _find_warnings(plans: Sequence[Plan]) -> list[str]:
    """Query the cluster, and return warnings about its pods, and about limits whose effect cannot be measured."""
    description = plans[0].environment
    mesh = resolve_settings(description)
    needs = find_cluster_needs(description, mesh, [plan.scenario for plan in plans])
    async with _open_cluster(mesh) as api:
        warnings = await warn_about_metering(api, mesh, needs)
        if mesh.deploy is not None:
            return warnings
        if other_run := await _describe_other_run(api, mesh):
            return [*warnings, other_run]
        return warnings + weigh_concerns(await _find_concerns(api, mesh, plans), description)[1]


DRIVER: Final = KubernetesDriver()
