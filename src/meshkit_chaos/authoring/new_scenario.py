"""Append a scenario and its tests to existing files, leaving the rest of their text unchanged."""

import os
import shutil
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import Any

from meshkit_chaos.base.encodings import as_utf8, plain_utf8
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.feasibility import find_static_rejections
from meshkit_chaos.run.scenario_tests.files import find_ram_disk, load_test_file
from meshkit_chaos.run.scenario_tests.proposals import ProposedTests, propose_tests
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import (
    build_document_error,
    load_environment_file,
    load_scenarios_and_environment,
    parse_scenarios,
    read_document,
)
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.sketch import ScenarioSketch
from meshkit_chaos.scenario.testing.loading import shared_test_settings
from meshkit_chaos.scenario.yaml.insertion import append_under_key, has_spaced_items, keys_at, quote_if_needed
from meshkit_chaos.scenario.yaml.parser import parse_yaml


def read_scenario_file(file: Path, environment: Path | None) -> tuple[str, tuple[Scenario, ...], EnvironmentDescription]:
    """Return the file's text, its scenarios and their environment. The file may be missing, or have no scenario yet."""
    if not file.is_file() or not plain_utf8(read_document(file)).strip():
        if environment is None:
            hint = "to create it, add --env FILE with your environment file; `meshkit-chaos init` writes an example of both"
            raise UsageError(f"the scenario file {file} does not exist or is empty", hint=hint)
        path = os.path.relpath(environment, file.parent)
        return f"version: 1\nenvironment: {quote_if_needed(path)}\n", (), load_environment_file(environment)
    root = parse_yaml(read_document(file), path=str(file)).root
    if root is None or not isinstance(root.data, dict) or root.data.get("scenarios"):
        scenarios, description, _ = load_scenarios_and_environment(file, environment)
        return _read_text(file), scenarios.scenarios, description
    named = root.data.get("environment")
    if environment is None and not isinstance(named, str):
        raise UsageError(f"{file} does not name an environment", hint="add `environment: FILE` to it, or pass --env FILE")
    return _read_text(file), (), load_environment_file(environment or file.parent / str(named))


def _read_text(file: Path) -> str:
    return as_utf8(read_document(file)).decode("utf-8")


def append_scenario(sketch: ScenarioSketch, file: Path, text: str, description: EnvironmentDescription) -> tuple[str, Scenario]:
    """Return the scenario file's text with a new scenario appended, and that scenario as it will be loaded.

    ``sketch`` describes the new scenario. Raises DocumentError if the result has lint errors, and UsageError if the scenario
    cannot be inserted into the text.
    """
    shared = keys_at(text, "defaults")
    item = sketch.text(steady_state="steady_state" not in shared, spread="spread" not in shared)
    try:
        for block in sketch.indicators_yaml():
            text = append_under_key(text, "indicators", block)
        text = append_under_key(text, "scenarios", ("\n" if has_spaced_items(text, "scenarios") else "") + item)
    except ValueError as error:
        parts = [*(f"to `indicators`:\n{block}" for block in sketch.indicators_yaml()), f"to `scenarios`:\n{item}"]
        hint = f"nothing was written; add this by hand\n{''.join(parts).rstrip()}"
        raise UsageError(f"{file}: {error}", hint=hint) from None
    loaded = parse_scenarios(text.encode(), path=str(file), environment=description, find_rejections=find_static_rejections)
    if loaded.value is None:
        hint = "add the scenario with --target count=1, then raise its `target` and `blast_radius` in the file"
        errors = tuple(replace(one, hint=hint) if "blast_radius" in one.hint else one for one in loaded.errors)
        raise build_document_error(errors, {str(file): text.encode()})
    assert loaded.value.scenarios[-1].id == sketch.id
    return text, loaded.value.scenarios[-1]


def write_with_tests(file: Path, text: str, scenario: Scenario, description: EnvironmentDescription) -> None:
    """Write the scenario file's new text, and append generated tests for the scenario to its test file."""
    tests = derive_test_file_path(file)
    shared: dict[str, Any] = {}
    if tests.is_file():
        load_test_file(tests)  # report errors in the test file before writing anything
        shared = shared_test_settings(tests.read_bytes(), path=str(tests))
    proposal = _generate_tests(scenario, description, shared)
    test_text = _append_tests(tests, file, proposal)
    _replace_files({file: text} if test_text is None else {file: text, tests: test_text})
    logger.info(f"{file}: scenario {scenario.id} added")
    if test_text is not None:
        logger.info(f"{tests}: {format_count(len(proposal.tests), 'test')} added; run with: meshkit-chaos test {tests}")
    if proposal.obstacle:
        logger.warning(
            f"{tests}: could not generate a test in which {scenario.id} passes; change the scenario, or write its tests by "
            f"hand. On a healthy simulated system: {proposal.obstacle}"
        )
    elif proposal.never_failed:
        logger.warning(
            f"{tests}: could not generate a test in which these objectives fail: {', '.join(proposal.never_failed)}; write "
            "one by hand"
        )


def _replace_files(texts: dict[Path, str]) -> None:
    """Replace the content of several files. All new content is written to disk before the first file is replaced.

    Raises UsageError if a file cannot be written.
    """
    staged = {path.resolve(): path.resolve().with_name(f".{path.name}.new") for path in texts}
    try:
        for path, text in texts.items():
            staged[path.resolve()].write_bytes(text.encode())
        for path, temporary in staged.items():
            if path.exists():
                shutil.copymode(path, temporary)
            temporary.replace(path)
    except OSError as error:
        for temporary in staged.values():
            temporary.unlink(missing_ok=True)
        raise UsageError(
            f"{error.filename} cannot be written: {error.strerror}", hint="check the directory's permissions"
        ) from error


def derive_test_file_path(scenario_file: Path) -> Path:
    """Return the path of a scenario file's test file, which has ``.test`` before the extension."""
    return scenario_file.with_name(f"{scenario_file.stem}.test{scenario_file.suffix}")


def _generate_tests(scenario: Scenario, description: EnvironmentDescription, shared: dict[str, Any]) -> ProposedTests:
    with tempfile.TemporaryDirectory(dir=find_ram_disk(), prefix="meshkit-chaos-new-") as folder:
        return propose_tests(scenario, description, folder=Path(folder), shared=shared)


def _append_tests(test_file: Path, scenario_file: Path, proposal: ProposedTests) -> str | None:
    """Return the text of the test file with the proposed tests appended, or None if there are no tests to add.

    The file need not exist. Raises UsageError if the tests cannot be inserted.
    """
    if not proposal.tests:
        return None
    if not test_file.is_file():
        items = "\n".join("".join(f"  {line}\n" for line in item.splitlines()) for item in proposal.tests)
        return f"version: 1\nscenarios: {quote_if_needed(scenario_file.name)}\n\ntests:\n{items}"
    text = _read_text(test_file)
    try:
        for item in proposal.tests:
            gap = "\n" if has_spaced_items(text, "tests") else ""
            text = append_under_key(text, "tests", gap + item)
    except ValueError as error:
        hint = (
            "nothing was written; add this to `tests` by hand, then add the scenario again:\n"
            f"{''.join(proposal.tests).rstrip()}"
        )
        raise UsageError(f"{test_file}: {error}", hint=hint) from None
    return text
