"""The fake API server's operations on objects."""

import asyncio
import re
from collections.abc import AsyncIterator
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.checks.needs import AccessRight
from meshkit_chaos.environments.kinds.kubernetes.client import resources
from meshkit_chaos.environments.kinds.kubernetes.client.resources import ApiResource, KubeObject, dig
from tests.support.environments.kubernetes.fake_cluster.admission import check_admission
from tests.support.environments.kubernetes.fake_cluster.http_exchange import ApiExchange
from tests.support.environments.kubernetes.fake_cluster.object_store import ObjectStore, StatusFailure

_PATH: Final = re.compile(
    r"/(?:api/|apis/(?P<group>[^/]+)/)(?P<version>[^/]+)(?:/namespaces/(?P<namespace>[^/]+)(?=/))?"
    r"(?:/(?P<plural>[^/]+)(?:/(?P<name>[^/:]+)[^/]*(?:/(?P<below>[^/]+).*)?)?)?"
)
_VERBS: Final = {"GET": "get", "HEAD": "get", "POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
_STORED_ONLY_KINDS: Final = {
    "v1": ("Service", "ConfigMap", "Secret", "ServiceAccount", "PersistentVolumeClaim"),
    "policy/v1": ("PodDisruptionBudget",),
    "rbac.authorization.k8s.io/v1": ("Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding"),
    "admissionregistration.k8s.io/v1": ("ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"),
}
_RESOURCES: Final = (
    *(one for one in vars(resources).values() if isinstance(one, ApiResource)),
    *resources.WORKLOADS.values(),
    *(
        ApiResource(version, kind, re.sub("y$", "ie", kind.lower()) + "s")
        for version, kinds in _STORED_ONLY_KINDS.items()
        for kind in kinds
    ),
)
CLUSTER_SCOPED_PREFIXES: Final = ("Namespace", "Cluster", "Validating", "SelfSubject")
"""The prefixes of the kinds that do not belong to a namespace."""
_WATCH_ERRORS: Final = {410: ("Expired", "too old resource version"), 504: ("Timeout", "Too large resource version")}


class FakeApiServer:
    """An HTTP server that imitates the Kubernetes API.

    The attribute ``asked`` lists every RBAC right that a request needed, in order.
    """

    def __init__(self, objects: ObjectStore) -> None:
        self.asked: list[AccessRight] = []
        self._objects, self._behaviour = objects, objects.behaviour

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Handle the requests on one client connection until it closes."""
        try:
            while not writer.is_closing():
                exchange = await ApiExchange.read((reader, writer), self._objects.now)
                try:
                    await self._handle(exchange)
                except StatusFailure as failure:
                    exchange.answer(failure.status, failure.code)
            await writer.wait_closed()
        except OSError, asyncio.IncompleteReadError:
            pass  # the client disconnected
        finally:
            writer.transport.abort()

    async def _handle(self, exchange: ApiExchange) -> None:
        """Route one request, and send its response."""
        found = _PATH.fullmatch(exchange.path)
        group, version, namespace, plural, name, subresource = found.groups("") if found else ("",) * 6
        served = self._served_resources(f"{group}/{version}".lstrip("/"))
        if served and not plural:
            listed = [
                {"name": key, "kind": item.kind, "namespaced": not item.kind.startswith(CLUSTER_SCOPED_PREFIXES)}
                for key, item in served.items()
            ]
            return exchange.answer({"kind": "APIResourceList", "resources": listed})
        verb = _VERBS[exchange.method] if name or exchange.method != "GET" else "watch" if "watch" in exchange.query else "list"
        right = AccessRight(namespace, group, f"{plural}/{subresource}".rstrip("/"), verb, name)
        self.asked.append(right)
        if plural not in served or subresource:
            return exchange.answer(b"404 page not found", 404, {"Content-Type": "text/plain"})
        if verb == "watch":
            return await exchange.stream(self._watch(exchange, served[plural].kind, namespace))
        if verb == "create":
            return exchange.answer(self._create(exchange, namespace), 201)
        return exchange.answer(self._handle_simple_verb(exchange, served[plural], right))

    def _served_resources(self, version: str) -> dict[str, ApiResource]:
        """Return the resource types that the fake cluster serves for an API version, by plural name."""
        installed = {
            resources.POD_CHAOS.version: self._behaviour.chaos_mesh != "absent",
            resources.POD_METRICS.version: False,
        }
        return {
            resource.plural: resource for resource in _RESOURCES if resource.version == version and installed.get(version, True)
        }

    def _create(self, exchange: ApiExchange, namespace: str) -> KubeObject:
        """Handle a create request: validate and store the object, or evaluate an access review."""
        obj = exchange.body
        if namespace and obj["metadata"].setdefault("namespace", namespace) != namespace:
            raise StatusFailure(400, "BadRequest", "the namespace of the object does not match that of the request")
        check_admission(obj, self._behaviour)
        if obj["kind"] == resources.ACCESS_REVIEWS.kind:
            return {**obj, "status": {"allowed": True}}
        return obj if "dryRun" in exchange.query else self._objects.create(obj)

    def _handle_simple_verb(self, exchange: ApiExchange, resource: ApiResource, right: AccessRight) -> KubeObject:
        """Handle a get, list, update or delete request, and return the response object."""
        objects = self._objects
        if right.verb == "list":
            items = [obj for obj in objects.all(resource.kind, right.namespace) if _matches_selectors(obj, exchange)]
            return {"kind": f"{resource.kind}List", "metadata": {"resourceVersion": str(len(objects.changes))}, "items": items}
        obj = objects.get(resource.kind, right.namespace, right.name)
        if right.verb == "delete":
            objects.check_preconditions(obj, exchange.body.get("preconditions", {}))
            objects.delete(obj)
        return objects.replace(obj, exchange.body) if right.verb == "update" else obj

    async def _watch(self, exchange: ApiExchange, kind: str, namespace: str) -> AsyncIterator[KubeObject]:
        """Yield the watch events for one kind in a namespace, until the watch times out or the client disconnects."""
        if self._behaviour.watch_errors:
            code = self._behaviour.watch_errors.pop(0)
            yield {"type": "ERROR", "object": StatusFailure(code, *_WATCH_ERRORS[code]).status}
            return
        changes, deadline = self._objects.changes, self._objects.now() + int(exchange.query.get("timeoutSeconds", 1800))
        sent = int(exchange.query.get("resourceVersion", len(changes)))

        def is_finished() -> bool:
            return exchange.disconnected or self._objects.now() >= deadline

        def should_wake() -> bool:
            return is_finished() or sent < len(changes)

        while not is_finished():
            pending, sent = changes[sent:], len(changes)
            for change, obj in pending:
                if (obj["kind"], dig(obj, "metadata.namespace", "")) == (kind, namespace) and _matches_selectors(obj, exchange):
                    yield {"type": change, "object": obj}
            await self._objects.until(should_wake)


def _matches_selectors(obj: KubeObject, exchange: ApiExchange) -> bool:
    """Return whether an object matches the request's label and field selectors. Only equality is supported."""
    terms = {
        f"{key}={value}"
        for key, value in {**dig(obj, "metadata.labels", {}), "metadata.name": dig(obj, "metadata.name")}.items()
    }
    return all(
        term in terms for key in ("labelSelector", "fieldSelector") for term in exchange.query.get(key, "").split(",") if term
    )
