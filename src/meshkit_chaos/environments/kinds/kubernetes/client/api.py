"""The operations of the Kubernetes API, on URL paths and plain dictionaries.

Raises ``ApiRefusal`` with the server's own message, and EnvironmentProblem if the server does not respond.
"""

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Final
from urllib.parse import urlencode

import httpx2
import msgspec

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.retry_after import retry_after_seconds
from meshkit_chaos.environments.kinds.kubernetes.client.connection import ApiConnection
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import KubeContext
from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject, dig, group_path, name_of

DRY_RUN: Final = {"dryRun": "All"}
_MAX_ATTEMPTS: Final = 3
_RETRY_DELAY_S: Final = 0.1
_MIN_RETRY_AFTER_S: Final = 1
_MAX_TOTAL_WAIT_S: Final = 120
"""Ends the retries of a caller that has no timeout. An overloaded API server requests delays of up to 32 s each."""
_DISRUPTION_BUDGET: Final = "disruption budget"
_WATCH_TIMEOUT_S: Final = 5
"""After this time the objects are listed again, so a proxy that buffers a watch only causes a delay."""
_HINTS: Final = {
    "Unauthorized": "the cluster rejected these credentials: log in again",
    "is forbidden: User": "`meshkit-chaos env rbac` prints the required roles",
    r"vauth\.kb\.io": "Chaos Mesh recognises only roles that are bound in the cluster, not cloud IAM roles: bind a "
    "Kubernetes role",
    "failed calling webhook": "check the pods behind that webhook; for Chaos Mesh, they are chaos-controller-manager",
    "violates PodSecurity.*host(PID|Path)": "give `pause_helper` a `namespace` whose Pod Security level is `privileged`",
    _DISRUPTION_BUDGET: "wait until all members are healthy, or set `stop_by: deletion`",
}
"""Hints, keyed by a regular expression for the server's message."""


class ApiRefusal(EnvironmentProblem):
    """The API server rejected a request. ``status`` is the HTTP status code."""

    def __init__(self, request: str, response: httpx2.Response) -> None:
        self.status = response.status_code
        self.said = parse_status_message(response.content) or " ".join(response.text.split())[:200] or response.reason_phrase
        hint = next((hint for pattern, hint in _HINTS.items() if re.search(pattern, self.said)), "")
        super().__init__(f"the cluster rejected {request} ({self.status}): {self.said}", hint=hint)


def parse_status_message(body: bytes) -> str:
    """Return the message and causes of a Kubernetes failure ``Status``, or "" for any other body."""
    try:
        found = msgspec.json.decode(body)
    except msgspec.DecodeError:
        return ""
    if dig(found, "kind") != "Status" or dig(found, "status") != "Failure":
        return ""
    message = str(found.get("message", ""))
    causes = [str(cause.get("message", "")) for cause in dig(found, "details.causes", ())]
    return " ".join((message, *(cause for cause in causes if cause not in message))).strip()


