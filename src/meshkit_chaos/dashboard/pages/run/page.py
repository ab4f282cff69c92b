"""The page of one run, with its timeline, findings, journal, logs and stored files, and the page of runs in progress.

The timeline and the findings look the same as in the report. Readers can also try another limit for each measured time.
"""

from collections.abc import Container, Iterator, Mapping

from msgspec import Struct, structs

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_count, format_duration
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.live_runs import RunInProgress
from meshkit_chaos.dashboard.pages.invocation import ObjectiveRow, build_objective_row
from meshkit_chaos.dashboard.pages.run.logs import RunLogs, build_run_logs
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.history.files.bundles import digest
from meshkit_chaos.history.files.logs import LogArchive
from meshkit_chaos.history.model import PastRun, PastScenario
from meshkit_chaos.history.trends.formats import format_minute
from meshkit_chaos.report.data import InvocationReport, build_run_report
from meshkit_chaos.report.html.views import RunView, build_run_views
from meshkit_chaos.verdict.journal.files import JOURNAL, SAMPLES
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import Verdict
from meshkit_chaos.verdict.results import Results

# Lists the stored files of one run, with sizes and digests: its journal, its samples and its members' logs.
#
# The results are read while their evidence is unpacked. Symbolic links are not followed, and only files that a history stores
# are listed.


class EvidenceFile(Struct, frozen=True, kw_only=True):
    """A stored file of a run, with its size and SHA-256 digest.

    If the entry represents several files, ``digest`` explains where to find their digests.
    """

    name: str
    bytes: int
    digest: str


def list_evidence_files(results: Results, run: str, logs: LogArchive | None) -> tuple[EvidenceFile, ...]:
    """Return the journal, sample and log files of a run, or an empty tuple if it left no journal."""
    names = (verdict.run for verdict in results.verdict.runs)
    folder = next((folder for name, folder in zip(names, results.folders, strict=True) if name == run), None)
    if folder is None or not (folder / JOURNAL).is_file():
        return ()
    journal = (folder / JOURNAL).read_bytes()
    files = [EvidenceFile(name=JOURNAL, bytes=len(journal), digest=digest(journal))]
    blocks = [path for path in sorted((folder / SAMPLES).glob("*")) if path.is_file() and not path.is_symlink()]
    if blocks:
        size = sum(path.stat().st_size for path in blocks)
        files.append(
            EvidenceFile(
                name=f"{SAMPLES}/ ({format_count(len(blocks), 'block')})",
                bytes=size,
                digest="each block is named after its digest",
            )
        )
    relative_folder = "/".join(folder.parts[-3:])
    return (*files, *_list_log_files(logs, relative_folder))


def _list_log_files(logs: LogArchive | None, folder: str) -> list[EvidenceFile]:
    """Return the member log files that are stored under a run's directory."""
    found = logs.data if logs is not None else {}
    return [
        EvidenceFile(name=one_line(name.removeprefix(f"{folder}/")), bytes=len(data), digest=digest(data))
        for name, data in found.items()
        if name.startswith(f"{folder}/logs/")
    ]


class TimedObjective(Struct, frozen=True, kw_only=True):
    """An objective with a measured recovery time, for the dashboard form that re-evaluates a run with another limit.

    ``lo``, ``hi`` and ``limit`` are in seconds, and ``hi`` is empty if there is no upper bound. ``took`` is the interval and
    ``said`` the limit, formatted for display.
    """

    name: str
    lo: str
    hi: str
    took: str
    limit: str
    said: str


class RunPage(Struct, frozen=True, kw_only=True):
    """The template values for the page of one run.

    ``view`` is None if the evidence is unavailable, and ``missing`` then gives the reason. ``no_logs`` is the reason if there
    are no logs. ``kept`` lists the run's stored files, and ``timed`` its objectives with a measured time. ``objectives``
    come from the index, and replace a missing ``view``.
    """

    run: str
    scenario: str
    title: str
    scenario_href: str
    invocation_href: str
    when: str
    verdict: str
    subject: tuple[tuple[str, str], ...]
    invalidated: str
    faults: tuple[str, ...]
    view: RunView | None
    missing: str
    objectives: tuple[ObjectiveRow, ...]
    logs: RunLogs | None
    no_logs: str
    kept: tuple[EvidenceFile, ...]
    timed: tuple[TimedObjective, ...]


def build_run_page(
    result: PastScenario,
    run: PastRun,
    results: Results | None,
    *,
    page_path: str,
    missing: str = "",
    logs: LogArchive | None = None,
    no_logs: str = "",
    files: tuple[EvidenceFile, ...] = (),
) -> RunPage:
    """Build the values for the page of one run.

    ``results`` belong to the run's invocation, whose evidence must still be unpacked. ``logs`` holds the logs of all members in
    that invocation. ``missing`` and ``no_logs`` give the reason if either is unavailable.
    """
    found = _find_record(results, run.run) if results is not None else None
    return RunPage(
        run=run.run,
        scenario=result.scenario,
        title=result.title or result.scenario,
        scenario_href=urls.relative(urls.scenario_page(result.scenario), page_path=page_path),
        invocation_href=urls.relative(urls.invocation_page(result.invocation), page_path=page_path)
        + "#"
        + urls.scenario_anchor(result.scenario),
        when=format_minute(result.at),
        verdict=run.verdict,
        subject=tuple(sorted(result.subject.items())),
        invalidated=run.invalidated,
        faults=run.faults,
        view=_build_run_view(*found) if found is not None else None,
        missing="The evidence of this run is not available" + (f": {missing}" if missing else "."),
        objectives=tuple(map(build_objective_row, run.objectives)),
        logs=build_run_logs(found[1], logs, folder=found[2]) if found is not None and logs is not None else None,
        no_logs=no_logs or "No member logs are stored for this run.",
        kept=files,
        timed=tuple(
            TimedObjective(
                name=objective.name,
                lo=_format_seconds(objective.lo),
                hi="" if objective.hi is None else _format_seconds(objective.hi),
                took=_format_seconds_range(objective.lo, objective.hi),
                limit="" if objective.limit is None else _format_seconds(objective.limit),
                said="" if objective.limit is None else format_duration(objective.limit),
            )
            for objective in run.objectives
            if objective.lo is not None
        ),
    )


