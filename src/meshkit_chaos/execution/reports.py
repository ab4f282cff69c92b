"""The report files of a results directory: verdict.json, junit.xml, summary.md and report.html."""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from meshkit_chaos.campaign.campaign import VERDICT, write_derived, write_verdict
from meshkit_chaos.campaign.results import Results, read_results
from meshkit_chaos.environments.logs import LOGS
from meshkit_chaos.environments.secrets import HIDES_NOTHING, Redactor
from meshkit_chaos.exit_status import defer_internal_error
from meshkit_chaos.logs import logger
from meshkit_chaos.report.console import verdict_table
from meshkit_chaos.report.jsondoc import verdict_json
from meshkit_chaos.report.junit import junit_xml
from meshkit_chaos.report.markdown import summary
from meshkit_chaos.report.model import InvocationReport, RunReport, durations, run_report

DOCUMENTS = ("verdict.json", "junit.xml", "summary.md", "report.html")


def makers(results: Results, *, recover: str) -> dict[str, Callable[[], bytes]]:
    """How each derived document is made, by its name. Nothing is derived before the first that needs it is made."""

    @functools.cache
    def runs() -> tuple[RunReport, ...]:
        both = zip(results.records, results.verdict.runs, strict=True)
        return tuple(run_report(record, verdict) for record, verdict in both if record is not None)

    def report() -> InvocationReport:
        return InvocationReport(invocation=results.verdict, runs=runs(), file=results.started.file, recover=recover)

    def page() -> bytes:
        from meshkit_chaos.report.html import html_report  # noqa: PLC0415  # see `prepare_documents`

        return html_report(report()).encode()

    return {
        "verdict.json": lambda: verdict_json(results.verdict),
        "junit.xml": lambda: junit_xml(results.verdict, durations=durations(runs())),
        "summary.md": lambda: summary(results.verdict, file=results.started.file, recover=recover).encode(),
        "report.html": page,
    }


def prepare_documents() -> None:
    """Load and compile the report's template now, while a run waits for its watchdog anyway."""
    with contextlib.suppress(Exception):  # it is told when the report is written, and must keep no run from beginning
        from meshkit_chaos.report.html import template  # noqa: PLC0415  # start-up time

        template()


def write_documents(out: Path, results: Results, *, recover: str, redactor: Redactor = HIDES_NOTHING) -> list[tuple[str, str]]:
    """Write all derived documents; their names and places. One that cannot be made or written is said and left out.

    ``redactor``: of a record that a secret leaked into, the documents do not tell it on.
    """
    places = []
    for name, make in makers(results, recover=recover).items():
        try:
            write_derived(out / name, redactor.data(make()))
        except OSError as error:
            logger.warning(
                f"{out / name} could not be written: {error.strerror}; run `meshkit-chaos report {out}` to write it again"
            )
            continue
        except Exception as error:  # noqa: BLE001  # an error of ours in one document takes neither the others nor the verdict
            defer_internal_error(error)
            continue
        places.append((name.partition(".")[0], str(out / name)))
    return places


def derived_documents(results: Results) -> Mapping[str, bytes]:
    """The documents that history keeps beside the evidence, by name."""

    return {name: make() for name, make in makers(results, recover="meshkit-chaos recover").items()}


def rewrite_verdicts(place: Path, results: Results) -> None:
    """Every run's verdict, and the joined one, as they were first written."""
    for folder, verdict, record in zip(results.folders, results.verdict.runs, results.records, strict=True):
        if record is not None:
            write_verdict(folder, verdict)
    try:
        write_derived(place / VERDICT, verdict_json(results.verdict))
    except OSError as error:
        logger.warning(f"{place / VERDICT} could not be written: {error.strerror}")


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportedResults:
    """The results in the directory ``out``, with the name and path of each report that was written."""

    out: Path
    results: Results
    reports: Sequence[tuple[str, str]] = ()

    def table(self, *, colour: bool = False, width: int = 100) -> str:
        """Format the verdicts as the table that ``run`` prints."""
        paths = [*self.reports, *_logs(self.results)]
        return verdict_table(
            self.results.verdict, colour=colour, width=width, reports=paths, recover=_recover_command(self.out)
        )


def report_results(out: Path, *, redactor: Redactor = HIDES_NOTHING) -> ReportedResults:
    """Evaluate the journals in a results directory, and write its reports."""
    results = read_results(out)
    reports = write_documents(out, results, recover=_recover_command(out), redactor=redactor)
    return ReportedResults(out=out, results=results, reports=reports)


def _recover_command(out: Path) -> str:
    return f"meshkit-chaos recover {out}"


def _logs(results: Results) -> list[tuple[str, str]]:
    """What members said in runs that did not pass: of one such run its folder, of several the one that has them all."""
    both = zip(results.folders, results.verdict.runs, strict=True)
    found = [logs for folder, run in both if run.verdict != "pass" and (logs := folder / LOGS).is_dir()]
    return [("logs", os.path.commonpath(found))] if found else []
