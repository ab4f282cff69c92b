"""The series of passes that the gate requires after a failure.

``ci start`` reads them from the history into a file, so that ``ci run`` needs no credentials for the history.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.git import cached_git_queries
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.jobs.trusted import TrustedJob
from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.gate.decision.recent_failures import REQUIRED_PASSES
from meshkit_chaos.gate.decision.voids import find_voided
from meshkit_chaos.gate.evidence.sources import open_sources
from meshkit_chaos.gate.policy.required import Place
from meshkit_chaos.gate.reading import read_overrides_at, read_policy
from meshkit_chaos.gate.series import OpenSeries, find_open_series
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.run.campaign import DEFAULT_RETRIES
from meshkit_chaos.run.request import Timing
from meshkit_chaos.scenario.input_files import load_scenarios_alone, read_document
from meshkit_chaos.scenario.project.lookup import existing_overrides
from meshkit_chaos.scenario.project.settings import is_file_name
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode_pretty
from meshkit_chaos.verdict.results import Results

SERIES: Final = Path("chaos-start/series.json")


class SeriesFile(msgspec.Struct, frozen=True, kw_only=True):
    """The open series of one commit."""

    commit: str
    series: tuple[OpenSeries, ...]


@cached_git_queries()
def write_series(job: TrustedJob) -> None:
    """Write the open series of the pipeline run's commit into ``chaos-start``."""
    commit, branch = job.context.commit, job.context.branch
    if not job.pull(commit=commit):
        return
    policy = read_policy(job.project.policy_file, job.ref)
    voided = find_voided(read_overrides_at(existing_overrides(job.project), job.ref))
    subject = Subject(pairs={"commit": commit} | ({"branch": branch} if branch else {}))
    with open_history(job.history, artifacts=job.artifacts) as history:
        now = SystemClock().wall_ns()
        series = find_open_series(open_sources(history, history, policy, subject, now=now, ref=job.ref, voided=voided))
    longest: dict[tuple[str, Place], int] = {}
    for pending in series:  # several requirements may ask for a series, and the longest comes first
        longest.setdefault((pending.scenario, pending.place), pending.runs)
    for (scenario, place), runs in longest.items():
        where = f" in {place}" if str(place) else ""
        logger.info(f"{scenario} failed recently, and needs {format_count(runs, 'more passing run')}{where}")
    (job.workspace / SERIES).parent.mkdir(exist_ok=True)
    (job.workspace / SERIES).write_bytes(encode_pretty(SeriesFile(commit=commit, series=tuple(series))))


def read_series(commit: str) -> tuple[OpenSeries, ...]:
    """Return a commit's open series from the newest usable file in ``chaos-start``, however the artifacts were unpacked."""
    for path in sorted(filter(Path.is_file, SERIES.parent.rglob(SERIES.name)), reverse=True):
        try:
            file = msgspec.json.decode(read_document(path), type=SeriesFile)
        except (UsageError, ValueError, msgspec.DecodeError, RecursionError) as error:
            logger.warning(f"warning: {path} is ignored, because it is damaged: {error}")
            continue
        if file.commit == commit:
            return file.series
        logger.warning(f"warning: {path} is ignored, because it is for another commit")
    return ()


def select_series(series: Sequence[OpenSeries], results: Results, environment: str) -> list[OpenSeries]:
    """Return the series whose scenario passed in these results, which are from the series' place."""
    if (checkout := Checkout.containing(Path())) is None:
        return []
    path = checkout.name_of(environment) if is_file_name(environment) else environment
    place, files = (
        Place(cluster=results.started.subject.get("cluster", ""), path=path),
        ("", checkout.name_of(results.started.file)),
    )
    passed = {repetition.scenario for repetition in results.verdict.scenarios if repetition.verdict == "pass"}
    return [
        pending for pending in series if pending.scenario in passed and pending.file in files and pending.place.contains(place)
    ]


def plan_series(series: OpenSeries, results: Results, *, deadline: int, retries: int | None) -> Iterator[Timing]:
    """Yield the timing of the runs that continue the ``results``, and end before the monotonic deadline."""
    own = [pair for pair in zip(results.verdict.runs, results.records, strict=True) if pair[0].scenario == series.scenario]
    runs = [run for run, _ in own]
    window = max(series.window, *(run.spread or 0 for run in runs))
    spans = (record.entries[-1].t - record.entries[0].t - (run.moment or 0) for run, record in own if record and record.entries)
    longest = max(spans, default=0) + max(window, series.first_offset or 0)

    def count_fitting(wanted: int) -> int:
        spare = DEFAULT_RETRIES if retries is None else retries
        count = min(wanted, (deadline - SystemClock().monotonic_ns()) // longest - spare)
        if count < wanted:
            logger.warning(f"warning: the series of {series.scenario} stays incomplete, because it would exceed --time-limit")
        return count

    seed = max(run.seed for run in runs) + 1  # consecutive seeds spread the offsets evenly
    defined = load_scenarios_alone(Path(results.started.file)).scenarios
    fixed = next(
        (scenario.spread.ns for scenario in defined if scenario.id == series.scenario), 0
    )  # `--spread` cannot widen it
    if (offset := series.first_offset) is not None and offset <= (fixed or offset):
        if count_fitting(1) < 1:
            return
        yield Timing(retries=retries, seed=seed, spread=Duration(max(window, offset)), offset=Duration(offset), repeat=1)
    # The gate counts only random offsets in a window that is wide enough, and may start again after a run that did not pass.
    counted = sum((run.spread or 0) >= series.window for run in runs)
    missing = series.runs - counted if all(run.verdict == "pass" for run in runs) else REQUIRED_PASSES
    if (count := count_fitting(missing)) > 0:
        yield Timing(retries=retries, seed=seed, spread=Duration(window), repeat=count)
