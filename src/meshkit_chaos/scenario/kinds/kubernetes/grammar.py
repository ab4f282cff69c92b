"""The keys of a mesh in Kubernetes: where it is or what is deployed, and how its pods are reached and handled."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from meshkit_chaos.scenario.grammar_drain import DrainText
from meshkit_chaos.scenario.grammar_environment import MOST_MEMBERS, EnvironmentText
from meshkit_chaos.scenario.grammar_marks import Field, model_validator
from meshkit_chaos.scenario.grammar_metrics import exactly_one
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import Identifier, Line, Span, key, needed
from meshkit_chaos.scenario.kinds.kubernetes.settings import KubernetesMesh, ManifestFiles, PauseHelper, ReachBy, StopBy
from meshkit_chaos.slo import Duration

HOST: Final = "${member.name}"
LEVER_TIMEOUT: Final = Duration(10 * 10**9)
STOP_WITHIN: Final = Duration(40 * 10**9)


class WorkloadText(Strict):
    """The workload whose pods are the members. They are called after it: `etcd-0`, `etcd-1` and so on."""

    ONE_OF: ClassVar[tuple[str, ...]] = ("statefulset", "deployment")

    statefulset: Identifier | None = key("The name of a StatefulSet.", examples=["etcd"])
    deployment: Identifier | None = key("The name of a Deployment.", examples=["gateway"])
    count: Annotated[int, Field(ge=1, le=MOST_MEMBERS)] = needed(
        "How many replicas it has. The blast radius is planned for so many, so a run refuses any other number.", examples=[3]
    )
    container: Identifier | None = key("The container that is the member. By default the one that `kubectl logs` shows.")

    @model_validator(mode="after")
    def _is_one(self) -> WorkloadText:
        exactly_one(self, self.ONE_OF)
        return self


class PauseHelperText(Strict):
    """The pod that freezes a member from its node."""

    image: Line = needed("An image with `sh`, `grep` and `sleep`. May hold variables.", examples=["busybox:1.37"])
    namespace: Line | None = key(
        "Where it runs, if the mesh's own namespace does not allow `hostPID`. May hold variables.", PauseHelper.namespace
    )


class ManifestsText(Strict):
    """What is deployed for each run, into a namespace of its own."""

    manifests: Annotated[list[Line], Field(min_length=1)] = needed(
        "Files, folders of files, or folders with a kustomization, relative to this document. May hold variables.",
        examples=[["k8s/"]],
    )
    within: Span | None = key("How long the members may take to get ready.", ManifestFiles.within)


class KubernetesText(EnvironmentText):
    """A whole document of `kind: kubernetes`."""

    members: WorkloadText = needed(  # type: ignore[assignment]  # pods are not named one by one
        "The workload whose pods are the members.", examples=[{"statefulset": "etcd", "count": 3}]
    )
    context: Line | None = key(
        "The context of the kubeconfig. By default its current one, or inside a pod the pod's account. May hold variables.",
        KubernetesMesh.context,
        examples=["staging"],
    )
    namespace: Line | None = key(
        "Where the mesh already runs. May hold variables.", KubernetesMesh.namespace, examples=["mesh"]
    )
    deploy: ManifestsText | None = key("Instead of `namespace`: what is deployed.", examples=[{"manifests": ["k8s/"]}])
    host: Line | None = key(
        "`${member.host}`: a name that leads to the member's pod without DNS. Under TLS, one that its certificate has.",
        default=HOST,
        examples=["${member.name}.etcd.mesh.svc"],
    )
    reach: ReachBy | None = key(
        "How members are asked. `proxy`: through the API server's proxy, and by port-forward what that cannot carry. `direct`: "
        "at their pods' addresses. `auto`: `direct` with a pod's account, else `proxy`.",
        KubernetesMesh.reach,
    )
    stop_by: StopBy | None = key(
        "How a member is asked to end. `eviction` respects disruption budgets. `scaling` holds the last member of a "
        "StatefulSet down without Chaos Mesh.",
        KubernetesMesh.stop_by,
    )
    stop_within: Span | None = key("How long a member may take to end: more than its pod's grace period.", default=STOP_WITHIN)
    drain: DrainText | None = key("What a member is asked before it ends, where a fault says `drain: first`.")
    pause_helper: PauseHelperText | None = key("Needed for the fault `pause`.", examples=[{"image": "busybox:1.37"}])
    lever_timeout: Span | None = key(
        "How long the cluster may take to inject a fault, or to take it back.", default=LEVER_TIMEOUT
    )
