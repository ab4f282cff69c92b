"""Reads values from a project as ``compose config`` prints it, including the places that can hold credentials."""

import contextlib
import json
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import yaml

from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.kinds.compose.engine.containers import Container
from meshkit_chaos.environments.secrets.env_files import read_small_file
from meshkit_chaos.slo import Duration

ComposeModel = dict[str, Any]
_UNIT_NS: Final = {"h": 3600 * 10**9, "m": 60 * 10**9, "s": 10**9, "ms": 10**6}


def parse_duration(text: str) -> Duration:
    """Parse a duration such as ``1m30.5s``. An empty text is zero."""
    parts = re.findall(r"([\d.]+)(ms|h|m|s)", text)
    return Duration(round(sum(float(number) * _UNIT_NS[unit] for number, unit in parts)))


def external_names(model: ComposeModel, section: str) -> dict[str, str]:
    """Return Docker's name for each external network or volume, by its key in the Compose files.

    ``section`` is ``networks`` or ``volumes``.
    """
    return {key: one["name"] for key, one in (model.get(section) or {}).items() if one.get("external")}


def replica_count(service: ComposeModel) -> int:
    return int(service.get("scale", (service.get("deploy") or {}).get("replicas", 1)))


def find_service_env_files(compose_file: Path) -> Iterator[Path]:
    """Yield the files that a Compose file names under ``env_file``, which ``compose config`` does not print."""
    with contextlib.suppress(yaml.YAMLError):  # Compose reports that
        pending, seen = list(yaml.compose_all(read_small_file(compose_file), yaml.BaseLoader)), set()
        for node in pending:  # the list grows during iteration
            if isinstance(node, yaml.MappingNode) and node not in seen:
                seen.add(node)
                pending += (value for _, value in node.value)
                for listed in (value for key, value in node.value if key.value == "env_file"):
                    yield from (compose_file.parent / path for path in _env_file_paths(listed))


def _env_file_paths(node: yaml.Node) -> Iterator[str]:
    for entry in node.value if isinstance(node, yaml.SequenceNode) else (node,):
        paths = [value for key, value in entry.value if key.value == "path"] if isinstance(entry, yaml.MappingNode) else [entry]
        yield from (os.path.expanduser(path.value) for path in paths if isinstance(path, yaml.ScalarNode))  # noqa: PTH111  # never raises


def learn_project(redactor: Redactor, model: ComposeModel, variables: Mapping[str, str]) -> None:
    """Add to a redactor a project's services and secrets, and the shell ``variables`` that it uses."""
    text = json.dumps(model).replace("$$", "$")
    redactor.learn({"env": {name: value for name, value in variables.items() if json.dumps(value)[1:-1] in text}})
    for name, service in json.loads(text).get("services", {}).items():
        redactor.add({}, public_names=(name, service.get("image") or ""))
        redactor.learn({"env": service.get("environment"), "variables": (service.get("build") or {}).get("args")})
        commands = (service.get("entrypoint"), service.get("command"), (service.get("healthcheck") or {}).get("test"))
        redactor.learn([{"command": ["", *command]} for command in commands if command])
    for name, secret in (model.get("secrets") or {}).items():
        value = read_small_file(Path(secret["file"])) if "file" in secret else variables.get(secret.get("environment", ""), "")
        redactor.learn_secret(name, value)


def learn_container(redactor: Redactor, container: Container) -> None:
    """Add to a redactor a container's variables, labels and arguments, including those from its image."""
    config = container.facts["Config"]
    redactor.add({}, public_names=(container.name, config.get("Image") or ""))
    variables = dict(entry.partition("=")[::2] for entry in config.get("Env") or ())
    redactor.learn({"variables": config.get("Labels")})
    redactor.learn({"env": variables, "command": ["", *(container.facts.get("Args") or ())]})
