"""The scenarios, the environment and the tested files, for commands that plan but do not run."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.environments.registry import environment_folder, list_environment_ids
from meshkit_chaos.environments.state import load_state
from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import load_scenarios_and_environment, load_scenarios_for
from meshkit_chaos.scenario.model import Scenario, ScenarioFile, ScenarioFilter
from meshkit_chaos.verdict.tested_files import INPUTS, FileList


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


_MAX_NAMES: Final = 12


class FilesPreview(NamedTuple):
    """The keys that ``plan --format json`` adds in a git repository. ``TestedFiles`` explains them."""

    commit: str
    system: FileList
    test: FileList
    edited: tuple[str, ...]
    edited_tests: tuple[str, ...]


def preview_tested_files(environment: EnvironmentDescription, scenarios: Sequence[Scenario], file: str) -> FilesPreview | None:
    """Return what a run of HEAD would record, or None if there is no commit."""
    checkout = Checkout.containing(Path(environment.path)) or Checkout.containing(Path())
    if checkout is None or not (commit := checkout.resolve("HEAD")):
        return None
    files = FilesOfCommit(checkout, commit, environment, scenarios, file)
    system, settings = files.system_of(commit, files.find_edits()), files.read_settings()
    test, edited_tests = files.list_test()
    return FilesPreview(commit, files.shorten(system, settings), test, files.differences(system, settings), edited_tests)


def format_preview(files: FilesPreview) -> str:
    """Return the names in both lists, and the files that differ from the commit."""
    rows = (
        ("system", [name for name in files.system if name != INPUTS]),  # the other entries include those files
        ("test", list(files.test)),
        ("uncommitted", list(dict.fromkeys((*files.edited, *files.edited_tests)))),
    )
    lines = (f"  {label:<12} {_format_names(paths)}" for label, paths in rows if paths)
    return "\n".join([f"files of commit {files.commit[:12]}", *lines])


def _format_names(paths: Iterable[str]) -> str:
    names = list(map(one_line, paths))
    return ", ".join(names[:_MAX_NAMES]) + (f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else "")
