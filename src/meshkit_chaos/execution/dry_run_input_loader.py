"""Load the scenarios and the environment for a command that plans but does not run."""

from __future__ import annotations

from pathlib import Path

from meshkit_chaos.environments.persistent_registry import environment_folder, list_environment_ids
from meshkit_chaos.environments.state_directory import load_state
from meshkit_chaos.input_files import load_scenarios_and_environment, load_scenarios_for
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import ScenarioFile, ScenarioFilter


def load_for_plan(
    file: Path, environment: str | None, is_selected: ScenarioFilter
) -> tuple[ScenarioFile, EnvironmentDescription]:
    """Load a scenario file and its environment description, for a command that plans runs without executing them.

    ``environment`` is a file or the id of a running environment.
    """
    if environment is not None and not Path(environment).exists() and environment in list_environment_ids():
        state = load_state(environment_folder(environment))
        if state is not None:
            return load_scenarios_for(file, state.description, is_selected), state.description
    scenarios, description, _ = load_scenarios_and_environment(file, Path(environment) if environment else None, is_selected)
    return scenarios, description
