"""The report files of a results directory: verdict.json, junit.xml, summary.md and report.html."""

import contextlib
import functools
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from meshkit_chaos.base.exit_status import defer_internal_error
from meshkit_chaos.base.files import write_derived
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.redactor import NO_SECRETS, DeclaredSecrets
from meshkit_chaos.environments.members.logs import LOGS
from meshkit_chaos.report.console import format_verdict_table
from meshkit_chaos.report.data import InvocationReport, RunReport, build_run_report, run_durations
from meshkit_chaos.report.html.page import load_report_template, render_html_report
from meshkit_chaos.report.junit import junit_xml
from meshkit_chaos.report.markdown import render_summary
from meshkit_chaos.report.verdict_json import encode_verdict
from meshkit_chaos.verdict.invocation_log import VERDICT
from meshkit_chaos.verdict.results import Results, read_results, require_fault_plugins, write_verdict


def build_report_renderers(results: Results, *, recover_command: str) -> dict[str, Callable[[], bytes]]:
    """Return a function that renders each report, by file name. Data is only computed when a report needs it."""

    @functools.cache
    def build_run_reports() -> tuple[RunReport, ...]:
        pairs = zip(results.records, results.verdict.runs, strict=True)
        return tuple(build_run_report(record, verdict) for record, verdict in pairs if record is not None)

    def build_invocation_report() -> InvocationReport:
        """Collect the verdicts and the data of all runs that the HTML report needs."""
        return InvocationReport(
            invocation=results.verdict,
            runs=build_run_reports(),
            file=results.started.file,
            target_options=results.started.target_options,
            recover=recover_command,
        )

    return {
        "verdict.json": lambda: encode_verdict(results.verdict),
        "junit.xml": lambda: junit_xml(results.verdict, durations=run_durations(build_run_reports())),
        "summary.md": lambda: render_summary(
            results.verdict, file=results.started.file, target_options=results.started.target_options, recover=recover_command
        ).encode(),
        "report.html": lambda: render_html_report(build_invocation_report()).encode(),
    }


def preload_report_template() -> None:
    """Load and compile the HTML report's template early, while a run is waiting for its watchdog anyway."""
    with contextlib.suppress(Exception):  # must not block the run; writing the report raises it again
        load_report_template()


def write_reports(
    out: Path, results: Results, *, recover_command: str, secrets: DeclaredSecrets = NO_SECRETS
) -> list[tuple[str, str]]:
    """Write all reports into ``out``, and return the name and path of each. A report that fails is logged and skipped.

    A value of ``secrets`` that leaked into a record is kept out of the reports.
    """
    written = []
    for name, render in build_report_renderers(results, recover_command=recover_command).items():
        try:
            write_derived(out / name, secrets.data(render(), keep_numbers=True))
        except OSError as error:
            logger.warning(
                f"{out / name} could not be written: {error.strerror}; run `meshkit-chaos report {out}` to write it again"
            )
            continue
        except Exception as error:  # noqa: BLE001  # a bug in one report must not lose the others or the verdict
            defer_internal_error(error)
            continue
        written.append((name.partition(".")[0], str(out / name)))
    return written


def render_reports(results: Results) -> Mapping[str, bytes]:
    """Return the content of every report by file name, for the history to store next to the evidence."""

    return {name: render() for name, render in build_report_renderers(results, recover_command="meshkit-chaos recover").items()}


def rewrite_verdicts(out: Path, results: Results) -> None:
    """Write the verdict file of every run, and the invocation's combined verdict file, again."""
    for folder, verdict, record in zip(results.folders, results.verdict.runs, results.records, strict=True):
        if record is not None:
            write_verdict(folder, verdict)
    try:
        write_derived(out / VERDICT, encode_verdict(results.verdict))
    except OSError as error:
        logger.warning(f"{out / VERDICT} could not be written: {error.strerror}")


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportedResults:
    """The results in the directory ``out``, with the name and path of each report that was written."""

    out: Path
    results: Results
    reports: Sequence[tuple[str, str]] = ()

    def table(self, *, colour: bool = False, width: int = 100) -> str:
        """Format the verdicts as the table that ``run`` prints."""
        paths = [*self.reports, *_find_member_logs(self.results)]
        return format_verdict_table(
            self.results.verdict, colour=colour, width=width, reports=paths, recover=_format_recover_command(self.out)
        )


def report_results(out: Path, *, secrets: DeclaredSecrets = NO_SECRETS) -> ReportedResults:
    """Evaluate the journals in a results directory, and write its reports."""
    results = read_results(out)
    require_fault_plugins(results.records)
    reports = write_reports(out, results, recover_command=_format_recover_command(out), secrets=secrets)
    return ReportedResults(out=out, results=results, reports=reports)


def _format_recover_command(out: Path) -> str:
    """Return the command line that rolls back the crashed runs in a results directory."""
    return f"meshkit-chaos recover {out}"


def _find_member_logs(results: Results) -> list[tuple[str, str]]:
    """Return a ("logs", directory) entry for the member logs of runs that did not pass, or an empty list.

    For several such runs, the directory is their common parent.
    """
    pairs = zip(results.folders, results.verdict.runs, strict=True)
    found = [logs for folder, run in pairs if run.verdict != "pass" and (logs := folder / LOGS).is_dir()]
    return [("logs", os.path.commonpath(found))] if found else []