def _find_record(results: Results, run: str) -> tuple[Results, Record, str, Verdict] | None:
    """Find a run in an invocation's results, and return the results with that run's record, directory and verdict.

    The record is the run's journal and samples, and the directory is relative. Returns None if the run has no record.
    """
    entries = zip(results.records, results.folders, results.verdict.runs, strict=True)
    return next(
        (
            (results, record, "/".join(folder.parts[-3:]), verdict)
            for record, folder, verdict in entries
            if verdict.run == run and record is not None
        ),
        None,
    )


def _build_run_view(results: Results, record: Record, folder: str, verdict: Verdict) -> RunView:
    """Build the same view of one run that the HTML report shows."""
    del folder
    single = structs.replace(results.verdict, runs=(verdict,))
    report = InvocationReport(
        invocation=single,
        runs=(build_run_report(record, verdict),),
        file=results.started.file,
        target_options=results.started.target_options,
    )
    return build_run_views(report)[0]


def _format_seconds(ns: int) -> str:
    """Format nanoseconds as a decimal number of seconds, without trailing zeros or a unit."""
    return f"{ns / 1e9:.9f}".rstrip("0").rstrip(".")


def _format_seconds_range(lo: int, hi: int | None) -> str:
    """Format an interval of nanoseconds in seconds. If ``hi`` is None, the text ends in "or more"."""
    if hi is None:
        return f"{lo / 1e9:.3g} s or more"
    return f"{lo / 1e9:.3f}–{hi / 1e9:.3f} s"


def render_run_page(sources: DataSources, page_path: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page of the run with the id ``name`` as HTML, or return None if it does not exist."""
    del page_path, parameters
    invocation = sources.reader.invocation_of_run(name)
    pages = dict(render_run_pages(sources, invocation, {name})) if invocation is not None else {}
    return pages.get(urls.run_page(name))


def _render_loaded_run(
    sources: DataSources,
    page_path: str,
    entry: tuple[PastScenario, PastRun],
    results: Results | None,
    missing: str,
    member_logs: tuple[LogArchive | None, str],
) -> str:
    """Render the page of a run as HTML, from evidence and logs that are already loaded.

    ``missing`` is the reason if ``results`` is None. ``run.logs`` holds the logs, and the reason if there are none.
    """
    result, run = entry
    files = list_evidence_files(results, run.run, member_logs[0]) if results is not None else ()
    view = build_run_page(
        result, run, results, page_path=page_path, missing=missing, logs=member_logs[0], no_logs=member_logs[1], files=files
    )
    what_if_url = urls.what_if_url(run.run, page_path=page_path) if sources.settings.served and results is not None else ""
    downloadable = (sources.settings.served or sources.settings.files) and results is not None
    evidence = urls.evidence_url(result.invocation, page_path=page_path) if downloadable else ""
    logs = urls.logs_url(result.invocation, page_path=page_path) if downloadable and member_logs[0] is not None else ""
    found = sources.reader.invocation(result.invocation) if run.verdict != "pass" and sources.overrides().entries else None
    used = sources.overridden(found[0]).get(result.scenario, ()) if found else ()
    return sources.page(
        "run.html.j2",
        overrides=[override for override in sources.overrides().entries if override.id in used],
        page_path=page_path,
        title=view.title,
        page=view,
        ask=what_if_url,
        evidence=evidence,
        logs_href=logs,
    )


def render_run_pages(sources: DataSources, invocation: str, runs: Container[str]) -> Iterator[tuple[str, str]]:
    """Yield the path and HTML of the pages of these runs of an invocation, unpacking the evidence only once."""
    found = sources.reader.invocation(invocation)
    if found is None:
        return
    with sources.opened(invocation) as (results, missing):
        member_logs = sources.load_member_logs(invocation) if results is not None else (None, "")
        for result in found[1]:
            for run in (run for run in result.runs if run.run in runs):
                path = urls.run_page(run.run)
                yield path, _render_loaded_run(sources, path, (result, run), results, missing, member_logs)


def render_live_page(sources: DataSources, page_path: str, runs: tuple[RunInProgress, ...]) -> str:
    """Render the page of the runs in progress as HTML."""
    grid_link = urls.relative(urls.GRID, page_path=page_path)
    return sources.page(
        "live.html.j2", page_path=page_path, title="In progress", runs=runs, stream=urls.LIVE_STREAM, grid=grid_link
    )
