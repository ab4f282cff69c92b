"""The frozen Kubernetes-specific settings of an environment file."""

from __future__ import annotations

import re
from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.slo import Duration

WorkloadKind = Literal["statefulset", "deployment"]
ConnectionMethod = Literal["auto", "proxy", "port-forward", "direct"]
StopMethod = Literal["deletion", "eviction", "scaling"]
MAX_NAME_LENGTH: Final = 63
POD_TEMPLATES: Final = ("member.pod", "member.namespace")
"""The templates that only Kubernetes environments have."""


class PauseHelper(Struct, frozen=True, kw_only=True):
    """Settings for the helper pod that freezes a member. An empty ``namespace`` means the members' namespace."""

    image: str
    namespace: str = ""


class ManifestFiles(Struct, frozen=True, kw_only=True):
    """The manifests to deploy for a run, relative to the environment file, and the time to become ready."""

    manifests: tuple[str, ...]
    within: Duration = Duration(120 * 10**9)


class KubernetesSettings(Struct, frozen=True, kw_only=True):
    """The workload whose pods are the members, and how to reach and stop them.

    An empty ``context`` means the kubeconfig's current context, and an empty ``container`` means the pod's default container.
    ``namespace`` is empty if the system is deployed for the run.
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

    @property
    def helper_namespace(self) -> str:
        """The Kubernetes namespace of the helper pod that freezes members for the ``pause`` fault."""
        return (self.pause_helper.namespace if self.pause_helper is not None else "") or self.namespace

    def with_reach_resolved(self, *, inside: bool) -> KubernetesSettings:
        """Return the settings with the connection method ``reach: auto`` replaced by a concrete one.

        It is ``direct`` (pod IP addresses) if the tool runs ``inside`` the cluster, and ``proxy`` (the API server) otherwise.
        """
        return structs.replace(self, reach="direct" if inside else "proxy") if self.reach == "auto" else self


def invalid_namespace_reason(name: str) -> str:
    """Return why a name is not a valid Kubernetes namespace, or an empty string if it is valid."""
    if len(name) <= MAX_NAME_LENGTH and re.fullmatch(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?", name):
        return ""
    return f"{name!r} is not a valid namespace name; expected at most {MAX_NAME_LENGTH} lower-case letters, digits and '-'"
