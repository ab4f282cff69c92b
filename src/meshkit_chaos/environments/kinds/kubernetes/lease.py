"""The Lease of a namespace, which keeps runs apart, owns their faults, and stores undo records for a successor.

A run that finds the Lease expired takes it over, cleans up, deletes it and creates a new one. The new Lease has another uid. If
the previous runner was only suspended, any object that it creates afterwards has no owner, and the cluster deletes it.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus
from typing import Final

import msgspec

from meshkit_chaos.base.errors import EnvironmentBusy, EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    LEASES,
    KubeObject,
    dig,
    format_timestamp,
    parse_timestamp,
)
from meshkit_chaos.slo.json_codec import decode

LEASE_NAME: Final = "meshkit-chaos"
LEASE_DURATION_S: Final = 30
_RENEW_EVERY_S: Final = 5
_NOTE_PREFIX: Final = "undo.meshkit-chaos/"
_MAX_ATTEMPTS: Final = 5
CleanUp = Callable[[], Awaitable[None]]


def seconds_until_expiry(lease: KubeObject, now: float) -> float:
    """Return the seconds until a Lease expires, or 0 if it has expired or has no holder."""
    renewed = dig(lease, "spec.renewTime")
    if not renewed or not dig(lease, "spec.holderIdentity"):
        return 0
    return max(0, parse_timestamp(renewed) + int(dig(lease, "spec.leaseDurationSeconds", 0)) - now)


def notes_of(lease: KubeObject | None) -> dict[str, str]:
    annotations = dig(lease, "metadata.annotations", {})
    return {key.removeprefix(_NOTE_PREFIX): text for key, text in annotations.items() if key.startswith(_NOTE_PREFIX)}


def decode_notes[T](notes: Mapping[str, str], prefix: str, record_type: type[T]) -> list[T]:
    """Decode the undo records whose keys start with ``prefix``. Raises EnvironmentProblem."""
    try:
        return [decode(text, record_type) for key, text in notes.items() if key.startswith(prefix)]
    except msgspec.MsgspecError as error:
        hint = "revert the change that it describes by hand, then delete the Lease"
        raise EnvironmentProblem(f"the undo record {prefix}* in the Lease cannot be read: {error}", hint=hint) from None


class NamespaceLease:
    """A Kubernetes Lease that gives one run exclusive use of a namespace.

    A runner and its watchdog use the same ``holder``, so the watchdog need not wait for the Lease to expire.
    """

    def __init__(self, api: KubeApi, namespace: str, *, holder: str) -> None:
        self._api, self._namespace, self._holder = api, namespace, holder
        self._path = LEASES.path(namespace, LEASE_NAME)
        self._uid = ""
        self.taken_from = ""
        """The other holder whose expired Lease this process took over, if any."""
        self._renewing: asyncio.Task[None] | None = None
        self._writing, self._finding = asyncio.Lock(), asyncio.Lock()
        self._written: KubeObject = {}

    @property
    def acquired(self) -> bool:
        """Whether this process has acquired the Lease. The Lease may have been lost since."""
        return bool(self._uid)

    @property
    def owner_reference(self) -> KubeObject:
        """The owner reference that makes the cluster delete an object together with this Lease."""
        assert self._uid, "nothing is broken without the Lease"
        return {"apiVersion": LEASES.version, "kind": LEASES.kind, "name": LEASE_NAME, "uid": self._uid}

    async def take(self, clean_up: CleanUp) -> None:
        """Acquire the Lease, first calling ``clean_up`` if an earlier holder left one behind.

        Raises EnvironmentBusy if another run holds the Lease, and any error from ``clean_up``.
        """
        try:
            if (found := await self._api.find(self._path)) is not None:
                self._raise_if_held(found)
                if (earlier := dig(found, "spec.holderIdentity", "")) != self._holder:
                    self.taken_from = earlier
                self._start_renewing(await self._api.replace(self._path, {**found, "spec": self._build_spec()}))
                await self.release(clean_up)
            self._start_renewing(
                await self._api.create(LEASES.path(self._namespace), LEASES.new({"name": LEASE_NAME}, spec=self._build_spec()))
            )
        except ApiRefusal as error:
            if error.status == HTTPStatus.NOT_FOUND and error.said.startswith("namespaces "):
                raise EnvironmentProblem(
                    f"namespace {self._namespace} does not exist; if you deleted it, remove the environment with `env down`"
                ) from None
            if error.status != HTTPStatus.CONFLICT:
                raise
            raise self._busy_error("another run, which started just before this one") from None

    async def require_free(self) -> None:
        """Raise EnvironmentBusy if another run holds the Lease. This takes one request, so it is cheap to poll.

        A missing permission to read the Lease is ignored here, and reported later with all other missing permissions.
        """
        with contextlib.suppress(ApiRefusal):
            self._raise_if_held(await self._api.get(self._path))

    def _raise_if_held(self, lease: KubeObject) -> None:
        if (holder := dig(lease, "spec.holderIdentity")) != self._holder and seconds_until_expiry(lease, self._api.now()):
            raise self._busy_error(holder)

    def _busy_error(self, holder: str) -> EnvironmentBusy:
        hint = f"to wait for it, use `run --wait 10m`; the Lease of a crashed run expires after {LEASE_DURATION_S}s"
        return EnvironmentBusy(f"namespace {self._namespace} is held by {holder}", hint=hint)

    def _build_spec(self) -> KubeObject:
        return {
            "holderIdentity": self._holder,
            "leaseDurationSeconds": LEASE_DURATION_S,
            "renewTime": format_timestamp(self._api.now()),
        }

    def _start_renewing(self, lease: KubeObject) -> None:
        """Remember a Kubernetes Lease that was just acquired, and start renewing it in the background."""
        self._uid, self._written = lease["metadata"]["uid"], lease
        self._renewing = asyncio.create_task(self._renew_forever())

    async def _renew_forever(self) -> None:
        while True:
            await asyncio.sleep(_RENEW_EVERY_S)
            with contextlib.suppress(EnvironmentProblem, TimeoutError):  # the next action also renews, and reports errors
                async with asyncio.timeout(LEASE_DURATION_S / 3):  # a throttled request could wait until the Lease expires
                    await self.renew()

    async def _find_own_lease(self) -> KubeObject | None:
        """Return the Lease object if this holder still has it, otherwise None."""
        found = await self._api.find(self._path) or await self._restore_deleted_lease()
        same = dig(found, "spec.holderIdentity") == self._holder and self._uid in {"", dig(found, "metadata.uid")}
        return found if same else None

    async def _restore_deleted_lease(self) -> KubeObject | None:
        """Create the Lease again if it was deleted before it expired, because its undo records are still needed."""
        async with self._finding:
            if not (self._uid and notes_of(self._written) and seconds_until_expiry(self._written, self._api.now())):
                return None
            metadata = {"name": LEASE_NAME, "annotations": self._written["metadata"]["annotations"]}
            with contextlib.suppress(ApiRefusal):  # it exists again, or its namespace is being deleted
                created = await self._api.create(LEASES.path(self._namespace), LEASES.new(metadata, spec=self._build_spec()))
                self._uid = created["metadata"]["uid"]
            return await self._api.find(self._path)

    async def notes(self) -> dict[str, str]:
        """Return the undo records that this run stored as annotations on its Kubernetes Lease, by key.

        They describe changes, such as scaling or resizing, that deleting the Lease's owned objects does not revert. The result
        is empty if the Lease has another holder.
        """
        return notes_of(await self._find_own_lease())

    async def renew(self, notes: Mapping[str, str] | None = None) -> None:
        """Renew the Kubernetes Lease, and store the undo records in ``notes`` on it as annotations.

        A record with an empty text is removed. Raises EnvironmentProblem if this run no longer holds the Lease.
        """
        async with self._writing:
            for retries_left in reversed(range(_MAX_ATTEMPTS)):
                if (found := await self._find_own_lease()) is None:
                    message = f"this run has lost the Lease of namespace {self._namespace}, so it cannot inject any more faults"
                    raise EnvironmentProblem(
                        message,
                        hint=f"the Lease was deleted, or another run took it after it was not renewed for {LEASE_DURATION_S}s",
                    )
                annotations = dig(found, "metadata.annotations", {}) | {
                    _NOTE_PREFIX + key: text for key, text in (notes or {}).items()
                }
                found["metadata"]["annotations"] = {key: text for key, text in annotations.items() if text}
                try:
                    self._written = await self._api.replace(self._path, {**found, "spec": self._build_spec()})
                except ApiRefusal as error:
                    if error.status != HTTPStatus.CONFLICT or not retries_left:
                        raise
                else:
                    return

    async def release(self, clean_up: CleanUp) -> None:
        """Release the namespace: call ``clean_up`` to revert any faults, then delete the Kubernetes Lease.

        If ``clean_up`` raises, the Lease stays until it expires, and the next run retries the clean-up.
        """
        try:
            if self._uid and await self._find_own_lease() is not None:
                await clean_up()
                async with self._writing:
                    self._written = {}
                    await self._api.delete(self._path, uid=self._uid)
        finally:
            self._uid = ""
            if self._renewing is not None:
                self._renewing.cancel()
                await asyncio.gather(self._renewing, return_exceptions=True)
