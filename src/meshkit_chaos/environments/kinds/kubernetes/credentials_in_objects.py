"""The places in Kubernetes objects that can hold credentials. Secrets are never read from the cluster."""

from __future__ import annotations

import base64
import contextlib
from collections.abc import Iterator, Sequence

from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import KubeObject, dig
from meshkit_chaos.redaction.redactor import Redactor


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


def _mappings(value: object) -> Iterator[KubeObject]:
    if isinstance(value, dict):
        yield value
    for item in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
        yield from _mappings(item)
