"""The ``ci`` command group, and its commands for the jobs that run the code under test."""

import os
from collections.abc import Collection
from itertools import product
from pathlib import Path
from typing import Any

import click

from meshkit_chaos.ci.jobs.announcement import require_announced_attempt
from meshkit_chaos.ci.jobs.bisect import bisect_new_failures
from meshkit_chaos.ci.jobs.context import detect_job
from meshkit_chaos.ci.jobs.given_build import run_given_build
from meshkit_chaos.ci.jobs.pull_request import check_pull_request, compare_with_base
from meshkit_chaos.ci.jobs.run import (
    DEFAULT_TIME_LIMIT,
    RunJobOptions,
    list_job_needs,
    recover_environments,
    recover_job,
    run_scenario_files,
    select_targets,
    unprivileged,
)
from meshkit_chaos.ci.jobs.steps import Steps
from meshkit_chaos.ci.jobs.sudo import missing_privileges, restart_with
from meshkit_chaos.ci.jobs.trusted import deepen_checkout, fetch_branches, read_job_project
from meshkit_chaos.ci.jobs.variables import changed_variables, restart_without_tokens, unset_inputs
from meshkit_chaos.ci.jobs.workspace import find_unfinished, set_aside_earlier_results
from meshkit_chaos.ci.needs import list_project_needs
from meshkit_chaos.cli.group import CommandGroup
from meshkit_chaos.cli.options import (
    ALLOW,
    ALLOW_CORDON,
    ALLOW_LOAD,
    ALLOW_UPGRADE,
    ALLOW_WRITES,
    CONTEXT,
    JOBS,
    parse_duration_option,
)
from meshkit_chaos.cli.release.ci_options import (
    BUILD,
    CLUSTER,
    DEPLOYED,
    ENVIRONMENT,
    FOLDERS,
    SCENARIOS,
    TRIGGER,
    TRUSTED_BRANCH,
    job_command,
    job_input,
)
from meshkit_chaos.cli.release.ci_trusted import TRUSTED_COMMANDS
from meshkit_chaos.cli.release.pipelines import regenerate_pipelines
from meshkit_chaos.environments.needs import Privilege
from meshkit_chaos.run.request import MAX_REPEAT, MAX_SEED, Permissions, Shard
from meshkit_chaos.scenario.project.lookup import project_or_defaults

_HOLDS_SECRETS = click.option(
    "--holds-secrets",
    is_flag=True,
    help="Read the project file from the trusted branch. Pass this option if the job has the secrets of an environment.",
)
_SUDO = click.option(
    "--sudo",
    is_flag=True,
    help="If the scenarios need a delegated cgroup or root, which this job lacks, obtain that with passwordless sudo.",
)
_NATIVE = click.option(
    "--native", is_flag=True, help="Run the environments' build commands, and keep the binaries in chaos-binaries."
)


@click.group("ci", cls=CommandGroup, commands=TRUSTED_COMMANDS, epilog="Example: meshkit-chaos ci run --trusted-branch main")
@click.pass_context
def ci_command(context: click.Context) -> None:
    """Do the work of one CI job, with the settings in chaos-project.yaml. Each command prints its steps, and exits with the
    most urgent of their exit codes.

    The commit, branch, trigger and run URL are detected on GitHub, Azure, GitLab and Jenkins. On other systems, the commit and
    branch come from git.

    `check`, `run`, `recover`, `compare` and `bisect` execute your project's code. Give their jobs neither write access nor the
    secrets of notification channels.
    """
    context.with_resource(changed_variables(unset_inputs()))


@ci_command.command("run", epilog="Example: meshkit-chaos ci run --trusted-branch main --native")
@TRUSTED_BRANCH
@_HOLDS_SECRETS
@ENVIRONMENT
@CLUSTER
@BUILD
@job_input("--shard", metavar="I/N", help="Run only part I of N of the scenarios.")
@SCENARIOS
@job_input("--repeat", type=click.IntRange(1, MAX_REPEAT), help="Run each scenario up to this many times.")
@job_input("--retries", type=click.IntRange(0, MAX_REPEAT), help="Retry up to this many undecided runs, as `run` does.")
@job_input("--seed", type=click.IntRange(0, MAX_SEED), help="The seed for all random choices.")
@job_input("--night", type=click.IntRange(0, 10**12), help="The sequence number of the nightly run.  [default: detected]")
@JOBS
@TRIGGER
@_NATIVE
@_SUDO
@job_input(
    "--time-limit",
    metavar="DURATION",
    default=str(DEFAULT_TIME_LIMIT),
    show_default=True,
    help="Shorten or skip the series from `ci start`, so that the command ends within this time. Other runs are not limited.",
)
@DEPLOYED
@CONTEXT
@ALLOW
@ALLOW_WRITES
@ALLOW_LOAD
@ALLOW_UPGRADE
@ALLOW_CORDON
@job_command
def run_command(
    steps: Steps,
    trusted_branch: str,
    holds_secrets: bool,
    environment: str | None,
    cluster: str | None,
    build: str | None,
    time_limit: str,
    shard: str | None,
    scenarios: str,
    allow: bool,
    allow_writes: bool,
    allow_load: bool,
    allow_upgrade: bool,
    allow_cordon: bool,
    sudo: bool,
    **others: Any,
) -> None:
    """Build the system, run the project's scenarios, roll back, and publish the verdict. Results go to chaos-results."""
    job = detect_job(os.environ, trusted_branch)
    try:
        project = read_job_project(job, holds_secrets=holds_secrets)
        if build:
            fetch_branches(job)
        restart_without_tokens()
    finally:  # a job that fails early must not upload an earlier pass
        with unprivileged(project_or_defaults()):
            set_aside_earlier_results(steps, job, allow_commands=allow)
    options = RunJobOptions(
        scenarios=tuple(scenarios.split()),
        shard=Shard.parse(shard) if shard else None,
        time_limit=parse_duration_option(time_limit, option="--time-limit"),
        allow=Permissions(commands=allow, writes=allow_writes, load=allow_load, upgrade=allow_upgrade, cordon=allow_cordon),
        **others,
    )
    if sudo and _restart(steps, missing_privileges(list_job_needs(job, project, options, environment, cluster, build))):
        return
    with unprivileged(project):
        require_announced_attempt()
        if build:
            run_given_build(
                steps,
                job,
                project,
                options,
                build=build.strip(),
                environment=environment,
                cluster=cluster,
                holds_secrets=holds_secrets,
            )
        else:
            run_scenario_files(steps, job, project, select_targets(project, environment, cluster), options)


