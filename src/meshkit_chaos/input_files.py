"""Read the user's YAML files from disk with a size limit, and report all their problems in one error."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

from meshkit_chaos.errors import DocumentError, Problem, UsageError

if TYPE_CHECKING:
    from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
    from meshkit_chaos.scenario.lint.similar_names import ScenarioLabels
    from meshkit_chaos.scenario.model import ScenarioFile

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


def load_sibling_labels(file: Path) -> ScenarioLabels | None:
    """Return the owners, modules and tags in the scenario file next to ``file``, or None if it is missing or invalid."""
    from meshkit_chaos.scenario.lint.similar_names import collect_scenario_labels  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.yaml_file_loaders import load_scenarios  # noqa: PLC0415  # start-up time

    scenario_file = file.parent / SCENARIOS
    value = load_scenarios(read_document(scenario_file), path=str(scenario_file)).value if scenario_file.is_file() else None
    return collect_scenario_labels(value.scenarios) if value is not None else None


def load_scenarios_and_environment(
    file: Path, environment: Path | None
) -> tuple[ScenarioFile, EnvironmentDescription, tuple[Problem, ...]]:
    """Load a scenario file and its environment, and return both with their warnings.

    ``environment`` replaces the environment file that the scenario file names. Raises UsageError if there is neither, and
    DocumentError with all problems of both files.
    """
    from meshkit_chaos.scenario.yaml_file_loaders import load_environment, load_scenarios  # noqa: PLC0415  # start-up time

    data = read_document(file)
    environment_file = environment or named_environment_file(file, data)
    if environment_file is None:
        raise UsageError(f"{file} does not name an environment", hint="add `environment: FILE` to it, or pass --env FILE")
    loaded_environment = load_environment(read_document(environment_file), path=str(environment_file))
    loaded = load_scenarios(data, path=str(file), environment=loaded_environment.value)
    problems = (*loaded_environment.problems, *loaded.problems)
    if loaded_environment.value is None or loaded.value is None:
        raise build_document_error(problems, {str(environment_file): read_document(environment_file), str(file): data})
    return loaded.value, loaded_environment.value, problems


def load_checked_scenarios(file: Path) -> ScenarioFile:
    """Load a scenario file, and check it against its environment file if it names one. Raises DocumentError."""
    return (
        load_scenarios_and_environment(file, None)[0]
        if named_environment_file(file, read_document(file))
        else load_scenarios_alone(file)
    )


def load_scenarios_alone(file: Path) -> ScenarioFile:
    """Load a scenario file without any environment. Raises DocumentError with every problem."""
    return load_scenarios_for(file, None)


def load_environment_file(file: Path) -> EnvironmentDescription:
    """Load an environment file. Raises DocumentError with every problem."""
    from meshkit_chaos.scenario.yaml_file_loaders import load_environment  # noqa: PLC0415  # start-up time

    data = read_document(file)
    loaded = load_environment(data, path=str(file))
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(file): data})
    return loaded.value


def load_scenarios_for(file: Path, environment: EnvironmentDescription | None) -> ScenarioFile:
    """Load a scenario file for a known environment. Raises DocumentError with every problem."""
    from meshkit_chaos.scenario.yaml_file_loaders import load_scenarios  # noqa: PLC0415  # start-up time

    data = read_document(file)
    loaded = load_scenarios(data, path=str(file), environment=environment)
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(file): data})
    return loaded.value


def named_environment_file(file: Path, data: bytes) -> Path | None:
    """Return the path of the environment file that a scenario file with this content names, or None.

    The name is relative to the scenario file. Raises DocumentError if the scenario file is invalid.
    """
    from meshkit_chaos.scenario.yaml_file_loaders import load_scenarios  # noqa: PLC0415  # start-up time

    loaded = load_scenarios(data, path=str(file))
    if loaded.value is None:
        raise build_document_error(loaded.problems, {str(file): data})
    return file.parent / loaded.value.environment if loaded.value.environment else None


def build_document_error(problems: tuple[Problem, ...], sources: dict[str, bytes]) -> DocumentError:
    """Build an error whose message shows each problem with its source line. ``sources`` maps paths to contents."""
    from meshkit_chaos.yaml_loading.problem_formatting import render_problems  # noqa: PLC0415  # start-up time

    error = DocumentError(problems)
    error.message = render_problems(problems, sources).rstrip("\n")
    return error
