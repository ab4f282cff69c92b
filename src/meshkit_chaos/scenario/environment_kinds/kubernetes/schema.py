"""The YAML schema of ``kind: kubernetes`` environment files: the workload, and how to reach and stop its pods."""

from typing import Annotated, Any, ClassVar, Final, Self

from pydantic import Discriminator, Field, Tag, model_validator

from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import (
    PUBLIC_HELPER_IMAGE,
    ConnectionMethod,
    KubernetesSettings,
    ManifestFiles,
    PauseHelper,
    StopMethod,
)
from meshkit_chaos.scenario.schema.environment import MAX_MEMBERS, EnvironmentText
from meshkit_chaos.scenario.schema.membership import DrainText
from meshkit_chaos.scenario.schema.metrics import require_exactly_one
from meshkit_chaos.scenario.schema.processes import Ports
from meshkit_chaos.scenario.yaml.field_types import TAG_PREFIX, Identifier, Line, PositiveDuration, optional_key, required_key
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.slo import Duration

_MAX_WORKLOADS: Final = 20
DEFAULT_HOST: Final = "${member.name}"
DEFAULT_LEVER_TIMEOUT: Final = Duration(10 * 10**9)
DEFAULT_STOP_TIMEOUT: Final = Duration(40 * 10**9)
ASSUMED_COUNT: Final = 3


class _ContainerText(StrictModel):
    """One container of a workload."""

    ONE_OF: ClassVar[tuple[str, ...]] = ("statefulset", "deployment")

    statefulset: Identifier | None = optional_key("The name of a StatefulSet.", examples=["etcd"])
    deployment: Identifier | None = optional_key("The name of a Deployment.", examples=["gateway"])
    container: Identifier | None = optional_key(
        "The container that is the member. The default is the one that `kubectl logs` shows."
    )

    @model_validator(mode="after")
    def _require_one_workload(self) -> Self:
        """Reject a workload that does not set exactly one of ``statefulset`` and ``deployment``."""
        require_exactly_one(self, self.ONE_OF)
        return self


class WorkloadText(_ContainerText):
    """A workload whose pods are members. The members are named after it: ``etcd-0``, ``etcd-1`` and so on."""

    count: Annotated[int, Field(ge=1, le=MAX_MEMBERS)] | None = optional_key(
        "The number of replicas. The blast radius is planned for this number, so a run is rejected if the workload has a "
        "different one. If the members are one running workload, such as a Deployment with an autoscaler, omit it to use the "
        f"number in the cluster. Commands that do not query the cluster then assume {ASSUMED_COUNT}.",
        examples=[3],
    )
    name: Identifier | None = optional_key(
        "The start of the members' names, instead of the workload's name. Set it if a workload is listed twice.",
        examples=["sentinel"],
    )
    ports: Ports | None = optional_key("The ports of these members, instead of the common ones.")


class DependencyWorkloadText(_ContainerText):
    """A workload with one replica that the members depend on, such as a data store."""

    name: Identifier = required_key("The name by which scenarios refer to the dependency.", examples=["store"])
    ports: Ports | None = optional_key("The dependency's ports.", examples=[{"client": 6379}])


def _members_union_tag(value: Any) -> str | None:
    return TAG_PREFIX + "workload" if isinstance(value, dict) else TAG_PREFIX + "listed" if isinstance(value, list) else None


_MEMBERS_ERROR: Final = "members are a mapping such as {statefulset: etcd, count: 3}, or a list of such mappings"
WorkloadMembers = Annotated[
    Annotated[WorkloadText, Tag(TAG_PREFIX + "workload")]
    | Annotated[list[WorkloadText], Field(min_length=1, max_length=_MAX_WORKLOADS), Tag(TAG_PREFIX + "listed")],
    Discriminator(_members_union_tag, custom_error_type="union", custom_error_message=_MEMBERS_ERROR),
]


