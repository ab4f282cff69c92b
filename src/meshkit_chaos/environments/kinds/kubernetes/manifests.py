"""Reads the manifests that a run deploys, and finds the places in them that can hold credentials.

Objects that would exist outside the run's namespace, and so outlive it, are rejected with all reasons before anything is
created.
"""

import base64
import contextlib
import json
import os
import re
import shutil
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import yaml

from meshkit_chaos.base.encodings import plain_utf8
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.commands.tools import capture_output
from meshkit_chaos.environments.kinds.kubernetes.checks.needs import ClusterNeed
from meshkit_chaos.environments.kinds.kubernetes.checks.preflight import find_workload_spec_problems
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.resources import (
    WORKLOADS,
    ApiResource,
    KubeObject,
    dig,
    name_of,
)
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import KubernetesSettings


def learn_objects(redactor: Redactor, objects: Sequence[KubeObject]) -> None:
    """Add to a redactor the Secrets, ConfigMaps, variables, headers and arguments in manifests or pods."""
    config_maps = {dig(one, "metadata.name"): one.get("data") or {} for one in objects if one.get("kind") == "ConfigMap"}
    redactor.learn([{"env": data} for data in config_maps.values()])
    for secret in (one for one in objects if one.get("kind") == "Secret"):
        for name, value in (secret.get("stringData") or {}).items():
            redactor.learn_secret(name, str(value))
        for name, value in (secret.get("data") or {}).items():
            with contextlib.suppress(ValueError):  # binary data does not appear in text
                redactor.learn_secret(name, base64.b64decode(str(value)).decode())
    for part in _mappings(list(objects)):
        if isinstance(name := part.get("name"), str):
            source = dig(part, "valueFrom.configMapKeyRef", {})
            redactor.learn({"env": {name: config_maps.get(source.get("name"), {}).get(source.get("key"), part.get("value"))}})
        if isinstance(image := part.get("image"), str):
            redactor.add({}, public_names=(image,))
        if words := [word for key in ("command", "args") if isinstance(part.get(key), list) for word in part[key]]:
            redactor.learn({"command": ["", *map(str, words)]})


def list_images(objects: Sequence[KubeObject]) -> list[str]:
    """Return the images that manifests name, also in custom resources."""
    return [image for part in _mappings(list(objects)) if isinstance(image := part.get("image"), str)]


def _mappings(value: object) -> Iterator[KubeObject]:
    if isinstance(value, dict):
        yield value
    for item in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
        yield from _mappings(item)


NAMESPACE_PLACEHOLDER: Final = "meshkit-chaos-namespace"
"""Stands for the run's namespace anywhere in a manifest. It is a valid name, so ``helm template --namespace`` accepts it."""
_SUFFIXES: Final = (".yaml", ".yml", ".json")
_KUSTOMIZATIONS: Final = ("kustomization.yaml", "kustomization.yml", "Kustomization")
_VERSION: Final = re.compile(r"([a-z0-9][a-z0-9.-]*/)?v[a-z0-9]+")
_CREATED_FIRST: Final = (
    "ResourceQuota",
    "LimitRange",
    "ServiceAccount",
    "Secret",
    "ConfigMap",
    "Role",
    "RoleBinding",
    "Service",
)
"""The kinds that pods need when they start."""
_MAX_FILE_BYTES: Final = 16 * 2**20


@dataclass(frozen=True, slots=True)
class Manifest:
    """One Kubernetes object to deploy, and the file that it came from."""

    source: Path
    body: KubeObject

    def __str__(self) -> str:
        return f"{self.body['kind']} {self.body['metadata']['name']} in {self.source}"


class _KubectlLoader(yaml.SafeLoader):
    """A YAML loader that, like kubectl, keeps dates, times such as ``12:30`` and a lone ``=`` as strings."""

    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        kind = node.tag.rpartition(":")[2]
        as_text = kind in {"timestamp", "value", "binary"} or (kind in {"int", "float"} and ":" in node.value)
        return node.value if as_text else super().construct_object(node, deep)


async def read_manifests(mesh: KubernetesSettings) -> list[Manifest]:
    """Read the environment's manifests in creation order. Raises CannotRun, or EnvironmentProblem if kustomize fails."""
    found: list[Manifest] = []
    namespace = mesh.namespace or NAMESPACE_PLACEHOLDER
    for path in map(Path, mesh.deploy.manifests if mesh.deploy is not None else ()):
        texts = {path: await _run_kustomize(path)} if _is_kustomization(path) else _read_files(path)
        found += [
            manifest
            for source, text in texts.items()
            for manifest in _parse_manifests(source, text.replace(NAMESPACE_PLACEHOLDER, namespace))
        ]
    return sorted(
        found,
        key=lambda manifest: (
            _CREATED_FIRST.index(manifest.body["kind"]) if manifest.body["kind"] in _CREATED_FIRST else len(_CREATED_FIRST)
        ),
    )


def _is_kustomization(path: Path) -> bool:
    return path.name in _KUSTOMIZATIONS or any((path / name).is_file() for name in _KUSTOMIZATIONS)


