"""The Kubernetes resource types that this tool uses, their API paths, and accessors for their JSON objects."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Final
from urllib.parse import quote

KubeObject = dict[str, Any]


@dataclass(frozen=True, slots=True)
class ApiResource:
    """A Kubernetes resource type. ``version`` includes the API group, as in ``apiVersion``."""

    version: str
    kind: str
    plural: str

    @property
    def group(self) -> str:
        """The API group, which is empty for core resources."""
        return self.version.rpartition("/")[0]

    def path(self, namespace: str = "", name: str = "", subresource: str = "") -> str:
        """Return the API path of the collection, of one named object, or of an object's subresource."""
        parts = (*(("namespaces", namespace) if namespace else ()), self.plural, name, subresource)
        return "/".join((group_path(self.version), *(quote(part, safe=":") for part in parts if part)))

    def new(self, metadata: KubeObject, **fields: object) -> KubeObject:
        """Return a new object of this resource type, with the given metadata and top-level fields."""
        return {"apiVersion": self.version, "kind": self.kind, "metadata": metadata, **fields}


def group_path(version: str) -> str:
    """Return the API path of a group version, such as ``/apis/apps/v1`` or ``/api/v1``."""
    return f"/apis/{version}" if "/" in version else f"/api/{version}"


PODS: Final = ApiResource("v1", "Pod", "pods")
EVENTS: Final = ApiResource("v1", "Event", "events")
SERVICES: Final = ApiResource("v1", "Service", "services")
NODES: Final = ApiResource("v1", "Node", "nodes")
BUDGETS: Final = ApiResource("policy/v1", "PodDisruptionBudget", "poddisruptionbudgets")
NAMESPACES: Final = ApiResource("v1", "Namespace", "namespaces")
LEASES: Final = ApiResource("coordination.k8s.io/v1", "Lease", "leases")
ACCESS_REVIEWS: Final = ApiResource("authorization.k8s.io/v1", "SelfSubjectAccessReview", "selfsubjectaccessreviews")
POD_METRICS: Final = ApiResource("metrics.k8s.io/v1beta1", "PodMetrics", "pods")
POD_CHAOS: Final = ApiResource("chaos-mesh.org/v1alpha1", "PodChaos", "podchaos")
NETWORK_CHAOS: Final = ApiResource("chaos-mesh.org/v1alpha1", "NetworkChaos", "networkchaos")
POD_NETWORKS: Final = ApiResource("chaos-mesh.org/v1alpha1", "PodNetworkChaos", "podnetworkchaos")
REPLICA_SETS: Final = ApiResource("apps/v1", "ReplicaSet", "replicasets")
WORKLOADS: Final = {
    "statefulset": ApiResource("apps/v1", "StatefulSet", "statefulsets"),
    "deployment": ApiResource("apps/v1", "Deployment", "deployments"),
}


def dig(value: Any, path: str, default: Any = None) -> Any:
    """Return the value at a dotted path such as ``status.podIP`` in nested dictionaries, or else the default.

    The Kubernetes API server omits empty fields.
    """
    for key in path.split("."):
        value = value.get(key) if isinstance(value, dict) else None
    return default if value is None else value


def name_of(obj: KubeObject) -> str:
    """Return an object's ``metadata.name``."""
    return str(obj["metadata"]["name"])


def format_timestamp(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def parse_timestamp(stamp: str) -> float:
    """Convert an RFC 3339 timestamp to Unix seconds."""
    return datetime.fromisoformat(stamp).timestamp()


_QUANTITY: Final = re.compile(r"(.*?)([numkMGTPE]|[KMGTPE]i)?")
_FACTORS: Final = {
    **{suffix: Decimal(1000) ** power for power, suffix in enumerate(("n", "u", "m", "", *"kMGTPE"), start=-3)},
    **{f"{letter}i": Decimal(1024) ** power for power, letter in enumerate("KMGTPE", start=1)},
}


def parse_quantity(quantity: str) -> Decimal:
    """Convert a Kubernetes quantity such as ``100m`` or ``64Mi`` to CPUs or bytes."""
    found = _QUANTITY.fullmatch(quantity)
    assert found is not None
    return Decimal(found[1]) * _FACTORS[found[2] or ""]
