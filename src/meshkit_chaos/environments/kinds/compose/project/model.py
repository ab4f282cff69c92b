"""Reads values from a project as ``compose config`` prints it, including the places that can hold credentials."""

import json
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.kinds.compose.engine.containers import Container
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


_MAX_FILE_BYTES: Final = 64 * 1024
_ASSIGNMENT: Final = re.compile(
    r"""^[ \t]*(?:export[ \t]+)?([\w.-]+)[ \t]*[=:][ \t]*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|(.*?)(?:[ \t]+#.*)?[ \t\r]*$)""",
    re.MULTILINE,
)


def learn_env_files(redactor: Redactor, files: Iterable[Path]) -> None:
    """Add to a redactor the variables that Compose interpolates, which a service may get under any name."""
    for file in files:
        redactor.learn({"env": {name: "".join(value) for name, *value in _ASSIGNMENT.findall(_read_text(file))}})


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
        value = _read_text(Path(secret["file"])) if "file" in secret else variables.get(secret.get("environment", ""), "")
        redactor.learn_secret(name, value)


def learn_container(redactor: Redactor, container: Container) -> None:
    """Add to a redactor a container's variables, labels and arguments, including those from its image."""
    config = container.facts["Config"]
    redactor.add({}, public_names=(container.name, config.get("Image") or ""))
    variables = dict(entry.partition("=")[::2] for entry in config.get("Env") or ())
    redactor.learn({"variables": config.get("Labels")})
    redactor.learn({"env": variables, "command": ["", *(container.facts.get("Args") or ())]})


def _read_text(path: Path) -> str:
    """Return the text of a small regular file, or "". Compose itself reports a file that it needs and cannot read."""
    try:
        return path.read_text(encoding="utf-8-sig") if path.is_file() and path.stat().st_size <= _MAX_FILE_BYTES else ""
    except OSError, UnicodeDecodeError:
        return ""
