"""The files that ``init --from`` is preparing, and the text of the environment file."""

import json
import os
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import yaml

from meshkit_chaos.authoring.from_compose.layout import Layout, find_port, is_store
from meshkit_chaos.authoring.from_compose.services import Service, UserProject
from meshkit_chaos.environments.kinds.compose.engine.containers import to_member_name

ENVIRONMENT_FILE: Final = "chaos-environment.yaml"
_PLAIN_TEXT: Final = re.compile(r"([A-Za-z]|\.\./|\d+s$)[\w./-]*")
_START_UP_S: Final = 60
_MAX_LINE: Final = 100


@dataclass(slots=True)
class Draft:
    """The guesses so far.

    ``ports`` has each member service's ports, ``keys`` has further keys of the environment file, ``aliases`` has the names by
    which scenarios refer to dependencies, and ``files`` has the text of each file by name.
    """

    layout: Layout
    notes: list[str]
    base: str = ""
    ports: dict[str, dict[str, int]] = field(default_factory=dict)
    keys: dict[str, Any] = field(default_factory=dict)
    aliases: dict[str, str] = field(default_factory=dict)
    files: dict[str, str] = field(default_factory=dict)


def format_environment(draft: Draft, project: UserProject, folder: Path) -> str:
    """Return the text of the environment file, for a file in ``folder``."""
    layout, all_ports = draft.layout, list(draft.ports.values())
    common = max(all_ports, key=all_ports.count)
    delay = max(service.health_delay_s for service in project.services)
    compose = {
        "files": [os.path.relpath(file.parent.resolve() / file.name, folder.resolve()) for file in project.files],
        "profiles": list(project.profiles),
        "variables": {"PWD": f"${{environment.dir}}/{os.path.relpath(Path.cwd(), folder.resolve())}"}
        if project.uses_working_directory
        else {},
        "within": f"{_START_UP_S + delay}s" if delay else "",
    }
    keys = {
        "version": 1,
        "extends": draft.base,
        "name": f"compose-{to_member_name(project.name)[:50]}".rstrip("-"),
        "kind": "compose",
        "compose": {key: value for key, value in compose.items() if value},
        "members": [_member_entry(member, draft.ports[member.name], common) for member in layout.members],
        "ports": common,
        "dependencies": [entry for service in layout.dependencies for entry in _dependency_entries(service, draft)],
        "clients": [{"name": job.name, "once": True} for job in layout.jobs],
        **draft.keys,
    }
    header = "# The containers of your Compose project. `meshkit-chaos init --from` guessed these values, so check them.\n"
    return header + format_keys(keys)


def format_keys(keys: dict[str, Any]) -> str:
    """Format the keys that have a value as the top level of a YAML file."""
    return "".join(_format_key(key, value) for key, value in keys.items() if value)


def _member_entry(service: Service, ports: dict[str, int], common: dict[str, int]) -> object:
    own = {} if ports == common else {"ports": ports}
    if service.replicas > 1:
        return {"service": service.name, "replicas": service.replicas, **own}
    return {"name": service.name, **own} if own else service.name


def _dependency_entries(service: Service, draft: Draft) -> list[dict[str, object]]:
    if service.name in draft.aliases:
        return [{"name": draft.aliases[service.name], "service": service.name}]
    port = find_port(service) if is_store(service) and not draft.base else 0
    return [{"name": name, **({"ports": {"main": port}} if port else {})} for name in service.member_names]


def _format_key(key: str, value: object) -> str:
    line = f"{key}: {format_flow(value)}\n"
    if len(line) > _MAX_LINE and isinstance(value, list):
        return f"{key}:\n" + "".join(f"  - {format_flow(item)}\n" for item in value)
    if len(line) > _MAX_LINE and isinstance(value, dict):
        return f"{key}:\n" + "".join(f"  {name}: {format_flow(item)}\n" for name, item in value.items())
    return line


def format_flow(value: object) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {format_flow(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(format_flow, value))}]"
    if isinstance(value, str) and _PLAIN_TEXT.fullmatch(value) and yaml.safe_load(value) == value:
        return value
    return json.dumps(value, ensure_ascii=False)