@contextlib.contextmanager
def _note_throttling(request: str, status: int, delay_s: float) -> Iterator[None]:
    """Add a note to a cancellation of the block, so that the caller's timeout can report why the request was delayed."""
    try:
        yield
    except asyncio.CancelledError as error:
        error.add_note(f"the API server was throttling {request} ({status}, retry after {delay_s:.0f} s)")
        raise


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

    async def get(self, path: str, query: Mapping[str, str] | None = None) -> KubeObject:
        return await self._request_object("GET", path, query=query)

    async def find(self, path: str, query: Mapping[str, str] | None = None) -> KubeObject | None:
        """Return the object at a path, or None if the object or its resource type does not exist."""
        try:
            return await self.get(path, query)
        except ApiRefusal as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return None

    async def items(self, path: str, labels: str = "") -> list[KubeObject]:
        """List the objects at a path, optionally filtered by a label selector. Empty if the path does not exist."""
        return list(dig(await self.find(path, {"labelSelector": labels} if labels else None), "items", ()))

    async def log(self, pod: str, query: Mapping[str, str]) -> bytes:
        """Return the log of the pod at this API path. Empty if the pod is gone or has no such log yet."""
        try:
            return await self.request("GET", f"{pod}/log", query=query)
        except ApiRefusal as error:
            if error.status not in {HTTPStatus.NOT_FOUND, HTTPStatus.BAD_REQUEST}:
                raise
            return b""

    async def list_resource_types(self, version: str) -> list[KubeObject]:
        """Return the resource types that the cluster serves for an API group version. Empty if it lacks the version."""
        return list(dig(await self.find(group_path(version)), "resources", ()))

    async def create(self, path: str, body: KubeObject, query: Mapping[str, str] | None = None) -> KubeObject:
        return await self._request_object("POST", path, body=body, query={"fieldValidation": "Strict", **(query or {})})

    async def replace(self, path: str, body: KubeObject) -> KubeObject:
        return await self._request_object("PUT", path, body=body)

    async def patch(self, path: str, body: KubeObject, query: Mapping[str, str] | None = None) -> KubeObject:
        return await self._request_object("PATCH", path, body=body, query=query)

    async def delete(self, path: str, *, uid: str = "") -> None:
        """Delete an object, only if it has this ``uid`` when one is given. A missing or replaced object counts as deleted."""
        options = {"apiVersion": "v1", "kind": "DeleteOptions", **({"preconditions": {"uid": uid}} if uid else {})}
        try:
            await self.request("DELETE", path, body=options)
        except ApiRefusal as error:
            if error.status not in {HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT}:
                raise

    async def until(self, path: str, selector: Mapping[str, str], predicate: Callable[[list[KubeObject]], bool]) -> None:
        """List and watch objects until the predicate is true for them. The caller sets the timeout."""
        while True:
            listed = await self.get(path, selector)
            known = {name_of(obj): obj for obj in dig(listed, "items", ())}
            if predicate(list(known.values())):
                return
            since = {**selector, "resourceVersion": listed["metadata"]["resourceVersion"]}
            async with contextlib.aclosing(self._watch(path, since)) as changes:
                async for change, obj in changes:
                    known[name_of(obj)] = obj
                    if change == "DELETED":
                        del known[name_of(obj)]
                    if predicate(list(known.values())):
                        return
            await asyncio.sleep(_RETRY_DELAY_S)

    async def wait_for_object(self, path: str, name: str, predicate: Callable[[KubeObject | None], bool]) -> None:
        """Watch one named object until the predicate is true. The predicate gets None if the object does not exist."""
        await self.until(path, {"fieldSelector": f"metadata.name={name}"}, lambda found: predicate(found[0] if found else None))

    async def _watch(self, path: str, query: Mapping[str, str]) -> AsyncGenerator[tuple[str, KubeObject]]:
        """Yield the type and the object of each watch event.

        The stream ends on any error, such as a 410 or 504 event. Listing again then either fixes the problem or reports it.
        """
        target = f"{path}?{urlencode({**query, 'watch': 'true', 'timeoutSeconds': _WATCH_TIMEOUT_S})}"
        with contextlib.suppress(httpx2.HTTPError, msgspec.DecodeError):
            async with contextlib.aclosing(await self.connection.send("GET", target, headers={})) as response:
                if (delay_s := self._retry_delay(response)) is not None:
                    with _note_throttling(f"the watch of {path}", response.status_code, delay_s):
                        await asyncio.sleep(min(delay_s, _MAX_TOTAL_WAIT_S))
                    return
                async for line in response.aiter_lines():
                    event = msgspec.json.decode(line)
                    if dig(event, "type") not in {"ADDED", "MODIFIED", "DELETED"}:
                        return
                    yield event["type"], event["object"]

    async def _request_object(
        self, method: str, path: str, *, body: KubeObject | None = None, query: Mapping[str, str] | None = None
    ) -> KubeObject:
        """Send a request, and decode the response as a Kubernetes object."""
        try:
            return msgspec.json.decode(await self.request(method, path, body=body, query=query), type=dict)
        except msgspec.MsgspecError:
            message = f"the response of {self.connection.context.cluster.server} to {method} {path} is not a Kubernetes object"
            raise EnvironmentProblem(
                message, hint="check that this is an API server, and that no login page is in front of it"
            ) from None

    async def request(
        self, method: str, path: str, *, body: KubeObject | None = None, query: Mapping[str, str] | None = None
    ) -> bytes:
        """Send a request to the API server, and return the response body.

        The request is retried after ``Retry-After``, until the caller cancels it or the delays would exceed two minutes in
        total. A cancellation gets a note about the throttling. Errors other than 429 get at most three attempts.
        """
        target = f"{path}?{urlencode(query)}" if query else path
        response = await self._send_reconnecting(method, target, body)
        waited_s, failures = 0.0, 0
        while not response.is_success:
            refusal = ApiRefusal(f"{method} {path}", response)
            delay_s = self._retry_delay(response)
            if refusal.status != HTTPStatus.TOO_MANY_REQUESTS:
                failures += 1
            # A disruption budget also rejects an eviction with 429, and adds Retry-After while its status is out of date.
            if delay_s is None or failures == _MAX_ATTEMPTS or _DISRUPTION_BUDGET in refusal.said:
                raise refusal
            waited_s += delay_s
            if waited_s > _MAX_TOTAL_WAIT_S:
                refusal.hint = f"the API server is throttling requests for more than {_MAX_TOTAL_WAIT_S} s: try again later"
                raise refusal
            with _note_throttling(f"{method} {path}", refusal.status, delay_s):
                await asyncio.sleep(delay_s)
                response = await self._send_reconnecting(method, target, body)
        return response.content

    def _retry_delay(self, response: httpx2.Response) -> float | None:
        """Return the seconds to wait before a retry, or None unless the response is an error with a valid ``Retry-After``."""
        delay_s = retry_after_seconds(response.headers.get("retry-after", ""), self._clock)
        return None if delay_s is None or response.is_success else max(delay_s, _MIN_RETRY_AFTER_S)

    async def _send_reconnecting(self, method: str, target: str, body: KubeObject | None) -> httpx2.Response:
        """Send a request, and repeat it after a broken connection unless it is a POST."""
        attempts_left = 1 if method == "POST" else _MAX_ATTEMPTS
        while True:
            try:
                return await self._send_once(method, target, body)
            except (httpx2.HTTPError, OSError) as error:
                attempts_left -= 1
                if not attempts_left or isinstance(error, httpx2.TimeoutException):
                    raise self._unreachable_error(error) from None
            await asyncio.sleep(_RETRY_DELAY_S)

    async def _send_once(self, method: str, target: str, body: KubeObject | None) -> httpx2.Response:
        """Send one request without retries, read the response, and note the server's clock offset."""
        content_type = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        content = b"" if body is None else json.dumps(body).encode()
        response = await self.connection.send(method, target, headers={"Content-Type": content_type}, content=content)
        async with contextlib.aclosing(response):
            with contextlib.suppress(KeyError, ValueError):
                self._ahead_s = parsedate_to_datetime(response.headers["date"]).timestamp() - self._clock.wall_ns() / 1e9
            await response.aread()
        return response

    def _unreachable_error(self, error: Exception) -> EnvironmentProblem:
        server = self.connection.context.cluster.server
        message = f"the cluster at {server} does not respond: {str(error) or type(error).__name__}"
        return EnvironmentProblem(message, hint="test the connection with `kubectl version`")

    async def close(self) -> None:
        await self.connection.close()
