"""Builds a Kubernetes environment's settings and state, and finds the cluster that the state was written for.

The state pins the context and the server, so that a revert never follows a later ``kubectl config use-context`` to another
cluster. The state holds no credentials.
"""

from __future__ import annotations

import os
from pathlib import Path

from msgspec import structs

from meshkit_chaos.clock import boot_id
from meshkit_chaos.environments.kinds.attached.resolving import resolve_attached
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import KubeContext, kubeconfig_paths, load_context
from meshkit_chaos.environments.kinds.kubernetes.own_namespace import namespace_of
from meshkit_chaos.environments.resolving import document_values, with_variables
from meshkit_chaos.environments.secrets import anchored
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.environments.templates import render
from meshkit_chaos.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.kubernetes.settings import KubernetesMesh, PauseHelper, wrong_namespace


def mesh_of(description: EnvironmentDescription, marker: str = "") -> KubernetesMesh:
    """Return an environment's Kubernetes settings with their variables filled in. Raises CannotRun.

    An environment that this tool deploys has a namespace only once it has a marker.
    """
    mesh, values = description.settings_as(KubernetesMesh), document_values(description, {})

    def namespace(text: str) -> str:
        name = render(text, values)
        if text and (reason := wrong_namespace(name)):
            raise CannotRun(reason, hint=f"the namespace comes from {text} in {description.path}")
        return name

    helper, deploy = mesh.pause_helper, mesh.deploy
    if deploy is not None:
        beside = Path(description.path).parent
        deploy = structs.replace(deploy, manifests=tuple(str(beside / render(path, values)) for path in deploy.manifests))
    return structs.replace(
        mesh,
        context=render(mesh.context, values),
        namespace=namespace(mesh.namespace) if deploy is None else marker and namespace_of(marker),
        pause_helper=helper and PauseHelper(image=render(helper.image, values), namespace=namespace(helper.namespace)),
        deploy=deploy,
    )


def new_state(request: EnvironmentRequest) -> EnvironmentState:
    """Build a new environment's state from a request and the kubeconfig, without contacting the cluster.

    Raises CannotRun.
    """
    description = anchored(with_variables(request.description, request.given))
    mesh = mesh_of(description, request.marker)
    context = load_context(mesh.context, os.environ)
    where = {
        "member.namespace": mesh.namespace,
        "cluster.kubeconfig": os.pathsep.join(map(str, kubeconfig_paths(os.environ))),
        "cluster.context": context.name,
        "cluster.server": context.cluster.server,
    }
    of_pod = {name: text for name, text in os.environ.items() if name.startswith("KUBERNETES_SERVICE_")}  # for kubectl
    specs = resolve_attached(description, given={})
    return EnvironmentState(
        id=request.id,
        marker=request.marker,
        owner=os.getuid(),
        boot=boot_id(),
        data="",
        description=description,
        members=tuple(structs.replace(spec, values=spec.values | where, env=of_pod | spec.env) for spec in specs),
    )


def pinned_context(state: EnvironmentState) -> KubeContext:
    """Load the kubeconfig context that an environment was created with. Raises EnvironmentProblem.

    The original kubeconfig is tried first and then the current one, because a CI job's kubeconfig is deleted with the job.
    """
    pinned = state.members[0].values
    name, server = pinned["cluster.context"], pinned["cluster.server"]
    for variables in ({**os.environ, "KUBECONFIG": pinned["cluster.kubeconfig"]}, os.environ):
        try:
            context = load_context(name, variables)
        except CannotRun as error:
            why = error.message
            continue
        if context.cluster.server == server:
            return context
        why = f"the context {context.name!r} now points to {context.cluster.server}"
    raise EnvironmentProblem(
        f"environment {state.id} is in the cluster at {server}, but {why}",
        hint="set KUBECONFIG to a file in which the environment's context points to the original cluster",
    )
