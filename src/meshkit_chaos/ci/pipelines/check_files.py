"""Find and check a repository's pipeline files, for ``pipelines check`` and ``ci check``."""

from collections.abc import Callable
from pathlib import Path

from meshkit_chaos.base.errors import DocumentError, Problem, UsageError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.pipelines.checks.hidden_failures import uses_meshkit_chaos
from meshkit_chaos.ci.pipelines.checks.jobs import link_definitions
from meshkit_chaos.ci.pipelines.checks.repository import Regenerate, check_pipelines
from meshkit_chaos.ci.pipelines.platforms.model import PipelineDefinition
from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.scenario.project.lookup import find_project
from meshkit_chaos.scenario.project.settings import ProjectSettings

FOUND, NOTHING_CHECKED = 1, 2


def check_pipeline_files(
    paths: tuple[Path, ...], regenerate: Regenerate, *, show: Callable[[list[Problem], dict[str, bytes]], None]
) -> int:
    """Pass the problems and the content of their files to ``show``, and return the exit code."""
    project = find_project(Path())
    read: list[PipelineDefinition] = []
    problems: list[Problem] = []
    sources: dict[str, bytes] = {}
    unreadable = 0
    for path in _find_pipeline_files(paths, project):
        sources[str(path)] = _read_file(path)
        try:
            definition = read_definition(sources[str(path)], path=str(path))
        except DocumentError as error:
            problems += error.problems
            unreadable += 1
            continue
        read.append(definition)
    used = sum(map(uses_meshkit_chaos, link_definitions(read)))
    problems += check_pipelines(read, project, regenerate)
    others = {problem.path: Path(problem.path) for problem in problems if problem.path not in sources}
    show(problems, sources | {name: _read_file(path) for name, path in others.items() if path.is_file()})
    logger.info(
        f"{format_count(len(sources), 'file')} read, {used} calling meshkit-chaos; {format_count(len(problems), 'problem')} "
        "found"
    )
    if unreadable:
        return DocumentError.exit_code
    if any(problem.severity == "error" for problem in problems):
        return FOUND
    if not used:
        logger.warning("nothing was checked, because no file calls meshkit-chaos")
        return NOTHING_CHECKED
    return 0


def _find_pipeline_files(paths: tuple[Path, ...], project: ProjectSettings) -> list[Path]:
    """Expand files and directories into pipeline YAML files. Without paths, use the standard locations and the release jobs."""
    if not paths:
        patterns = (pattern for platform in PLATFORMS.values() for pattern in platform.file_patterns)
        standard = (path for pattern in patterns for path in project.folder.glob(pattern))
        declared = (project.folder / release.file for release in project.release_jobs or ())
        return sorted({path.resolve(): path for path in (*filter(Path.is_file, declared), *standard)}.values())
    found: list[Path] = []
    for path in paths:
        found += sorted([*path.glob("*.yml"), *path.glob("*.yaml")]) if path.is_dir() else [path]
    return found


def _read_file(path: Path) -> bytes:
    """Return the content of a file. Raises UsageError if it cannot be read."""
    try:
        return path.read_bytes()
    except OSError as error:
        raise UsageError(
            f"{path} cannot be read: {error.strerror}", hint="pass pipeline files, or directories that contain them"
        ) from error