async def _run_kustomize(path: Path) -> str:
    program = ("kustomize", "build") if shutil.which("kustomize") else ("kubectl", "kustomize")
    folder = path.parent if path.name in _KUSTOMIZATIONS else path
    label = f"`{' '.join(program)}` for {folder}"
    return (
        await capture_output((*program, str(folder)), what=label, env=os.environ, install_hint="install kubectl or kustomize")
    ).decode()


def _read_files(path: Path) -> dict[Path, str]:
    """Return the text of a manifest file, or of each manifest in a directory. Raises CannotRun for a Helm chart."""
    if (path / "Chart.yaml").is_file():
        raise CannotRun(
            f"{path} is a Helm chart",
            hint=f"render it with `helm template --namespace {NAMESPACE_PLACEHOLDER}`, and list the output file instead",
        )
    texts = {}
    for file in _find_manifest_files(path) if path.is_dir() else [path]:
        try:
            if file.stat().st_size > _MAX_FILE_BYTES:
                raise CannotRun(f"the manifest {file} is larger than {_MAX_FILE_BYTES // 2**20} MB")
            texts[file] = plain_utf8(file.read_bytes()).decode()
        except OSError as error:
            hint = "paths under `deploy` are relative to the environment file"
            raise CannotRun(f"the manifest {file} cannot be read: {error.strerror}", hint=hint) from None
        except UnicodeDecodeError:
            raise CannotRun(f"the manifest {file} is not UTF-8") from None
    return texts


def _find_manifest_files(folder: Path) -> list[Path]:
    """Return the YAML and JSON files below a directory.

    Hidden files are skipped, because a mounted ConfigMap has a second copy of each file in a hidden directory.
    """
    found = (path for path in folder.rglob("*") if path.suffix in _SUFFIXES)
    return sorted(path for path in found if not any(part.startswith(".") for part in path.relative_to(folder).parts))


def _load_documents(text: str) -> list[Any]:
    """Parse text as one JSON document, or else as a stream of YAML documents."""
    with contextlib.suppress(ValueError):
        return [json.loads(text)]  # JSON may be indented with tabs, unlike YAML
    return [document for document in yaml.load_all(text, _KubectlLoader) if document is not None]


def _parse_manifests(source: Path, text: str) -> Iterator[Manifest]:
    try:
        documents = _load_documents(text)
    except (yaml.YAMLError, RecursionError) as error:  # the parser's message could quote a Secret
        mark = getattr(error, "problem_mark", None)
        raise CannotRun(f"the manifest {source}{f':{mark.line + 1}' if mark else ''} is not valid YAML") from None
    for number, document in enumerate(documents, start=1):
        for body in dig(document, "items", ()) if dig(document, "kind") == "List" else [document]:
            named = all(isinstance(dig(body, key), str) for key in ("kind", "metadata.name"))
            if not named or not _VERSION.fullmatch(str(body.get("apiVersion"))):
                raise CannotRun(
                    f"document {number} of {source} is not a Kubernetes manifest; expected apiVersion, kind and metadata.name"
                )
            if "install" in dig(body, "metadata.annotations", {}).get("helm.sh/hook", "install"):  # skip a chart's tests
                yield Manifest(source, body)


async def load_validated_manifests(
    api: KubeApi, mesh: KubernetesSettings, needs: Collection[ClusterNeed]
) -> list[tuple[ApiResource, Manifest]]:
    """Read the manifests, check that the cluster can deploy them, and pair each with its resource type.

    Raises CannotRun with every reason.
    """
    manifests, namespace = await read_manifests(mesh), mesh.namespace or NAMESPACE_PLACEHOLDER
    served = {version: await api.list_resource_types(version) for version in {entry.body["apiVersion"] for entry in manifests}}
    found, reasons = [], []
    for manifest in manifests:
        version, kind = manifest.body["apiVersion"], manifest.body["kind"]
        resource = next((entry for entry in served[version] if entry["kind"] == kind and "/" not in entry["name"]), None)
        if resource is None:
            reasons.append(f"{manifest}: this cluster does not support {kind} in {version}")
        elif kind == "Namespace":
            reasons.append(f"{manifest} is cluster-scoped: remove it, because each run creates its own namespace")
        elif not resource["namespaced"]:
            reasons.append(f"{manifest} is cluster-scoped and would outlive the run: install it beforehand")
        elif (other := dig(manifest.body, "metadata.namespace") or namespace) != namespace:
            reasons.append(
                f"{manifest} is for namespace {other}, not the run's own: remove its namespace, or write "
                f"{NAMESPACE_PLACEHOLDER}"
            )
        else:
            found.append((ApiResource(version, kind, resource["name"]), manifest))
    for group in mesh.groups:
        wanted = (WORKLOADS[group.kind].kind, group.workload)
        workload = next((entry.body for entry in manifests if (entry.body["kind"], name_of(entry.body)) == wanted), None)
        reasons += (
            find_workload_spec_problems(workload, group, needs) if workload else [f"the manifests have no {' '.join(wanted)}"]
        )
    if reasons:
        raise CannotRun("; ".join(reasons))
    return found
