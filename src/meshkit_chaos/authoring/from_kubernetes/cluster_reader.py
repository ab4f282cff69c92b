"""Read the workloads of a namespace, and describe their containers as Compose services are described."""

import asyncio
import contextlib
import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Final

import yaml

from meshkit_chaos.authoring.from_compose.services import Service
from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, UsageError
from meshkit_chaos.environments.kinds.kubernetes.client.api import ApiRefusal, KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import (
    SERVICE_ACCOUNT_DIR,
    KubeContext,
    kubeconfig_paths,
    load_context,
)
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    SERVICES,
    WORKLOADS,
    ApiResource,
    KubeObject,
    dig,
    name_of,
)
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import CONTEXT_VARIABLE, invalid_namespace_reason
from meshkit_chaos.scenario.yaml.field_types import IDENTIFIER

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


_VARIABLE: Final = re.compile(r"\$\((\w+)\)|\$\{(\w+)\}|\$(\w+)")
_DEFAULT_PERIOD_S: Final = 10
_DEFAULT_GRACE_S: Final = 30


@dataclass(frozen=True, slots=True, kw_only=True)
class Container(Service):
    """One container of a workload. ``health_delay_s`` is how long the kubelet may take to report that it is ready."""

    workload: KubeObject = field(repr=False)
    spec: KubeObject = field(repr=False)

    @property
    def member_names(self) -> list[str]:
        """The names that the container's replicas have in an environment."""
        return [f"{self.name}-{index}" for index in range(self.replicas)]

    @property
    def pod(self) -> KubeObject:
        """The workload's pod template."""
        return dict(self.workload["spec"]["template"])

    @property
    def grace_s(self) -> int:
        """The time between SIGTERM and SIGKILL."""
        return int(dig(self.pod, "spec.terminationGracePeriodSeconds", _DEFAULT_GRACE_S))

    def port_number(self, port: int | str) -> int:
        """Return the number of a port that is given by number or by name, or 0 if the container has no such name."""
        if str(port).isdecimal():
            return int(port)
        return next((int(one["containerPort"]) for one in self.spec.get("ports", ()) if one.get("name") == port), 0)


def reference_of(workload: KubeObject) -> str:
    """Return a workload's kind and name, such as ``statefulset/etcd``."""
    return f"{workload['kind'].lower()}/{name_of(workload)}"


def read_containers(workload: KubeObject, snapshot: Snapshot) -> list[Container]:
    return [_read_container(spec, workload, snapshot) for spec in dig(workload, "spec.template.spec.containers")]


def _read_container(spec: KubeObject, workload: KubeObject, snapshot: Snapshot) -> Container:
    env, pod = dict(_read_variables(spec, snapshot)), dig(workload, "spec.template.spec")

    def expand(text: str) -> str:
        return _VARIABLE.sub(lambda found: env.get("".join(found.groups("")), found[0]), re.sub(r"(?m)^[ \t]*#.*", "", text))

    command = expand(" ".join(word or '""' for key in ("command", "args") for word in spec.get(key, ())))
    files = map(expand, _read_configuration(spec, pod, snapshot, command=command))
    return Container(
        name=spec["name"],
        image=spec.get("image", ""),
        replicas=dig(workload, "spec.replicas", 1),
        ports=tuple(one["containerPort"] for one in spec.get("ports", ()) if one.get("protocol", "TCP") == "TCP"),
        depends_on=(),
        host_names=(name_of(workload),),
        is_awaited=False,
        restarts=True,
        is_sidecar=False,
        health_delay_s=max(map(_readiness_delay_s, pod["containers"])),
        command=command,
        health_check=expand(" ".join(dig(spec, "readinessProbe.exec.command", ()))),
        settings="\n".join((command, *(f"{key}={expand(text)}" for key, text in env.items() if text), *files)),
        workload=workload,
        spec=spec,
    )


def _readiness_delay_s(spec: KubeObject) -> int:
    return sum(
        probe.get("initialDelaySeconds", 0) + probe.get("periodSeconds", _DEFAULT_PERIOD_S) * probe.get("successThreshold", 1)
        for probe in (spec.get("startupProbe"), spec.get("readinessProbe"))
        if probe
    )


def _read_variables(spec: KubeObject, snapshot: Snapshot) -> Iterator[tuple[str, str]]:
    """Yield a container's variables. An unknown value is a placeholder, which is equal for the same key of a Secret."""
    for source in spec.get("envFrom", ()):
        data = snapshot.config_maps.get(dig(source, "configMapRef.name"), {})
        yield from ((source.get("prefix", "") + key, text) for key, text in data.items())
    for variable in spec.get("env", ()):
        name = variable["name"]
        if source := dig(variable, "valueFrom.configMapKeyRef"):
            yield name, snapshot.config_maps.get(source["name"], {}).get(source["key"], "")
        elif source := dig(variable, "valueFrom.secretKeyRef"):
            yield name, f"$/{source['name']}/{source['key']}"
        elif "value" in variable:
            yield name, variable["value"]


def _read_configuration(spec: KubeObject, pod: KubeObject, snapshot: Snapshot, *, command: str) -> list[str]:
    """Return the text of a container's files in ConfigMaps.

    Containers often share a ConfigMap, and an init container often copies it. The files that the command names, directly or
    through a script, are therefore preferred to those that the container mounts.
    """

    def files_in(volumes: object) -> dict[str, str]:
        return {key: text for name in config_map_names(volumes) for key, text in snapshot.config_maps.get(name, {}).items()}

    unread, texts = files_in(pod.get("volumes")), [command]
    for text in texts:  # the list grows with each file that is named
        texts += [unread.pop(word) for word in re.findall(r"[\w.-]+", text) if word in unread]
    mounted = {mount["name"] for mount in spec.get("volumeMounts", ())}
    return texts[1:] or list(files_in([one for one in pod.get("volumes", ()) if one["name"] in mounted]).values())
