"""The job that builds the system, runs the scenarios, rolls back and publishes, and the recovery that follows it."""

import contextlib
import os
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, ChaosError, EnvironmentDirty, UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.ci.jobs.context import JobContext, with_tested_commit
from meshkit_chaos.ci.jobs.series import plan_series, read_series, select_series
from meshkit_chaos.ci.jobs.steps import Steps
from meshkit_chaos.ci.jobs.variables import FETCHED, TOKEN_VARIABLES, changed_variables, remove_secret_files, secret_files
from meshkit_chaos.ci.jobs.workspace import (
    build_and_keep,
    find_unfinished,
    finish_results,
    job_locking,
    roll_back,
    start_results,
)
from meshkit_chaos.ci.needs import list_file_needs
from meshkit_chaos.environments.needs import Need
from meshkit_chaos.gate.evidence.commits import pin_subject
from meshkit_chaos.gate.retest import prepare_run
from meshkit_chaos.run.execute import run_scenarios
from meshkit_chaos.run.jobs.pool import JobPool, explain_one_at_a_time
from meshkit_chaos.run.progress import live_progress
from meshkit_chaos.run.request import (
    BuildUnderTest,
    Permissions,
    RunRequest,
    Selection,
    Shard,
    TargetOptions,
    Timing,
    choose_seed,
)
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.scenario.input_files import (
    load_environment_file,
    load_scenarios_alone,
    named_environment_file,
    read_document,
)
from meshkit_chaos.scenario.project.lookup import current_project, default_environment, reading_project_at
from meshkit_chaos.scenario.project.settings import Cluster, Jobs, ProjectSettings
from meshkit_chaos.scenario.selection import select_scenarios
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.invocation_log import LOG
from meshkit_chaos.verdict.model import exit_code
from meshkit_chaos.verdict.results import read_results

_DAY_NS: Final = 86_400 * 10**9
_RECOVERY_WAIT: Final = Duration.parse("30m")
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
    jobs: Jobs = 1
    seed: int | None = None
    night: int | None = None
    trigger: str | None = None
    native: bool = False
    deployed: bool = False
    allow: Permissions = field(default_factory=Permissions)
    time_limit: Duration = DEFAULT_TIME_LIMIT


def select_targets(project: ProjectSettings, environment: str | None, cluster: str | None) -> list[Target]:
    """Return the targets of one job. Raises UsageError."""
    targets = list_targets(project, environment, cluster)
    if len(targets) > 1 and any(listed.secrets or listed.secret_files for listed in project.clusters):
        raise UsageError("each cluster has its own secrets, so it needs its own job", hint="add --cluster ID")
    return targets


def list_targets(project: ProjectSettings, environment: str | None, cluster: str | None) -> list[Target]:
    """Return the named environment or cluster, or else all of the project's. Raises UsageError."""
    if environment and not cluster:
        return [Target(environment=environment)]
    clusters = [
        Target(environment=environment or listed.environment, cluster=listed)
        for listed in project.clusters
        if cluster in (None, listed.id)
    ]
    if cluster and not clusters:
        known = ", ".join(listed.id for listed in project.clusters) or "none"
        raise UsageError(
            f"the project has no cluster {cluster!r}",
            hint=f"available: {known}; a release branch needs a copy of a newer cluster's entry and environment file",
        )
    return clusters or [Target(environment=name) for name in project.environments] or [Target()]


def with_trigger(options: RunJobOptions, job: JobContext) -> RunJobOptions:
    """Return the options with the detected trigger, unless they name one."""
    return replace(options, trigger=options.trigger or ("on-demand" if options.scenarios else job.trigger))


def select_tags(project: ProjectSettings, options: RunJobOptions) -> tuple[str, ...]:
    """Return the tags that limit a job's scenarios."""
    return () if options.trigger == "on-demand" else project.tags


@contextlib.contextmanager
def unprivileged(project: ProjectSettings) -> Iterator[None]:
    """Work in the project's directory without the git token, and without the means to request an OIDC token."""
    with contextlib.chdir(project.folder), changed_variables(dict.fromkeys((*TOKEN_VARIABLES, FETCHED))):
        yield


