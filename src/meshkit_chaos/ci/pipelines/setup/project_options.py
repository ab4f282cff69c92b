"""Store the options of ``pipelines init`` that describe the project in the project file."""

import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from meshkit_chaos.base.encodings import plain_utf8
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.pipelines.platforms.interface import CiPlatform
from meshkit_chaos.ci.pipelines.settings import require_plain_paths
from meshkit_chaos.ci.pipelines.setup.subdirectory import PATH_OPTIONS, project_from_root
from meshkit_chaos.scenario.input_files import build_document_error, parse_scenarios, read_document
from meshkit_chaos.scenario.project.clusters import load_matrix
from meshkit_chaos.scenario.project.editor import EMPTY_PROJECT, read_keys, set_keys
from meshkit_chaos.scenario.project.lookup import parse_project
from meshkit_chaos.scenario.project.settings import DEFAULT_REMOTE, PROJECT_FILE, is_remote

PROJECT_OPTIONS: Final = frozenset(
    (*PATH_OPTIONS, "clusters", "tags", "shards", "spread", "control", "schedule", "history", "artifacts")
)
"""The parameters of ``pipelines init`` that are keys of the project file."""


def updated_project_text(
    folder: Path, platform: CiPlatform, given: Mapping[str, Any], nested: str, *, has_pipelines: bool
) -> str:
    """Return the text of the project file with the ``given`` options. A new file starts from the project in ``nested``."""
    if given.get("environments") and given.get("clusters"):
        hint = f"list each environment as a cluster in {given['clusters']}"
        raise UsageError("--env and --matrix cannot be used together", hint=hint)
    text = (
        project_from_root(folder / nested, _read_project_text(folder / nested), nested)
        if nested
        else _read_project_text(folder)
    )
    present = read_keys(text)
    places = {"environments", "clusters"}
    values = {key: _to_yaml_value(key, value, folder, platform) for key, value in given.items() if key in PROJECT_OPTIONS}
    if any(values.get(key) for key in places):
        values = dict.fromkeys(places) | values
        if "scenarios" not in values and places.isdisjoint(present):
            values |= _narrow_scenario_files(folder, text)
    old, new = (keys.get("history") or DEFAULT_REMOTE for keys in (present, present | values))
    if has_pipelines and old != new:
        logger.warning(f"warning: the results in {old} are not moved; to copy them, run {_copy_commands(str(old), str(new))}")
        logger.warning("warning: run this command on each release branch too, because its jobs need the new credentials")
    if is_remote(values.get("history") or ""):
        values.setdefault("artifacts", "")
    if not (folder / PROJECT_FILE).exists():
        values["history"] = new  # without the key, only CI jobs use the default
    return set_keys(text, values)


def _copy_commands(old: str, new: str) -> str:
    """Return the commands that copy a history to the project's new location."""
    pull = f"`history pull {shlex.quote(old)}`"
    if not is_remote(old):
        pull = f"`history push DIR --history {shlex.quote(old)} --artifacts …`, then `history pull DIR`"
    return f"{pull}, then `history push`" if is_remote(new) else pull


def _read_project_text(folder: Path) -> str:
    """Return the project file's valid text, or that of an empty project."""
    path = folder / PROJECT_FILE
    if not path.exists():
        return EMPTY_PROJECT
    parse_project(path, read_document(path))
    return plain_utf8(read_document(path)).decode()


def _to_yaml_value(key: str, value: Any, folder: Path, platform: CiPlatform) -> Any:
    """Convert an option's value to that of its key. The file of ``--matrix`` is replaced with its clusters."""
    if key == "clusters" and value:
        data = read_document(folder / value)
        loaded = load_matrix(data, path=str(folder / value), single_runner_hint=platform.single_runner_hint)
        if loaded.value is None:
            raise build_document_error(loaded.problems, {str(folder / value): data})
        return msgspec.json.decode(msgspec.json.encode(loaded.value))
    items = list(filter(None, value if isinstance(value, tuple) else (value,)))
    if key in PATH_OPTIONS:
        require_plain_paths(PATH_OPTIONS[key], *items)
    return items if isinstance(value, tuple) else value


def _narrow_scenario_files(folder: Path, text: str) -> dict[str, object]:
    """Drop the scenario files that were written for another environment than the first file, which ``--env`` replaces."""
    named = {}
    for name in parse_project(folder / PROJECT_FILE, text.encode()).scenarios:
        loaded = (
            parse_scenarios(read_document(folder / name), path=str(folder / name)).value if (folder / name).is_file() else None
        )
        named[name] = loaded.environment if loaded else ""
    first = next(iter(named.values()))
    others = [name for name, environment in named.items() if environment and environment != first]
    for name in others:
        logger.warning(f"note: {name} needs {named[name]}, so CI does not run it; omit --env to run each file where it belongs")
    return {"scenarios": [name for name in named if name not in others]} if others else {}
