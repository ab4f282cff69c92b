"""The fake API server: authentication, authorisation, and the operations on objects."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.client import api_resource_types
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import ApiResource, KubeObject, dig
from meshkit_chaos.environments.kinds.kubernetes.fake.admission import ADMINISTRATOR, check_admission, check_schema, is_allowed
from meshkit_chaos.environments.kinds.kubernetes.fake.http_exchange import ApiExchange
from meshkit_chaos.environments.kinds.kubernetes.fake.kubelet_and_controllers import MEMORY_IN_USE, FakeNode
from meshkit_chaos.environments.kinds.kubernetes.fake.object_store import ObjectStore, StatusFailure
from meshkit_chaos.environments.kinds.kubernetes.fake.subresources import FakeSubresources
from meshkit_chaos.environments.kinds.kubernetes.required_features_and_permissions import AccessRight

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
    *(one for one in vars(api_resource_types).values() if isinstance(one, ApiResource)),
    *api_resource_types.WORKLOADS.values(),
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

    ``users`` maps tokens to user names. The attribute ``asked`` lists every RBAC right that a request needed, in order.
    """

    def __init__(self, objects: ObjectStore, node: FakeNode) -> None:
        self.users: dict[str, str] = {}
        self.asked: list[AccessRight] = []
        self._objects, self._behaviour = objects, objects.behaviour
        self._subresources = FakeSubresources(objects, node).by_name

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
        except (OSError, asyncio.IncompleteReadError):
            pass  # the client disconnected
        finally:
            with contextlib.suppress(AttributeError):  # Python 3.11.2 raises it if TLS is already closed
                writer.transport.abort()

    async def _handle(self, exchange: ApiExchange) -> None:
        """Authenticate, authorise and route one request, and send its response."""
        await self._objects.until(lambda: not self._behaviour.stalled)
        user = self._authenticate(exchange)
        if self._behaviour.throttled:
            self._behaviour.throttled -= 1
            return exchange.answer(b"Too many requests", 429, {"Content-Type": "text/plain", "Retry-After": "1"})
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
        for item in (right, right._replace(verb="create")) if subresource == "portforward" else (right,):
            self.asked.append(item)
            if not is_allowed(self._objects, user, item):
                raise StatusFailure(
                    403, "Forbidden", f'{plural} is forbidden: User "{user}" cannot {item.verb} "{item.resource}"'
                )
        if plural not in served or subresource not in {"", *self._subresources}:
            return exchange.answer(b"404 page not found", 404, {"Content-Type": "text/plain"})
        if subresource:
            return await self._subresources[subresource](exchange, self._objects.get(served[plural].kind, namespace, name))
        if verb == "watch":
            return await exchange.stream(self._watch(exchange, served[plural].kind, namespace))
        if verb == "create":
            return exchange.answer(await self._create(exchange, namespace, user), 201)
        return exchange.answer(self._handle_simple_verb(exchange, served[plural], right))

    def _authenticate(self, exchange: ApiExchange) -> str:
        """Return the user of a request, from its certificate or token. Raises a 401 StatusFailure otherwise."""
        user = exchange.common_name or self.users.get(exchange.headers.get("authorization", "").removeprefix("Bearer "))
        if not user:
            raise StatusFailure(401, "Unauthorized", "Unauthorized")
        return exchange.headers.get("impersonate-user", user) if user == ADMINISTRATOR else user

    def _served_resources(self, version: str) -> dict[str, ApiResource]:
        """Return the resource types that the fake cluster serves for an API version, by plural name."""
        installed = {
            api_resource_types.POD_CHAOS.version: self._behaviour.chaos_mesh != "absent",
            api_resource_types.POD_METRICS.version: self._behaviour.metrics_server,
        }
        served = {
            resource.plural: resource for resource in _RESOURCES if resource.version == version and installed.get(version, True)
        }
        return served | ({"pods/resize": api_resource_types.PODS} if version == "v1" and self._behaviour.resizes else {})

    async def _create(self, exchange: ApiExchange, namespace: str, user: str) -> KubeObject:
        """Handle a create request: validate and store the object, or evaluate an access review."""
        obj = exchange.body
        if namespace and obj["metadata"].setdefault("namespace", namespace) != namespace:
            raise StatusFailure(400, "BadRequest", "the namespace of the object does not match that of the request")
        await check_admission(obj, self._behaviour)
        if obj["kind"] == api_resource_types.ACCESS_REVIEWS.kind:
            attributes = obj["spec"]["resourceAttributes"]
            attributes["resource"] = f"{attributes['resource']}/{attributes.get('subresource', '')}".rstrip("/")
            right = AccessRight(*(attributes.get(key, "") for key in AccessRight._fields))
            return {**obj, "status": {"allowed": is_allowed(self._objects, user, right)}}
        return obj if "dryRun" in exchange.query else self._objects.create(obj)

    def _handle_simple_verb(self, exchange: ApiExchange, resource: ApiResource, right: AccessRight) -> KubeObject:
        """Handle a get, list, update or delete request, and return the response object."""
        objects = self._objects
        if right.verb == "list":
            items = [obj for obj in objects.all(resource.kind, right.namespace) if _matches_selectors(obj, exchange)]
            return {"kind": f"{resource.kind}List", "metadata": {"resourceVersion": str(len(objects.changes))}, "items": items}
        if resource is api_resource_types.POD_METRICS:
            containers = objects.get("Pod", right.namespace, right.name)["spec"]["containers"]
            return {"containers": [{"name": obj["name"], "usage": {"memory": MEMORY_IN_USE}} for obj in containers]}
        obj = objects.get(resource.kind, right.namespace, right.name)
        if right.verb == "patch":
            raise StatusFailure(405, "MethodNotAllowed", "this fake patches only pods/resize and scale")
        if exchange.content:
            check_schema(exchange.body)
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
