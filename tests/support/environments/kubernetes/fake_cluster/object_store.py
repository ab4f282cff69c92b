"""The fake cluster's object store: versions, preconditions, finalizers and garbage collection."""

import asyncio
import contextlib
import json
import uuid
from collections.abc import Callable, Coroutine
from typing import Any

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject, dig, format_timestamp, name_of
from tests.support.environments.kubernetes.fake_cluster.cluster_settings import ClusterBehaviour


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


class ObjectStore:
    """The in-memory store of a fake cluster's objects.

    Controllers change objects in place and then call ``touch``. ``changes`` is the list of all watch events, in version order.
    """

    def __init__(self, behaviour: ClusterBehaviour) -> None:
        self.behaviour = behaviour
        self.changes: list[tuple[str, KubeObject]] = []
        self.controllers: dict[str, Callable[[KubeObject], Coroutine[Any, Any, None]]] = {}
        self._objects: dict[tuple[str, str, str], KubeObject] = {}
        self._changed = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    def now(self) -> float:
        """Return the fake cluster's time in Unix seconds."""
        return SystemClock().wall_ns() / 1e9 + self.behaviour.ahead_s

    def all(self, kind: str = "", namespace: str = "") -> list[KubeObject]:
        return [obj for key, obj in sorted(self._objects.copy().items()) if kind in {"", key[0]} and namespace in {"", key[1]}]

    def find(self, kind: str, namespace: str, name: str) -> KubeObject | None:
        return self._objects.get((kind, namespace, name))

    def get(self, kind: str, namespace: str, name: str) -> KubeObject:
        if (found := self.find(kind, namespace, name)) is None:
            raise StatusFailure(404, "NotFound", f'{kind} "{name}" not found')
        return found

    def exists(self, obj: KubeObject) -> bool:
        return self._objects.get(_key(obj)) is obj

    def is_live(self, obj: KubeObject) -> bool:
        """Return whether an object exists and is not being deleted."""
        return self.exists(obj) and "deletionTimestamp" not in obj["metadata"]

    def create(self, obj: KubeObject) -> KubeObject:
        """Store a new object and start its controller. Raises StatusFailure on a conflict or a terminating namespace."""
        metadata, uid = obj["metadata"], str(uuid.uuid4())
        metadata.setdefault("name", metadata.get("generateName", "") + uid[:5])
        if "namespace" in metadata and not self.is_live(self.get("Namespace", "", metadata["namespace"])):
            raise StatusFailure(403, "Forbidden", f"namespace {metadata['namespace']} is being terminated")
        if _key(obj) in self._objects:
            raise StatusFailure(409, "AlreadyExists", f'{obj["kind"]} "{name_of(obj)}" already exists')
        metadata.update(uid=uid, creationTimestamp=format_timestamp(self.now()))
        self._objects[_key(obj)] = obj
        self.touch(obj, "ADDED")
        if obj["kind"] in self.controllers:
            self.spawn(self.controllers[obj["kind"]](obj))
        self._collect_garbage()
        return obj

    def replace(self, old: KubeObject, new: KubeObject) -> KubeObject:
        """Update a stored object in place. Raises StatusFailure if the new object's uid or version does not match."""
        self.check_preconditions(
            old, {key: new["metadata"][key] for key in ("uid", "resourceVersion") if key in new["metadata"]}
        )
        old.update(new, metadata=old["metadata"] | new["metadata"])
        return self.touch(old)

    def check_preconditions(self, obj: KubeObject, preconditions: KubeObject) -> None:
        """Raise a 409 StatusFailure unless the object's metadata matches the preconditions."""
        if any(obj["metadata"][key] != value for key, value in preconditions.items()):
            raise StatusFailure(409, "Conflict", f'{obj["kind"]} "{name_of(obj)}" has been modified, or replaced')

    def delete(self, obj: KubeObject) -> None:
        """Start the deletion of an object.

        A pod stays until its kubelet removes it, a namespace until it is empty, and any other object while it has a finalizer.
        """
        if self.is_live(obj):
            obj["metadata"]["deletionTimestamp"] = format_timestamp(self.now())
            if obj["kind"] in {"Pod", "Namespace"} or obj["metadata"].get("finalizers"):
                self.touch(obj)
                self._collect_garbage()
            else:
                self.remove(obj)

    def remove(self, obj: KubeObject) -> None:
        """Remove an object from the store immediately, regardless of finalizers."""
        if self.exists(obj):
            self.touch(obj, "DELETED")
            del self._objects[_key(obj)]
            self._collect_garbage()

    def _collect_garbage(self) -> None:
        """Delete objects whose owner is gone or whose namespace is terminating, and remove emptied namespaces."""
        existing = {(_key(obj)[1], obj["metadata"]["uid"]) for obj in self.all()}
        terminating = {name_of(obj): obj for obj in self.all("Namespace") if not self.is_live(obj)}
        for obj in self.all():
            owners = {(_key(obj)[1], owner["uid"]) for owner in dig(obj, "metadata.ownerReferences", ())}
            if (owners and not owners & existing) or _key(obj)[1] in terminating:
                self.delete(obj)
        for name, namespace in terminating.items():
            if not self.all(namespace=name):
                self.remove(namespace)

    def touch(self, obj: KubeObject, change: str = "MODIFIED") -> KubeObject:
        """Record a change to an object: increase its resource version and notify watchers."""
        if self.exists(obj):
            obj["metadata"]["resourceVersion"] = str(len(self.changes) + 1)
            self.changes.append((change, json.loads(json.dumps(obj))))
            self._changed.set()
            self._changed = asyncio.Event()
        return obj

    async def until(self, predicate: Callable[[], object]) -> None:
        """Wait until the predicate is true. It is checked on each change, and periodically for the clock and settings."""
        while not predicate():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.1):
                    await self._changed.wait()

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a background task that ``close`` will cancel."""
        self._tasks.append(asyncio.create_task(coroutine))
        return self._tasks[-1]

    async def close(self) -> None:
        """Cancel all background tasks, and re-raise the first exception of a controller."""
        for task in self._tasks:
            task.cancel()
        for result in await asyncio.gather(*self._tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result


def _key(obj: KubeObject) -> tuple[str, str, str]:
    """Return an object's kind, namespace and name."""
    return obj["kind"], obj["metadata"].get("namespace", ""), name_of(obj)


def owned_by(owner: KubeObject) -> KubeObject:
    """Return metadata for an object that is in the owner's namespace and is deleted with the owner."""
    reference = {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": name_of(owner),
        "uid": owner["metadata"]["uid"],
    }
    return {"namespace": owner["metadata"]["namespace"], "ownerReferences": [reference]}
