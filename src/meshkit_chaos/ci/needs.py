"""What the scenarios of a project need from a CI runner."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.needs import Need
from meshkit_chaos.run.request import Selection
from meshkit_chaos.scenario.input_files import load_scenarios_and_environment
from meshkit_chaos.scenario.project.settings import ProjectSettings
from meshkit_chaos.scenario.selection import select_scenarios


def list_file_needs(file: Path, environment: Path | None, selection: Selection) -> list[Need]:
    """Return the needs of a file's selected scenarios. Invalid files have none, because they cannot run."""
    patterns, tags = selection.patterns, selection.tags
    with suppress(ChaosError):
        loaded, description, _ = load_scenarios_and_environment(file, environment, lambda _: False)
        chosen = select_scenarios(loaded.scenarios, patterns=patterns, tags=tags)
        chosen = selection.shard.part(chosen) if selection.shard else chosen
        driver = load_driver(description)
        of_faults = [need for scenario in chosen for need in driver.list_scenario_needs(description, scenario)]
        return [*driver.list_deployment_needs(description), *of_faults] if chosen else []
    return []


def list_project_needs(project: ProjectSettings, environments: Iterable[str], tags: tuple[str, ...] = ()) -> Iterator[Need]:
    """Yield the scenarios' needs in each environment. An empty name stands for the one that a scenario file names."""
    for name in environments:
        for file in project.scenarios:
            yield from list_file_needs(project.folder / file, project.folder / name if name else None, Selection(tags=tags))
