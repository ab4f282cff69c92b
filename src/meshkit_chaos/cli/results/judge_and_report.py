"""The ``judge`` and ``report`` commands, which evaluate stored runs again and regenerate their reports."""

from pathlib import Path

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.exit_status import note_results_directory
from meshkit_chaos.cli.options import FORMAT
from meshkit_chaos.cli.running.run import print_verdict
from meshkit_chaos.report.files import ReportedResults, report_results, rewrite_verdicts
from meshkit_chaos.report.verdict_json import encode_verdict
from meshkit_chaos.scenario.input_files import load_scenarios_alone
from meshkit_chaos.scenario.model import ScenarioFile
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.invocation_log import LOG
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.model import Verdict, exit_code
from meshkit_chaos.verdict.results import read_results, require_fault_plugins, write_verdict

_RUN_ARGUMENT = click.argument("place", metavar="RUN", type=click.Path(path_type=Path))


@click.command("judge", epilog="Example: meshkit-chaos judge chaos-results/20260101-020000 --file changed.yaml")
@_RUN_ARGUMENT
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
    changed = load_scenarios_alone(file) if file else None
    note_results_directory(place)
    if (place / LOG).is_file():
        results = read_results(place, what_if=changed)
        require_fault_plugins(results.records)
        if not results.verdict.what_if:
            rewrite_verdicts(place, results)
        return print_verdict(ReportedResults(out=place, results=results), output_format=form)
    return _judge_run(place, changed, form)


def _judge_run(run_dir: Path, what_if_file: ScenarioFile | None, output_format: str) -> int:
    """Evaluate one stored run again, print its verdict, and return the exit code.

    With ``what_if_file``, the thresholds come from that scenario file instead of the recorded ones, and such a hypothetical
    verdict is not saved. Raises UsageError if the file lacks the scenario or changes its steps.
    """
    record = read_record(run_dir)
    require_fault_plugins([record])
    recorded = record.started.plan.scenario.id if record.started else ""
    scenario = next((item for item in what_if_file.scenarios if item.id == recorded), None) if what_if_file else None
    if what_if_file and scenario is None:
        raise UsageError(
            f"{what_if_file.path} has no scenario {recorded!r}", hint="the file must contain the scenario that was run"
        )
    if scenario is not None and record.started is not None and scenario.steps != record.started.plan.scenario.steps:
        raise UsageError(
            f"the steps of scenario {recorded} in the file differ from the steps that were run",
            hint="when you evaluate a recorded run again, change only thresholds; to change the steps, start a new run",
        )
    verdict = judge(record, scenario=scenario)
    if not verdict.what_if:
        write_verdict(run_dir, verdict)
    click.echo(encode_verdict(verdict) if output_format == "json" else _format_verdict(verdict), nl=output_format != "json")
    return exit_code(verdict)


def _format_verdict(verdict: Verdict) -> str:
    what_if = " (what-if: evaluated with different thresholds)" if verdict.what_if else ""
    lines = [f"{verdict.scenario}: {verdict.verdict}{what_if}; {verdict.outcome}, environment {verdict.environment}"]
    for finding in verdict.findings:
        lines.append(f"  {finding.verdict:<12} {finding.sentence}")
        lines += [f"  {'':<12} hint: {finding.hint}"] if finding.hint else []
    return "\n".join(lines)


@click.command("report", epilog="Example: meshkit-chaos report chaos-results/20260101-020000")
@click.argument("place", metavar="OUT", type=click.Path(path_type=Path))
@FORMAT
def report_command(place: Path, form: str) -> int:
    """Regenerate the reports in a results directory from its records: verdict.json, junit.xml, summary.md and report.html."""
    note_results_directory(place)
    return print_verdict(report_results(place), output_format=form)
