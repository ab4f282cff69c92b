"""``judge``, ``report`` and ``recover``: what can be done with runs that are already recorded."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from meshkit_chaos.campaign.campaign import VERDICT, write_derived, write_verdict
from meshkit_chaos.campaign.log import LOG
from meshkit_chaos.campaign.results import Results, read_results
from meshkit_chaos.cli.app import runs_in, say
from meshkit_chaos.cli.options import FORMAT
from meshkit_chaos.cli.outcome import show, write_documents
from meshkit_chaos.cli.reading import load_alone
from meshkit_chaos.errors import UsageError
from meshkit_chaos.journal.reading import read_record
from meshkit_chaos.judge.exit_code import exit_code
from meshkit_chaos.judge.judge import judge
from meshkit_chaos.judge.verdict import Verdict
from meshkit_chaos.report.jsondoc import verdict_json
from meshkit_chaos.scenario.model import ScenarioFile

_NOTHING: Final = (
    "no persistent environment needs recovery; to recover a run that deployed its own environment, pass its results directory"
)
_PLACE = click.argument("place", metavar="RUN", type=click.Path(path_type=Path))


@click.command("judge", epilog="Example: meshkit-chaos judge chaos-results/20260101-020000 --file changed.yaml")
@_PLACE
@click.option(
    "--file",
    "-f",
    "file",
    type=click.Path(path_type=Path),
    help="Use the thresholds in this scenario file instead of the recorded ones (a what-if evaluation).",
)
@FORMAT
def judge_command(place: Path, file: Path | None, form: str) -> int:
    """Evaluate the stored RUN again. RUN is the directory of one run, or of a whole invocation. The same journal always gives
    the same result.

    With --file, the thresholds come from that file. The result is then marked as a what-if, and is not stored.
    """
    changed = load_alone(file) if file else None
    runs_in(place)
    if (place / LOG).is_file():
        results = read_results(place, what_if=changed)
        if not results.verdict.what_if:
            _write_again(place, results)
        return show(results, [], form=form, recover=f"meshkit-chaos recover {place}")
    return _judge_run(place, changed, form)


def _judge_run(place: Path, changed: ScenarioFile | None, form: str) -> int:
    record = read_record(place)
    recorded = record.started.plan.scenario.id if record.started else ""
    scenario = next((item for item in changed.scenarios if item.id == recorded), None) if changed else None
    if changed and scenario is None:
        raise UsageError(f"{changed.path} has no scenario {recorded!r}", hint="the file must contain the scenario that was run")
    if scenario is not None and record.started is not None and scenario.steps != record.started.plan.scenario.steps:
        raise UsageError(
            f"the steps of scenario {recorded} in the file differ from the steps that were run",
            hint="when you evaluate a recorded run again, change only thresholds; to change the steps, start a new run",
        )
    verdict = judge(record, scenario=scenario)
    if not verdict.what_if:
        write_verdict(place, verdict)
    click.echo(verdict_json(verdict) if form == "json" else _told(verdict), nl=form != "json")
    return exit_code(verdict)


def _told(verdict: Verdict) -> str:
    what_if = " (what-if: evaluated with different thresholds)" if verdict.what_if else ""
    lines = [f"{verdict.scenario}: {verdict.verdict}{what_if}; {verdict.outcome}, environment {verdict.environment}"]
    for finding in verdict.findings:
        lines.append(f"  {finding.verdict:<12} {finding.sentence}")
        lines += [f"  {'':<12} hint: {finding.hint}"] if finding.hint else []
    return "\n".join(lines)


def _write_again(place: Path, results: Results) -> None:
    """Every run's verdict, and the joined one, as they were first written."""
    for folder, verdict, record in zip(results.folders, results.verdict.runs, results.records, strict=True):
        if record is not None:
            write_verdict(folder, verdict)
    try:
        write_derived(place / VERDICT, verdict_json(results.verdict))
    except OSError as error:
        say(f"{place / VERDICT} could not be written: {error.strerror}")


@click.command("report", epilog="Example: meshkit-chaos report chaos-results/20260101-020000")
@click.argument("place", metavar="OUT", type=click.Path(path_type=Path))
@FORMAT
def report_command(place: Path, form: str) -> int:
    """Regenerate the reports in a results directory from its records: verdict.json, junit.xml, summary.md and report.html."""
    runs_in(place)
    results = read_results(place)
    recover = f"meshkit-chaos recover {place}"
    return show(results, write_documents(place, results, recover=recover), form=form, recover=recover)
