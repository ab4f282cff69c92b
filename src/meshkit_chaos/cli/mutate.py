"""``mutate``: distort the samples of a stored run in memory and judge again: which objectives stay green all the same?"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from meshkit_chaos.campaign.campaign import RUNS
from meshkit_chaos.cli.options import FORMAT, json_text
from meshkit_chaos.errors import UsageError
from meshkit_chaos.input_files import load_alone
from meshkit_chaos.journal.reading import read_record
from meshkit_chaos.journal.store import JOURNAL
from meshkit_chaos.judge.mutations import MUTATIONS, Mutant, mutants
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.logs import logger

if TYPE_CHECKING:
    from meshkit_chaos.journal.record import Record
    from meshkit_chaos.scenario.model import Scenario, ScenarioFile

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
    changed = load_alone(file) if file else None
    told: list[dict[str, Any]] = []
    for folder in _runs(place):
        record = read_record(folder)
        if record.started is not None and record.started.control:
            continue  # without its faults there is nothing that an objective could miss
        scenario = _scenario(record, changed)
        name = record.started.plan.scenario.id if record.started else folder.name
        told += [_told(folder, name, mutant) for mutant in mutants(record, scenario=scenario)]
    click.echo(json_text({"mutants": told}) if form == "json" else "\n".join(_lines(told)))
    return _concluded(told)


def _runs(place: Path) -> list[Path]:
    if (place / JOURNAL).is_file():
        return [place]
    found = [journal.parent for journal in sorted((place / RUNS).glob(f"*/*/{JOURNAL}"))]
    if not found:
        raise UsageError(f"{place} contains no recorded runs", hint="pass a directory that `meshkit-chaos run` wrote")
    return found


def _scenario(record: Record, changed: ScenarioFile | None) -> Scenario | None:
    if changed is None or record.started is None:
        return None
    wanted = record.started.plan.scenario.id
    found = next((scenario for scenario in changed.scenarios if scenario.id == wanted), None)
    if found is None:
        raise UsageError(f"{changed.path} has no scenario {wanted!r}", hint="the file must contain the scenario that was run")
    return found


def _told(folder: Path, scenario: str, mutant: Mutant) -> dict[str, Any]:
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


def _lines(told: list[dict[str, Any]]) -> Iterator[str]:
    for scenario, run in dict.fromkeys((mutant["scenario"], mutant["run"]) for mutant in told):
        yield f"{scenario}  ({run})"
        mine = [mutant for mutant in told if mutant["run"] == run]
        for objective in dict.fromkeys(mutant["objective"] for mutant in mine):
            yield f"  {objective}"
            for mutant in (one for one in mine if one["objective"] == objective):
                yield f"    {_sign(mutant)} {mutant['mutation']:<15} {mutant['verdict']:<12} {_remark(mutant)}".rstrip()


def _sign(mutant: dict[str, Any]) -> str:
    return "✗" if mutant["survives"] else "·" if mutant["verdict"] == "pass" else "✓"


def _remark(mutant: dict[str, Any]) -> str:
    if mutant["survives"]:
        return f"still passes although {MUTATIONS[mutant['mutation']]}: {mutant['sentence']}"
    return "as the objective allows" if mutant["verdict"] == "pass" else ""


def _concluded(told: list[dict[str, Any]]) -> int:
    if not told:
        logger.warning("nothing was tested, because no key objective passed in the original run")
        return NOTHING
    green = [mutant for mutant in told if mutant["survives"]]
    logger.info(f"{counted(len(told), 'distortion')}, {len(green)} not detected")
    return SURVIVED if green else 0
