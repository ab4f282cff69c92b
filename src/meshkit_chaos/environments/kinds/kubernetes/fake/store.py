"""The fake cluster's object store: versions, preconditions, finalizers and garbage collection."""

from __future__ import annotations

import asyncio
import contextlib
import json
import uuid
from collections.abc import Callable, Coroutine
from typing import Any

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.kubernetes.client.resources import Object, at, name_of, timestamp
from meshkit_chaos.environments.kinds.kubernetes.fake.behaviour import ClusterBehaviour


class StatusFailure(Exception):
    """An error that the fake API server returns as a Kubernetes ``Status`` response."""

    def __init__(self, code: int, reason: str, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.status = {
            "kind": "Status",
            "apiVersion": "v1",
            "status": "Failure",
            "message": message,
            "reason": reason,
            "code": code,
        }


class ClusterObjects:
    """The in-memory store of a fake cluster's objects.

    Controllers change objects in place and then call ``touch``. ``changes`` is the list of all watch events, in version order.
    """

    def __init__(self, behaviour: ClusterBehaviour) -> None:
        self.behaviour = behaviour
        self.changes: list[tuple[str, Object]] = []
        self.controllers: dict[str, Callable[[Object], Coroutine[Any, Any, None]]] = {}
        self._objects: dict[tuple[str, str, str], Object] = {}
        self._changed = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    def now(self) -> float:
        """Return the fake cluster's time in Unix seconds."""
        return SystemClock().wall_ns() / 1e9 + self.behaviour.ahead_s

    def all(self, kind: str = "", namespace: str = "") -> list[Object]:
        return [one for key, one in sorted(self._objects.copy().items()) if kind in {"", key[0]} and namespace in {"", key[1]}]

    def find(self, kind: str, namespace: str, name: str) -> Object | None:
        return self._objects.get((kind, namespace, name))

    def get(self, kind: str, namespace: str, name: str) -> Object:
        if (found := self.find(kind, namespace, name)) is None:
            raise StatusFailure(404, "NotFound", f'{kind} "{name}" not found')
        return found

    def exists(self, one: Object) -> bool:
        return self._objects.get(_key(one)) is one

    def lives(self, one: Object) -> bool:
        """Return whether an object exists and is not being deleted."""
        return self.exists(one) and "deletionTimestamp" not in one["metadata"]

    def create(self, one: Object) -> Object:
        """Store a new object and start its controller. Raises StatusFailure on a conflict or a terminating namespace."""
        metadata, uid = one["metadata"], str(uuid.uuid4())
        metadata.setdefault("name", metadata.get("generateName", "") + uid[:5])
        if "namespace" in metadata and not self.lives(self.get("Namespace", "", metadata["namespace"])):
            raise StatusFailure(403, "Forbidden", f"namespace {metadata['namespace']} is being terminated")
        if _key(one) in self._objects:
            raise StatusFailure(409, "AlreadyExists", f'{one["kind"]} "{name_of(one)}" already exists')
        metadata.update(uid=uid, creationTimestamp=timestamp(self.now()))
        self._objects[_key(one)] = one
        self.touch(one, "ADDED")
        if one["kind"] in self.controllers:
            self.spawn(self.controllers[one["kind"]](one))
        self._collect()
        return one

    def replace(self, old: Object, new: Object) -> Object:
        """Update a stored object in place. Raises StatusFailure if the new object's uid or version does not match."""
        self.demand(old, {key: new["metadata"][key] for key in ("uid", "resourceVersion") if key in new["metadata"]})
        old.update(new, metadata=old["metadata"] | new["metadata"])
        return self.touch(old)

    def demand(self, one: Object, preconditions: Object) -> None:
        """Raise a 409 StatusFailure unless the object's metadata matches the preconditions."""
        if any(one["metadata"][key] != value for key, value in preconditions.items()):
            raise StatusFailure(409, "Conflict", f'{one["kind"]} "{name_of(one)}" has been modified, or replaced')

    def delete(self, one: Object) -> None:
        """Start the deletion of an object.

        A pod stays until its kubelet removes it, a namespace until it is empty, and any other object while it has a finalizer.
        """
        if self.lives(one):
            one["metadata"]["deletionTimestamp"] = timestamp(self.now())
            if one["kind"] in {"Pod", "Namespace"} or one["metadata"].get("finalizers"):
                self.touch(one)
                self._collect()
            else:
                self.remove(one)

    def remove(self, one: Object) -> None:
        """Remove an object from the store immediately, regardless of finalizers."""
        if self.exists(one):
            self.touch(one, "DELETED")
            del self._objects[_key(one)]
            self._collect()

    def _collect(self) -> None:
        """Delete objects whose owner is gone or whose namespace is terminating, and remove emptied namespaces."""
        there = {(_key(one)[1], one["metadata"]["uid"]) for one in self.all()}
        ending = {name_of(one): one for one in self.all("Namespace") if not self.lives(one)}
        for one in self.all():
            owners = {(_key(one)[1], owner["uid"]) for owner in at(one, "metadata.ownerReferences", ())}
            if (owners and not owners & there) or _key(one)[1] in ending:
                self.delete(one)
        for name, namespace in ending.items():
            if not self.all(namespace=name):
                self.remove(namespace)

    def touch(self, one: Object, change: str = "MODIFIED") -> Object:
        """Record a change to an object: increase its resource version and notify watchers."""
        if self.exists(one):
            one["metadata"]["resourceVersion"] = str(len(self.changes) + 1)
            self.changes.append((change, json.loads(json.dumps(one))))
            self._changed.set()
            self._changed = asyncio.Event()
        return one

    async def until(self, holds: Callable[[], object]) -> None:
        """Wait until the predicate is true. It is checked on each change, and periodically for the clock and settings."""
        while not holds():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.1):
                    await self._changed.wait()

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a background task that ``close`` will cancel."""
        self._tasks.append(asyncio.create_task(work))
        return self._tasks[-1]

    async def close(self) -> None:
        """Cancel all background tasks, and re-raise the first exception of a controller."""
        for task in self._tasks:
            task.cancel()
        for result in await asyncio.gather(*self._tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result


def _key(one: Object) -> tuple[str, str, str]:
    """Return an object's kind, namespace and name."""
    return one["kind"], one["metadata"].get("namespace", ""), name_of(one)


def owned_by(owner: Object) -> Object:
    """Return metadata for an object that is in the owner's namespace and is deleted with the owner."""
    reference = {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": name_of(owner),
        "uid": owner["metadata"]["uid"],
    }
    return {"namespace": owner["metadata"]["namespace"], "ownerReferences": [reference]}
