"""Reads workloads, their ConfigMaps and the Services of their namespace. It sends only GET requests, and reads no Secret."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Final

import yaml

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import (
    SERVICES,
    WORKLOADS,
    ApiResource,
    KubeObject,
    dig,
    name_of,
)
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import (
    SERVICE_ACCOUNT_DIR,
    KubeContext,
    kubeconfig_paths,
    load_context,
)
from meshkit_chaos.errors import CannotRun, UsageError
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import CONTEXT_VARIABLE, invalid_namespace_reason
from meshkit_chaos.yaml_loading.field_types import IDENTIFIER

_CONFIG_MAPS: Final = ApiResource("v1", "ConfigMap", "configmaps")
_KINDS: Final = {"sts": "statefulset", "deploy": "deployment"} | {
    spelling: kind for kind, resource in WORKLOADS.items() for spelling in (kind, resource.plural)
}


@dataclass(slots=True, kw_only=True)
class Snapshot:
    """The objects that were read. ``context`` is empty inside a pod, and ``config_maps`` has data by name."""

    namespace: str
    context: str = ""
    workloads: list[KubeObject] = field(default_factory=list, repr=False)
    services: list[KubeObject] = field(default_factory=list)
    config_maps: dict[str, dict[str, str]] = field(default_factory=dict, repr=False)
    notes: list[str] = field(default_factory=list)


def parse_reference(text: str) -> tuple[str, str]:
    """Return the kind and name in a reference such as ``sts/etcd``. Raises UsageError."""
    spelling, _, name = text.partition("/")
    kind = _KINDS.get(spelling.lower().removesuffix(".apps"))
    if kind is None:
        raise UsageError(
            f"--from {text}: expected statefulset/NAME or deployment/NAME",
            hint="name only the workloads that own the pods; `kubectl get statefulsets,deployments` lists them",
        )
    if not IDENTIFIER.fullmatch(name):
        raise UsageError(
            f"--from {text}: {name!r} cannot name members", hint="use at most 64 lower-case letters, digits and '-'"
        )
    return kind, name


def read_cluster(references: Sequence[str], *, namespace: str, context: str) -> Snapshot:
    """Read the named workloads. Raises UsageError, CannotRun or EnvironmentProblem."""
    wanted = list(dict.fromkeys(map(parse_reference, references)))
    if namespace and (reason := invalid_namespace_reason(namespace)):
        raise UsageError(reason, hint="`kubectl get namespaces` lists the namespaces")
    try:
        loaded = load_context(context or os.environ.get(CONTEXT_VARIABLE, ""), os.environ)
    except CannotRun as error:
        if "`context`" in error.hint:  # there is no environment file yet
            error.hint = "set KUBECONFIG to your kubeconfig, and choose one of its contexts with --context"
        raise
    snapshot = Snapshot(namespace=namespace or default_namespace(loaded), context=loaded.name)
    snapshot.notes.append(f"read namespace {snapshot.namespace} with {loaded}")
    asyncio.run(_read_objects(loaded, wanted, snapshot))
    return snapshot


def default_namespace(context: KubeContext) -> str:
    """Return the namespace that kubectl would use with a context."""
    if context.in_cluster:
        with contextlib.suppress(OSError):
            return (SERVICE_ACCOUNT_DIR / "namespace").read_text(encoding="utf-8").strip()
    for path in kubeconfig_paths(os.environ):
        with contextlib.suppress(OSError):
            for entry in dig(yaml.safe_load(path.read_bytes()), "contexts", ()):
                if entry.get("name") == context.name:
                    return str(dig(entry, "context.namespace") or "default")
    return "default"


async def _read_objects(context: KubeContext, wanted: Sequence[tuple[str, str]], snapshot: Snapshot) -> None:
    api, namespace = KubeApi(lambda: context, SystemClock()), snapshot.namespace
    try:
        snapshot.workloads = [await _read_workload(api, namespace, kind=kind, name=name) for kind, name in wanted]
        with _note_if_forbidden(snapshot, "you may not list Services, so no probe goes through one"):
            snapshot.services = await api.items(SERVICES.path(namespace))
        for name in sorted(set(config_map_names([workload["spec"] for workload in snapshot.workloads]))):
            with _note_if_forbidden(snapshot, f"you may not read the ConfigMap {name}, so its settings were ignored"):
                snapshot.config_maps[name] = dig(await api.find(_CONFIG_MAPS.path(namespace, name)), "data", {})
    finally:
        await api.close()


@contextlib.contextmanager
def _note_if_forbidden(snapshot: Snapshot, note: str) -> Iterator[None]:
    try:
        yield
    except ApiRefusal as error:
        if error.status != HTTPStatus.FORBIDDEN:
            raise
        snapshot.notes.append(note)


async def _read_workload(api: KubeApi, namespace: str, *, kind: str, name: str) -> KubeObject:
    try:
        if (found := await api.find(WORKLOADS[kind].path(namespace, name))) is not None:
            return found
    except ApiRefusal as error:
        if error.status == HTTPStatus.FORBIDDEN:
            error.hint = f"check -n and --context; the role `view` in namespace {namespace} is enough for `init`"
        raise
    known: list[str] = []
    for other, resource in WORKLOADS.items():
        with contextlib.suppress(ApiRefusal):
            known += [f"{other}/{name_of(one)}" for one in await api.items(resource.path(namespace))]
    hint = f"available: {', '.join(known)}" if known else "choose the namespace with -n, and the cluster with --context"
    raise UsageError(f"there is no {kind} {name} in namespace {namespace}", hint=hint)


def config_map_names(part: object) -> Iterator[str]:
    """Yield the names of the ConfigMaps that a part of a manifest refers to."""
    if isinstance(part, dict):
        yield from filter(None, (dig(part, f"{key}.name") for key in ("configMap", "configMapRef", "configMapKeyRef")))
        part = list(part.values())
    for child in part if isinstance(part, list) else ():
        yield from config_map_names(child)
