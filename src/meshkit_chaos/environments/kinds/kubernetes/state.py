"""Builds a Kubernetes environment's settings and state, and finds the cluster that the state was written for.

The state pins the context and the server, so that a revert never follows a later ``kubectl config use-context`` to another
cluster. The state holds no credentials.
"""

import itertools
import os
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.clock import boot_id
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.base.files import write_durably
from meshkit_chaos.environments.kinds.attached.specs import resolve_attached
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import (
    KubeContext,
    choose_context,
    kubeconfig_paths,
    load_context,
)
from meshkit_chaos.environments.kinds.kubernetes.namespace import namespace_for_marker
from meshkit_chaos.environments.secrets.resolution import with_absolute_paths
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.environments.templates import environment_values, render, with_variables
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import (
    CONTEXT_VARIABLE,
    KubernetesSettings,
    PauseHelper,
    invalid_namespace_reason,
    kubernetes_settings_of,
)
from meshkit_chaos.scenario.lint.template_names import address_templates
from meshkit_chaos.slo.json_codec import encode


def resolve_settings(description: EnvironmentDescription, marker: str = "") -> KubernetesSettings:
    """Return an environment's Kubernetes settings with their variables filled in. Raises CannotRun.

    If this tool deploys the environment, the namespace is derived from ``marker``, the environment's unique id, and is empty
    without one.
    """
    mesh, values = kubernetes_settings_of(description), environment_values(description, {})

    def render_namespace(text: str) -> str:
        name = render(text, values)
        if text and (reason := invalid_namespace_reason(name)):
            raise CannotRun(reason, hint=f"the namespace comes from {text} in {description.path}")
        return name

    helper, deploy = mesh.pause_helper, mesh.deploy
    if deploy is not None:
        base_dir = Path(description.path).parent
        deploy = structs.replace(deploy, manifests=tuple(str(base_dir / render(path, values)) for path in deploy.manifests))
    return structs.replace(
        mesh,
        context=render(mesh.context, values),
        namespace=render_namespace(mesh.namespace) if deploy is None else marker and namespace_for_marker(marker),
        pause_helper=helper and PauseHelper(image=render(helper.image, values), namespace=render_namespace(helper.namespace)),
        helper_image=render(mesh.helper_image, values),
        deploy=deploy,
    )


def build_state(request: EnvironmentRequest) -> EnvironmentState:
    """Build a new environment's state from a request and the kubeconfig, without contacting the cluster.

    Raises CannotRun.
    """
    description = with_absolute_paths(with_variables(request.description, request.variables))
    mesh = resolve_settings(description, request.marker)
    context = choose_context(mesh.context, os.environ)
    location = {
        "member.namespace": mesh.namespace,
        "cluster.kubeconfig": os.pathsep.join(map(str, kubeconfig_paths(os.environ))),
        "cluster.context": context.name,
        "cluster.server": context.cluster.server,
    }
    service_variables = {
        name: text for name, text in os.environ.items() if name.startswith("KUBERNETES_SERVICE_")
    }  # for kubectl
    specs = resolve_attached(description, overrides={})
    for dependency in description.dependencies:
        ports = {name: str(number) for name, number in mesh.dependency_ports.get(dependency.name, {}).items()}
        location |= address_templates(dependency, dependency.name, ports)
        own = {"member.name": dependency.name, "member.host": dependency.name}
        own |= {f"member.port.{name}": number for name, number in ports.items()}
        shared = {name: text for name, text in specs[0].values.items() if not name.startswith("member.")}
        specs += (structs.replace(specs[0], name=dependency.name, values=shared | own, metrics="", dependency=True),)
    return EnvironmentState(
        id=request.id,
        marker=request.marker,
        owner=os.getuid(),
        boot=boot_id(),
        data="",
        description=description,
        members=tuple(structs.replace(spec, values=spec.values | location, env=service_variables | spec.env) for spec in specs),
    )


def load_pinned_context(state: EnvironmentState) -> KubeContext:
    """Load the kubeconfig context that an environment was created with. Raises EnvironmentProblem.

    The original kubeconfig is tried first and then the current one, because a CI job's kubeconfig is deleted with the job.
    ``--context`` can name the same cluster differently, but cannot lead to another one.
    """
    pinned = state.members[0].values
    server, names = pinned["cluster.server"], [pinned["cluster.context"]]
    names += filter(None, [os.environ.get(CONTEXT_VARIABLE)])
    for name, variables in itertools.product(names, ({**os.environ, "KUBECONFIG": pinned["cluster.kubeconfig"]}, os.environ)):
        try:
            context = load_context(name, variables)
        except CannotRun as error:
            reason = error.message
            continue
        if context.cluster.server == server:
            return context
        reason = f"the context {context.name!r} now points to {context.cluster.server}"
    raise EnvironmentProblem(
        f"environment {state.id} is in the cluster at {server}, but {reason}",
        hint="set KUBECONFIG to a file that has a context for the original cluster, and pass its name with --context",
    )


def require_chosen_cluster(state: EnvironmentState) -> None:
    """Raise CannotRun if ``--context`` asks for another cluster than the one in which an environment is registered."""
    server = state.members[0].values["cluster.server"]
    if os.environ.get(CONTEXT_VARIABLE) and (chosen := choose_context("", os.environ)).cluster.server != server:
        raise CannotRun(
            f"environment {state.id} is in the cluster at {server}, but you chose {chosen}",
            hint=f"pass the environment's file instead of its id, or remove --context and {CONTEXT_VARIABLE}",
        )


def pin_commands(context: KubeContext, folder: Path) -> dict[str, str]:
    """Return the variables that make kubectl and Helm use a context in the user's commands. Raises EnvironmentProblem."""
    if context.in_cluster:
        return {}
    file, content = folder.absolute() / "current-context.json", encode({"current-context": context.name})
    try:
        if not file.is_file() or file.read_bytes() != content:  # an undo must need no disk space
            write_durably(file, content)
    except OSError as error:
        raise EnvironmentProblem(f"{file} cannot be written: {error.strerror}") from error
    return {"KUBECONFIG": os.pathsep.join(map(str, (file, *context.files)))}  # the first file's current context wins
