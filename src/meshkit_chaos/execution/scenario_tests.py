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
from meshkit_chaos.report.rehearsal import Rehearsal
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario, ScenarioFile
from meshkit_chaos.scenario.world import ScenarioTest, TestFile

_MEMORY: Final = Path("/dev/shm")  # noqa: S108  # the records of tests live for a moment: no disk has to sync them


def short_lived_folder() -> Path | None:
    """Where records may lie that nobody keeps: in memory, where the machine has such a place."""
    return _MEMORY if os.access(_MEMORY, os.W_OK) else None


@dataclass(frozen=True, slots=True, kw_only=True)
class TestDocument:
    """A test document with what it is about."""

    path: Path
    tests: TestFile
    scenarios: ScenarioFile
    environment: EnvironmentDescription


def load_test_document(file: Path) -> TestDocument:
    """Load a test document, its scenarios and their environment. Raises DocumentError with every problem of all three."""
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
    return {**{path: read_document(Path(path)) for path in {problem.path for problem in problems}}, **sources}


def run_test_file(document: TestDocument, *, strict: bool) -> Rehearsal:
    from meshkit_chaos.campaign.rehearsal import rehearse, untested  # noqa: PLC0415  # start-up time
    from meshkit_chaos.report.rehearsal import Rehearsal  # noqa: PLC0415  # start-up time

    results = []
    with tempfile.TemporaryDirectory(dir=short_lived_folder(), prefix="meshkit-chaos-test-") as folder:
        for number, (test, scenario) in enumerate(_pairs(document)):
            own = Path(folder) / str(number)
            results.append(rehearse(test, scenario, document.environment, folder=own, base=document.path.parent))
    scenarios = document.scenarios.scenarios
    missing = untested(scenarios, results)
    if not results:
        logger.warning("nothing was tested")
    return Rehearsal(
        path=str(document.path),
        results=tuple(results),
        untested=missing,
        objectives=sum(not objective.informational for scenario in scenarios for objective in scenario.objectives),
        strict=strict,
    )


def _pairs(document: TestDocument) -> Iterator[tuple[ScenarioTest, Scenario]]:
    """Each test with each scenario that it is about, in the order of the document."""
    from meshkit_chaos.scenario.load_tests import scenarios_of  # noqa: PLC0415  # start-up time

    for test in document.tests.tests:
        about = scenarios_of(test, document.scenarios.scenarios)
        if test.record is not None:
            about = (_recorded(test, document),)
        for scenario in about:
            yield test, scenario


def _recorded(test: ScenarioTest, document: TestDocument) -> Scenario:
    """The scenario of today by which a recorded run is judged again."""
    from meshkit_chaos.journal.reading import read_record  # noqa: PLC0415  # start-up time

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
