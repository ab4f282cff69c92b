"""Load a scenario test file, and run its tests in virtual time or against recorded runs."""

import os
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import DocumentError, JournalDamaged, Problem, UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.run.scenario_tests.output import ScenarioTestReport
from meshkit_chaos.run.scenario_tests.runner import find_untested_objectives, run_scenario_test
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import build_document_error, load_scenarios_and_environment, read_document
from meshkit_chaos.scenario.model import Scenario, ScenarioFile
from meshkit_chaos.scenario.testing.loading import load_tests, scenarios_under_test
from meshkit_chaos.scenario.testing.model import ScenarioTest, TestFile
from meshkit_chaos.verdict.journal.reader import read_record

_RAM_DISK: Final = Path("/dev/shm")  # noqa: S108  # test records are temporary, so avoid disk syncs


def find_ram_disk() -> Path | None:
    """Return a memory-backed directory for temporary records, or None if this machine has no writable one."""
    return _RAM_DISK if os.access(_RAM_DISK, os.W_OK) else None


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadedTestFile:
    """A scenario test file, together with the scenarios and the environment that it tests."""

    path: Path
    tests: TestFile
    scenarios: ScenarioFile
    environment: EnvironmentDescription


def load_test_file(file: Path) -> LoadedTestFile:
    """Load a test file, its scenarios and their environment. Raises DocumentError with the problems of all three files."""
    if not file.is_file():
        raise UsageError(f"the test file {file} does not exist", hint="`meshkit-chaos init` and `meshkit-chaos new` create one")
    data = read_document(file)
    sources = {str(file): data}
    standalone = load_tests(data, path=str(file))
    if standalone.value is None:
        raise build_document_error(standalone.problems, sources)
    scenario_path = file.parent / standalone.value.scenarios
    environment_path = file.parent / standalone.value.environment if standalone.value.environment else None
    try:
        scenarios, environment, _ = load_scenarios_and_environment(scenario_path, environment_path)
    except DocumentError as error:
        checked = load_tests(data, path=str(file))
        raise build_document_error(
            (*error.problems, *checked.problems), _read_problem_sources(error.problems, sources)
        ) from None
    checked = load_tests(data, path=str(file), scenarios=scenarios, environment=environment)
    if checked.value is None:
        raise build_document_error(checked.problems, sources)
    return LoadedTestFile(path=file, tests=checked.value, scenarios=scenarios, environment=environment)


def _read_problem_sources(problems: tuple[Problem, ...], sources: dict[str, bytes]) -> dict[str, bytes]:
    """Return ``sources`` (file contents by path), extended with every file that one of the lint problems refers to."""
    return {**{path: read_document(Path(path)) for path in {problem.path for problem in problems}}, **sources}


def run_test_file(test_file: LoadedTestFile, *, strict: bool) -> ScenarioTestReport:
    """Run every test of a scenario test file, and return the results and the objectives that no test makes fail."""
    results = []
    with tempfile.TemporaryDirectory(dir=find_ram_disk(), prefix="meshkit-chaos-test-") as folder:
        for number, (test, scenario) in enumerate(_pair_tests_with_scenarios(test_file)):
            test_dir = Path(folder) / str(number)
            results.append(
                run_scenario_test(test, scenario, test_file.environment, folder=test_dir, base=test_file.path.parent)
            )
    scenarios = test_file.scenarios.scenarios
    missing = find_untested_objectives(scenarios, results)
    if not results:
        logger.warning("nothing was tested")
    return ScenarioTestReport(
        path=str(test_file.path),
        results=tuple(results),
        untested=missing,
        objectives=sum(not objective.informational for scenario in scenarios for objective in scenario.objectives),
        strict=strict,
    )


def _pair_tests_with_scenarios(test_file: LoadedTestFile) -> Iterator[tuple[ScenarioTest, Scenario]]:
    """Yield each test with each scenario that it applies to, in file order."""
    for test in test_file.tests.tests:
        scenarios = scenarios_under_test(test, test_file.scenarios.scenarios)
        if test.record is not None:
            scenarios = (_find_scenario_for_recording(test, test_file),)
        for scenario in scenarios:
            yield test, scenario


def _find_scenario_for_recording(test: ScenarioTest, test_file: LoadedTestFile) -> Scenario:
    """Return the current version of the scenario against which a test's recorded run is evaluated.

    Raises UsageError if the recording is damaged or belongs to another scenario.
    """
    location = f"{test_file.path}:{test.line}"
    assert test.record is not None
    try:
        started = read_record(test_file.path.parent / test.record).started
    except JournalDamaged as error:
        raise UsageError(f"{location}: {error.message}", hint=error.hint) from error
    name = test.scenario or (started.plan.scenario.id if started else "")
    found = next((scenario for scenario in test_file.scenarios.scenarios if scenario.id == name), None)
    if found is None or started is None or started.plan.scenario.id != name:
        ran = started.plan.scenario.id if started else "an unreadable scenario"
        raise UsageError(
            f"{location}: the recording is a run of {ran}; expected {name or 'a scenario of ' + test_file.scenarios.path}"
        )
    return found
