"""The operations of the Kubernetes API, on URL paths and plain dictionaries.

Raises ``ApiError`` with the server's own message, and EnvironmentProblem if the server does not respond.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncGenerator, Callable, Mapping
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Final
from urllib.parse import urlencode

import httpx2
import msgspec

from meshkit_chaos.clock import Clock
from meshkit_chaos.environments.kinds.kubernetes.client.connection import ApiConnection
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import KubeContext
from meshkit_chaos.environments.kinds.kubernetes.client.resources import Object, at, group_path, name_of
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.retry_after import retry_after_seconds

DRY_RUN: Final = {"dryRun": "All"}
_TRIES: Final = 3
_AGAIN_AFTER_S: Final = 0.1
_LONGEST_RETRY_AFTER_S: Final = 4
_WATCH_FOR_S: Final = 5
"""After this time the objects are listed again, so a proxy that buffers a watch only causes a delay."""
_HINTS: Final = {
    "Unauthorized": "the cluster rejected these credentials: log in again",
    "is forbidden: User": "`meshkit-chaos env rbac` prints the required roles",
    "vauth.kb.io": "Chaos Mesh recognises only roles that are bound in the cluster, not cloud IAM roles: bind a Kubernetes "
    "role",
    "failed calling webhook": "check the pods behind that webhook; for Chaos Mesh, they are chaos-controller-manager",
    "violates PodSecurity": "give `pause_helper` a `namespace` whose Pod Security level is `privileged`",
    "disruption budget": "wait until all members are healthy, or set `stop_by: deletion`",
}


class ApiRefusal(EnvironmentProblem):
    """The API server rejected a request. ``status`` is the HTTP status code."""

    def __init__(self, asked: str, answer: httpx2.Response) -> None:
        self.status = answer.status_code
        self.said = status_message(answer.content) or " ".join(answer.text.split())[:200] or answer.reason_phrase
        hint = next((hint for words, hint in _HINTS.items() if words in self.said), "")
        super().__init__(f"the cluster rejected {asked} ({self.status}): {self.said}", hint=hint)


def status_message(body: bytes) -> str:
    """Return the message and causes of a Kubernetes failure ``Status``, or "" for any other body."""
    try:
        found = msgspec.json.decode(body)
    except msgspec.DecodeError:
        return ""
    if at(found, "kind") != "Status" or at(found, "status") != "Failure":
        return ""
    message = str(found.get("message", ""))
    causes = [str(cause.get("message", "")) for cause in at(found, "details.causes", ())]
    return " ".join((message, *(cause for cause in causes if cause not in message))).strip()


class KubeApi:
    """A client for the API of one Kubernetes cluster, authenticated as one user."""

    def __init__(self, locate: Callable[[], KubeContext], clock: Clock) -> None:
        self.connection = ApiConnection(locate, clock)
        self._clock = clock
        self._ahead_s = 0.0

    def now(self) -> float:
        """Return the API server's time in Unix seconds, accurate to a second.

        Runners whose clocks differ must agree on when a Lease has expired.
        """
        return self._clock.wall_ns() / 1e9 + self._ahead_s

    async def get(self, path: str, query: Mapping[str, str] | None = None) -> Object:
        return await self._object("GET", path, query=query)

    async def find(self, path: str, query: Mapping[str, str] | None = None) -> Object | None:
        """Return the object at a path, or None if the object or its resource type does not exist."""
        try:
            return await self.get(path, query)
        except ApiRefusal as refusal:
            if refusal.status != HTTPStatus.NOT_FOUND:
                raise
            return None

    async def items(self, path: str, labels: str = "") -> list[Object]:
        """List the objects at a path, optionally filtered by a label selector. Empty if the path does not exist."""
        return list(at(await self.find(path, {"labelSelector": labels} if labels else None), "items", ()))

    async def log(self, pod: str, query: Mapping[str, str]) -> bytes:
        """Return the log of the pod at this API path. Empty if the pod is gone or has no such log yet."""
        try:
            return await self.call("GET", f"{pod}/log", query=query)
        except ApiRefusal as refusal:
            if refusal.status not in {HTTPStatus.NOT_FOUND, HTTPStatus.BAD_REQUEST}:
                raise
            return b""

    async def served(self, version: str) -> list[Object]:
        """Return the resource types that the cluster serves for an API group version. Empty if it lacks the version."""
        return list(at(await self.find(group_path(version)), "resources", ()))

    async def create(self, path: str, body: Object, query: Mapping[str, str] | None = None) -> Object:
        return await self._object("POST", path, body=body, query={"fieldValidation": "Strict", **(query or {})})

    async def replace(self, path: str, body: Object) -> Object:
        return await self._object("PUT", path, body=body)

    async def patch(self, path: str, body: Object, query: Mapping[str, str] | None = None) -> Object:
        return await self._object("PATCH", path, body=body, query=query)

    async def delete(self, path: str, *, uid: str = "") -> None:
        """Delete an object, only if it has this ``uid`` when one is given. A missing or replaced object counts as deleted."""
        options = {"apiVersion": "v1", "kind": "DeleteOptions", **({"preconditions": {"uid": uid}} if uid else {})}
        try:
            await self.call("DELETE", path, body=options)
        except ApiRefusal as refusal:
            if refusal.status not in {HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT}:
                raise

    async def until(self, path: str, selector: Mapping[str, str], holds: Callable[[list[Object]], bool]) -> None:
        """List and watch objects until the predicate is true for them. The caller sets the timeout."""
        while True:
            listed = await self.get(path, selector)
            known = {name_of(one): one for one in at(listed, "items", ())}
            if holds(list(known.values())):
                return
            since = {**selector, "resourceVersion": listed["metadata"]["resourceVersion"]}
            async with contextlib.aclosing(self._changes(path, since)) as changes:
                async for change, one in changes:
                    known[name_of(one)] = one
                    if change == "DELETED":
                        del known[name_of(one)]
                    if holds(list(known.values())):
                        return
            await asyncio.sleep(_AGAIN_AFTER_S)

    async def until_one(self, path: str, name: str, holds: Callable[[Object | None], bool]) -> None:
        """Watch one named object until the predicate is true. The predicate gets None if the object does not exist."""
        await self.until(path, {"fieldSelector": f"metadata.name={name}"}, lambda found: holds(found[0] if found else None))

    async def _changes(self, path: str, query: Mapping[str, str]) -> AsyncGenerator[tuple[str, Object]]:
        """Yield the type and the object of each watch event.

        The stream ends on any error, such as a 410 or 504 event. Listing again then either fixes the problem or reports it.
        """
        target = f"{path}?{urlencode({**query, 'watch': 'true', 'timeoutSeconds': _WATCH_FOR_S})}"
        with contextlib.suppress(httpx2.HTTPError, msgspec.DecodeError):
            async with contextlib.aclosing(await self.connection.send("GET", target, headers={})) as answer:
                async for line in answer.aiter_lines():
                    event = msgspec.json.decode(line)
                    if at(event, "type") not in {"ADDED", "MODIFIED", "DELETED"}:
                        return
                    yield event["type"], event["object"]

    async def _object(
        self, method: str, path: str, *, body: Object | None = None, query: Mapping[str, str] | None = None
    ) -> Object:
        """Send a request, and decode the response as a Kubernetes object."""
        try:
            return msgspec.json.decode(await self.call(method, path, body=body, query=query), type=dict)
        except msgspec.MsgspecError:
            said = f"the response of {self.connection.context.cluster.server} to {method} {path} is not a Kubernetes object"
            raise EnvironmentProblem(
                said, hint="check that this is an API server, and that no login page is in front of it"
            ) from None

    async def call(
        self, method: str, path: str, *, body: Object | None = None, query: Mapping[str, str] | None = None
    ) -> bytes:
        """Send a request to the API server, and return the response body.

        The request is retried after ``Retry-After``, and after a broken connection unless it is a POST.
        """
        target = f"{path}?{urlencode(query)}" if query else path
        for left in reversed(range(_TRIES)):
            try:
                answer = await self._exchange(method, target, body)
            except (httpx2.HTTPError, OSError) as error:
                if not left or method == "POST" or isinstance(error, httpx2.TimeoutException):
                    raise self._unreachable(error) from None
                await asyncio.sleep(_AGAIN_AFTER_S)
                continue
            if answer.is_success:
                return answer.content
            after = retry_after_seconds(answer.headers.get("retry-after", ""), self._clock)
            if not left or after is None or after > _LONGEST_RETRY_AFTER_S:
                break
            await asyncio.sleep(after)
        raise ApiRefusal(f"{method} {path}", answer)

    async def _exchange(self, method: str, target: str, body: Object | None) -> httpx2.Response:
        """Send one request without retries, read the response, and note the server's clock offset."""
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        content = b"" if body is None else json.dumps(body).encode()
        answer = await self.connection.send(method, target, headers={"Content-Type": kind}, content=content)
        async with contextlib.aclosing(answer):
            with contextlib.suppress(KeyError, ValueError):
                self._ahead_s = parsedate_to_datetime(answer.headers["date"]).timestamp() - self._clock.wall_ns() / 1e9
            await answer.aread()
        return answer

    def _unreachable(self, error: Exception) -> EnvironmentProblem:
        server = self.connection.context.cluster.server
        said = f"the cluster at {server} does not respond: {str(error) or type(error).__name__}"
        return EnvironmentProblem(said, hint="test the connection with `kubectl version`")

    async def close(self) -> None:
        await self.connection.close()