class PauseHelperText(StrictModel):
    """A helper pod on the member's node, which freezes the member."""

    image: Line | None = optional_key(
        "An image that has `sh`, `find`, `grep` and `sleep`. The default is `helper_image`. May contain variables.",
        PauseHelper.image,
        examples=["busybox:1.37"],
    )
    namespace: Line | None = optional_key(
        "The namespace of the helper pod, if the members' namespace does not allow `hostPID`. May contain variables.",
        PauseHelper.namespace,
    )


class ManifestsText(StrictModel):
    """The Kubernetes manifests that are deployed for each run, into a new namespace."""

    manifests: Annotated[list[Line], Field(min_length=1)] = required_key(
        "Manifest files, directories of manifests, or directories with a kustomization, relative to this file. May contain "
        "variables.",
        examples=[["k8s/"]],
    )
    within: PositiveDuration | None = optional_key("How long the members may take to become ready.", ManifestFiles.within)


class KubernetesText(EnvironmentText):
    """An environment file of `kind: kubernetes`."""

    members: WorkloadMembers = required_key(  # type: ignore[assignment]  # pods are not listed by name
        "The workload whose pods are the members, or a list of workloads.", examples=[{"statefulset": "etcd", "count": 3}]
    )
    dependencies: Annotated[list[DependencyWorkloadText], Field(max_length=_MAX_WORKLOADS)] | None = optional_key(
        "The workloads that the members depend on. Faults can target them by name.",
        examples=[[{"name": "store", "statefulset": "redis"}]],
    )
    helper_image: Line | None = optional_key(
        "The image that injects faults. It must have `sh`, `find`, `grep`, `sleep`, `nft`, `tc` and `python3`. Without this "
        "key, faults are injected with Chaos Mesh. May contain variables.",
        KubernetesSettings.helper_image,
        examples=[PUBLIC_HELPER_IMAGE],
    )
    context: Line | None = optional_key(
        "The kubeconfig context. `--context` overrides it. The default is the kubeconfig's only context or, inside a pod, the "
        "pod's service account. May contain variables.",
        KubernetesSettings.context,
        examples=["staging"],
    )
    namespace: Line | None = optional_key(
        "The namespace in which the system is already running. May contain variables.",
        KubernetesSettings.namespace,
        examples=["mesh"],
    )
    deploy: ManifestsText | None = optional_key(
        "Instead of `namespace`: the manifests to deploy.", examples=[{"manifests": ["k8s/"]}]
    )
    host: Line | None = optional_key(
        "The value of `${member.host}`: a name that the tool maps to the member's pod without DNS. With TLS, use a name from "
        "the member's certificate.",
        default=DEFAULT_HOST,
        examples=["${member.name}.etcd.mesh.svc"],
    )
    reach: ConnectionMethod | None = optional_key(
        "How the tool connects to members. `proxy`: through the API server's proxy, or by port-forward for traffic that the "
        "proxy cannot carry. `direct`: to the pods' IP addresses. `auto`: `direct` with a pod's service account, and otherwise "
        "`proxy`, or `port-forward` for a port on which the cluster blocks the proxy.",
        KubernetesSettings.reach,
    )
    stop_by: StopMethod | None = optional_key(
        "How a member is stopped. `eviction` respects disruption budgets. `scaling` removes the last pod of a StatefulSet.",
        KubernetesSettings.stop_by,
    )
    stop_within: PositiveDuration | None = optional_key(
        "How long a member may take to exit. This must be longer than its pod's grace period.", default=DEFAULT_STOP_TIMEOUT
    )
    drain: DrainText | None = optional_key(
        "The request that drains a member before it is stopped by a fault with `drain: first`."
    )
    pause_helper: PauseHelperText | None = optional_key(
        "The helper pods on the members' nodes. They measure `cpu-pressure` and `memory-pressure`, and freeze a member if no "
        "helper inside its pod can.",
        examples=[{"image": "busybox:1.37"}],
    )
    lever_timeout: PositiveDuration | None = optional_key(
        "How long the cluster may take to inject or revert a fault.", default=DEFAULT_LEVER_TIMEOUT
    )
