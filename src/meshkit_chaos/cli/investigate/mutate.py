"""The ``mutate`` command, which distorts the samples of a stored run to find objectives that still pass."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.scenario.input_files import load_scenarios_alone
from meshkit_chaos.scenario.model import Scenario, ScenarioFile
from meshkit_chaos.verdict.invocation_log import RUNS
from meshkit_chaos.verdict.journal.files import JOURNAL
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.mutations import MUTATIONS, Mutant, evaluate_mutants

SURVIVED, NOTHING = 1, 2


@click.command("mutate", epilog="Example: meshkit-chaos mutate chaos-results/20260101-020000")
@click.argument("place", metavar="RUN", type=click.Path(path_type=Path))
@click.option(
    "--file",
    "-f",
    "file",
    type=click.Path(path_type=Path),
    help="Test the objectives in this scenario file instead of the recorded ones.",
)
@FORMAT
def mutate_command(place: Path, file: Path | None, form: str) -> int:
    """Check that the objectives of RUN would fail if the recorded metrics were bad. RUN is the directory of one run, or a whole
    results directory.

    For each key objective that passed, the command alters the indicator's samples in memory: the system never recovers or
    recovers too late, or the metric disappears, is NaN, stays flat or is not sampled. An objective that still passes is a
    defect in the scenario. The stored run is not changed.

    Exits with code 0 if no objective passed with the altered samples, 1 if one still passed, and 2 if no objective had
    passed in the original run.
    """
    changed = load_scenarios_alone(file) if file else None
    mutants: list[dict[str, Any]] = []
    skipped: list[dict[str, str]] = []
    for folder in _find_run_directories(place):
        record = read_record(folder)
        if record.started is not None and record.started.control:
            continue  # a control run has no fault for an objective to detect
        scenario = _find_recorded_scenario(record, changed)
        name = record.started.plan.scenario.id if record.started else folder.name
        found = [_serialize_mutant(folder, name, mutant) for mutant in evaluate_mutants(record, scenario=scenario)]
        mutants += found
        if not found:
            skipped.append({"run": str(folder), "scenario": name})
            logger.warning(f"skipped {name} ({folder}): it has no passed objective whose samples can be altered")
    click.echo(format_json({"mutants": mutants, "skipped": skipped}) if form == "json" else "\n".join(_format_results(mutants)))
    return _summarize_results(mutants)


def _find_run_directories(path: Path) -> list[Path]:
    """Return ``path`` if it is a run directory, or else the run directories in it. Raises UsageError if there are none."""
    if (path / JOURNAL).is_file():
        return [path]
    found = [journal.parent for journal in sorted((path / RUNS).glob(f"*/*/{JOURNAL}"))]
    if not found:
        raise UsageError(f"{path} contains no recorded runs", hint="pass a directory that `meshkit-chaos run` wrote")
    return found


def _find_recorded_scenario(record: Record, scenario_file: ScenarioFile | None) -> Scenario | None:
    """Return the version of the recorded run's scenario in ``scenario_file``.

    Return None if there is no file or the run never started. Raises UsageError if the file lacks the scenario.
    """
    if scenario_file is None or record.started is None:
        return None
    wanted = record.started.plan.scenario.id
    found = next((scenario for scenario in scenario_file.scenarios if scenario.id == wanted), None)
    if found is None:
        raise UsageError(
            f"{scenario_file.path} has no scenario {wanted!r}", hint="the file must contain the scenario that was run"
        )
    return found


def _serialize_mutant(folder: Path, scenario: str, mutant: Mutant) -> dict[str, Any]:
    """Return the JSON object for one mutation test: an objective's verdict on deliberately distorted samples of a run."""
    return {
        "run": str(folder),
        "scenario": scenario,
        "objective": mutant.objective,
        "mutation": mutant.mutation,
        "verdict": mutant.verdict,
        "must_not_pass": mutant.must,
        "survives": mutant.survives,
        "sentence": mutant.sentence,
    }


def _format_results(results: list[dict[str, Any]]) -> Iterator[str]:
    """Yield a text report of whether objectives detected deliberately distorted samples, by run and objective."""
    for scenario, run in dict.fromkeys((mutant["scenario"], mutant["run"]) for mutant in results):
        yield f"{scenario}  ({run})"
        run_results = [mutant for mutant in results if mutant["run"] == run]
        for objective in dict.fromkeys(mutant["objective"] for mutant in run_results):
            yield f"  {objective}"
            for mutant in (mutant for mutant in run_results if mutant["objective"] == objective):
                columns = f"{mutant['mutation']:<15} {mutant['verdict']:<12} {_explain_pass(mutant)}"
                yield f"    {_get_symbol(mutant)} {columns}".rstrip()


def _get_symbol(mutant: dict[str, Any]) -> str:
    """Return the symbol for a mutation test, which checks that an objective fails on distorted samples.

    It is ✗ if the distortion went undetected, · if the objective passed as it is allowed to, and ✓ if it was detected.
    """
    return "✗" if mutant["survives"] else "·" if mutant["verdict"] == "pass" else "✓"


def _explain_pass(mutant: dict[str, Any]) -> str:
    """Explain why an objective passed although its samples were deliberately distorted. Return "" if it did not pass."""
    if mutant["survives"]:
        return f"still passes although {MUTATIONS[mutant['mutation']]}: {mutant['sentence']}"
    return "as the objective allows" if mutant["verdict"] == "pass" else ""


def _summarize_results(results: list[dict[str, Any]]) -> int:
    """Log how many deliberate distortions of the samples the objectives did not detect, and return the exit code.

    The code is 1 if a distortion went undetected, 2 if none was tested, and otherwise 0.
    """
    if not results:
        logger.warning("nothing was tested, because no key objective passed in the original run")
        return NOTHING
    survivors = [mutant for mutant in results if mutant["survives"]]
    logger.info(f"{format_count(len(results), 'distortion')}, {len(survivors)} not detected")
    return SURVIVED if survivors else 0
