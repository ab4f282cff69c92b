"""Load a scenario test file, and run its tests in virtual time or against recorded runs."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.errors import DocumentError, JournalDamaged, Problem, UsageError
from meshkit_chaos.input_files import load_both, read_document, refused
from meshkit_chaos.logs import logger
from meshkit_chaos.report.scenario_test_results import ScenarioTestReport
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario, ScenarioFile
from meshkit_chaos.scenario.simulated_world import ScenarioTest, TestFile

_MEMORY: Final = Path("/dev/shm")  # noqa: S108  # test records are temporary, so avoid disk syncs


def short_lived_folder() -> Path | None:
    """Return a memory-backed directory for temporary records, or None if this machine has no writable one."""
    return _MEMORY if os.access(_MEMORY, os.W_OK) else None


@dataclass(frozen=True, slots=True, kw_only=True)
class TestDocument:
    """A scenario test file, together with the scenarios and the environment that it tests."""

    path: Path
    tests: TestFile
    scenarios: ScenarioFile
    environment: EnvironmentDescription


def load_test_document(file: Path) -> TestDocument:
    """Load a test file, its scenarios and their environment. Raises DocumentError with the problems of all three files."""
    from meshkit_chaos.scenario.load_tests import load_tests  # noqa: PLC0415  # start-up time

    if not file.is_file():
        raise UsageError(f"the test file {file} does not exist", hint="`meshkit-chaos init` and `meshkit-chaos new` create one")
    data = read_document(file)
    sources = {str(file): data}
    alone = load_tests(data, path=str(file))
    if alone.value is None:
        raise refused(alone.problems, sources)
    place = file.parent / alone.value.scenarios
    own = file.parent / alone.value.environment if alone.value.environment else None
    try:
        scenarios, environment, _ = load_both(place, own)
    except DocumentError as error:
        checked = load_tests(data, path=str(file))
        raise refused((*error.problems, *checked.problems), _read_all(error.problems, sources)) from None
    checked = load_tests(data, path=str(file), scenarios=scenarios, environment=environment)
    if checked.value is None:
        raise refused(checked.problems, sources)
    return TestDocument(path=file, tests=checked.value, scenarios=scenarios, environment=environment)


def _read_all(problems: tuple[Problem, ...], sources: dict[str, bytes]) -> dict[str, bytes]:
    """Return ``sources`` extended with the content of every file that a problem refers to, by path."""
    return {**{path: read_document(Path(path)) for path in {problem.path for problem in problems}}, **sources}


def run_test_file(document: TestDocument, *, strict: bool) -> ScenarioTestReport:
    """Run every test of a scenario test file, and return the results and the objectives that no test makes fail."""
    from meshkit_chaos.campaign.scenario_tests import rehearse, untested  # noqa: PLC0415  # start-up time
    from meshkit_chaos.report.scenario_test_results import ScenarioTestReport  # noqa: PLC0415  # start-up time

    results = []
    with tempfile.TemporaryDirectory(dir=short_lived_folder(), prefix="meshkit-chaos-test-") as folder:
        for number, (test, scenario) in enumerate(_pairs(document)):
            own = Path(folder) / str(number)
            results.append(rehearse(test, scenario, document.environment, folder=own, base=document.path.parent))
    scenarios = document.scenarios.scenarios
    missing = untested(scenarios, results)
    if not results:
        logger.warning("nothing was tested")
    return ScenarioTestReport(
        path=str(document.path),
        results=tuple(results),
        untested=missing,
        objectives=sum(not objective.informational for scenario in scenarios for objective in scenario.objectives),
        strict=strict,
    )


def _pairs(document: TestDocument) -> Iterator[tuple[ScenarioTest, Scenario]]:
    """Yield each test with each scenario that it applies to, in file order."""
    from meshkit_chaos.scenario.load_tests import tested_scenarios  # noqa: PLC0415  # start-up time

    for test in document.tests.tests:
        about = tested_scenarios(test, document.scenarios.scenarios)
        if test.record is not None:
            about = (_recorded(test, document),)
        for scenario in about:
            yield test, scenario


def _recorded(test: ScenarioTest, document: TestDocument) -> Scenario:
    """Return the current version of the scenario against which a test's recorded run is evaluated.

    Raises UsageError if the recording is damaged or belongs to another scenario.
    """
    from meshkit_chaos.journal.record_reader import read_record  # noqa: PLC0415  # start-up time

    place = f"{document.path}:{test.line}"
    assert test.record is not None
    try:
        started = read_record(document.path.parent / test.record).started
    except JournalDamaged as error:
        raise UsageError(f"{place}: {error.message}", hint=error.hint) from error
    name = test.scenario or (started.plan.scenario.id if started else "")
    found = next((scenario for scenario in document.scenarios.scenarios if scenario.id == name), None)
    if found is None or started is None or started.plan.scenario.id != name:
        ran = started.plan.scenario.id if started else "an unreadable scenario"
        raise UsageError(
            f"{place}: the recording is a run of {ran}; expected {name or 'a scenario of ' + document.scenarios.path}"
        )
    return found