@ci_command.command("recover", epilog="Example: meshkit-chaos ci recover")
@click.option(
    "--persistent",
    is_flag=True,
    help="Instead, restore the project's environments that outlive a job, such as shared clusters.",
)
@TRUSTED_BRANCH
@_HOLDS_SECRETS
@ENVIRONMENT
@CLUSTER
@CONTEXT
@ALLOW
@_SUDO
@job_command
def recover_command(
    steps: Steps,
    persistent: bool,
    trusted_branch: str,
    holds_secrets: bool,
    environment: str | None,
    cluster: str | None,
    allow: bool,
    sudo: bool,
) -> None:
    """Roll back the faults and publish the results of a `ci run` that was killed. Run this command in a step that always runs,
    before the results are uploaded.
    """
    job = detect_job(os.environ, trusted_branch)
    project = read_job_project(job, holds_secrets=holds_secrets) if persistent else project_or_defaults()
    restart_without_tokens()
    if sudo and (_restart_for_project(steps, environment) if persistent else _restart(steps, _privileges_to_recover())):
        return
    with unprivileged(project):
        if persistent:
            recover_environments(steps, project, select_targets(project, environment, cluster), allow_commands=allow)
        else:
            recover_job(steps, job, allow_commands=allow)


@ci_command.command("check", epilog="Example: meshkit-chaos ci check --native")
@_NATIVE
@job_command
def check_command(steps: Steps, native: bool) -> None:
    """Check a pull request: lint the project's files, policy, overrides and pipelines, and run the scenario tests."""
    restart_without_tokens()
    with unprivileged(project_or_defaults()):
        check_pull_request(steps, detect_job(os.environ), native=native, regenerate=regenerate_pipelines)


@ci_command.command("compare", epilog="Example: meshkit-chaos ci compare --env etcd-load.yaml --allow-commands")
@job_input(
    "--base",
    metavar="COMMIT",
    default="HEAD~1",
    show_default=True,
    help="The commit to compare with. The default fits a checkout of the pull request merged into its base.",
)
@job_input("--env", "environment", metavar="FILE", help="Use this environment instead of the one named in the scenario file.")
@CONTEXT
@ALLOW
@_SUDO
@job_command
def compare_command(steps: Steps, base: str, environment: str | None, allow: bool, sudo: bool) -> None:
    """Compare a pull request with its base for up to an hour. The result goes to chaos-compare."""
    restart_without_tokens()
    if sudo and _restart_for_project(steps, environment):
        return
    with unprivileged(project_or_defaults()):
        compare_with_base(steps, detect_job(os.environ), base=base, environment=environment, allow_commands=allow)


@ci_command.command("bisect", epilog="Example: meshkit-chaos ci bisect --for 1h --allow-commands")
@FOLDERS
@click.option("--for", "budget", metavar="DURATION", default="1h", show_default=True, help="The time limit of all searches.")
@TRUSTED_BRANCH
@_HOLDS_SECRETS
@CONTEXT
@ALLOW
@_SUDO
@job_command
def bisect_command(
    steps: Steps, folders: tuple[Path, ...], budget: str, trusted_branch: str, holds_secrets: bool, allow: bool, sudo: bool
) -> None:
    """Find the commit behind each new failure in DIR (default: chaos-gate), which `ci report --for-bisect` wrote. The results
    go to chaos-bisect.
    """
    job = detect_job(os.environ, trusted_branch)
    project = read_job_project(job, holds_secrets=holds_secrets)
    deepen_checkout(project.history)
    restart_without_tokens()
    if sudo and _restart_for_project(steps, None, tags=project.tags):
        return
    searches = list(product(select_targets(project, None, None), project.scenarios))
    absolute = [folder.resolve() for folder in folders or (Path("chaos-gate"),)]
    with unprivileged(project):
        limit = parse_duration_option(budget, option="--for")
        bisect_new_failures(steps, job, searches, absolute, budget=limit, allow_commands=allow)


def _restart(steps: Steps, privileges: Collection[Privilege]) -> bool:
    """Return whether a process with these privileges has done the job."""
    if (code := restart_with(privileges)) is not None:
        steps.record(code)
        steps.is_delegated = True
    return code is not None


def _restart_for_project(steps: Steps, environment: str | None, *, tags: tuple[str, ...] = ()) -> bool:
    project = project_or_defaults()
    names = (environment,) if environment else project.all_environments or ("",)
    return _restart(steps, missing_privileges(list_project_needs(project, names, tags)))


def _privileges_to_recover() -> tuple[Privilege, ...]:
    """Only the user who started a run may recover it."""
    with unprivileged(project_or_defaults()):
        return ("root",) if any(out.exists() and out.stat().st_uid == 0 for out in find_unfinished()) else ()
