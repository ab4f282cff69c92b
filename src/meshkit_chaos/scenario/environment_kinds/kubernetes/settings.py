"""The frozen Kubernetes-specific settings of an environment file."""

import re
from typing import Any, Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import to_json_data

WorkloadKind = Literal["statefulset", "deployment"]
ConnectionMethod = Literal["auto", "proxy", "port-forward", "direct"]
StopMethod = Literal["deletion", "eviction", "scaling"]
MAX_NAME_LENGTH: Final = 63
CONTEXT_VARIABLE: Final = "MESHKIT_CHAOS_CONTEXT"
"""The variable that overrides ``context``. The option ``--context`` sets it, so that it also reaches nested commands."""
PUBLIC_HELPER_IMAGE: Final = "nicolaka/netshoot:v0.14"
"""A well-known image that has all the programs which the helpers need."""
IMAGE_PULL_TIMEOUT: Final = Duration(120 * 10**9)
POD_TEMPLATES: Final = ("member.pod", "member.namespace")
"""The templates that only Kubernetes environments have."""


class PauseHelper(Struct, frozen=True, kw_only=True):
    """Settings for the helper pod that freezes a member. An empty ``namespace`` means the members' namespace."""

    image: str = ""
    namespace: str = ""


class ManifestFiles(Struct, frozen=True, kw_only=True):
    """The manifests to deploy for a run, relative to the environment file, and the time to become ready."""

    manifests: tuple[str, ...]
    within: Duration = Duration(120 * 10**9)


class MemberGroup(Struct, frozen=True, kw_only=True):
    """One container of a workload. ``members`` has the name of that container in each replica."""

    kind: WorkloadKind
    workload: str
    container: str
    members: tuple[str, ...]

    @property
    def label(self) -> str:
        """The workload's kind and name, such as ``statefulset etcd``."""
        return f"{self.kind} {self.workload}"


class KubernetesSettings(Struct, frozen=True, kw_only=True):
    """The workload whose pods are the members, and how to reach and stop them.

    An empty ``context`` means the kubeconfig's only context, and an empty ``container`` means the pod's default container.
    ``namespace`` is empty if the system is deployed for the run. ``groups`` is not recorded if ``workload`` and ``container``
    describe all members. Without a ``helper_image``, faults are injected with Chaos Mesh.
    """

    workload_kind: WorkloadKind
    workload: str
    container: str = ""
    context: str = ""
    namespace: str = ""
    reach: ConnectionMethod = "auto"
    stop_by: StopMethod = "deletion"
    pause_helper: PauseHelper | None = None
    deploy: ManifestFiles | None = None
    helper_image: str = ""
    groups: tuple[MemberGroup, ...] = ()
    dependency_ports: dict[str, dict[str, int]] = {}
    counts_in_cluster: bool = False
    """Whether the file gives no ``count``, so that the members are as many as the workload has when a command starts."""

    def to_recorded_data(self) -> dict[str, Any]:
        """Return the settings without unused newer keys, so that the digest of an existing file stays the same."""
        newer = ("helper_image", "groups", "dependency_ports", "counts_in_cluster")
        return {key: value for key, value in to_json_data(self).items() if value or key not in newer}

    def group_of(self, member: str) -> MemberGroup:
        return next(group for group in self.groups if member in group.members)

    def slot_of(self, member: str) -> str:
        """Return a stable name for a member's pod. Members that share a pod have the same one."""
        group = self.group_of(member)
        return next(one for one in self.groups if one.label == group.label).members[group.members.index(member)]

    @property
    def node_helper_image(self) -> str:
        """The image of the helper pods that run on a member's node, or "" if there is none."""
        return (self.pause_helper.image if self.pause_helper is not None else "") or self.helper_image

    @property
    def helper_namespace(self) -> str:
        """The Kubernetes namespace of the helper pod that freezes members for the ``pause`` fault."""
        return (self.pause_helper.namespace if self.pause_helper is not None else "") or self.namespace

    def with_reach_resolved(self, *, inside: bool) -> KubernetesSettings:
        """Return the settings with the connection method ``reach: auto`` replaced by a concrete one.

        It is ``direct`` (pod IP addresses) if the tool runs ``inside`` the cluster, and ``proxy`` (the API server) otherwise.
        """
        return structs.replace(self, reach="direct" if inside else "proxy") if self.reach == "auto" else self


def kubernetes_settings_of(description: EnvironmentDescription) -> KubernetesSettings:
    """Return the settings of an environment of ``kind: kubernetes``, with all of its ``groups``."""
    mesh, names = description.settings_as(KubernetesSettings), tuple(member.name for member in description.members)
    only = MemberGroup(kind=mesh.workload_kind, workload=mesh.workload, container=mesh.container, members=names)
    return structs.replace(mesh, groups=mesh.groups or (only,))


def with_member_count(description: EnvironmentDescription, count: int) -> EnvironmentDescription:
    """Return an environment whose members are one workload with another number of members."""
    mesh, first = description.settings_as(KubernetesSettings), description.members[0]
    names = tuple(f"{first.name.removesuffix('-0')}-{slot}" for slot in range(count))
    groups = mesh.groups and (structs.replace(mesh.groups[0], members=names), *mesh.groups[1:])
    return structs.replace(
        description,
        members=tuple(structs.replace(first, name=name) for name in names),
        settings=structs.replace(mesh, groups=groups).to_recorded_data(),
    )


def invalid_namespace_reason(name: str) -> str:
    """Return why a name is not a valid Kubernetes namespace, or an empty string if it is valid."""
    if len(name) <= MAX_NAME_LENGTH and re.fullmatch(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?", name):
        return ""
    return f"{name!r} is not a valid namespace name; expected at most {MAX_NAME_LENGTH} lower-case letters, digits and '-'"
