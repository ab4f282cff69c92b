"""The job that builds the system, runs the scenarios, rolls back and publishes, and the recovery that follows it."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from meshkit_chaos.campaign.invocation_event_log import LOG
from meshkit_chaos.campaign.result_loader import read_results
from meshkit_chaos.campaign.scenario_selection import select_scenarios
from meshkit_chaos.campaign.shards import Shard
from meshkit_chaos.ci.job_context import JobContext, with_tested_commit
from meshkit_chaos.ci.job_variables import GIT_TOKEN, changed_variables, remove_secret_files, secret_files
from meshkit_chaos.ci.results_directory import find_unfinished, finish_results, start_results
from meshkit_chaos.ci.series import plan_series, read_series, select_series
from meshkit_chaos.ci.steps import Steps, options
from meshkit_chaos.ci.tested_binaries import build_and_keep
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import CannotRun, EnvironmentDirty, UsageError
from meshkit_chaos.history.project_store_opener import DEFAULT_HISTORY, HISTORY_VARIABLE
from meshkit_chaos.input_files import load_scenarios_alone, named_environment_file, read_document
from meshkit_chaos.logs import logger
from meshkit_chaos.project.settings import Cluster, ProjectSettings
from meshkit_chaos.slo import Duration

_DAY_NS: Final = 86_400 * 10**9
DEFAULT_TIME_LIMIT: Final = Duration.parse("1h")


@dataclass(frozen=True, kw_only=True)
class Target:
    """Where a job runs scenarios. Without an ``environment``, each scenario file runs in the one that it names."""

    environment: str = ""
    cluster: Cluster | None = None

    def environment_of(self, file: str) -> str:
        """Return the environment in which a scenario file runs, or an empty string if there is none."""
        named = None if self.environment else named_environment_file(Path(file), read_document(Path(file)))
        return os.path.normpath(named) if named else self.environment


@dataclass(frozen=True, kw_only=True)
class RunJobOptions:
    """The options of ``ci run``."""

    scenarios: tuple[str, ...] = ()
    shard: Shard | None = None
    repeat: int | None = None
    retries: int | None = None
    seed: int | None = None
    night: int | None = None
    trigger: str | None = None
    native: bool = False
    deployed: bool = False
    allow_commands: bool = False
    time_limit: Duration = DEFAULT_TIME_LIMIT


def select_targets(project: ProjectSettings, environment: str | None, cluster: str | None) -> list[Target]:
    """Return the targets of one job. Raises UsageError."""
    targets = list_targets(project, environment, cluster)
    if len(targets) > 1 and any(one.secrets or one.secret_files for one in project.clusters):
        raise UsageError("each cluster has its own secrets, so it needs its own job", hint="add --cluster ID")
    return targets


def list_targets(project: ProjectSettings, environment: str | None, cluster: str | None) -> list[Target]:
    """Return the named environment or cluster, or else all of the project's. Raises UsageError."""
    if environment and not cluster:
        return [Target(environment=environment)]
    clusters = [
        Target(environment=environment or one.environment, cluster=one) for one in project.clusters if cluster in (None, one.id)
    ]
    if cluster and not clusters:
        known = ", ".join(one.id for one in project.clusters) or "none"
        raise UsageError(
            f"the project has no cluster {cluster!r}",
            hint=f"available: {known}; a release branch needs a copy of a newer cluster's entry and environment file",
        )
    return clusters or [Target(environment=one) for one in project.environments] or [Target()]


def with_trigger(request: RunJobOptions, job: JobContext) -> RunJobOptions:
    """Return the request with the detected trigger, unless it names one."""
    return replace(request, trigger=request.trigger or ("on-demand" if request.scenarios else job.trigger))


def select_tags(project: ProjectSettings, request: RunJobOptions) -> tuple[str, ...]:
    """Return the tags that limit a job's scenarios."""
    return () if request.trigger == "on-demand" else project.tags


@contextlib.contextmanager
def unprivileged(project: ProjectSettings) -> Iterator[None]:
    """Work in the project's directory without the git token. Leases use a shared history only if the runner names one."""
    history = os.environ.get(HISTORY_VARIABLE) or DEFAULT_HISTORY
    with contextlib.chdir(project.folder), changed_variables({GIT_TOKEN: None, HISTORY_VARIABLE: history}):
        yield


def run_scenario_files(
    steps: Steps, job: JobContext, project: ProjectSettings, targets: list[Target], request: RunJobOptions
) -> None:
    """Run the selected scenarios of every file on every target, and then the gate's open series.

    A signal or a failed rollback ends the job.
    """
    job, deadline = with_tested_commit(job), SystemClock().monotonic_ns() + request.time_limit.ns
    request = replace(with_trigger(request, job), deployed=request.deployed or project.deployed)
    selections = select_by_file(project, request)
    built: dict[str, Path | None] = {}
    finished: list[tuple[Target, str, list[str], Path]] = []
    for target in targets:
        for file, selection in selections.items():
            environment = target.environment_of(file)
            if request.native and environment not in built and not steps.stopped:
                built[environment] = build_and_keep(steps, environment, taken=built.values())
            if ends_early(steps, file):
                return
            common = [*options(built=built.get(environment)), *label_options(job, target, request)]
            words = (*common, *_timing_options(job, project, request), *selection)
            _, out = run_file(steps, job, target, file, words, allow_commands=request.allow_commands)
            finished.append((target, file, common, out))
    _run_series(steps, job, finished, request, deadline)