def run_scenario_files(
    steps: Steps, job: JobContext, project: ProjectSettings, targets: list[Target], options: RunJobOptions
) -> None:
    """Run the selected scenarios of every file on every target, and then the gate's open series.

    A signal or a failed rollback ends the job.
    """
    job, deadline = with_tested_commit(job), SystemClock().monotonic_ns() + options.time_limit.ns
    options = replace(with_trigger(options, job), deployed=options.deployed or project.deployed)
    selections = select_by_file(project, options)
    built: dict[str, Path | None] = {}
    finished: list[tuple[Target, RunRequest, Path]] = []

    def run_request(target: Target, request: RunRequest, pool: JobPool | None = None) -> None:
        if not ends_early(steps, str(request.target.file)):
            finished.append((target, request, run_file(steps, job, target, request, pool=pool)[1]))

    for target in targets:
        side_by_side = []
        for file, selection in selections.items():
            environment = target.environment_of(file)
            if options.native and environment not in built and not steps.stopped:
                built[environment] = build_and_keep(steps, environment, taken=built.values())
            if ends_early(steps, file):
                return
            timing = _choose_timing(job, project, options)
            request = build_request(job, target, options, file, selection, timing, built=built.get(environment))
            if _shares_jobs(environment, options.jobs):
                side_by_side.append(request)
            else:
                run_request(target, request)
        if side_by_side:
            pool = JobPool(options.jobs)
            # The files overlap in time, so none of them may set up or remove what the whole process shares.
            with secret_files(target.cluster), latch_signals() as signals, live_progress() as progress:
                progress.is_side_by_side = True
                pool.run_all(partial(run_request, target, request, pool) for request in side_by_side)
            steps.stopped |= bool(signals.received)
    _run_series(steps, job, finished, options, deadline)


def list_job_needs(
    job: JobContext,
    project: ProjectSettings,
    options: RunJobOptions,
    environment: str | None,
    cluster: str | None,
    build: str | None,
) -> list[Need]:
    """Return what this job's scenarios need, according to the checkout. For a given ``build``, tags select nothing.

    Invalid files and options are reported later, by the job itself.
    """
    needs = []
    options = replace(options, trigger="on-demand") if build else with_trigger(options, job)
    with contextlib.suppress(ChaosError), contextlib.chdir(project.folder):
        for target in list_targets(project, environment, cluster):
            for file, selection in select_by_file(project, options).items():
                needs += list_file_needs(Path(file), Path(target.environment) if target.environment else None, selection)
    return needs


def _shares_jobs(environment: str, jobs: Jobs) -> bool:
    """Return whether the runs in an environment can be side by side with those of other scenario files."""
    try:
        return (
            jobs != 1
            and Path(environment).is_file()
            and not explain_one_at_a_time(jobs, load_environment_file(Path(environment)))
        )
    except ChaosError:  # the file's own step reports it
        return False


def _run_series(
    steps: Steps, job: JobContext, finished: list[tuple[Target, RunRequest, Path]], options: RunJobOptions, deadline: int
) -> None:
    """Continue each finished run, given as its target, request and results, with the series of its passes."""
    left = list(read_series(job.commit))
    for target, run, out in finished:
        if not left or not (out / LOG).exists():
            continue
        results, file = read_results(out), str(run.target.file)
        matching = select_series(left, results, target.environment_of(file))
        left = [pending for pending in left if pending not in matching]
        for series in {
            pending.scenario: pending for pending in reversed(matching)
        }.values():  # the longest one covers the others
            for timing in plan_series(series, results, deadline=deadline, retries=options.retries):
                if ends_early(steps, file):
                    return
                if run_file(steps, job, target, replace(run, selection=Selection(patterns=(series.scenario,)), timing=timing))[
                    0
                ]:
                    break


def ends_early(steps: Steps, file: str) -> bool:
    """Return whether a signal or a failed rollback prevents the next run. If so, the job fails."""
    if ends := steps.stopped or steps.exit_code == EnvironmentDirty.exit_code:
        logger.warning(f"the job ends early, so {file} was not run")
        steps.record(CannotRun.exit_code)
    return ends


