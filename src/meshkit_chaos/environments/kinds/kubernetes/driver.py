"""The driver of the `kubernetes` kind: it checks the cluster, and registers, creates and opens environments."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments import permission
from meshkit_chaos.environments.kinds.driver import Driver, EnvironmentRequest, StandingEnvironment
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import load_context
from meshkit_chaos.environments.kinds.kubernetes.client.resources import Object
from meshkit_chaos.environments.kinds.kubernetes.environment import KubernetesEnvironment
from meshkit_chaos.environments.kinds.kubernetes.locating import mesh_of, new_state
from meshkit_chaos.environments.kinds.kubernetes.logs import collect_pod_logs
from meshkit_chaos.environments.kinds.kubernetes.manifests import placed_manifests, read_manifests
from meshkit_chaos.environments.kinds.kubernetes.needs import OF_LIMITS, needs_of
from meshkit_chaos.environments.kinds.kubernetes.own_namespace import delete_namespace
from meshkit_chaos.environments.kinds.kubernetes.pods import WorkloadPods
from meshkit_chaos.environments.kinds.kubernetes.preflight import cannot_meter, cluster_lacks, mesh_lacks
from meshkit_chaos.environments.kinds.kubernetes.roles import access_documents, right_to_create
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import EnvironmentState, save_state
from meshkit_chaos.errors import CannotRun, EnvironmentProblem, UsageError
from meshkit_chaos.journal.events import LogCollected, ProblemNoted
from meshkit_chaos.plan import Plan
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.kubernetes.settings import KubernetesMesh, wrong_namespace
from meshkit_chaos.scenario.model import Scenario


class KubernetesDriver(Driver):
    """The driver for Kubernetes environments.

    An environment file with ``deploy`` is deployed by this tool. A file with ``namespace`` describes an existing system, which
    is only registered.
    """

    def planned(self, request: EnvironmentRequest) -> KubernetesEnvironment:
        environment = KubernetesEnvironment(new_state(request), request.folder, for_one_run=request.plan is not None)
        environment.allow(request.may_run)
        return environment

    def register(self, request: EnvironmentRequest) -> EnvironmentState:
        """Save the state of an environment that already runs in a cluster, after checking its commands and secrets."""
        permission.refuse(use for use in permission.commands_of(request.description) if use.argv not in request.may_run)
        Secrets.of(request.description).refuse_missing()
        state = new_state(request)
        save_state(request.folder, state)
        return state

    def open(self, state: EnvironmentState, folder: Path) -> KubernetesEnvironment:
        """Open a saved environment, and allow its commands, which the user approved before the state was written."""
        environment = KubernetesEnvironment(state, folder)
        environment.allow(permission.allowed(permission.commands_of(state.description)))
        return environment

    async def sweep(self, description: EnvironmentDescription, *, marker: str, data: str) -> tuple[str, ...]:
        """Delete the namespace that was created for this marker, and return the error message if that fails."""
        try:
            async with _cluster_of(mesh_of(description)) as api:
                await delete_namespace(api, marker)
        except (CannotRun, EnvironmentProblem) as error:
            return (error.message,)
        return ()

    async def collect_logs(self, environment: StandingEnvironment, into: Path) -> list[LogCollected | ProblemNoted]:
        assert isinstance(environment, KubernetesEnvironment)
        return await collect_pod_logs(environment.scope, into, environment.secrets.redactor)

    def lacking(self, plan: Plan) -> list[str]:
        """Return the reasons why the cluster cannot run the plan."""
        try:
            return asyncio.run(_lacking(plan))
        except (CannotRun, EnvironmentProblem) as error:
            return [f"{error.message} ({error.hint})" if error.hint else error.message]

    def warnings(self, plans: Sequence[Plan]) -> list[str]:
        """Return a warning if the plans set CPU or memory limits whose effect cannot be measured in this cluster."""
        try:
            return asyncio.run(_warnings(plans))
        except (CannotRun, EnvironmentProblem):
            return []  # an unreachable cluster is reported as an unmet requirement

    def runner_needs(self, description: EnvironmentDescription) -> Iterator[str]:
        """Yield a note about what a CI job needs to reach the cluster."""
        yield "the job needs a kubeconfig in KUBECONFIG and network access to the API server; --matrix can configure both"

    def permissions(self, description: EnvironmentDescription, scenarios: Sequence[Scenario], *, account: str) -> list[Object]:
        """Return the RBAC manifests that let a service account run these scenarios."""
        mesh = mesh_of(description)
        home, _, name = account.rpartition(":")
        home = home or mesh.namespace or "default"
        if wrong_namespace(home) or wrong_namespace(name):
            raise UsageError(
                f"--account {account!r} is not a valid service account name",
                hint="write NAME or NAMESPACE:NAME, as in ci:chaos",
            )
        creating = [right_to_create(manifest.body) for manifest in asyncio.run(read_manifests(mesh))]
        return access_documents(mesh, needs_of(description, mesh, scenarios), account=(home, name), more=creating)


@asynccontextmanager
async def _cluster_of(mesh: KubernetesMesh) -> AsyncIterator[KubeApi]:
    """Yield an API client for the cluster that the settings name, and close it afterwards."""
    context = load_context(mesh.context, os.environ)
    api = KubeApi(lambda: context, SystemClock())
    try:
        yield api
    finally:
        await api.close()


async def _lacking(plan: Plan) -> list[str]:
    """Query the cluster, and return the reasons why it cannot run the plan."""
    mesh, members = mesh_of(plan.environment), plan.capabilities.members
    async with _cluster_of(mesh) as api:
        needs = needs_of(plan.environment, mesh.seen_from(inside=api.connection.context.inside), [plan.scenario])
        reasons = await cluster_lacks(api, mesh, needs)
        if mesh.deploy is not None:
            await placed_manifests(api, mesh, needs, count=len(members))
            return reasons
        return reasons or await mesh_lacks(api, mesh, WorkloadPods(api, mesh, members=members, folder=None), needs)


async def _warnings(plans: Sequence[Plan]) -> list[str]:
    """Query the cluster, and return a warning if the effect of the plans' CPU or memory limits cannot be measured."""
    description = plans[0].environment
    mesh = mesh_of(description)
    needs = needs_of(description, mesh, [plan.scenario for plan in plans])
    if not (faults := " and ".join(need.value for need in OF_LIMITS if need in needs)):
        return []
    async with _cluster_of(mesh) as api:
        why = await cannot_meter(api, mesh)
    return [f"{faults} cannot be measured, so a run in which the member survives cannot pass: {why}"] if why else []


DRIVER: Final = KubernetesDriver()
