"""Find the secret variables that pipelines must pass to notification channels and to environments."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from msgspec import Struct, structs

from meshkit_chaos.errors import UsageError
from meshkit_chaos.input_files import build_document_error, load_environment_if_valid, read_document
from meshkit_chaos.notify.routes_loader import load_routing
from meshkit_chaos.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.project.settings import ProjectSettings
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription, SecretSource
from meshkit_chaos.scenario.metrics_server_settings import SecretRef


def load_route_secrets(project: ProjectSettings, platform: str) -> tuple[str, ...]:
    """Return the secret variables that the project's notification channels read."""
    path = project.routes_file
    data = read_document(path)
    loaded = load_routing(data, path=str(path), project=project.name)
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(path): data})
    names = loaded.value.variables()
    _check_secret_names(names, path, platform)
    return names


def load_environment_secrets(paths: tuple[Path, ...], platform: str) -> tuple[str, ...]:
    """Return the secret variables that these environment files read, skipping missing and invalid files."""
    found: dict[str, None] = {}
    for path in paths:
        environment = load_environment_if_valid(path)
        if environment is not None:
            names = tuple(reference.env for reference in _find_secret_references(environment) if reference.env)
            _check_secret_names(names, path, platform)
            found |= dict.fromkeys(names)
    return tuple(found)


def find_secret_files(environment: EnvironmentDescription) -> tuple[str, ...]:
    """Return the files that an environment reads secrets from."""
    return tuple(dict.fromkeys(reference.file for reference in _find_secret_references(environment) if reference.file))


def _check_secret_names(names: tuple[str, ...], path: Path, platform: str) -> None:
    """Raise UsageError if the CI platform does not allow one of these secret names from the file ``path``."""
    for name in names:
        if hint := PLATFORMS[platform].secret_name_problem(name):
            raise UsageError(f"{path}: {name} cannot be a secret on {PLATFORMS[platform].title}", hint=hint)


def _find_secret_references(value: object) -> Iterator[SecretRef | SecretSource]:
    """Yield all secret references that are nested in a value."""
    match value:
        case SecretRef() | SecretSource():
            yield value
        case Struct():
            for child in structs.astuple(value):
                yield from _find_secret_references(child)
        case dict():
            for child in value.values():
                yield from _find_secret_references(child)
        case tuple():
            for child in value:
                yield from _find_secret_references(child)
        case _:
            pass
