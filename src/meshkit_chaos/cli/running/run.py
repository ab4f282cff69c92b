"""The ``run`` command, and the output of verdicts that other commands share."""

from pathlib import Path

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.cli.history.options import HISTORY
from meshkit_chaos.cli.options import (
    ALLOW,
    ALLOW_CORDON,
    ALLOW_LOAD,
    ALLOW_UPGRADE,
    ALLOW_WRITES,
    BUILT,
    CONTEXT,
    ENVIRONMENT,
    FILE,
    FORMAT,
    JOBS,
    NIGHT,
    SEED,
    TAGS,
    VARS,
    parse_duration_option,
    parse_key_values,
    parse_nonnegative_duration,
    print_or_discard,
    should_use_colour,
    terminal_width,
    trust_ref,
)
from meshkit_chaos.cli.release.gate_options import parse_pinned_subject
from meshkit_chaos.gate.retest import prepare_run
from meshkit_chaos.report.files import ReportedResults
from meshkit_chaos.report.verdict_json import encode_verdict
from meshkit_chaos.run.execute import run_scenarios
from meshkit_chaos.run.request import (
    MAX_REPEAT,
    BuildUnderTest,
    Locking,
    Permissions,
    RunRequest,
    Selection,
    Shard,
    TargetOptions,
    Timing,
    choose_seed,
)
from meshkit_chaos.scenario.project.lookup import project_or_defaults
from meshkit_chaos.scenario.project.settings import Jobs
from meshkit_chaos.verdict.model import exit_code


def print_verdict(reported: ReportedResults, *, output_format: str) -> int:
    """Print the verdict on stdout and return its exit code, even if stdout is closed before the output ends."""
    verdict = reported.results.verdict
    print_or_discard(
        encode_verdict(verdict)
        if output_format == "json"
        else reported.table(colour=should_use_colour(), width=terminal_width())
    )
    return exit_code(verdict)


