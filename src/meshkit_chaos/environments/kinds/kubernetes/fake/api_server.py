"""The fake API server: authentication, authorisation, and the operations on objects."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.client import resources
from meshkit_chaos.environments.kinds.kubernetes.client.resources import ApiResource, Object, at
from meshkit_chaos.environments.kinds.kubernetes.fake.admission import ADMINISTRATOR, admit, check_schema, is_allowed
from meshkit_chaos.environments.kinds.kubernetes.fake.node import MEMORY_IN_USE, FakeNode
from meshkit_chaos.environments.kinds.kubernetes.fake.store import ClusterObjects, StatusFailure
from meshkit_chaos.environments.kinds.kubernetes.fake.subresources import FakeSubresources
from meshkit_chaos.environments.kinds.kubernetes.fake.wire import ApiExchange
from meshkit_chaos.environments.kinds.kubernetes.needs import AccessRight

_PATH: Final = re.compile(
    r"/(?:api/|apis/(?P<group>[^/]+)/)(?P<version>[^/]+)(?:/namespaces/(?P<namespace>[^/]+)(?=/))?"
    r"(?:/(?P<plural>[^/]+)(?:/(?P<name>[^/:]+)[^/]*(?:/(?P<below>[^/]+).*)?)?)?"
)
_VERBS: Final = {"GET": "get", "HEAD": "get", "POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
_ONLY_KEPT: Final = {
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
        for version, kinds in _ONLY_KEPT.items()
        for kind in kinds
    ),
)
OF_THE_CLUSTER: Final = ("Namespace", "Cluster", "Validating", "SelfSubject")
"""The prefixes of the kinds that do not belong to a namespace."""
_WATCH_ERRORS: Final = {410: ("Expired", "too old resource version"), 504: ("Timeout", "Too large resource version")}


class FakeApiServer:
    """An HTTP server that imitates the Kubernetes API.

    ``users`` maps tokens to user names. ``asked`` records every right that a request needed, in order.
    """

    def __init__(self, objects: ClusterObjects, node: FakeNode) -> None:
        self.users: dict[str, str] = {}
        self.asked: list[AccessRight] = []
        self._objects, self._behaviour = objects, objects.behaviour
        self._subresources = FakeSubresources(objects, node).by_name

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Handle the requests on one client connection until it closes."""
        try:
            while not writer.is_closing():
                asked = await ApiExchange.read((reader, writer), self._objects.now)
                try:
                    await self._answer(asked)
                except StatusFailure as failure:
                    asked.answer(failure.status, failure.code)
            await writer.wait_closed()
        except (OSError, asyncio.IncompleteReadError):
            pass  # the client disconnected
        finally:
            with contextlib.suppress(AttributeError):  # Python 3.11.2 raises it if TLS is already closed
                writer.transport.abort()

    async def _answer(self, asked: ApiExchange) -> None:
        """Authenticate, authorise and route one request, and send its response."""
        await self._objects.until(lambda: not self._behaviour.stalled)
        user = self._user(asked)
        if self._behaviour.throttled:
            self._behaviour.throttled -= 1
            return asked.answer(b"Too many requests", 429, {"Content-Type": "text/plain", "Retry-After": "1"})
        found = _PATH.fullmatch(asked.path)
        group, version, namespace, plural, name, below = found.groups("") if found else ("",) * 6
        served = self._served(f"{group}/{version}".lstrip("/"))
        if served and not plural:
            listed = [
                {"name": key, "kind": one.kind, "namespaced": not one.kind.startswith(OF_THE_CLUSTER)}
                for key, one in served.items()
            ]
            return asked.answer({"kind": "APIResourceList", "resources": listed})
        verb = _VERBS[asked.method] if name or asked.method != "GET" else "watch" if "watch" in asked.query else "list"
        right = AccessRight(namespace, group, f"{plural}/{below}".rstrip("/"), verb, name)
        for one in (right, right._replace(verb="create")) if below == "portforward" else (right,):
            self.asked.append(one)
            if not is_allowed(self._objects, user, one):
                raise StatusFailure(
                    403, "Forbidden", f'{plural} is forbidden: User "{user}" cannot {one.verb} "{one.resource}"'
                )
        if plural not in served or below not in {"", *self._subresources}:
            return asked.answer(b"404 page not found", 404, {"Content-Type": "text/plain"})
        if below:
            return await self._subresources[below](asked, self._objects.get(served[plural].kind, namespace, name))
        if verb == "watch":
            return await asked.stream(self._watch(asked, served[plural].kind, namespace))
        if verb == "create":
            return asked.answer(await self._create(asked, namespace, user), 201)
        return asked.answer(self._act(asked, served[plural], right))

    def _user(self, asked: ApiExchange) -> str:
        """Return the user of a request, from its certificate or token. Raises a 401 StatusFailure otherwise."""
        user = asked.common_name or self.users.get(asked.headers.get("authorization", "").removeprefix("Bearer "))
        if not user:
            raise StatusFailure(401, "Unauthorized", "Unauthorized")
        return asked.headers.get("impersonate-user", user) if user == ADMINISTRATOR else user

    def _served(self, version: str) -> dict[str, ApiResource]:
        """Return the resource types that the fake cluster serves for an API version, by plural name."""
        installed = {
            resources.POD_CHAOS.version: self._behaviour.chaos_mesh != "absent",
            resources.POD_METRICS.version: self._behaviour.metrics_server,
        }
        served = {one.plural: one for one in _RESOURCES if one.version == version and installed.get(version, True)}
        return served | ({"pods/resize": resources.PODS} if version == "v1" and self._behaviour.resizes else {})

    async def _create(self, asked: ApiExchange, namespace: str, user: str) -> Object:
        """Handle a create request: validate and store the object, or evaluate an access review."""
        one = asked.body
        if namespace and one["metadata"].setdefault("namespace", namespace) != namespace:
            raise StatusFailure(400, "BadRequest", "the namespace of the object does not match that of the request")
        await admit(one, self._behaviour)
        if one["kind"] == resources.ACCESS_REVIEWS.kind:
            about = one["spec"]["resourceAttributes"]
            about["resource"] = f"{about['resource']}/{about.get('subresource', '')}".rstrip("/")
            right = AccessRight(*(about.get(key, "") for key in AccessRight._fields))
            return {**one, "status": {"allowed": is_allowed(self._objects, user, right)}}
        return one if "dryRun" in asked.query else self._objects.create(one)

    def _act(self, asked: ApiExchange, resource: ApiResource, right: AccessRight) -> Object:
        """Handle a get, list, update or delete request, and return the response object."""
        objects = self._objects
        if right.verb == "list":
            items = [one for one in objects.all(resource.kind, right.namespace) if _is_selected(one, asked)]
            return {"kind": f"{resource.kind}List", "metadata": {"resourceVersion": str(len(objects.changes))}, "items": items}
        if resource is resources.POD_METRICS:
            containers = objects.get("Pod", right.namespace, right.name)["spec"]["containers"]
            return {"containers": [{"name": one["name"], "usage": {"memory": MEMORY_IN_USE}} for one in containers]}
        one = objects.get(resource.kind, right.namespace, right.name)
        if right.verb == "patch":
            raise StatusFailure(405, "MethodNotAllowed", "this fake patches only pods/resize and scale")
        if asked.content:
            check_schema(asked.body)
        if right.verb == "delete":
            objects.demand(one, asked.body.get("preconditions", {}))
            objects.delete(one)
        return objects.replace(one, asked.body) if right.verb == "update" else one

    async def _watch(self, asked: ApiExchange, kind: str, namespace: str) -> AsyncIterator[Object]:
        """Yield the watch events for one kind in a namespace, until the watch times out or the client disconnects."""
        if self._behaviour.watch_errors:
            code = self._behaviour.watch_errors.pop(0)
            yield {"type": "ERROR", "object": StatusFailure(code, *_WATCH_ERRORS[code]).status}
            return
        changes, ends = self._objects.changes, self._objects.now() + int(asked.query.get("timeoutSeconds", 1800))
        told = int(asked.query.get("resourceVersion", len(changes)))

        def over() -> bool:
            return asked.abandoned or self._objects.now() >= ends

        def due() -> bool:
            return over() or told < len(changes)

        while not over():
            news, told = changes[told:], len(changes)
            for change, one in news:
                if (one["kind"], at(one, "metadata.namespace", "")) == (kind, namespace) and _is_selected(one, asked):
                    yield {"type": change, "object": one}
            await self._objects.until(due)


def _is_selected(one: Object, asked: ApiExchange) -> bool:
    """Return whether an object matches the request's label and field selectors. Only equality is supported."""
    has = {
        f"{key}={value}" for key, value in {**at(one, "metadata.labels", {}), "metadata.name": at(one, "metadata.name")}.items()
    }
    return all(
        term in has for key in ("labelSelector", "fieldSelector") for term in asked.query.get(key, "").split(",") if term
    )