def _run_series(
    steps: Steps, job: JobContext, finished: list[tuple[Target, str, list[str], Path]], request: RunJobOptions, deadline: int
) -> None:
    """Continue each finished ``run`` command, given as its target, file, options and results, with the series of its passes."""
    left = list(read_series(job.commit))
    for target, file, common, out in finished:
        if not left or not (out / LOG).exists():
            continue
        results = read_results(out)
        matching = select_series(left, results, target.environment_of(file))
        left = [one for one in left if one not in matching]
        for series in {one.scenario: one for one in reversed(matching)}.values():  # the longest one covers the others
            for timing in plan_series(series, results, deadline=deadline, retries=request.retries):
                if ends_early(steps, file):
                    return
                words = (*common, *timing, series.scenario)
                if run_file(steps, job, target, file, words, allow_commands=request.allow_commands)[0]:
                    break


def ends_early(steps: Steps, file: str) -> bool:
    """Return whether a signal or a failed rollback prevents the next run. If so, the job fails."""
    if ends := steps.stopped or steps.exit_code == EnvironmentDirty.exit_code:
        logger.warning(f"the job ends early, so {file} was not run")
        steps.record(CannotRun.exit_code)
    return ends


def run_file(
    steps: Steps, job: JobContext, target: Target, file: str, words: Sequence[str], *, allow_commands: bool
) -> tuple[int, Path]:
    """Run a scenario file with further arguments, roll back and publish. Return the exit code and the results directory."""
    environment = target.environment_of(file) if Path(file).is_file() else target.environment  # with --build, it may be gone
    with secret_files(target.cluster):
        out = start_results(job, target.cluster.id if target.cluster else Path(environment).stem, Path(file).stem)
        code = steps.run("run", *options(file=file, env=target.environment, out=out), *words)
        finish_results(steps, job, out, allow_commands=allow_commands)
    return code, out


def recover_job(steps: Steps, job: JobContext, *, allow_commands: bool) -> None:
    """Finish what a killed ``ci run`` left undone in this workspace. This needs only the journals, not the project file."""
    unfinished = find_unfinished()
    if not unfinished:
        logger.info("there is nothing to roll back")
    for out in unfinished:
        with secret_files(None):
            finish_results(steps, job, out, allow_commands=allow_commands)
    remove_secret_files()


def recover_environments(steps: Steps, project: ProjectSettings, targets: list[Target], *, allow_commands: bool) -> None:
    """Restore the environments that outlive a job, after a runner has crashed."""
    for target in targets:
        with secret_files(target.cluster):
            for environment in filter(None, dict.fromkeys(map(target.environment_of, project.scenarios))):
                steps.run("recover", environment, *options(wait="30m", allow_commands=allow_commands))


def label_options(job: JobContext, target: Target, request: RunJobOptions) -> list[str]:
    """Return the options that all ``run`` commands on a target share, such as the labels of the build."""
    labels = {"commit": job.commit, "branch": job.branch, "tag": job.tag, "trigger": request.trigger}
    labels["cluster"] = target.cluster.id if target.cluster else ""
    return options(
        subject=[f"{key}={value}" for key, value in labels.items() if value],
        retries=request.retries,
        deployed=request.deployed,
        detected=not request.deployed,
        allow_commands=request.allow_commands,
    )


def _timing_options(job: JobContext, project: ProjectSettings, request: RunJobOptions) -> list[str]:
    """Return the options of ``run`` that choose the injection times and the number of runs."""
    full = request.trigger not in ("on-demand", "pull-request")
    day = SystemClock().wall_ns() // _DAY_NS if job.is_scheduled else None
    night = request.night if request.night is not None else (job.night or day) if full else None
    return options(
        spread=project.spread,
        seed=request.seed,
        night=night if request.seed is None else None,
        repeat=request.repeat,
        control=project.control and full,
    )


def select_by_file(project: ProjectSettings, request: RunJobOptions) -> dict[str, list[str]]:
    """Return the arguments of ``run`` that select this job's scenarios, for each file that has some."""
    tags = select_tags(project, request)
    files = {name: load_scenarios_alone(Path(name)).scenarios for name in project.scenarios}
    everything = [scenario for scenarios in files.values() for scenario in scenarios]
    if not select_scenarios(everything, patterns=request.scenarios, tags=tags, from_all_files=True):
        raise CannotRun(f"nothing was run: the selection matches none of {', '.join(one.id for one in everything)}")
    selections, before = {}, 0
    for name, scenarios in files.items():
        patterns = [one for one in request.scenarios if any(fnmatchcase(scenario.id, one) for scenario in scenarios)]
        count = len(select_scenarios(scenarios, patterns=patterns, tags=tags)) if patterns or not request.scenarios else 0
        shard = request.shard or Shard(1, 1)
        number = (shard.number - 1 - before) % shard.total + 1  # each file continues where the previous one ended
        if count >= number:
            part = request.shard and Shard(number, min(shard.total, count))
            selections[name] = [*options(tag=tags, shard=part), *patterns]
        before += count
    if not selections:
        raise UsageError(f"the shard {request.shard} has no scenario", hint="lower `shards`, and generate the pipelines again")
    return selections
