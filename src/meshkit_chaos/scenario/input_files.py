"""Read the user's YAML files from disk with a size limit, and report all their problems in one error."""

from functools import partial
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import DocumentError, Problem, UsageError
from meshkit_chaos.scenario.environment.inheritance import merge_with_bases
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.lint.similar_names import ScenarioLabels, collect_scenario_labels
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.scenario.model import ScenarioFile, ScenarioFilter
from meshkit_chaos.scenario.yaml.problem_formatting import render_problems

SCENARIOS: Final = "chaos-scenarios.yaml"
TESTS: Final = "chaos-scenarios.test.yaml"
POLICY: Final = "chaos-gate.yaml"
OVERRIDES: Final = "chaos-overrides.yaml"
ROUTES: Final = "chaos-notify.yaml"
MODULES: Final = "chaos-modules.yaml"
_MAX_BYTES: Final = 2 * 1024 * 1024 + 1  # one over the loader's limit, so that it reports "too large"


def read_document(path: Path) -> bytes:
    """Read the bytes of a user's YAML file. Raises UsageError if it cannot be read.

    At most one byte more than the size limit is read, so that the parser can report a file that is too large.
    """
    try:
        with path.open("rb") as file:
            return file.read(_MAX_BYTES)
    except OSError as error:
        hint = (
            "pass its path with --file, or create an example with `meshkit-chaos init`"
            if path.name == SCENARIOS
            else "check the path"
        )
        raise UsageError(f"{path} cannot be read: {error.strerror}", hint=hint) from error


def read_if_possible(path: str) -> bytes | None:
    """Return the bytes of a user's YAML file, or None if it is not a regular file that can be read."""
    try:
        return read_document(Path(path)) if Path(path).is_file() else None
    except OSError, UsageError:
        return None


parse_scenarios: Final = partial(load_scenarios, read_file=read_if_possible)
"""Loads the content of a scenario file whose ``path`` is on disk, where its rule files are too."""


def read_environment_sources(file: Path) -> dict[str, bytes]:
    """Return the content of an environment file and of the files that it extends, by path. Raises UsageError."""
    return merge_with_bases(read_document(file), path=str(file), read_base=read_if_possible).sources


def load_environment_if_valid(file: Path) -> EnvironmentDescription | None:
    try:
        return load_environment_file(file) if file.is_file() else None
    except DocumentError:
        return None


def load_sibling_labels(file: Path) -> ScenarioLabels | None:
    """Return the owners, modules and tags in the scenario file next to ``file``, or None if it is missing or invalid."""
    scenario_file = file.parent / SCENARIOS
    value = parse_scenarios(read_document(scenario_file), path=str(scenario_file)).value if scenario_file.is_file() else None
    return collect_scenario_labels(value.scenarios) if value is not None else None


def load_scenarios_and_environment(
    file: Path, environment: Path | None, is_selected: ScenarioFilter | None = None
) -> tuple[ScenarioFile, EnvironmentDescription, tuple[Problem, ...]]:
    """Load a scenario file and its environment, and return both with their warnings.

    ``environment`` replaces the environment file that the scenario file names. Raises UsageError if there is neither, and
    DocumentError with all problems of both files. With ``is_selected``, only those scenarios have to fit the environment.
    """
    data = read_document(file)
    environment_file = environment or named_environment_file(file, data)
    if environment_file is None:
        raise UsageError(f"{file} does not name an environment", hint="add `environment: FILE` to it, or pass --env FILE")
    sources = read_environment_sources(environment_file)
    loaded_environment = load_environment(sources[str(environment_file)], path=str(environment_file), read_base=sources.get)
    loaded = parse_scenarios(data, path=str(file), environment=loaded_environment.value, is_selected=is_selected)
    problems = (*loaded_environment.problems, *loaded.problems)
    if loaded_environment.value is None or loaded.value is None:
        raise build_document_error(problems, {**sources, str(file): data})
    return loaded.value, loaded_environment.value, problems


def load_checked_scenarios(file: Path, is_selected: ScenarioFilter | None = None) -> ScenarioFile:
    """Load a scenario file, and check it against its environment file if it names one. Raises DocumentError."""
    return (
        load_scenarios_and_environment(file, None, is_selected)[0]
        if named_environment_file(file, read_document(file))
        else load_scenarios_alone(file)
    )


def load_scenarios_alone(file: Path) -> ScenarioFile:
    """Load a scenario file without any environment. Raises DocumentError with every problem."""
    return load_scenarios_for(file, None)


def load_environment_file(file: Path) -> EnvironmentDescription:
    """Load an environment file. Raises DocumentError with every problem."""
    sources = read_environment_sources(file)
    loaded = load_environment(sources[str(file)], path=str(file), read_base=sources.get)
    if loaded.value is None:
        raise build_document_error(loaded.problems, sources)
    return loaded.value


def load_scenarios_for(
    file: Path, environment: EnvironmentDescription | None, is_selected: ScenarioFilter | None = None
) -> ScenarioFile:
    """Load a scenario file for a known environment. Raises DocumentError with every problem."""
    data = read_document(file)
    loaded = parse_scenarios(data, path=str(file), environment=environment, is_selected=is_selected)
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(file): data})
    return loaded.value


def named_environment_file(file: Path, data: bytes) -> Path | None:
    """Return the path of the environment file that a scenario file with this content names, or None.

    The name is relative to the scenario file. Raises DocumentError if the scenario file is invalid.
    """
    loaded = parse_scenarios(data, path=str(file))
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(file): data})
    return file.parent / loaded.value.environment if loaded.value.environment else None


def build_document_error(problems: tuple[Problem, ...], sources: dict[str, bytes]) -> DocumentError:
    """Build an error whose message shows each problem with its source line. ``sources`` maps paths to contents."""
    error = DocumentError(problems)
    error.message = render_problems(problems, sources).rstrip("\n")
    return error
