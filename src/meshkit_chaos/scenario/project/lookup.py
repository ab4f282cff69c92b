"""Find the project file from a directory, in the working tree or at a trusted git ref."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import lru_cache
from pathlib import Path

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.base.git import read_committed_file
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import without_password
from meshkit_chaos.scenario.input_files import SCENARIOS, build_document_error, named_environment_file, read_document
from meshkit_chaos.scenario.project.loader import load_project
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings, is_file_name

_trusted_ref: ContextVar[str | None] = ContextVar("trusted_ref", default=None)


@contextmanager
def reading_project_at(ref: str | None) -> Iterator[None]:
    """Make ``current_project`` read the file at a git ref, so that the checked-out commit cannot change its own settings."""
    token = _trusted_ref.set(ref)
    try:
        yield
    finally:
        _trusted_ref.reset(token)


def current_project() -> ProjectSettings:
    """Return the project of the working directory. Raises DocumentError if its file is invalid."""
    return find_project(Path(), _trusted_ref.get())


def project_or_defaults(start: Path = Path()) -> ProjectSettings:
    """Return a directory's project, or the defaults if its file is invalid. A typo must not prevent a rollback or a lint."""
    try:
        return find_project(start)
    except ChaosError:
        return ProjectSettings()


def find_project(start: Path, ref: str | None = None) -> ProjectSettings:
    """Return the settings in the nearest project file, or the defaults if there is none. Raises DocumentError.

    A directory with a scenario file that the project does not list, such as an example, is not part of the project.
    """
    found = find_project_file(start, ref)
    if found is None:
        return ProjectSettings()
    project = parse_project(*found)
    own = os.path.relpath(start / SCENARIOS, project.folder)
    separate = own != SCENARIOS and own not in project.scenarios and _read(start / SCENARIOS, ref) is not None
    return ProjectSettings() if separate else project


def find_project_of_policy(policy: Path, ref: str | None) -> ProjectSettings:
    """Return the working directory's project if this is its policy, and otherwise the project of the policy's directory."""
    own = find_project(Path(), ref)
    return own if policy == own.policy_file or policy.parent == Path() else find_project(policy.parent, ref)


def find_project_file(start: Path, ref: str | None = None) -> tuple[Path, bytes] | None:
    """Return the path and content of the nearest project file in ``start`` or above it, within its git repository."""
    try:
        absolute = start.resolve()
        for folder in (absolute, *absolute.parents):
            path = Path(os.path.relpath(folder / PROJECT_FILE))
            if (data := _read(path, ref)) is not None:
                # Anyone can create a file in a shared parent directory, such as /tmp.
                if ref or folder == absolute or path.stat().st_uid in (os.getuid(), absolute.stat().st_uid):
                    return path, data
                logger.debug(f"{path} belongs to another user, and is ignored")
            if (folder / ".git").exists():
                break
    except OSError:  # the working directory was deleted, or a parent is not accessible
        pass
    return None


@lru_cache(maxsize=8)
def parse_project(path: Path, data: bytes) -> ProjectSettings:
    """Return the settings in a project file's content. Raises DocumentError."""
    loaded = load_project(data, path=str(path))
    if loaded.value is None:
        error = build_document_error(loaded.problems, {str(path): data})
        error.message = without_password(error.message)
        raise error
    return loaded.value


def _read(path: Path, ref: str | None) -> bytes | None:
    """Return a file's content in the working tree or at a ref, or None if there is no such file."""
    if ref is None:
        return read_document(path) if path.is_file() else None
    return read_committed_file(path.parent, ref, f"./{path.name}")


def existing_overrides(project: ProjectSettings) -> Path | None:
    """Return the project's overrides file, if a command in this directory would not find it by itself."""
    return project.overrides_file if project.folder != Path() and project.overrides_file.is_file() else None


def default_environment(project: ProjectSettings, file: Path) -> str:
    """Return the project's first environment, unless the scenario file names its own.

    The project lists the environments of CI, which may be shared. A local run must not move there unnoticed.
    """
    if not project.environments or not file.is_file() or named_environment_file(file, read_document(file)):
        return ""
    first = project.environments[0]
    return str(project.folder / first) if is_file_name(first) else first