def run_file(
    steps: Steps,
    job: JobContext,
    target: Target,
    request: RunRequest,
    *,
    build: str = "",
    policy_ref: str | None = None,
    pool: JobPool | None = None,
) -> tuple[int, Path]:
    """Run a request, roll back and publish. Return the exit code and the results directory.

    With ``build``, that commit is tested as the protected branch ``policy_ref`` requires.
    """
    file = request.target.file
    environment = target.environment_of(str(file)) if file.is_file() else target.environment  # with --build, it may be gone

    def work() -> int:
        with reading_project_at(policy_ref), run_scenarios(_complete(request, build, policy_ref), pool) as reported:
            steps.show(reported.table(colour=steps.console.colour, width=steps.console.width))
            return exit_code(reported.results.verdict)

    with secret_files(target.cluster):
        out = start_results(job, target.cluster.id if target.cluster else Path(environment).stem, file.stem)
        request = replace(request, out=out)
        given = (f"--build={build}", f"--policy-ref={policy_ref}") if build else ()
        code = steps.run(["run", *given, *request.to_arguments()], work)
        finish_results(steps, job, out, allow_commands=request.target.allow.commands)
    return code, out


def _complete(request: RunRequest, build: str, policy_ref: str | None) -> RunRequest:
    """Add the project's default environment and the gate's answers, as the ``run`` command does."""
    file, selection, labels = request.target.file, request.selection, pin_subject(request.build.labels, Path())
    environment = request.target.environment or default_environment(current_project(), file) or None
    retest, known = prepare_run(
        build,
        policy_ref=policy_ref,
        branch=labels.get("branch", ""),
        file=file,
        environment=environment,
        patterns=selection.patterns,
        tags=selection.tags,
    )
    return replace(
        request,
        target=replace(request.target, environment=environment),
        build=replace(request.build, labels=labels, retest=retest),
        known_failures=known,
    )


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
                roll_back(steps, environment, allow_commands=allow_commands, wait=_RECOVERY_WAIT)


def build_request(
    job: JobContext,
    target: Target,
    options: RunJobOptions,
    file: str,
    selection: Selection,
    timing: Timing,
    *,
    built: Path | None = None,
) -> RunRequest:
    """Return the request for one scenario file on a target, labelled with the job's commit and trigger."""
    labels = {"commit": job.commit, "branch": job.branch, "tag": job.tag, "trigger": options.trigger}
    labels["cluster"] = target.cluster.id if target.cluster else ""
    return RunRequest(
        target=TargetOptions(
            file=Path(file), environment=target.environment or None, built=built, allow=options.allow, locking=job_locking()
        ),
        selection=selection,
        timing=timing,
        jobs=options.jobs,
        build=BuildUnderTest(
            labels={key: value for key, value in labels.items() if value}, deployed=options.deployed, is_from_ci_job=True
        ),
    )


def _choose_timing(job: JobContext, project: ProjectSettings, options: RunJobOptions) -> Timing:
    """Return the injection times and the number of runs. Successive full runs cover the injection window evenly."""
    full = options.trigger not in ("on-demand", "pull-request")
    day = SystemClock().wall_ns() // _DAY_NS if job.is_scheduled else None
    detected = int(job.night) if job.night.isdecimal() else day
    night = options.night if options.night is not None else detected if full else None
    return Timing(
        seed=choose_seed(options.seed, night if options.seed is None else None),
        repeat=options.repeat,
        retries=options.retries,
        spread=project.spread,
        control=project.control and full,
    )


def select_by_file(project: ProjectSettings, options: RunJobOptions) -> dict[str, Selection]:
    """Return this job's selection of scenarios, for each file that has some."""
    tags = select_tags(project, options)
    files = {name: load_scenarios_alone(Path(name)).scenarios for name in project.scenarios}
    everything = [scenario for scenarios in files.values() for scenario in scenarios]
    if not select_scenarios(everything, patterns=options.scenarios, tags=tags, from_all_files=True):
        raise CannotRun(f"nothing was run: the selection matches none of {', '.join(candidate.id for candidate in everything)}")
    selections, before = {}, 0
    for name, scenarios in files.items():
        patterns = [
            pattern for pattern in options.scenarios if any(fnmatchcase(scenario.id, pattern) for scenario in scenarios)
        ]
        count = len(select_scenarios(scenarios, patterns=patterns, tags=tags)) if patterns or not options.scenarios else 0
        shard = options.shard or Shard(1, 1)
        number = (shard.number - 1 - before) % shard.total + 1  # each file continues where the previous one ended
        if count >= number:
            part = options.shard and Shard(number, min(shard.total, count))
            selections[name] = Selection(patterns=tuple(patterns), tags=tags, shard=part)
        before += count
    if not selections:
        raise UsageError(f"the shard {options.shard} has no scenario", hint="lower `shards`, and generate the pipelines again")
    return selections
