"""What a workload's manifest shows about one container, in the form that is also used for Compose services."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from meshkit_chaos.authoring.from_compose.services import Service
from meshkit_chaos.authoring.from_kubernetes.cluster_reader import Snapshot, config_map_names
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import KubeObject, dig, name_of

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