@click.command(
    "run",
    epilog="Example: meshkit-chaos run 'leader-*' --file chaos-scenarios.yaml --out results --subject commit=4f1c9e2",
)
@click.argument("selection", nargs=-1)
@FILE
@ENVIRONMENT
@TAGS
@SEED
@NIGHT
@VARS
@CONTEXT
@JOBS
@click.option(
    "--repeat",
    type=click.IntRange(1, MAX_REPEAT),
    help="Run each scenario up to this many times. The scenario fails at its first failed run.",
)
@click.option(
    "--retries",
    type=click.IntRange(0, MAX_REPEAT),
    help="Retry up to this many runs of a scenario that lack evidence or whose miss was excused. A failure is never retried.  "
    "[default: 2 if each run deploys its own environment]",
)
@click.option(
    "--spread",
    metavar="DURATION",
    help="Delay the first fault by up to DURATION after the baseline phase, with a different delay in each run. A scenario's "
    "own `spread` setting takes precedence.",
)
@click.option(
    "--offset",
    "moment",
    metavar="DURATION",
    help="In every run, wait exactly DURATION between the baseline phase and the first fault. The `worst` command finds the "
    "delay that causes the longest recovery.",
)
@click.option(
    "--control", is_flag=True, help="Repeat each run without its faults, to detect failures that the faults did not cause."
)
@click.option(
    "--out", type=click.Path(path_type=Path), help="An empty or new directory for results.  [default: chaos-results/TIME]"
)
@click.option(
    "--shard",
    metavar="I/N",
    help="Split the selected scenarios into N parts and run only part I, so that parallel jobs can share the work.",
)
@click.option(
    "--subject",
    metavar="KEY=VALUE",
    multiple=True,
    help="A label that identifies the build under test, such as commit=4f1c9e2, version=1.4.2 or branch=main. Can be repeated.",
)
@click.option(
    "--build",
    metavar="COMMIT",
    help="Test this commit instead of the checkout, with the scenarios that the gate requires of it. The command builds its "
    "binaries, and labels the results.",
)
@click.option(
    "--policy-ref",
    metavar="REF",
    is_eager=True,
    callback=trust_ref,
    help="With --build, the protected branch.  [default: the default branch]",
)
@click.option(
    "--deployed/--detected",
    default=None,
    help="--deployed states that a running system, or a binary that you built without `native build`, is the labelled "
    "commit's. With --detected, the label says nothing about a running system.",
)
@click.option("--wait", default="0s", metavar="DURATION", help="How long to wait if another run is using the environment.")
@click.option(
    "--lease",
    "lease_name",
    metavar="NAME",
    help="Hold the lock NAME while running, so that only one job uses a shared environment at a time. The lock is stored in "
    "--history.",
)
@HISTORY
@BUILT
@ALLOW
@ALLOW_WRITES
@ALLOW_LOAD
@ALLOW_UPGRADE
@ALLOW_CORDON
@FORMAT
def run_command(
    selection: tuple[str, ...],
    file: Path,
    environment: str | None,
    tags: tuple[str, ...],
    seed: int | None,
    night: int | None,
    given: tuple[str, ...],
    jobs: Jobs,
    repeat: int | None,
    retries: int | None,
    spread: str | None,
    control: bool,
    moment: str | None,
    out: Path | None,
    shard: str | None,
    subject: tuple[str, ...],
    build: str | None,
    policy_ref: str | None,
    deployed: bool | None,
    wait: str,
    lease_name: str | None,
    history: str,
    built: Path | None,
    allow: bool,
    allow_writes: bool,
    allow_load: bool,
    allow_upgrade: bool,
    allow_cordon: bool,
    form: str,
) -> int:
    """Run the SELECTION of scenarios and evaluate their objectives. SELECTION is a list of ids or globs, by default all.

    Exit codes: 0 every scenario passed, 1 a scenario failed, 2 a scenario was inconclusive, invalid or not run, 3 the
    environment was left dirty, 4 the command line or a file is wrong.
    """
    target = TargetOptions(
        file=file,
        environment=environment,
        variables=parse_key_values(given, option="--var"),
        built=built,
        allow=Permissions(commands=allow, writes=allow_writes, load=allow_load, upgrade=allow_upgrade, cordon=allow_cordon),
        locking=Locking(wait=parse_duration_option(wait, option="--wait"), history=history, lease=lease_name),
    )
    chosen = Selection(patterns=selection, tags=tags, shard=Shard.parse(shard) if shard is not None else None)
    timing = Timing(
        seed=choose_seed(seed, night),
        repeat=repeat,
        retries=retries,
        spread=parse_nonnegative_duration(spread, option="--spread"),
        offset=None if moment is None else parse_nonnegative_duration(moment, option="--offset"),
        control=control,
    )
    labels = parse_pinned_subject(subject)
    _check_build_options(build, policy_ref, names_another_build=built is not None or "commit" in labels)
    if deployed is None:  # what a pipeline deploys is its own commit, and not the one that --build names
        deployed = False if build else project_or_defaults().deployed or None
    retest, known = prepare_run(
        build,
        policy_ref=policy_ref,
        branch=labels.get("branch", ""),
        file=file,
        environment=environment,
        patterns=selection,
        tags=tags,
    )
    tested = BuildUnderTest(labels=labels, deployed=deployed, retest=retest)
    request = RunRequest(target=target, selection=chosen, timing=timing, build=tested, known_failures=known, out=out, jobs=jobs)
    with run_scenarios(request) as results:
        return print_verdict(results, output_format=form)


def _check_build_options(build: str | None, policy_ref: str | None, *, names_another_build: bool) -> None:
    if policy_ref and not build:
        raise UsageError("--policy-ref has no effect without --build", hint="add --build COMMIT, or remove --policy-ref")
    if build and names_another_build:
        raise UsageError(
            "--build cannot be combined with --built or --subject commit=…", hint="it builds and labels the commit"
        )
